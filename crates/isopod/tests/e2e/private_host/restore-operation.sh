# shellcheck shell=bash
# The server finishes a restore whoever is killed, and undoes one that fails.
isopod import rootfs.tar demo
mkdir -p /etc/isopod /var/lib/gate shop
echo test >/run/password
echo '{repo: /var/lib/repository, password-file: /run/password, exclude: [/var/lib/gate]}' >/etc/isopod/backup.yaml
cp -r "${BASH_SOURCE[0]%/*}/../../../../operations/isopod-backup/testdata/repository" /var/lib/repository

cd shop || exit
# The gates hold a restore while it stops the database, and while it waits for the database's health.
cat >compose.yaml <<'YAML'
services:
  db:
    image: demo
    command: sh -c 'trap "touch /gate/stopping; while [ -e /gate/stop ]; do sleep 0.1; done; exit" TERM; sleep 9999 & wait'
    stop_grace_period: 5m
    healthcheck: {test: test ! -e /gate/health, interval: 200ms, retries: 3000}
    volumes: ["rows:/rows", "/var/lib/gate:/gate"]
  web:
    image: demo
    stop_signal: SIGKILL
    command: sleep 9999
    environment: [KEY]
    ports: ["${PORT}:80"]
    depends_on: {db: {condition: service_healthy}}
    volumes: ["uploads:/uploads"]
volumes: {rows: {}, uploads: {}}
YAML
gate=/var/lib/gate
write() { isopod exec shop-db-1 sh -c "echo $1 >/rows/a" && isopod exec shop-web-1 sh -c "echo $1 >/uploads/a"; }
state() { { isopod exec shop-db-1 cat /rows/a && isopod exec shop-web-1 sh -c 'cat /uploads/a; echo $KEY'; } | xargs; }
site() { curl --silent --show-error --fail --unix-socket /run/isopod.sock "http://site/v1$1" "${@:2}"; }
is_idle() { is 0 eval "site /operations | jq 'map(select(.verdict == null)) | length'"; }
restore() { isopod restore --project shop "$@" </dev/null; }
journals() { find /var/lib/isopod/backup -path '*/restores/*'; }

echo saved | isopod env set -p shop KEY
PORT=8081 isopod up --wait
write saved
site /operations/the-first-backup --request PUT --data '{"application": "shop", "change": "backup"}'
site /operations/the-first-backup/events | grep '"verdict":{"problem":null'
backup=$(site /apps/shop/backups | jq -er '.[0].id')
is '[]' site /apps/other/backups

# Variables are a loss too, and the trash has them.
echo later | isopod env set KEY
fails 'REPLACE  the variables of shop: KEY' restore "$backup"
fails 'pass --yes' restore "$backup"
is 'saved saved later' state
is '' journals
restore "$backup" --yes
is 'saved saved saved' state
is 1 eval 'isopod trash ls -o json | jq length'

# The client and the worker die while the services stop.
write later
rm -f $gate/stopping && touch $gate/stop
restore "$backup" --yes &
await test -e $gate/stopping
kill -KILL "$(pgrep -f '^isopod restore')" "$(pgrep -f '^isopod site-worker')"
rm $gate/stop
await is_idle
is 'saved saved saved' state
is '' journals

# The machine loses its operations, as in a reboot, after the database has written to its restored data.
write later
touch $gate/health
restore "$backup" --yes 2>reboot.log &
await grep -q 'Starting container/shop-db-1' reboot.log
await isopod exec shop-db-1 sh -c 'echo newest >/rows/a'
kill -KILL "$(pgrep -f '^isopod restore')" "$(pgrep -f '^isopod site-server')" "$(pgrep -f '^isopod site-worker')"
rm -r /run/isopod/apps/operations $gate/health
# Its repository comes late.
mv /var/lib/repository /var/lib/unmounted
events() { site "/operations/$(site /operations | jq -r '.[-1].id')/events" --no-buffer --max-time 1 || :; }
await eval 'events | grep "cannot go on yet"'
mv /var/lib/unmounted /var/lib/repository
await is_idle
is 'newest saved saved' state
is '' journals

# The saved release cannot start, since its port is taken.
echo later | isopod env set KEY
PORT=8082 isopod up --wait
write later
isopod run --detach --name neighbour --publish 8081:80 demo sleep 9999
fails 'The restore was undone' restore "$backup" --yes
is 'later later later' state
isopod port shop-web-1 | grep 8082
is '' journals

# The undoing needs no client, and has the previews' variables too.
echo preview | isopod env set --previews KEY
rm -f $gate/stopping && touch $gate/stop
restore "$backup" --yes &
await test -e $gate/stopping
kill -KILL "$(pgrep -f '^isopod restore')"
rm $gate/stop
await is_idle
is 'later later later' state
is KEY eval "isopod env ls --previews -o json | jq -r '.[].name'"
isopod backup
