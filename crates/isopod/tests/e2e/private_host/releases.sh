# shellcheck shell=bash
# A release ends on the new version or on the last good one, whatever fails and whoever is killed.
isopod import rootfs.tar demo
mkdir shop && cd shop || exit
cat >compose.yaml <<'YAML'
x-box: &box {image: demo, init: true, stop_grace_period: 1s}
services:
  migrate:
    <<: *box
    # Like Alembic, it refuses a database that is newer than it knows.
    command: sh -ec '${MIGRATE:-true}; [ "$$(cat /db/schema || echo 0)" -le $VERSION ]; echo $VERSION >/db/schema; echo >>/db/runs'
    volumes: ["db:/db"]
  web:
    <<: *box
    command: sh -c 'echo $VERSION >/tmp/index.html; exec httpd -f -h /tmp -p ${LISTEN:-80}'
    healthcheck: {test: "wget -qO- http://127.0.0.1/", interval: 300ms, retries: 1000}
    deploy: {update_config: {order: start-first}}
    x-isopod: {domain: shop.localhost, port: 80}
    ports: ["${PORT:-8080}:80"]
    depends_on: {migrate: {condition: service_completed_successfully}}
  worker:
    <<: *box
    command: sh -c 'echo $VERSION >/tmp/version; ${WORK:-true} && exec sleep 9999'
    secrets: [key]
    volumes: ["db:/db"]
    depends_on: {web: {condition: service_healthy}}
secrets: {key: {environment: KEY}}
volumes: {db: {}}
YAML
site() { curl --silent --show-error --insecure --connect-to ::127.0.0.1: https://shop.localhost/; }
runs() { is "$1" site && await is "$1" isopod exec shop-worker-1 cat /tmp/version; }
history() { isopod releases -p shop | awk 'NR > 1 { printf "%s%s ", $1, $2 == "*" ? $2 $3 : $2 }'; }
up() { VERSION=$1 KEY=key$1 isopod up --wait "${@:2}"; }
migrations() { isopod exec shop-worker-1 cat /db/runs | wc -l; }
worker_pid() { pgrep -f '^isopod site-worker' | head -n 1; }
# Begins a release whose migration waits for the file /db/go.
begin() {
    isopod exec shop-worker-1 rm -f /db/go /db/begun
    VERSION=$1 KEY=key$1 MIGRATE='touch /db/begun; until [ -e /db/go ]; do sleep 0.1; done' \
        isopod up --wait 2>"$1.log" &
    client=$!
    await isopod exec shop-worker-1 test -e /db/begun
}
go() { isopod exec shop-worker-1 touch /db/go; }

# Containers that `compose up` has made are a release too. A job runs at every `up`.
VERSION=1 KEY=key1 isopod compose up --wait
up 1
runs 1
is 2 migrations
is '1*good ' history

# A failure returns all services, and tells its cause.
MIGRATE='echo no such column; exit 3' fails 'no such column' up 2
LISTEN=127.0.0.1:80 fails 'only at its loopback address' up 2
WORK='cat /no-module' fails 'no-module' up 2
runs 1
is key1 isopod exec shop-worker-1 cat /run/secrets/key
is '4failed 3failed 2failed 1*good ' history

# A conflict is found before anything changes, also by a dry run.
isopod run -d --name other -p 8081:80 demo sleep 9999
PORT=8081 fails 'compose.yaml:14: services.web.ports: port 8081/tcp is already allocated to the container other' up 2 --dry-run
isopod rm -f other

# The release's image outlives its name and a prune. Rollback runs no job, and needs no file.
first_image=$(isopod inspect -f '{{.Image}}' shop-web-1)
isopod import -c 'ENV NEW=1' ../rootfs.tar demo
up 5
isopod image prune --all --force
count=$(migrations)
(cd / && isopod rollback -p shop --wait 1) 2>said
grep -F 'release 1 brings back earlier secrets of worker.' said
runs 1
is "$first_image" isopod inspect -f '{{.Image}}' shop-web-1
is "$count" migrations
fails 'release 2 has failed' isopod rollback -p shop 2

# The release goes on without its client. A second client sees the holder, and waits.
begin 7
kill -KILL $client
wait $client || :
up 8 2>second.log &
second=$!
await grep -q 'shop is locked by .* (up)' second.log
go
wait $second
runs 8
is '8*good 7good 6good 5good 4failed 3failed 2failed 1good ' history

# It goes on without its worker, and without its engine. The client learns the outcome.
begin 9
kill -KILL "$(worker_pid)"
await grep -q 'was interrupted' 9.log
go
wait $client
runs 9

begin 10
kill -KILL "$(cat /run/isopod/engine.pid)"
await grep -q 'connection was lost' 10.log
await go
wait $client
runs 10

begin 11
isopod rollback -p shop --cancel
if wait $client; then false; fi
runs 10
fails 'no release of shop is under way' isopod rollback -p shop --cancel

# After a failure, rollback does not go back a second step.
isopod rollback -p shop --wait
runs 10

# Only five releases keep their images.
fails 'no longer kept' isopod rollback -p shop 5

# The record stays while the data does.
isopod down -p shop
grep -q shop_db /var/lib/isopod/apps/shop/record.json
fails 'no previous release' isopod rollback -p shop
isopod down -p shop --volumes
test ! -e /var/lib/isopod/apps/shop

# The history in the containers of an earlier isopod becomes the record's.
VERSION=1 KEY=key isopod compose up --wait
VERSION=2 KEY=key isopod compose up --wait
rm -r /var/lib/isopod/apps/shop
(cd / && KEY=key isopod rollback -p shop --wait)
runs 1

# Services that share a build keep their image when another of them comes first.
mkdir ../twins && cd ../twins || exit
printf 'FROM demo\n' >Dockerfile
write_twins() { { echo services: && printf '  %s: {build: ., image: twin}\n' "$@"; } >compose.yaml; }
write_twins db
isopod compose build
built=$(isopod image inspect -f '{{.Id}}' twin)
write_twins cache db
isopod compose build
is "$built" isopod image inspect -f '{{.Id}}' twin
