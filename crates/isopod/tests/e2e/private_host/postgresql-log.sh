# shellcheck shell=bash disable=SC2016
# With its write-ahead log, PostgreSQL's rows of any second come back: in a fork, and in production.
# shellcheck source=/dev/null
. "${BASH_SOURCE[0]%/*}/postgresql-images.sh"

mkdir shop && cd shop || exit
cat >compose.yaml <<'YAML'
services:
  db:
    image: postgres:${MAJOR}
    command: [sh, -c, 'eval "$$(sed "s/^exec postgres/& -c max_replication_slots=12/" /bin/entrypoint)"']
    init: true
    stop_signal: SIGINT
    restart: always
    labels: {isopod.io/keep-wal: "${KEEP:-true}"}
    environment: {PGUSER: owner, PGDATABASE: postgres}
    healthcheck: {test: pg_isready, interval: 500ms, start_period: 5m}
    volumes: ["data:${TARGET}", "files:/files"]
volumes: {data: {}, files: {}}
YAML
settings() { printf '%s\n' "$@" >.env; }
sql() { isopod exec "${3:-$app}-db-1" psql --quiet --tuples-only --no-align --dbname "${2:-shop}" --command "$1"; }
count() { sql 'SELECT count(*) FROM orders' shop "$@"; }
order() { sql "INSERT INTO orders SELECT md5(n::text) FROM generate_series(1, $1) n"; }
now() { date --utc +%FT%T.%NZ; }
has_spans() { is "$1" eval 'remote checkpoints -p $app | grep -c "^db "'; }
has_runs() { is "$1" eval 'find /var/lib/isopod/checkpoints -path "*/$app/*/run.json" | wc -l'; }
# count_at TIME
count_at() {
    local name
    name=$(remote fork "$app" --at "$1")
    await count "$name"
    count "$name"
    remote down --volumes -p "$name" >&2
}

settings MAJOR=16 TARGET=/elsewhere
fails 'needs PostgreSQL, with the variable PGDATA' remote up
settings MAJOR=16 TARGET=/var/lib/postgresql/data KEEP=yes
fails 'expected true or false' remote up

for version in 16:/var/lib/postgresql/data 18:/var/lib/postgresql; do
    app=shop${version%:*}
    settings "MAJOR=${version%:*}" "TARGET=${version#*:}" "COMPOSE_PROJECT_NAME=$app"
    early=$(now)
    remote up --wait
    sql "SELECT pg_create_physical_replication_slot('s' || n) FROM generate_series(1, 12) n" postgres
    sql 'CREATE DATABASE shop' postgres
    sql 'CREATE TABLE orders (note text)'
    await has_runs 1
    remote checkpoints --take
    has_spans 1

    # The log goes through several segments, a switch, checkpoints, a clean restart and a crash.
    order 300000
    first=$(now)
    isopod exec --user 0 "$app-db-1" touch /files/later
    sql 'SELECT pg_switch_wal()'
    order 1
    sql CHECKPOINT
    isopod restart "$app-db-1"
    await order 1
    isopod kill "$app-db-1"
    isopod start "$app-db-1"
    await order 1
    second=$(now)
    sql 'DROP DATABASE shop' postgres
    is 300000 count_at "$first"
    is 300003 count_at "$second"
    fails 'no write-ahead log leads to' remote checkpoints --take --at "$early"

    # Production returns to the second before the mistake, and its other volume to the checkpoint.
    remote checkpoints --take --at "$second" 2>&1 | tee taken
    grep "Only PostgreSQL's rows in db are of" taken
    remote rollback --data --wait --yes --checkpoint "$(awk '/Taken/ {print $2}' taken)"
    is 300003 count
    isopod exec "$app-db-1" test ! -e /files/later

    # The new history gets a log of its own, and the old one stays.
    await has_runs 2
    isopod stop "$app-db-1"
    remote checkpoints --take
    isopod start "$app-db-1"
    await order 1
    third=$(now)
    order 1
    is 300004 count_at "$third"
    is 300000 count_at "$first"
    remote down --volumes --now --accept stop --accept "delete:${app}_data" --accept "delete:${app}_files"
    has_runs 0
done

# A log that would be of no use is reported.
is_reported() { grep "the write-ahead log of db is not kept: $1" <(isopod status); }
remote up --wait
sql 'ALTER SYSTEM SET wal_level = minimal' postgres
sql 'ALTER SYSTEM SET max_wal_senders = 0' postgres
isopod restart "$app-db-1"
await is_reported 'with wal_level = minimal'
install --directory --mode 777 /var/lib/outside
sed -i 's|"data:|"/var/lib/outside:|' compose.yaml
remote up --wait -p outside
await is_reported 'checkpoints omit its data'
