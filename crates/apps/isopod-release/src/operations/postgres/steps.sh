#!/bin/sh
# steps.sh dump|load|install: one step of a major upgrade of PostgreSQL, in a container of its image.
# $OLD and $NEW are the data directories of the two versions, within the service's volume.
set -eu
cd /isopod/work
export PGHOST=/tmp PGPORT=5432 PGDATABASE=template1
# No limit that the user has set for the application's sessions may end ours.
export PGOPTIONS='-c statement_timeout=0 -c default_transaction_read_only=off'
settings='pg_hba.conf pg_ident.conf postgresql.auto.conf postgresql.conf'

sql() { psql --no-psqlrc --quiet --tuples-only --no-align --set ON_ERROR_STOP=1 "$@"; }
stop() { pg_ctl stop --silent --mode fast --timeout 86400 --pgdata "$1"; }

# start DIRECTORY OPTIONS: runs a server that only this container reaches, and that waits for no standby.
start() {
    echo 'local all all trust' >/tmp/hba.conf
    pg_ctl start --silent --timeout 86400 --pgdata "$1" --options "-c hba_file=/tmp/hba.conf -c ssl=off \
        -c listen_addresses= -c port=5432 -c unix_socket_directories=/tmp -c synchronous_standby_names= \
        -c logging_collector=off -c log_destination=stderr -c log_statement=none -c log_checkpoints=off $2"
}

# Prints `COUNT TABLE` for the tables of all databases. Those of an extension change with its version.
count_rows() {
    sql --command 'SELECT datname FROM pg_database WHERE datallowconn' >/tmp/databases
    while IFS= read -r database; do
        PGDATABASE=$database sql <<'SQL'
SET search_path = pg_catalog;
SELECT format('SELECT count(*) || %L FROM ONLY %s',
    translate(format(' %I.%s', current_database(), c.oid::regclass), E'\n', ' '), c.oid::regclass)
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE c.relkind = 'r' AND n.nspname !~ '^(pg_|information_schema$)' AND NOT EXISTS
    (SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'e') \gexec
SQL
    done </tmp/databases
}

dump() {
    # Every writer has been stopped, and the process ID in this file is one of another container.
    rm -f "$OLD/postmaster.pid"
    # The role that initdb has made owns the catalogs, so the new cluster needs the same.
    echo "COPY (SELECT rolname FROM pg_authid WHERE oid = 10) TO '$PWD/superuser'" |
        postgres --single -D "$OLD" -c ssl=off -c synchronous_standby_names= template1 >/dev/null
    PGUSER=$(cat superuser)
    export PGUSER

    start "$OLD" ''
    # Both pg_dumpall and the count would pass over such a database.
    closed=$(sql --command "SELECT string_agg(quote_ident(datname), ', ') FROM pg_database
        WHERE NOT datallowconn AND datname <> 'template0'")
    if [ -n "$closed" ]; then
        stop "$OLD"
        echo "A database that allows no connections would be lost: $closed" >&2
        echo 'Drop it, or run: ALTER DATABASE name ALLOW_CONNECTIONS true' >&2
        exit 1
    fi

    # A dump creates every database with its locale, except those that initdb makes.
    sql >initdb.options <<'SQL'
SELECT unnest(array_remove(ARRAY[
    '--encoding=' || pg_encoding_to_char(encoding), '--lc-collate=' || datcollate, '--lc-ctype=' || datctype,
    '--locale-provider=' || provider,
    '--' || provider || '-locale=' || coalesce(fields ->> 'datlocale', fields ->> 'daticulocale')], NULL))
FROM (SELECT * FROM pg_database WHERE datname IN ('postgres', 'template1') ORDER BY datname LIMIT 1) d,
    to_jsonb(d) fields,
    LATERAL (SELECT CASE fields ->> 'datlocprovider' WHEN 'i' THEN 'icu' WHEN 'b' THEN 'builtin' END) p(provider);
SQL
    count_rows >rows.old
    pg_dumpall --quote-all-identifiers --file dump.sql
    stop "$OLD"
    for file in $settings; do cat "$OLD/$file" >"$file"; done
}

load() {
    PGUSER=$(cat superuser)
    export PGUSER
    # shellcheck disable=SC2046 # Each line is one option.
    initdb --pgdata data --username "$PGUSER" --auth reject --no-sync $(cat initdb.options) >/dev/null
    for file in $settings; do cat "$file" >"data/$file"; done

    start data '-c fsync=off -c full_page_writes=off -c archive_mode=off'
    # The one statement that must fail is left out, so that any error can end the load.
    {
        while IFS= read -r line && [ "$line" != "CREATE ROLE \"$PGUSER\";" ]; do printf '%s\n' "$line"; done
        cat
    } <dump.sql | sql --set VERBOSITY=terse >/dev/null
    rm dump.sql
    count_rows >rows.new
    # A dump has no statistics, without which the first queries get bad plans.
    vacuumdb --all --analyze-only --quiet
    stop data
    initdb --sync-only --pgdata data >/dev/null
}

# It can begin again at any point, since the converted data stays where it is.
install() {
    test -s data/PG_VERSION
    for directory in "$OLD" "$NEW"; do
        [ ! -d "$directory" ] || find "$directory/" -mindepth 1 -maxdepth 1 -exec rm -rf {} +
    done
    mkdir -p "$NEW"
    cp -a data/. "$NEW"

    # The old data may have been the volume's top, which only the old image's user can enter.
    for directory in "$OLD" "$NEW"; do
        [ ! -d "$directory" ] || chown "$(stat -c %u:%g data)" "$directory"
    done
    chmod 700 "$NEW"
    sync -f "$NEW"
}

"$1"
