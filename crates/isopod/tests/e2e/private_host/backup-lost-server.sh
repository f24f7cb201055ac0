# shellcheck shell=bash
# After a lost server is restored, every command of a pushed application works as before.
# The programs are in the image, because previews and limited keys may mount nothing of the host.
export RESTIC_REPOSITORY=$PWD/repository RESTIC_PASSWORD=test HOME=/var/lib/home
cp -r "${BASH_SOURCE[0]%/*}/../../../../operations/isopod-backup/testdata/repository" .
# This `ssh` runs its command locally. With LIMITED, it runs the forced command of the authorized key, as sshd would.
cat >/run/bin/ssh <<'SCRIPT'
#!/bin/bash
cd "$HOME" || exit
[ -n "${LIMITED:-}" ] || exec sh -c "${!#}"
forced=$(sed -n 's/^restrict,command="\([^"]*\)".*/\1/p' .ssh/authorized_keys)
SSH_ORIGINAL_COMMAND=${!#} exec sh -c "${forced:-false}"
SCRIPT
chmod +x /run/bin/ssh
export GIT_SSH_VARIANT=simple GIT_AUTHOR_NAME=a GIT_AUTHOR_EMAIL=a@test GIT_COMMITTER_NAME=a GIT_COMMITTER_EMAIL=a@test
server() { ssh server "isopod $*"; }
push() { echo "$1" >page && git add -A && git commit -qm "$1" && git push server "HEAD:refs/heads/$2"; }
# shellcheck disable=SC2016 # The container expands it.
state() { isopod exec "$(isopod ps -q -f "name=^/?$1-web")" sh -c 'echo $(cat /page /data/row 2>/dev/null) $KEY'; }

mkdir "$HOME" laptop
isopod import rootfs.tar demo
cd laptop || exit
git init -q -b main
git remote add server server:shop
printf 'FROM demo\nCOPY page /\n' >Dockerfile
cat >compose.yaml <<'YAML'
services:
  web:
    build: .
    command: sleep 9999
    stop_signal: SIGKILL
    healthcheck: {test: "true", interval: 500ms}
    environment: [KEY]
    volumes: ["data:/data"]
  report:
    image: demo
    command: touch /data/reported
    volumes: ["data:/data"]
    x-isopod: {schedule: "@every 5s"}
volumes: {data: {}}
YAML

server deploy init shop
echo 'ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA ci' | server deploy allow shop
echo first | server env set -p shop KEY
echo KEY=preview | server env set -p shop --previews
push one main
push two main
push draft topic
server compose -p shop exec -T web sh -c "'echo row >/data/row'"

# The backup reports a Git repository whose hook it cannot read.
hook=$HOME/shop.git/hooks/pre-receive
mv "$hook" "$hook.kept" && mkdir "$hook"
fails 'shop.git: cannot read it' isopod backup --dry-run
rmdir "$hook" && mv "$hook.kept" "$hook"

# The backup is retried, because on a busy machine the scheduled job may keep starting during it.
await isopod backup
isopod uninstall --purge --yes
rm -rf "$HOME" /var/lib/isopod
# A person may only be trying the backup, while the server still takes orders.
fails ' off? [y/N]' sh -c 'echo n | script --quiet --return --command "isopod restore" /dev/null'
is '' isopod ps --all --quiet
isopod restore

is 'two row first' state shop
is 'draft preview' state shop--topic
server compose -p shop exec -T web rm -f /data/reported
await server compose -p shop exec -T web test -e /data/reported

server rollback -p shop
is 'one row first' state shop
echo second | LIMITED=1 server env set -p shop KEY
is 'one row second' state shop
push three main
is 'three row second' state shop

push review topic
is 'review preview' state shop--topic
git push server :topic
is '' isopod ps -aq -f name=shop--topic

# A key that was revoked stays so.
await isopod backup
server deploy revoke ci
isopod restore --project shop --yes
is '[]' server deploy keys -o json
is 'three row second' state shop
