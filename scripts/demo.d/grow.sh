# Sourced by scripts/demo: three commands take examples/shop from one server to a cluster of three,
# while a client places orders.
# GROW_MB is the size of a table that is added to its database (500). Its WAL doubles that.
# shellcheck disable=SC1091,SC2016,SC2154 # scripts/demo sets $target and $isopod.

size_mb=${GROW_MB:-500}
rootfs=$target/tmp/shop-base.tar
domain=shop.example.com

if [ -z "${HOSTS_DIR:-}" ]; then
    say "Setting up"
    need curl iproute2 mmdebstrap nftables openssh-client openssl pebble python3 util-linux
    unpack_sshd
    build
    mkdir -p "$target/tmp"
    if [ ! -f "$rootfs" ]; then
        note "making a base image takes about two minutes; the result is kept in $rootfs"
        mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' | head -n 1)
        as_root mmdebstrap --quiet --variant=minbase --format=tar --include="$(xargs <examples/shop/packages.txt)" \
            "$(. /etc/os-release && echo "$VERSION_CODENAME")" "$rootfs.new" "$mirror"
        mv "$rootfs.new" "$rootfs"
    fi
    as_root env ISOPOD_BIN="$isopod" CARGO_TARGET_DIR="$target" TMPDIR="$target/tmp" \
        ISOPOD_SSHD_ROOT="$ISOPOD_SSHD_ROOT" GROW_MB="$size_mb" scripts/hosts.sh isolate scripts/demo grow
    exit
fi

# For allow_ssh.
. crates/testkit/isopod-cluster-suite/hosts/backup.sh
work=$HOSTS_DIR/demo
mkdir "$work"
cp -r examples/shop "$work"
cd "$work" || exit
unset KUBECONFIG

# isopod ARGUMENT...: runs on the laptop, in the project's directory.
isopod() { (cd shop && on laptop isopod "$@"); }

# The CA resolves every name to `a`.
start_ca() {
    address=$(hosts address internet)
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=pebble -keyout pebble.key \
        -out pebble.crt -addext "subjectAltName=IP:$address" -addext basicConstraints=CA:FALSE 2>/dev/null
    cat >pebble.json <<END
{"pebble": {"listenAddress": "$address:14000", "managementListenAddress": "$address:15000",
    "certificate": "$work/pebble.crt", "privateKey": "$work/pebble.key", "httpPort": 80, "tlsPort": 443}}
END
    hosts service internet pebble-challtestsrv -http01= -https01= -tlsalpn01= -dns01=127.0.0.1:8053 \
        -defaultIPv4="$(hosts address a)" -defaultIPv6=
    hosts service internet env PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 \
        pebble -config "$work/pebble.json" -dnsserver 127.0.0.1:8053
    patiently on internet curl -fs --cacert pebble.crt -o root.crt "https://$address:15000/roots/0"
    ca=https://$address:14000/dir
}

# client write|check: replaces the shell by the shop's client.
client() { exec shop/load.py "$1" "https://$domain" orders --address "$(hosts address a)" --ca root.crt; }

has_more_orders() { [ "$(wc -l <orders)" -gt "$1" ]; }

# under_writes COMMAND...: runs a command while orders are placed, and then checks all orders so far.
under_writes() {
    touch orders
    client write >written 2>failures &
    writer=$!
    tail -n 0 -s 0.05 -f --pid $writer orders | while read -r _; do date +%s%3N; done >moments &
    patiently has_more_orders $(($(wc -l <orders) + 5))

    show "$@"
    patiently has_more_orders $(($(wc -l <orders) + 5))
    kill $writer
    wait

    gap=$(awk 'NR > 1 && $1 - last > most { most = $1 - last } { last = $1 } END { printf "%.1f", most / 1000 }' moments)
    note "$(cat written); the longest time between two orders was $gap s"
    (client check) || fail "orders were lost"
}

hosts create a b c laptop internet
allow_ssh laptop a b c
start_ca
# The server has the base image, so it builds.
on a isopod import - shop-base <"$rootfs" >/dev/null
export ISOPOD_REMOTE_BUILD=1
printf 'DOMAIN=%s\nSHOP_TITLE=Shop\nBASE=shop-base\n' $domain >shop/.env

say "One server"
show isopod up --host ssh://root@a --quiet-build --acme-server "$ca" --acme-ca-file "$work/pebble.crt"
isopod compose exec --host ssh://root@a -T db sh -c 'PGPASSWORD=$(cat /run/secrets/db_password) psql -q -h localhost -U shop postgres "$@"' sh \
    -c "create table ballast as select n, repeat(md5(n::text), 31) from generate_series(1, $size_mb * 850) n" \
    -c 'vacuum freeze ballast' -c checkpoint </dev/null
note "its volumes hold $(on a du -sm /var/lib/isopod/volumes | cut -f 1) MB"

say "Three servers"
under_writes isopod cluster add --host ssh://root@a ssh://root@b ssh://root@c

say "The shop moves to the cluster"
under_writes isopod move --host ssh://root@a --to cluster --yes

say "PostgreSQL restarts on its copy"
under_writes isopod compose restart --host ssh://root@a db
