# shellcheck shell=bash disable=SC2016
# PostgreSQL gets a new major version with one command, and returns with another.
# shellcheck source=/dev/null
. "${BASH_SOURCE[0]%/*}/postgresql-images.sh"

mkdir shop && cd shop || exit
# up MAJOR TARGET FLAGS...
up() {
    cat >compose.yaml <<YAML
x-box: &box {image: "postgres:\${TAG:-$1}", init: true, stop_signal: SIGINT, restart: always}
services:
  db:
    <<: *box
    environment: {PGUSER: owner, PGDATABASE: postgres${MORE:-}}
    healthcheck: {test: pg_isready, interval: 500ms, start_period: 5m}
    volumes: ["data:\${TARGET:-$2}"]
  web: {<<: *box, image: "postgres:16", command: sleep 9999, depends_on: {db: {condition: service_healthy}}}
volumes: {data: {}}
YAML
    remote up --wait "${@:3}"
}
sql() { isopod exec shop-db-1 psql --quiet --tuples-only --no-align --dbname "${2:-a shop}" --command "$1"; }
state() { sql "SELECT left(current_setting('server_version'), 2), count(*), current_setting('work_mem') FROM \"Orders\""; }

up 16 /var/lib/postgresql/data
sql 'CREATE DATABASE "a shop"' postgres
sql "ALTER SYSTEM SET work_mem = '7MB'" && sql 'SELECT pg_reload_conf()'
sql "CREATE ROLE clerk LOGIN PASSWORD 'a'; CREATE EXTENSION pg_trgm; CREATE TABLE notes AS SELECT 'CREATE ROLE \"owner\";' AS note;
    CREATE TABLE \"Orders\" AS SELECT generate_series(1, 1000) AS number; GRANT SELECT ON \"Orders\" TO clerk"
started() { isopod inspect -f '{{.State.StartedAt}}' shop-db-1 shop-web-1; }
before=$(started)

# Nothing is stopped for a refusal, nor for data that the new version rejects.
fails 'mount that at /var/lib/postgresql' up 18 /var/lib/postgresql/data
fails '--accept upgrade:db' up 18 /var/lib/postgresql
fails 'would not start web' up 18 /var/lib/postgresql --accept upgrade:db db
sql 'CREATE VIEW old AS SELECT daticulocale FROM pg_database'
fails 'shop is untouched: db: PostgreSQL 18 cannot load the data' up 18 /var/lib/postgresql --accept upgrade:db
sql 'CREATE DATABASE closed ALLOW_CONNECTIONS false'
said=$(up 18 /var/lib/postgresql --accept upgrade:db 2>&1) && false
[[ $said == *'would be lost: closed'*'--rehearse=false'* ]]
sql 'DROP DATABASE closed'
set_tag() { printf 'TAG=18\nTARGET=/var/lib/postgresql\n' | isopod env set -p shop; }
fails 'isopod up --accept upgrade:db' set_tag
isopod exec shop-db-1 sh -c 'mkdir -p $PGDATA/18/docker && echo 18 >$PGDATA/18/docker/PG_VERSION'
fails '--accept abandon:db' up 18 /var/lib/postgresql --accept upgrade:db
isopod exec shop-db-1 sh -c 'rm -r $PGDATA/18'
is "$before" started
sql 'DROP VIEW old'

# If only production's conversion fails, the old version runs again.
is_converting() { isopod ps | grep -q "$1_isopod-upgrade-db"; }
fails 'cannot load the data' up 18 /var/lib/postgresql --accept upgrade:db &
await is_converting rehearsal
sql 'CREATE VIEW old AS SELECT daticulocale FROM pg_database'
wait $!
is '16|1000|7MB' state
sql 'DROP VIEW old'

# It has the writes that came during the rehearsal, and ends although its worker is killed.
up 18 /var/lib/postgresql --accept upgrade:db >up.log 2>&1 &
await is_converting rehearsal
sql 'INSERT INTO "Orders" VALUES (0)'
await is_converting shop
kill -KILL "$(pgrep -f '^isopod site-worker')"
wait $! || { cat up.log && false; }
grep -q 'with the same 1002 rows in 2 tables' up.log
is '18|1001|7MB' state
is 't|t' sql "SELECT has_table_privilege('clerk', '\"Orders\"', 'SELECT'), rolpassword IS NOT NULL FROM pg_authid WHERE rolname = 'clerk'"
[[ $(isopod volume ls && isopod ps -a) != *upgrade* ]]

fails 'undo the upgrade with' up 16 /var/lib/postgresql/data
fails 'undo the upgrade with' remote rollback
sql 'DELETE FROM "Orders"'
remote rollback --data --yes --checkpoint "$(grep -oP '(?<=--checkpoint )\w+' up.log)"
is '16|1001|7MB' state

# Nothing starts after a failure that has deleted the old files. Here the new directory's name is too long.
said=$(MORE=", PGDATA: /var/lib/postgresql/new/$(printf %0300d 0)" \
    up 18 /var/lib/postgresql --accept upgrade:db --rehearse=false 2>&1) && false
[[ $said == *'cannot install the data'* && $said != *Rehearsal* ]]
fails 'is incomplete' up 16 /var/lib/postgresql/data
fails 'is incomplete' remote compose start
fails 'is incomplete' remote rollback
remote down --accept stop
remote rollback --data --yes --checkpoint "$(grep -m1 -oP '(?<=--checkpoint )\w+' <<<"$said")"
await is '16|1001|7MB' state

# Without a release to compare with, the data itself is examined.
remote down --accept stop
fails 'deploy it with 16 first' up 18 /var/lib/postgresql --accept upgrade:db
up 16 /var/lib/postgresql/data
is '16|1001|7MB' state

# Here the old image's own volume hides the named one, so the new version would find no data.
up 16 /var/lib/postgresql -p hidden
fails 'in an anonymous volume' up 18 /var/lib/postgresql -p hidden
