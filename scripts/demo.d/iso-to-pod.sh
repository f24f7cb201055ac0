# Sourced by scripts/demo: builds the installer of the host OS, installs a virtual machine from it,
# deploys the shop there as pods behind HTTPS, and proves that its backup restores.
# shellcheck disable=SC2154

work=$target/demo-iso-to-pod

# Debian with the shop's packages, so that its build needs no network. LLVM is only for PostgreSQL's JIT.
make_base_image() {
    printf 'path-exclude=/usr/%s*\n' share/doc share/locale 'lib/*/libLLVM' 'lib/*/libz3' >"$work/unused"
    as_root mmdebstrap --quiet --dpkgopt="$work/unused" --variant=minbase --format=tar \
        --include="$(xargs <examples/shop/packages.txt)" bookworm "$work/base.new"
    mv -f "$work/base.new" "$work/base.tar"
}

if [ -z "${HOSTS_DIR:-}" ]; then
    say "Setting up"
    need curl iproute2 mmdebstrap nftables openssh-client ovmf python3 qemu-system-x86 systemd-boot-efi
    build
    mkdir -p "$work"
    [ -f "$work/base.tar" ] || make_base_image

    say "1. Build the installer"
    show "$isopod" host build --version 1.0 --kernel linux-image-cloud-amd64 --cache "$work/cache" \
        --iso "$work/host-efi.iso" examples/os/host.yml "$work/release"
    # The rest needs an engine and the port 443, so it gets namespaces of its own.
    as_root env ISOPOD_BIN="$isopod" CARGO_TARGET_DIR="$target" TMPDIR="$work" \
        scripts/hosts.sh isolate scripts/demo iso-to-pod
    exit
fi

cd "$HOSTS_DIR" || exit
server=ssh://root@127.0.0.1:2222
ssh-keygen -q -t ed25519 -N '' -C demo -f key
# OpenSSH ignores $HOME, so a wrapper names the demo's files.
install /dev/stdin bin/ssh <<END
#!/bin/sh
exec /usr/bin/ssh -F none -i "$PWD/key" -o "UserKnownHostsFile=$PWD/known" -o StrictHostKeyChecking=accept-new "\$@"
END

say "2. Boot the ISO, and install"
cat >a.bu <<END
variant: fcos
version: 1.5.0
passwd:
  users:
    - {name: root, ssh_authorized_keys: [$(cat key.pub)]}
storage:
  files:
    - {path: /etc/hostname, contents: {inline: a}}
    - {path: /etc/isopod/server.yaml, contents: {inline: "cluster-init: true"}}
END
show cat a.bu
mkdir www
cp a.bu www/
python3 -m http.server --bind 127.0.0.1 --directory www 8000 >/dev/null 2>&1 &

# QEMU's user network shows this machine's loopback interface at 10.0.2.2.
type_at_console() {
    patiently grep 'To install' installer.log
    echo 'cd /tmp; until wget http://10.0.2.2:8000/a.bu; do sleep 1; done; isopod host install --ignition a.bu /dev/vda; isopod-init reboot'
}
type_at_console | timeout 900 isopod assemble run --mem 2048 --disk a-efi.img,size=16G "$work/host-efi.iso" >installer.log
grep 'Installed version' installer.log || fail "the installation has failed: $(cat installer.log)"

say "3. Boot the installed machine"
isopod assemble run --cpus 2 --mem 4096 --publish 2222:22 --publish 443:443 a-efi.img </dev/null >console.log 2>&1 &
isopod import "$work/base.tar" debian:12-slim >/dev/null
patiently ssh $server isopod kubectl wait node/a --for condition=Ready
show isopod status --host $server

say "4. Deploy the shop"
cp -r "$root/examples/shop" .
cd shop || exit
# At their usual pace, the health checks would take most of an emulated processor.
sed -i 's/interval: 2s, start_period: .m/interval: 2m, start_interval: 10s, start_period: 20m, timeout: 2m/' compose.yaml
show isopod up --host $server --cluster --volume-size 1Gi --wait-timeout 1200
show isopod --host $server kubectl get pods --namespace shop

say "5. Place orders over HTTPS"
isopod proxy ca --host $server >../ca.pem
orders() { show ./load.py "$@" https://shop.localhost ../orders --address 127.0.0.1 --ca ../ca.pem; }
orders --seconds 10 write

say "6. Back up, and prove that the backup restores"
note "A real site keeps its backups on another machine, and with its images, which an emulated processor reads slowly."
show isopod site backups set --host $server --recovery-file ../recovery --exclude 'image/*' /var/lib/backups
show isopod backup --host $server
show isopod backup verify --host $server --verify-timeout 20m shop
orders check
