# shellcheck shell=bash disable=SC2016
# Forks and rehearsals of a SQLite application that is being written to. Production sees nothing of them.
cat >/run/bin/ssh <<'SCRIPT'
#!/bin/bash
exec sh -c "${!#}"
SCRIPT
chmod +x /run/bin/ssh
remote() { isopod -H ssh://server.test "$@" </dev/null; }
# The checkpoints get a disk of their own, by which a fork's room is judged too.
store=/var/lib/isopod/checkpoints
mkdir -p $store && mount -t tmpfs -o size=64m none $store

mkdir image && tar -C image -xf rootfs.tar
cp /usr/bin/sqlite3 image/bin
ldd /usr/bin/sqlite3 | grep -o '/[^ ]*' | xargs cp --dereference --parents --target-directory image
tar -C image -c . | isopod import - demo

mkdir -p shop/pages /var/lib/outside && cd shop || exit
echo first >pages/index.html
cat >compose.yaml <<'YAML'
x-box: &box {image: demo, stop_signal: SIGKILL}
x-isopod: {rehearse: "${REHEARSE:-false}"}
services:
  migrate:
    <<: *box
    command: [sh, -c, 'echo "with $$0" && sleep $$1 && sqlite3 -cmd ".timeout 60000" /rows/db "$$2"', "${PASSWORD}", "${DELAY:-0}", "${SQL}"]
    volumes: ["rows:/rows"]
  web:
    <<: *box
    command: httpd -f -h /pages
    container_name: shop-web
    restart: always
    environment: {URL: "http://shop.test/"}
    healthcheck: {test: "true", interval: 300ms}
    ports: ["8080:80"]
    volumes: ["rows:/rows", /anonymous, "./pages:/pages:ro", "./uploads:/uploads", "/var/lib/outside:/outside"]
    depends_on: {migrate: {condition: service_completed_successfully}}
    x-isopod: {domain: shop.test, port: 80, tls: "off"}
  remind: {<<: *box, command: "true", x-isopod: {schedule: "@daily"}}
volumes: {rows: {name: production-rows}}
YAML
export SQL='PRAGMA journal_mode = WAL; CREATE TABLE IF NOT EXISTS orders (number)'
up() { remote up --wait --accept input "$@"; }
inside() { isopod compose -p "$1" exec -T web sh -c "$2" </dev/null; }
sql() { inside "$1" "sqlite3 -cmd '.timeout 60000' /rows/db '$2'"; }
leftovers() { { isopod ps -a && isopod volume ls && isopod network ls && isopod apps; } | grep -c -- "--fork--$1" || :; }

echo s3cr3t-value | isopod env set -p shop --password PASSWORD
[[ $(up --rehearse 2>&1) == *'Skipped: this is the first release'* ]]
inside shop 'echo kept | tee /anonymous/a /outside/a'
fails 'no checkpoint from before' remote fork --at 1h
early=$(remote fork --label early)
early_time=$(date -u +%FT%TZ)
is shop--fork--early echo "$early"
fails 'exists already' remote fork --label early
fails underscore remote fork --label early_rows

# Each order gets its upload before its row.
isopod exec -d shop-web sh -c 'i=0; until [ -e /rows/stop ]; do
    i=$((i + 1)); echo $i >/uploads/$i; sqlite3 -cmd ".timeout 60000" /rows/db "INSERT INTO orders VALUES ($i)"; sleep 0.01
done; touch /rows/stopped'
await test -e uploads/20
for _ in 1 2 3; do
    fork=$(remote fork shop --lifetime 1h)
    is ok sql "$fork" 'PRAGMA integrity_check'
    count=$(sql "$fork" 'SELECT count(*) FROM orders')
    [[ $(inside "$fork" 'ls /uploads | wc -l') =~ ^($count|$((count + 1)))$ && $count -ge 19 ]]
    sql "$fork" 'DROP TABLE orders'
    inside "$fork" 'rm /uploads/1 /anonymous/a; touch /outside/b'
    # The checkout names production's volume, which this must not touch.
    remote down --volumes -p "$fork"
    is 0 leftovers "${fork##*-}"
done
inside shop 'touch /rows/stop; until [ -e /rows/stopped ]; do sleep 0.1; done'
count=$(find uploads -type f | wc -l)
is "$count" sql shop 'SELECT count(*) FROM orders'
is 'kept a' inside shop 'echo $(cat /anonymous/a; ls /outside)'

# An earlier instant, with all of its data and none of the host's.
night=$(remote fork --at "$early_time" 2>fork.log)
is 0 sql "$night" 'SELECT count(*) FROM orders'
is kept inside "$night" 'cat /anonymous/a; ls /outside'
grep -q 'goes without the files in /var/lib/outside' fork.log
grep -q 'Lacks /var/lib/outside' fork.log
isopod compose -p "$night" cp web:/anonymous/a copied && is kept cat copied
isopod compose -p "$night" logs
[[ $(isopod apps) == *"$night"*'24 hours left'* ]]

# Only the server reaches it, and it reaches neither production nor the outside.
url=$(grep -o 'http://fork-[^,]*' fork.log)
is first curl --silent --fail "$url"
host=${url#http://} && host=${host%/}
is 403 curl --silent --output /dev/null --write-out '%{http_code}' --header "Host: $host" http://192.0.2.1
is "http://$host/" inside "$night" 'echo $URL'
is '' isopod port "$night-web-1"
production=$(isopod inspect -f '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' shop-web)
is first inside shop 'wget -qO- http://192.0.2.1:8080'
for address in "$production" 192.0.2.1:8080; do
    fails unreachable inside "$night" "wget -qO- http://$address"
done
busybox httpd -p 2525 -h /etc
gateway=$(isopod network inspect -f '{{(index .IPAM.Config 0).Gateway}}' "${night}_default")
curl --silent --fail "http://$gateway:2525/hosts"
fails refused inside "$night" "wget -qO- http://$gateway:2525/hosts"
is "$night-web-1" isopod ps --all --filter "name=$night" --format '{{.Names}}'

# It takes no new definition, gets no checkpoint, and raises no alert. No backup has it.
fails 'is a fork' up -p "$night"
fails 'is a fork' isopod checkpoints -p "$night" --take
cp -r "${BASH_SOURCE[0]%/*}/../../../../operations/isopod-backup/testdata/repository" /var/lib/repository
RESTIC_PASSWORD='test' isopod backup --repo /var/lib/repository --path /var/lib/outside --exclude 'image/*' 2>&1 | tee backup.log
saved=$(RESTIC_PASSWORD='test' isopod restore --repo /var/lib/repository --dry-run 2>&1 || :)
[[ $saved == *production-rows* && $saved$(<backup.log) != *--fork--* ]]
isopod kill "$night-web-1"
[[ $(isopod status || :) != *--fork--* ]]

# The server deletes it in time.
remote fork --label brief --lifetime 1s
await is 0 leftovers brief
is 1 sql "$early" 'SELECT 1'

# A failed rehearsal leaves production as it is, with its containers and its history.
state() { isopod releases -o json && isopod ps --quiet --filter name=shop-web && sql shop 'SELECT count(*) FROM orders'; }
before=$(state)
echo second >pages/index.html
said=$(SQL='DELETE FROM orders; DROP TABLE missing' up --rehearse 2>&1) && false
[[ $said == *'Rehearsal migrate  Exited with 1 after'*'shop is untouched'*'with <stored PASSWORD>'* ]]
[[ $said != *'none to return to'* ]]
SQL='CREATE UNIQUE INDEX one ON orders (number % 2)' REHEARSE=true fails 'UNIQUE constraint failed' up
is "$before" state
is 0 leftovers rehearsal

# So does one that is canceled. One whose worker is killed begins again.
is_rehearsing() { isopod ps | grep -q rehearsal-migrate; }
DELAY=9999 fails canceled up --rehearse &
await is_rehearsing
remote rollback --cancel
wait $!
is "$before" state
SQL='INSERT INTO orders VALUES (0)' DELAY=2 up --rehearse >up.log 2>&1 &
await is_rehearsing
kill -KILL "$(pgrep -f '^isopod site-worker')"
wait $!
[[ $(<up.log) == *'Rehearsal migrate  Completed in '*'Rehearsal web  Came up'*'Rehearsal  Passed'* ]]
is $((count + 1)) sql shop 'SELECT count(*) FROM orders'
is second get 8080
is 0 leftovers rehearsal

# While data is replaced, a new engine starts no stopped container, whatever its policy.
restart_engine() { kill -KILL "$(isopod system info --format '{{.EnginePid}}')" && await isopod ps; }
isopod stop shop-web && touch /var/lib/isopod/apps/shop/halted.json
restart_engine
is exited isopod inspect -f '{{.State.Status}}' shop-web
remote rollback --data --yes --checkpoint "$(isopod checkpoints -o json | jq -r '.[0].id')"
test ! -e /var/lib/isopod/apps/shop/halted.json

# No checkpoint has a volume that the application only reads.
mkdir ../reader && cd ../reader || exit
isopod run --rm --volume lent:/lent demo touch /lent/a
cat >compose.yaml <<'YAML'
services: {web: {image: demo, command: sleep 9999, stop_signal: SIGKILL, volumes: ["own:/own", "lent:/lent:ro"]}}
volumes: {own: {}, lent: {name: lent}}
YAML
up
[[ $(remote fork 2>&1) == *'goes without the data of the volume lent'* ]]
[[ $(remote down --volumes --now --accept stop --accept delete:reader_own --accept delete:lent 2>&1) == *'a fork keeps a copy'* ]]
cd ../shop || exit

# Forks give way on a short disk, and `status` says what the checkpoints no longer cover.
head -c 63M /dev/zero >$store/ballast 2>/dev/null || :
await is 0 leftovers ''
head -c 2M /dev/urandom >uploads/large
fails 'short of space' remote fork
[[ $(isopod status || :) == *'shop: no checkpoint covers its latest data'*'short of space'* ]]
