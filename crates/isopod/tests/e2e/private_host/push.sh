# shellcheck shell=bash
# Deployments by `git push` and `up -`, with an `ssh` that does what sshd does for a key.
cat >/run/bin/ssh <<'SCRIPT'
#!/bin/bash
cd "$HOME" || exit
forced=$(sed -n 's/^restrict,command="\([^"]*\)".*/\1/p' .ssh/authorized_keys 2>/dev/null)
[ -n "${LIMITED:-}" ] || exec sh -c "${!#}"
SSH_ORIGINAL_COMMAND=${!#} exec sh -c "$forced"
SCRIPT
chmod +x /run/bin/ssh
export GIT_SSH_VARIANT=simple GIT_AUTHOR_NAME=a GIT_AUTHOR_EMAIL=a@test GIT_COMMITTER_NAME=a GIT_COMMITTER_EMAIL=a@test
server() { ssh server "isopod $*"; }
visit() { curl -fsS -m 60 -H "Host: $1" "http://127.0.0.1/$2"; }
commit() { git add -A && git commit -qm "$1"; }

isopod import rootfs.tar demo
mkdir -p laptop/site && cd laptop || exit
git init -q -b main
printf 'FROM demo\nCOPY page /srv/\n' >Dockerfile
echo one >page
echo TITLE=default >.env
cat >compose.yaml <<'YAML'
services:
  web:
    build: .
    image: shop-web
    env_file: .env
    command: sh -c 'echo started $$(cat /srv/page); test "$$TITLE" != bad && echo $$TITLE >/srv/title && cp /run/secrets/key /srv && exec httpd -f -h /srv'
    stop_grace_period: 0s
    healthcheck: {test: "wget -qO- 127.0.0.1/page", interval: 200ms, retries: 3000}
    secrets: [key]
    volumes: ["data:/srv/data"]
    x-isopod: {domain: shop.test, port: 80, tls: "off"}
secrets: {key: {environment: KEY}}
volumes: {data: {}}
YAML
commit one

server deploy init shop
git remote add server server:shop
echo production | server env set -p shop KEY
echo KEY=preview | server env set -p shop --previews
git push server main
is one visit shop.test page
is production visit shop.test key
server compose -p shop exec -T web touch /srv/data/row

# A broken commit fails the push, and does not reach the server's branch.
echo 'RUN false' >>Dockerfile && commit broken
fails 'pre-receive hook declined' git push server main
git reset -q --hard HEAD~
is "$(git rev-parse main)" git -C ../shop.git rev-parse main
echo two >page && commit two && git push server main
is 'started two' server compose -p shop logs --no-log-prefix
is $'web-1  | started one\nweb-1  | started two' server compose -p shop logs --history web
is '' server compose -p shop logs --history --since 0s

# A preview has its own domain, variables and volume, and goes with its branch.
git checkout -qb fix && echo three >page && echo 'x-isopod: {generate: [TOKEN]}' >>compose.yaml
commit three && git push server fix
server env ls -p shop --previews | grep TOKEN
server env unset -p shop --previews TOKEN
git checkout -q main compose.yaml && commit plain
is three visit fix.preview.shop.test page
is preview visit fix.preview.shop.test key
fails 404 visit fix.preview.shop.test data/row
is two visit shop.test page
git push server :fix
is shop_data isopod volume ls -q
fails 'runs production' git push server :main

# A variable makes a release of the version that runs, also after a rollback.
server rollback -p shop --wait
echo rotated | server env set -p shop KEY >said 2>&1
is rotated visit shop.test key
is one visit shop.test page
echo TITLE=stored | server env set -p shop
is stored visit shop.test title
if echo bad | server env set -p shop TITLE; then false; fi
server up -p shop
is stored visit shop.test title
{ server env ls -p shop && server compose -p shop config && server releases -p shop -o json; } >>said
grep -q KEY said
fails '' grep -e rotated -e 'TITLE.*: stored' said /run/isopod-engine.log
is stored server "compose -p shop run --rm -T web sh -c 'echo \$TITLE'"

# A limited key.
echo 'ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA ci' | server deploy allow shop
export LIMITED=1
tar -cz --exclude .git . | server up -p shop -
is three visit shop.test page
server releases -p shop | grep '\*.* key ci as '
fails 'only deploys shop' ssh server sh
fails 'only deploys shop' server up -p other -
fails 'only deploys shop' git push server:other main
git checkout -q main && sed -i 's/^    build: .$/&\n    privileged: true/' compose.yaml && commit privileged
fails 'services.web.privileged: a limited key may not use it' git push server main
unset LIMITED
server deploy revoke ci
is '' cat ../.ssh/authorized_keys
visit shop.test data/row

# A push that is cut off still ends with the files of the release that runs.
mkdir -p "$HOME/pages/public" /run/signals && cd "$HOME/pages" || exit
git init -q -b main
isopod deploy init cut
cat >compose.yaml <<'YAML'
services:
  migrate:
    image: demo
    volumes: ["/run/signals:/signals", "./public:/www:ro"]
    command: sh -c 'touch /signals/began; until rm /signals/go; do sleep 0.2; done; grep good /www/page'
  web:
    image: demo
    stop_signal: SIGKILL
    command: sleep 9999
    volumes: ["./public:/www"]
    depends_on: {migrate: {condition: service_completed_successfully}}
YAML
# cut_off PAGE: pushes it, and ends Git and its hook during the migration.
cut_off() {
    echo "$1" >public/page && commit "$1" && rm -f /run/signals/began
    setsid git push "$HOME/cut.git" main &
    await test -e /run/signals/began
    kill -TERM -- -$!
    touch /run/signals/go
    await eval '! pgrep -f "deploy [r]eceive"'
}
for page in good-1 good-2; do cut_off $page; done
is good-2 isopod exec cut-web-1 cat /www/page
cut_off bad
is good-2 isopod exec cut-web-1 cat /www/page

# A disk that fills during the checkout leaves the files of the release that runs.
mkdir /run/small && mount -t tmpfs -o size=10m none /run/small
export HOME=/run/small
isopod deploy init full
echo 'services: {web: {image: demo, stop_signal: SIGKILL, command: sleep 9999, volumes: ["./public:/www"]}}' >compose.yaml
commit small && git push "$HOME/full.git" main
echo new >public/page && head -c 6M /dev/zero >public/film && commit large
fails 'No space' git push "$HOME/full.git" main
is bad isopod exec full-web-1 cat /www/page

# A push must have the commit that a laptop has deployed without pushing it.
# This repository names its objects by SHA-256.
mkdir "$HOME/notes-laptop" && cd "$HOME/notes-laptop" || exit
git init -q -b main --object-format sha256
echo '{name: notes, services: {web: {image: demo, stop_signal: SIGKILL, command: sleep 9999}}}' >compose.yaml
commit first
isopod deploy init notes --object-format sha256
git push server:notes main
fails 'has commits in sha256' isopod deploy init notes --object-format sha1
git checkout -qb hotfix && git commit -q --allow-empty -m hotfix
isopod up --host ssh://server
git checkout -q main && git commit -q --allow-empty -m feature
fails '-o accept=older:' git push server:notes main
git merge -q --no-edit hotfix && git push server:notes main
