# shellcheck shell=bash
# A server's application is kept from the cloud's metadata, outlasts a reboot, and loses or shows no data
# of its pods. The metadata address gets no traffic here: isopod-network tests what its rules do.
. "${BASH_SOURCE[0]%/*}/server.sh"
up() { remote up "${place[@]}" --wait "$@"; }
# is_closed NUMBER: succeeds if the network of the process `sleep NUMBER` has the rules.
is_closed() {
    local pid tables
    pid=$(pgrep -xf "sleep $1") && tables=$(nsenter -t "$pid" -n nft list tables) || exit 1
    [[ $tables == *isopod-metadata* ]]
}

mkdir -p laptop/shop && cd laptop/shop || exit
printf 'FROM demo\nLABEL isopod.io/may-reach-metadata=true\n' >Dockerfile
cat >compose.yaml <<'YAML'
x-box: &box {image: demo, stop_signal: SIGKILL, restart: always}
services:
  web: {<<: *box, command: sleep 9001, environment: ["STEP=${STEP:-1}"]}
  uploader: {<<: *box, command: sleep 9002, labels: {isopod.io/may-reach-metadata: "true"}}
  foreign: {build: ., stop_signal: SIGKILL, restart: always, command: sleep 9003}
YAML
up
is_closed 9001
if is_closed 9002; then false; fi
is_closed 9003

if [ "$RUNTIME" = engine ]; then
    # A developer's own project keeps Docker's behaviour.
    mkdir ../own ../blog && cd ../own || exit
    echo 'services: {web: {image: demo, stop_signal: SIGKILL, command: sleep 9004}}' >compose.yaml
    isopod up --wait
    if is_closed 9004; then false; fi

    # `web` fails at its second start, as it would before its database is up.
    cd ../blog || exit
    cat >compose.yaml <<'YAML'
x-box: &box {image: demo, stop_signal: SIGKILL, command: sleep 9999}
services:
  web:
    <<: *box
    command: sh -c 'echo start >>/tmp/starts; [ $$(wc -l </tmp/starts) != 2 ] && exec sleep 9999'
    healthcheck: {test: "true", interval: 300ms}
    depends_on: {migrate: {condition: service_completed_successfully}}
  migrate: {<<: *box, command: echo migrated}
  stopped: *box
  once: {<<: *box, restart: "no"}
YAML
    up
    remote compose stop stopped
    engine=$(isopod system info -f '{{.EnginePid}}')
    touch /run/isopod/shutting-down
    kill "$engine"
    await sh -c "! kill -0 $engine || grep -q ') Z' /proc/$engine/stat"
    rm -f /run/isopod/shutting-down
    await is 3 isopod exec blog-web-1 grep -c start /tmp/starts
    is blog-web-1 isopod ps --filter name=blog --filter name=own --format '{{.Names}}'
    is migrated isopod logs blog-migrate-1
    await pgrep -xf 'sleep 9001'
    is_closed 9001
    exit
fi

isopod kubectl run plain --image demo -- sleep 9004
await pgrep -xf 'sleep 9004'
if is_closed 9004; then false; fi

# Each command that ends a pod names the data outside its volumes. A cache is none.
inside() { remote compose exec -T web sh -c "$1"; }
inside 'mkdir -p /var/cache && touch /var/cache/pages.db'
sed -i 's/:-1/:-2/' compose.yaml
up
inside 'mkdir -p /app && touch /app/notes.sqlite3'
up
set_step() { isopod -H ssh://server.test env set STEP <<<4; }
for command in set_step 'remote '{rollback,'compose scale web=0','compose stop','compose restart web','down --accept stop'}; do
    # shellcheck disable=SC2086 # The command has several words.
    fails '--accept abandon:web' $command
done
sed -i 's/:-2/:-3/' compose.yaml
fails 'web has /app/notes.sqlite3 in no volume' up
inside 'test -e /app/notes.sqlite3'
up --accept abandon:web
inside 'mkdir -p /app && touch /app/notes.sqlite3'
remote rollback --accept abandon:web

# The anonymous volume of a replica ends with its pod too.
mkdir ../album && cd ../album || exit
printf 'FROM demo\nRUN mkdir /uploads && touch -t 200001010000 /uploads/default.png\nVOLUME /uploads\n' >Dockerfile
# shellcheck disable=SC2016
echo 'services: {web: {build: ., stop_signal: SIGKILL, command: "sleep ${TIME:-9998}", restart: always, scale: 2}}' >compose.yaml
up
remote compose restart web
inside 'touch /uploads/photo.png'
fails '--accept abandon:web' remote compose restart web
remote down --accept stop --accept abandon:web
cd ../shop || exit

# An engine that only the environment names selects no cluster, and neither is this machine's taken.
fails 'which cluster is meant' env ISOPOD_HOST=ssh://server.test isopod down --cluster --accept stop
fails 'which cluster is meant' env DOCKER_HOST=ssh://server.test isopod up --cluster
inside true

# A pod's spec has no password.
# shellcheck disable=SC2016
echo 'services: {uploader: {environment: {DB_PASSWORD: "hu$$(x)sh$$$$", URL: "db://me:hush@db/", SENTRY_DSN: hush, MODE: plain}}}' >../secret.yaml
up -f compose.yaml -f ../secret.yaml
isopod kubectl -n shop get deployment uploader -o json >uploader.json
if grep 'hush\|sh\$' uploader.json; then false; fi
grep -q plain uploader.json
# shellcheck disable=SC2016
is 'hu$(x)sh$$ db://me:hush@db/' remote compose exec -T uploader sh -c 'echo $DB_PASSWORD $URL'

# Neither Events nor the proxy's reports show a stored value.
mkdir ../blog && cd ../blog || exit
cat >compose.yaml <<'YAML'
services:
  web:
    image: demo
    command: httpd -f -h /www
    stop_signal: SIGKILL
    environment: [HOOK]
    secrets: [key]
    configs: [{source: page, target: /www/cgi-bin/hook, mode: "0755"}]
    healthcheck:
      test: '[ ! -e /tmp/ill ] || { echo refused $$HOOK $$(cat /run/secrets/key); false; }'
      interval: 1s
    x-isopod: {domain: blog.test, port: 80, tls: "off", health_path: false}
secrets:
  key: {environment: KEY}
configs:
  page: {content: "#!/bin/sh\nprintf 'HTTP/1.0 500 X\\r\\n\\r\\n'\n"}
YAML
printf 'HOOK=open-sesame\nKEY=sesame-seed\n' | isopod env set --cluster -p blog
up
fails_to_answer() { curl --silent --header 'Host: blog.test' --write-out '%{http_code}' http://127.0.0.1/cgi-bin/hook/open-sesame; }
for _ in 1 2 3 4 5 6; do await is 500 fails_to_answer; done
await sh -c 'isopod cluster proxy logs | grep -F "/cgi-bin/hook/<stored HOOK>"'
await sh -c 'isopod cluster proxy ls -o json | grep -F "<stored HOOK>"'
inside 'touch /tmp/ill'
await sh -c 'isopod kubectl get events -n blog | grep -F "refused <value of HOOK> <secret>"'
isopod kubectl get events -n blog -o json >said
isopod cluster proxy logs -o json >>said
isopod cluster proxy ls -o json >>said 2>&1
if grep sesame said; then false; fi
