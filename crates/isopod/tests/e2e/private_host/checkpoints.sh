# shellcheck shell=bash
# A server's application gets checkpoints unasked, and `rollback --data` returns to any of them.
cat >/run/bin/ssh <<'SCRIPT'
#!/bin/bash
exec sh -c "${!#}"
SCRIPT
chmod +x /run/bin/ssh
remote() { isopod -H ssh://server.test "$@" </dev/null; }
# They get a disk of their own, since they give way on one that is short of space.
store=/var/lib/isopod/checkpoints
mkdir -p $store && mount -t tmpfs -o size=32m none $store
isopod import rootfs.tar demo

mkdir -p shop/pages /var/lib/outside && cd shop || exit
echo first >pages/index
cat >compose.yaml <<'YAML'
x-box: &box {image: demo, network_mode: none, stop_signal: SIGKILL}
services:
  migrate: {<<: *box, command: "sh -c '${MIGRATE:-true}'", volumes: ["rows:/rows"]}
  db:
    <<: *box
    command: sleep 9999
    environment: [PASSWORD]
    healthcheck: {test: "true", interval: 300ms}
    volumes: ["rows:/rows", /anonymous, "./pages:/pages:ro", "./files:/files", "/var/lib/outside:/outside"]
    depends_on: {migrate: {condition: service_completed_successfully}}
volumes: {rows: {}}
YAML
up() { remote up --wait --accept input; }
write() { isopod exec shop-db-1 sh -c "echo $1 | tee /rows/a /anonymous/a /files/a /outside/a"; }
state() { isopod exec shop-db-1 sh -c 'cat /rows/a /anonymous/a /files/a /outside/a /pages/index; echo $PASSWORD' | xargs; }
listed() { (isopod checkpoints -o json || :) | jq -r "$1"; }
return_to() { remote rollback --data --yes --checkpoint "$@"; }

echo early | isopod env set -p shop --password PASSWORD
up
write one
is 0 listed length

# The release deletes the rows. The plan names the writes since, and a path of the host is left alone.
echo second >pages/index
MIGRATE='rm /rows/a' up
first=$(listed '.[0].id')
[[ $(listed '.[0].gaps[0]') == 'Lacks /var/lib/outside'* ]]
[[ $(remote rollback --data --dry-run) == *'REPLACE  shop_rows: 1 deleted since'*'start    release 1' ]]
write two
fails 'pass --yes' remote rollback --data
remote rollback --data --yes
is 'one one one two first early' state
[[ $(isopod releases) == *"rollback to 1, with the data of $first"* ]]

# The return is undone in turn.
return_to "$(listed '.[0].id')"
is 'two two two two second early' state

# A checkpoint has its release, files and password, also after the history has let them go.
echo late | isopod env set -p shop --password PASSWORD
read -ra consents <<<"$(remote down --volumes 2>&1 | sed -n 's/.*add: //p' || :)"
remote down --volumes "${consents[@]}"
return_to "$first"
is 'one one one two first early' state

# Nothing is replaced under another's container, through a link, or from a damaged checkpoint.
isopod run -d --name neighbour --network none -v shop_rows:/rows demo sleep 9999
fails 'neighbour uses shop_rows too' return_to "$first"
isopod run -d --name binder --network none -v "$PWD/files:/files" demo sleep 9999
isopod run -d --name reader --network none -v shop_rows:/rows:ro -v /var/lib/outside:/outside demo sleep 9999
isopod checkpoints --take
is 'binder,neighbour' listed '.[0].gaps | map(capture("pause (?<name>[a-z]+), which is not").name) | join(",")'
fails "invalid filter 'mount-type=folder'" isopod ps --filter mount-type=folder
isopod rm -f neighbour binder reader
mv files moved && ln -s /var/lib/outside files
fails 'symbolic link' return_to "$first"
rm files && mv moved files
write three
mv "$store/$first/pieces" /var/lib/pieces
fails 'is damaged' return_to "$first"
mv /var/lib/pieces "$store/$first/pieces"
fails 'no checkpoint' return_to 00000000
is 'three three three three first early' state

# All volumes are of one instant: the writer puts each number into `rows` first.
isopod exec -d shop-db-1 sh -c 'for i in $(seq 999999); do echo $i >>/rows/log; echo $i >>/files/log; done'
await test -s files/log
isopod checkpoints --take
return_to "$(listed '.[0].id')"
isopod exec shop-db-1 sh -c 'ahead=$(($(wc -l </rows/log) - $(wc -l </files/log))); [ $ahead = 0 ] || [ $ahead = 1 ]'

# The server ends the pause of a worker that has died.
isopod pause shop-db-1
isopod inspect -f '{{.Id}}' shop-db-1 >/run/paused && mv /run/paused /run/isopod/apps/shop.paused
await is running isopod inspect -f '{{.State.Status}}' shop-db-1

# A return ends although its worker is killed: the engine starts no container while this lock is held.
exec 9</var/lib/isopod/volumes
flock 9
return_to "$first" 9<&- &
await grep -q one files/a
kill -KILL "$(pgrep -f '^isopod site-worker')"
exec 9<&-
wait $!
is 'one one one three first early' state

# Data that does not fit costs its checkpoints. It stops no release, and is not replaced unasked.
head -c 40M /dev/urandom >files/large
[[ $(up 2>&1) == *'no checkpoint was taken'*'short of space'* ]]
fails 'the last attempt' isopod checkpoints
fails '--accept delete:shop' return_to "$first"
test -s files/large
is 'one one one three second early' state
return_to "$first" --accept delete:shop
is a ls files

# After an hour the server takes one by itself. Each new server makes one attempt.
has_hourly() {
    [ "$(listed '.[0].reason')" = hourly ] && return
    pgrep -f '^isopod site-worker' || { kill "$(pgrep -f '^isopod site-server')" && isopod apps && sleep 2; }
    false
}
write four
sed -i -E "s/\"time\":\"[^\"]+\"/\"time\":\"$(date -u -d '2 hours ago' +%FT%TZ)\"/g" \
    $store/*/checkpoint.json /var/lib/isopod/apps/shop/record.json
await has_hourly

# `--now` leaves no copy of the volumes.
isopod checkpoints --erase "$first"
read -ra consents <<<"$(remote down --volumes 2>&1 | sed -n 's/.*add: //p' || :)"
remote down --volumes --now "${consents[@]}"
is 0 listed 'map(select(.data | index("shop_rows"))) | length'

# A pause fails neither a visitor's request nor a health check.
mkdir ../site && cd ../site || exit
cat >compose.yaml <<'YAML'
services:
  web:
    image: demo
    stop_signal: SIGKILL
    command: sh -c 'echo open >/data/index.html && exec httpd -f -h /data'
    healthcheck: {test: test -s /data/index.html, interval: 200ms, retries: 1}
    volumes: ["data:/data"]
    x-isopod: {domain: site.test, port: 80, tls: "off"}
volumes: {data: {}}
YAML
up
isopod pause site-web-1
sleep 1
is open curl --silent --max-time 60 --header 'Host: site.test' http://127.0.0.1 &
sleep 1
is healthy isopod inspect -f '{{.State.Health.Status}}' site-web-1
isopod unpause site-web-1
wait $!

# A developer's own project gets none.
sed -i /x-isopod/d compose.yaml
isopod up -d -p own
fails 'gets no checkpoints' isopod checkpoints -p own --take
