# Sourced by scripts/demo: backs up two PostgreSQL servers while they take writes, one from a compose
# file and one on a claim, destroys their machine, and restores both on another.
# shellcheck disable=SC1091,SC2016,SC2154 # scripts/demo sets $target and $isopod.

work=$target/demo-backup
rootfs=$work/postgres.tar

# make_image: unpacks Debian's PostgreSQL and what it needs, without running any package's scripts.
make_image() {
    root=$work/rootfs
    as_root rm -rf "$root" "$work/packages" &&
        mkdir -p "$root" "$work/packages/partial" &&
        as_root apt-get install -y -q --no-install-recommends --download-only \
            -o Dir::State::status=/dev/null -o "Dir::Cache::archives=$work/packages" \
            base-files coreutils dash postgresql || return
    for package in "$work"/packages/*.deb; do dpkg-deb -x "$package" "$root" || return; done

    # Perl and the JIT compiler are three quarters of the size.
    rm -rf "$root"/usr/share/doc "$root"/usr/share/i18n "$root"/usr/share/locale "$root"/usr/share/man \
        "$root"/usr/share/perl* "$root"/usr/lib/*/*perl* "$root"/usr/lib/*/libLLVM* "$root"/usr/lib/*/libz3* \
        "$root"/usr/lib/postgresql/*/lib/bitcode "$root"/usr/lib/postgresql/*/lib/llvmjit*
    ln -s "$(cd "$root" && echo /usr/lib/postgresql/"$(ls usr/lib/postgresql)"/bin)" "$root/postgres"
    echo 'postgres:x:999:999::/data:/bin/sh' >"$root/etc/passwd"
    mkdir -m 777 "$root/data"
    cat >"$root/start" <<'END'
[ -f "$PGDATA/PG_VERSION" ] || initdb --no-sync --wal-segsize=1
exec postgres -k /tmp -c jit=off
END
    tar -C "$root" --owner=0 --group=0 -cf "$rootfs.new" . &&
        as_root rm -rf "$root" "$work/packages" &&
        mv "$rootfs.new" "$rootfs"
}

if [ -z "${ISOPOD_DEMO_INSIDE:-}" ]; then
    say "Setting up"
    need iproute2 nftables util-linux
    command -v restic >/dev/null || need restic
    build_parts operations
    mkdir -p "$work"
    if [ ! -f "$rootfs" ]; then
        note "making a PostgreSQL image from Debian's packages; the result is kept in $rootfs"
        make_image >"$work/image.log" 2>&1 || {
            tail -n 20 "$work/image.log" >&2
            fail "cannot make the image (whole output: $work/image.log)"
        }
    fi
    as_root env ISOPOD_DEMO_INSIDE=1 ISOPOD_BIN="$isopod" CARGO_TARGET_DIR="$target" PATH="$PATH" \
        scripts/hosts.sh isolate scripts/demo backup
    exit
fi

# The hosts share this directory, as they would a network disk.
shared=$work/shared
rm -rf "$shared"
mkdir -p "$shared"
trap 'rm -rf "$shared"' EXIT
export RESTIC_REPOSITORY="$shared/repository" RESTIC_PASSWORD=demo RESTIC_CACHE_DIR="$shared/cache"
project=/var/lib/shop

# isopod ARGUMENT...: runs on the host that $host names, with that host's own cluster.
isopod() { on "$host" env -u KUBECONFIG isopod "$@"; }

# sql compose|claim ARGUMENT...: runs psql beside one of the two servers.
sql() {
    server=$1
    shift
    case $server in
    compose) isopod exec shop-db-1 psql -At "$@" ;;
    claim) isopod kubectl exec -n bank db-0 -- psql -At "$@" ;;
    esac
}

# await SERVER QUERY: waits until the query answers true.
await() {
    for _ in $(seq 300); do
        [ "$(sql "$1" -c "$2" 2>/dev/null)" != t ] || return 0
        sleep 1
    done
    fail "the $1 server did not answer true to: $2"
}

say "1. Host a runs PostgreSQL twice: from a compose file, and in a StatefulSet with a claim"
host=a
hosts create a b
isopod import -c 'USER 999:999' -c 'CMD ["sh", "/start"]' -c 'ENV PATH=/postgres:/usr/bin:/bin' \
    -c 'ENV PGDATA=/data/pg PGHOST=/tmp' "$rootfs" postgres >/dev/null
hosts service a isopod server
on a mkdir "$project"
on a tee "$project/compose.yaml" >/dev/null <<'END'
services:
  db:
    image: postgres
    volumes: [data:/data]
    labels: {isopod.io/backup-command: pg_dumpall}
volumes:
  data:
END
cat >"$shared/bank.yaml" <<'END'
{apiVersion: v1, kind: Namespace, metadata: {name: bank}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db, namespace: bank}
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      containers: [{name: db, image: postgres, volumeMounts: [{name: data, mountPath: /data}]}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
END
patiently isopod kubectl wait node/a --for condition=Ready
show isopod up --detach "$project"
show isopod kubectl apply -f "$shared/bank.yaml"

say "2. Both take 50 inserts a second"
printf '%s\n' 'insert into orders default values \watch 0.02' >"$shared/writer.sql"
for server in compose claim; do
    await "$server" 'select true'
    sql "$server" -qc 'create table orders (id serial primary key, at timestamptz default now())'
done
isopod exec -i shop-db-1 psql -q <"$shared/writer.sql" >/dev/null 2>&1 &
isopod kubectl exec -i -n bank db-0 -- psql -q <"$shared/writer.sql" >/dev/null 2>&1 &
for server in compose claim; do await "$server" 'select count(*) > 100 from orders'; done

say "3. One command backs up the machine"
show isopod backup init
before_compose=$(sql compose -c 'select max(id) from orders')
before_claim=$(sql claim -c 'select max(id) from orders')
note "committed before the backup: $before_compose rows by compose, $before_claim on the claim"
show isopod backup
show isopod backup list
for server in compose claim; do
    await "$server" "select max(id) > $(sql "$server" -c 'select max(id) from orders') from orders"
done
note "the writes go on"

say "4. Host a is lost, with its disk"
hosts power-off a
rm -rf "${HOSTS_DIR:?}/a"

say "5. Host b restores everything, and starts the server under the old node's name"
host=b
show isopod restore
hosts service b isopod server --node-name a

# expect_rows SERVER COUNT: checks that the rows 1 to COUNT are all there.
expect_rows() {
    await "$1" 'select true'
    found=$(sql "$1" -c "select count(*) from orders where id <= $2")
    [ "$found" = "$2" ] || fail "the $1 server has only $found of the first $2 rows"
    note "$1: all $2 rows are there, and $(sql "$1" -c "select count(*) - $2 from orders") later ones"
}
expect_rows compose "$before_compose"
expect_rows claim "$before_claim"
show isopod up --dry-run "$project"

say "6. restic reads the repository without isopod"
show restic check --read-data
show restic restore latest --target "$shared/files"
show ls "$shared/files" "$shared/files/volumes/shop_data/pg/PG_VERSION"
grep -q 'PostgreSQL database cluster dump complete' "$shared/files/dumps/shop-db-1" ||
    fail "restic did not restore the whole dump"
