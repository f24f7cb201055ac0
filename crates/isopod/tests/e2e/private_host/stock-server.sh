# shellcheck shell=bash
# A user with sudo deploys to a server that has no isopod, with one login for the whole release.
mkdir -p /var/lib/usr/{upper,work}
mount -t overlay -o lowerdir=/usr,upperdir=/var/lib/usr/upper,workdir=/var/lib/usr/work none /usr
rm -f /usr/{,local/}bin/{isopod,docker}
useradd --no-log-init --uid 4242 --create-home --home-dir /var/lib/me me
echo 'me ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/me
echo 'Defaults !fqdn' >>/etc/sudoers.d/me
cat >/run/bin/ssh <<'SCRIPT'
#!/bin/bash
echo >>/run/logins
cd /
exec setpriv --reuid me --regid me --init-groups env -i HOME=/var/lib/me PATH=/usr/bin:/bin sh -c "${!#}"
SCRIPT
chmod +x /run/bin/ssh
remote() { isopod -H ssh://me@server.test "$@"; }

mkdir shop && cd shop || exit
write() {
    echo services:
    for number in $(seq 12); do
        echo "  s$number: {image: demo, pull_policy: never, init: true, network_mode: none, command: sleep $1}"
    done
} >compose.yaml
write 9001

fails 'add --install' isopod up --host ssh://me@server.test
fails 'has no isopod' sh -c 'echo value | isopod env set --host ssh://me@server.test --no-release KEY'

# Docker's command line without a daemon is no engine either.
printf '#!/bin/sh\nexit 1\n' >/usr/bin/docker
chmod 755 /usr/bin/docker
fails 'no Docker answers there: install' isopod up --host ssh://me@server.test
rm /usr/bin/docker
test ! -e /usr/bin/isopod
fails 'no such image: demo' isopod up --host ssh://me@server.test --install
test -f /usr/lib/systemd/system/isopod.service
getent group docker

# The account gets the system's engine, and no rootless one.
remote import - demo <../rootfs.tar
isopod up --host ssh://me@server.test
write 9002
: >/run/logins
isopod up --host ssh://me@server.test
is 1 awk 'END { print NR }' /run/logins
is 12 pgrep -cfx 'sleep 9002'
test ! -e /var/lib/me/.local/share/isopod

# Streams keep their half-close over the shared login.
is 5 remote exec -i shop-s1-1 wc -c <<<four

# A command keeps its variables under a sudo that ignores -E, as sudo-rs does.
mv /usr/bin/sudo /usr/bin/sudo.ws
cat >/usr/bin/sudo <<'SCRIPT'
#!/bin/bash
for word; do shift; [ "$word" = -E ] || set -- "$@" "$word"; done
exec sudo.ws "$@"
SCRIPT
chmod 755 /usr/bin/sudo
echo 'services: {a: {image: "demo:${TAG:?}"}}' >/var/lib/me/compose.yaml
is demo:kept /run/bin/ssh 'cd && SSH_CONNECTION=a TAG=kept isopod compose config --images'
