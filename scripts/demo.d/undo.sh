# Sourced by scripts/demo: a migration deletes a shop's orders, and one command brings them back.
# A rehearsal then catches the next bad one.
# Nothing is set up for that. The laptop and the server are simulated, and the database is SQLite.
# shellcheck disable=SC1091,SC2016,SC2154 # scripts/demo sets $target and $isopod.

if [ -z "${ISOPOD_DEMO_INSIDE:-}" ]; then
    say "Setting up"
    need busybox-static iproute2 nftables openssh-client sqlite3 util-linux
    unpack_sshd
    build_parts engine,cluster
    as_root env ISOPOD_DEMO_INSIDE=1 ISOPOD_BIN="$isopod" CARGO_TARGET_DIR="$target" \
        ISOPOD_SSHD_ROOT="$ISOPOD_SSHD_ROOT" scripts/hosts.sh isolate scripts/demo undo
    exit
fi

. scripts/sshd-fixture.sh
work=$HOSTS_DIR/demo
mkdir -p "$work/shop" "$work/image/bin"
cd "$work/shop" || exit
unset KUBECONFIG

# isopod ARGUMENT...: runs on the laptop.
isopod() { on laptop isopod "$@"; }
sql() { on server isopod exec shop-web-1 sqlite3 /data/shop.db "$1"; }

# migration SQL: makes the next release run a statement.
migration() {
    cat >compose.yaml <<END
services:
  migrate:
    image: sqlite
    command: [sqlite3, /data/shop.db, "$1"]
    volumes: ["data:/data"]
  web:
    image: sqlite
    command: sleep 9999
    init: true
    healthcheck: {test: [CMD, sqlite3, /data/shop.db, .tables], interval: 500ms}
    volumes: ["data:/data"]
    depends_on: {migrate: {condition: service_completed_successfully}}
volumes: {data: {}}
END
}

hosts create laptop server
hosts service server isopod engine
start_sshd "$work"

# The image has this machine's SQLite, with its libraries.
cp /bin/busybox "$work/image/bin/sleep"
cp /usr/bin/sqlite3 "$work/image/bin"
ldd /usr/bin/sqlite3 | grep -o '/[^ ]*' | xargs cp --dereference --parents --target-directory "$work/image"
tar -C "$work/image" -c . | on server isopod import -c 'ENV PATH=/bin' - sqlite >/dev/null

say "1. A shop takes orders"
migration 'CREATE TABLE IF NOT EXISTS orders (item)'
show isopod up --host ssh://root@server
show sql "INSERT INTO orders VALUES ('tea'), ('cups')"

say "2. A migration lacks its WHERE clause"
migration 'DELETE FROM orders'
show isopod up --host ssh://root@server
show sql 'SELECT count(*) FROM orders'

say "3. One command brings the orders back"
show isopod rollback --host ssh://root@server --data --yes
show sql 'SELECT item FROM orders'
[ "$(sql 'SELECT count(*) FROM orders')" = 2 ] || fail "the orders are not back"

say "4. The history shows it, and the data that it has replaced is kept too"
show isopod releases --host ssh://root@server
show isopod checkpoints --host ssh://root@server

say "5. The next migration works on an empty table, and a rehearsal tries it on the real orders"
migration 'ALTER TABLE orders ADD price; CREATE UNIQUE INDEX prices ON orders (ifnull(price, 0))'
! said=$(show isopod up --host ssh://root@server --rehearse 2>&1) || fail "the rehearsal has passed: $said"
printf '%s\n' "$said"
case $said in
*'UNIQUE constraint failed'*) ;;
*'a fork needs'* | *'short of space'*) note "Skipped: this disk has no room for a fork, so the migration was not tried." ;;
*) fail "the rehearsal has failed, but not for the migration" ;;
esac
show sql .schema
[ "$(sql .schema)" = 'CREATE TABLE orders (item);' ] || fail "the migration has touched production"
