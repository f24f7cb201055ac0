# shellcheck shell=bash
# A change to a server's application takes the safe course, or names its losses and changes nothing.
cat >/run/bin/ssh <<'SCRIPT'
#!/bin/bash
export ISOPOD_HOST=unix:///run/server.sock ISOPOD_DATA_ROOT=/var/lib/server ISOPOD_EXEC_ROOT=/run/server
exec sh -c "${!#}"
SCRIPT
chmod +x /run/bin/ssh
remote() { isopod -H ssh://server.test "$@"; }
up() { remote up --wait "$@" </dev/null; }
commit() { git add --all && git -c user.name=test -c user.email=test@example.com commit -qm "$1"; }
remote import rootfs.tar postgres

mkdir shop && cd shop || exit
git init -q
cat >compose.yaml <<'YAML'
services:
  db:
    image: postgres
    pull_policy: never
    init: true
    # Like a database server, it cannot share its directory.
    command: sh -c 'mkdir /rows/lock || exit 1; trap "rmdir /rows/lock; exit" TERM; sleep 9999 & wait'
    healthcheck: {test: "true", interval: 200ms}
    environment: {MODE: "${MODE:-live}"}
    ports: ["5432:5432"]
    volumes: ["rows:/rows", "./files:/files"]
volumes: {rows: {}, other: {}}
YAML
echo files >.gitignore
commit first
up
remote exec shop-db-1 sh -c 'echo kept | tee /rows/row /files/row'
is 127.0.0.1:5432 remote port shop-db-1 5432

# A second application from this checkout gets data of its own.
sed s/5432:5432/5433:5432/ compose.yaml >staging.yaml
up -p staging -f staging.yaml
is '' remote exec staging-db-1 ls /files
rm staging.yaml

# A renamed service starts after its predecessor has stopped, and asks nothing.
sed -i 's/^  db:/  store:/' compose.yaml
commit renamed
up
is kept remote exec shop-store-1 cat /rows/row
is '' remote ps -q --filter name=shop-db

# Each loss is named, and leaves the container as it is.
running=$(remote ps -q --filter name=shop-store)
MODE=debug fails '--accept input:MODE' up
echo 'services: {store: {environment: {DEBUG: 1}}}' >compose.override.yaml
fails '--accept input:compose.override.yaml' up --yes
rm compose.override.yaml
sed -i 's/"rows:/"other:/' compose.yaml
fails '--accept abandon:shop_rows' up
git checkout -q compose.yaml
git checkout -q HEAD~
fails 'lacks the commit' up
git checkout -q -
(mkdir -p ../else/shop && cd ../else/shop && git init -q && cp ../../shop/compose.yaml . && commit unrelated &&
    fails '--accept other-project:shop' up)
(cp -r . ../colleague && echo A=1 >.env && up && cd ../colleague && echo A=2 >.env &&
    fails '--accept input:.env' up -p shop)
running=$(remote ps -q --filter name=shop-store)
fails '--accept share:shop_rows' up --scale store=2
fails '--accept share:' remote compose scale store=2
fails '--accept stop:shop' remote down
fails '--accept delete:shop_rows' remote down --volumes --accept stop --accept delete
fails '--accept stop:shop' remote up
MODE=debug fails '--accept input:MODE' remote compose up -d
fails '--accept stop:shop' remote compose create
fails 'outside a release' remote watch
sed -i 's/^  store:/  tool: {image: postgres, depends_on: [third]}\n  third:/' compose.yaml
fails 'has no service third' remote compose run --rm -T tool true
fails 'has no service third' remote compose scale third=1
fails 'would remove store' remote compose run --rm -T --no-deps --remove-orphans tool true
git checkout -q compose.yaml
is "$running" remote ps -q --filter name=shop-store

# A developer's mount of the code would be empty on the server.
mkdir src && echo code >src/main
sed -i 's|"./files:/files"|&, "./src:/src"|' compose.yaml
commit mounted
# The server has this machine's files, and must lack these.
rm -r src
fails 'would find /src empty' up
git reset -q --hard HEAD~

# A deployment that forgets a flag reads the same files as the last one.
echo MODE=audited >production.env
up --env-file production.env
up
is audited remote exec shop-store-1 sh -c 'echo $MODE'

# `--yes` recreates no volume.
sed -i 's/rows: {}/rows: {labels: [new=1]}/' compose.yaml
fails 'deletes no data' up --yes
git checkout -q compose.yaml

# The named consent is enough.
MODE=debug up --accept input:MODE
is debug remote exec shop-store-1 sh -c 'echo $MODE'

# The data is still known after `down`.
remote down --accept stop
sed -i 's/"rows:/"other:/' compose.yaml
fails '--accept abandon:shop_rows' up
git checkout -q compose.yaml
remote down --volumes --accept stop:shop --accept delete:shop_rows
is '' remote volume ls -q --filter name=shop_rows

# A release knows the images that it mounts, and conceals stored values in a hook's output.
mkdir ../pages && cd ../pages || exit
pages() { echo "$1" >index && tar -c index | remote import - pages; }
cat >compose.yaml <<'YAML'
services:
  web:
    image: postgres
    stop_signal: SIGKILL
    command: sleep 9999
    environment: [KEY]
    post_start: [{command: [sh, -c, 'echo "key $$KEY"']}]
    healthcheck: {test: grep good /srv/index, interval: 200ms, retries: 1}
    volumes: [{type: image, source: pages, target: /srv}]
YAML
echo hush-hush | remote env set -p pages KEY
pages good
[[ $(up 2>&1) == *'key <stored KEY>'* ]]
pages broken
fails unhealthy up
is good remote exec pages-web-1 cat /srv/index

# A diagnosis conceals the value that a container has, although another is stored by now.
echo another-key | remote env set -p pages --no-release KEY
remote exec pages-web-1 sh -c 'echo "refused $KEY" >/proc/1/fd/1'
remote kill pages-web-1
[[ $(remote explain pages) == *'refused <stored KEY>'* ]]

# A database in an image of the project's own is known by its port.
mkdir ../own && cd ../own || exit
remote tag postgres own
echo 'services: {db: {image: own, stop_signal: SIGKILL, command: sleep 9999, ports: ["3307:3306"]}}' >compose.yaml
up
is 127.0.0.1:3307 remote port own-db-1 3306

# Replicas may share what they only read, and `-V` names the data that it leaves.
cat >compose.yaml <<'YAML'
services:
  db: {image: postgres, stop_signal: SIGKILL, command: sleep 9999, scale: 2, volumes: ["keys:/keys:ro", /rows]}
volumes: {keys: {}}
YAML
up
remote exec own-db-1 touch /rows/row
fails '--accept abandon:' up --renew-anon-volumes
fails '--accept abandon:' remote compose rm --stop --force
fails '--accept delete:' remote compose rm --stop --force --volumes

# A service that its profile disables keeps its volume, under any name.
mkdir ../notes && cd ../notes || exit
cat >compose.yaml <<'YAML'
services:
  web: {image: postgres, stop_signal: SIGKILL, command: sleep 9999, environment: [STEP=1]}
  db: {image: postgres, stop_signal: SIGKILL, command: sleep 9999, profiles: [db], volumes: ["rows:/rows"]}
volumes: {rows: {name: ledger}}
YAML
up --profile db
remote exec notes-db-1 touch /rows/row
up

# Data in no volume is named before its container is replaced, and a cache is not.
remote exec notes-web-1 sh -c 'mkdir -p /app /var/cache && touch /app/notes.sqlite3 /var/cache/pages.db'
up
sed -i s/STEP=1/STEP=2/ compose.yaml
fails 'notes-web-1 has /app/notes.sqlite3 in no volume' up
up --accept abandon:notes-web-1

# So it is by each other command that replaces or removes the container.
sed -i 's/STEP=2/"STEP=${STEP:-3}"/' compose.yaml
up
remote exec notes-web-1 sh -c 'mkdir -p /app && touch /app/notes.sqlite3'
set_step() { remote env set STEP <<<4; }
for command in 'remote rollback' set_step 'remote compose scale web=0' 'remote down --accept stop'; do
    # shellcheck disable=SC2086 # The command has several words.
    fails '--accept abandon:notes-web-1' $command
done
remote exec notes-web-1 test -e /app/notes.sqlite3
remote rollback --accept abandon:notes-web-1

# A container with the labels of a built image is no replica of that service.
remote run --detach --name by-hand --stop-signal SIGKILL --label com.docker.compose.project=notes \
    --label com.docker.compose.service=web postgres sleep 9999
up
is true remote inspect --format '{{.State.Running}}' by-hand
remote rm --force by-hand
