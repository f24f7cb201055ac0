# Sourced by scripts/demo: builds a box, and brings up two machines from a plain Vagrantfile.

say "Setting up"
need qemu-system-x86 qemu-utils busybox-static dropbear-bin e2fsprogs openssh-client openssl curl
build

. scripts/devbox-fixture.sh
devbox_fixture "$target/demo-devbox"
vagrant() { "$isopod" devbox "$@"; }

say "1. A box, from a root file system and a kernel"
show vagrant box build tiny ../root.tar --kernel "$kernel"

say "2. Two machines, provisioned by shell"
show cat Vagrantfile
show vagrant up
show vagrant status

say "3. A synced folder, in both directions"
echo "written on the host" >note
show vagrant ssh db -c 'cat /vagrant/note; echo "written in the guest" >/vagrant/note'
show cat note

say "4. A forwarded port"
show curl -sS --noproxy '*' "http://127.0.0.1:$(vagrant port web --guest 80)/"

say "5. One machine reaches the other by name, until they are partitioned"
show vagrant ssh web -c 'wget -qO- http://db/'
show vagrant fault partition db
show vagrant ssh web -c 'sudo ping -c1 -W2 db || echo "db is cut off"'

say "6. Destroy both"
show vagrant destroy --force
