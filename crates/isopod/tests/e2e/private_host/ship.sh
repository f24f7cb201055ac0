# shellcheck shell=bash
# `up` builds on the default engine, and deploys to another one behind an `ssh` that counts its input.
cat >/run/bin/ssh <<'SCRIPT'
#!/bin/bash
export ISOPOD_HOST=unix:///run/server.sock ISOPOD_DATA_ROOT=/var/lib/server ISOPOD_EXEC_ROOT=/run/server
[[ -e /run/throttled && ${!#} == *kube-project* ]] && exit 255
exec sh -c "${!#}" < <(exec tee -a /run/sent)
SCRIPT
chmod +x /run/bin/ssh
remote() { isopod -H ssh://server.test "$@"; }
serves() { await is "$1" get 8080/page && is "$2" get 8080/site/text && is "$3" get 8080/key; }
copies() { remote volume ls -q | wc -l; }

mkdir -p app/site
cd app || exit
printf 'FROM demo\nCOPY large /\nCOPY page /\nCMD ["httpd", "-f", "-h", "/"]\n' >Dockerfile
cat >compose.yaml <<'YAML'
services:
  web: {build: ., init: true, ports: ["8080:80"], volumes: ["./site:/site:ro"], secrets: [{source: key, target: /key}]}
secrets: {key: {file: key}}
YAML
head -c 2000000 /dev/urandom >large
head -c 500000 /dev/urandom >site/picture
# Only this machine has the base image.
isopod import ../rootfs.tar demo

echo one | tee page key >site/text
# A login that fails says nothing about the server's cluster, which may have the project.
touch /run/throttled
fails 'the cluster cannot be asked' remote up -d
rm /run/throttled
remote up -d
serves one one one
[ "$(wc -c </run/sent)" -gt 2500000 ]
fails 'Read-only' remote exec app-web-1 touch /site/text

# With --host after the command, `up` builds and detaches by itself.
echo two | tee page >key
: >/run/sent
isopod up --host ssh://server.test
serves two one two
[ "$(wc -c </run/sent)" -lt 200000 ]
is '' isopod ps -aq

# Another checkout of the same files replaces nothing.
running=$(remote ps -q)
mkdir ../ci && cp -a . ../ci/app
isopod up --host ssh://server.test ../ci/app
is "$running" remote ps -q

# The server has the files of its releases, whatever happens to them here.
echo three >site/text
isopod up -H ssh://server.test
serves two three two
is 4 copies
rm -r site key
remote rollback
serves two one two

# A prune leaves them, and a rollback whose files are gone changes nothing.
remote volume prune --all --force
is 4 copies
remote volume ls -q -f dangling=true | while read -r name; do remote volume rm "$name" </dev/null; done
fails "lacks this release's copy" remote rollback
serves two one two

remote down --accept stop
is 0 copies

# Once the server has built a project, as for a CI job, this machine's `up` replaces nothing either.
mkdir ../pushed
cd ../pushed || exit
printf 'FROM demo\nRUN cat /proc/sys/kernel/random/uuid >/id\nCMD ["sleep", "9999"]\n' >Dockerfile
echo 'services: {db: {build: ., init: true}}' >compose.yaml
remote import ../rootfs.tar demo
ssh server.test 'isopod up --build -d'
running=$(remote ps -q)
for _ in 1 2; do isopod up --host ssh://server.test; done
is "$running" remote ps -q
