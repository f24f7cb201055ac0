# shellcheck shell=bash
# Under the real sudo-rs, which ignores -E, a limited key keeps its limit, and a push its variables.
mkdir -p /var/lib/usr/{upper,work}
mount -t overlay -o "lowerdir=$SUDO_RS_ROOT/usr:/usr,upperdir=/var/lib/usr/upper,workdir=/var/lib/usr/work" none /usr
install -m 4755 /usr/bin/sudo-rs /usr/bin/sudo
install "$PROGRAM" /usr/bin/isopod
[[ $(sudo --version 2>&1) == sudo-rs* ]]

# A push keeps its files in the home of root, which must be this host's own.
mkdir /var/lib/root
sed -i 's|:/root:|:/var/lib/root:|' /etc/passwd
useradd --no-log-init --uid 4242 --create-home --home-dir /var/lib/me me
echo 'me ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers
cat >/run/bin/ssh <<'SCRIPT'
#!/bin/bash
cd /var/lib/me || exit
command=${!#}
[ -z "${LIMITED:-}" ] || command=$(sed -n 's/^restrict,command="\([^"]*\)".*/\1/p' .ssh/authorized_keys)
exec setpriv --reuid me --regid me --init-groups env -i HOME=/var/lib/me PATH=/usr/bin:/bin SSH_CONNECTION=a \
    ${LIMITED:+"SSH_ORIGINAL_COMMAND=${!#}"} sh -c "$command"
SCRIPT
chmod +x /run/bin/ssh
export GIT_SSH_VARIANT=simple GIT_AUTHOR_NAME=a GIT_AUTHOR_EMAIL=a@test GIT_COMMITTER_NAME=a GIT_COMMITTER_EMAIL=a@test
isopod import rootfs.tar demo

mkdir shop && cd shop || exit
git init -q -b main
echo 'services: {web: {image: demo, init: true, command: sleep 9999, healthcheck: {test: "true", interval: 300ms}}}' >compose.yaml
git add -A && git commit -qm first
send() { tar -c compose.yaml | ssh server "isopod up -p $1 -"; }
ssh server 'isopod deploy init shop'
echo 'ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA ci' |
    ssh server 'isopod deploy allow shop'

# The account has no right to the socket, so only sudo leads to the system's engine.
export LIMITED=1
git push server:shop main
is running isopod inspect -f '{{.State.Status}}' shop-web-1
send shop
fails 'only deploys shop' send other
fails 'only deploys shop' ssh server 'isopod ps'

sed -i 's/init: true/privileged: true/' compose.yaml && git commit -qam privileged
fails 'a limited key may not use it' send shop
fails 'a limited key may not use it' git push server:shop main
is false isopod inspect -f '{{.HostConfig.Privileged}}' shop-web-1

# The account itself has no limit.
LIMITED='' send shop
is true isopod inspect -f '{{.HostConfig.Privileged}}' shop-web-1
