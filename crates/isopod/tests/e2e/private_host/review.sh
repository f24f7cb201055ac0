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
fails '--accept stop:shop' remote down
fails '--accept delete:shop_rows' remote down --volumes --accept stop --accept delete
is "$running" remote ps -q --filter name=shop-store

# The named consent is enough.
MODE=debug up --accept input:MODE
is debug remote exec shop-store-1 sh -c 'echo $MODE'
remote down --volumes --accept stop:shop --accept delete:shop_rows
is '' remote volume ls -q --filter name=shop_rows
