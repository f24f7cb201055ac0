# Sourced by scripts/demo: deploys from a laptop to a server through OpenSSH, with pebble as the CA,
# and redeploys under load, first on the server's engine and then on its cluster.
# REDEPLOYS is the number of releases for each (20), of which one is broken.
# shellcheck disable=SC1091,SC2016,SC2154 # scripts/demo sets $target and $isopod.

redeploys=${REDEPLOYS:-20}
domain=shop.example.com

if [ -z "${ISOPOD_DEMO_INSIDE:-}" ]; then
    say "Setting up"
    need busybox-static curl iproute2 nftables openssh-client openssl pebble util-linux wrk
    unpack_sshd
    build_parts engine,cluster
    as_root env ISOPOD_DEMO_INSIDE=1 ISOPOD_BIN="$isopod" CARGO_TARGET_DIR="$target" \
        ISOPOD_SSHD_ROOT="$ISOPOD_SSHD_ROOT" REDEPLOYS="$redeploys" \
        scripts/hosts.sh isolate scripts/demo deploy
    exit
fi

. scripts/sshd-fixture.sh
work=$HOSTS_DIR/demo
mkdir -p "$work/shop"
cd "$work/shop" || exit
unset KUBECONFIG

# isopod ARGUMENT...: runs on the laptop.
isopod() { on laptop isopod "$@"; }

# await COMMAND...: repeats a command until it succeeds.
await() {
    for _ in $(seq 600); do
        ! "$@" >/dev/null 2>&1 || return 0
        sleep 0.5
    done
    "$@" || fail "gave up waiting for: $*"
}

# The CA resolves every name to the server, and validates it over port 80.
start_ca() {
    address=$(hosts address internet)
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=pebble \
        -keyout "$work/pebble.key" -out "$work/pebble.crt" -addext "subjectAltName=IP:$address" \
        -addext basicConstraints=CA:FALSE 2>/dev/null
    cat >"$work/pebble.json" <<END
{"pebble": {"listenAddress": "$address:14000", "managementListenAddress": "$address:15000",
    "certificate": "$work/pebble.crt", "privateKey": "$work/pebble.key", "httpPort": 80, "tlsPort": 443}}
END
    hosts service internet pebble-challtestsrv -http01= -https01= -tlsalpn01= -dns01=127.0.0.1:8053 \
        -defaultIPv4="$(hosts address server)" -defaultIPv6=
    hosts service internet env PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 \
        pebble -config "$work/pebble.json" -dnsserver 127.0.0.1:8053
    await on internet curl -fs --cacert "$work/pebble.crt" -o "$work/root.crt" "https://$address:15000/roots/0"
    ca=https://$address:14000/dir
}

# Only the laptop has the base image.
write_project() {
    mkdir -p "$work/base/bin" static
    cp /bin/busybox "$work/base/bin"
    for applet in httpd sh wget; do ln -s busybox "$work/base/bin/$applet"; done
    tar -C "$work/base" -c . | isopod import - base >/dev/null

    head -c 8000000 /dev/urandom >assets
    echo 'open all day' >static/hours
    cat >Dockerfile <<'END'
FROM base
COPY assets /srv/
COPY index.html start /srv/
CMD ["sh", "/srv/start"]
END
    cat >compose.yaml <<END
services:
  web:
    build: .
    init: true
    restart: unless-stopped
    ports: ["8080:8000"]
    volumes: ["./static:/srv/static:ro"]
    healthcheck: {test: [CMD, wget, -q, --spider, "http://127.0.0.1:8000/"], interval: 1s, retries: 30}
    deploy: {update_config: {order: start-first}}
    x-isopod: {domain: $domain}
END
}

# edit NUMBER [COMMAND]: writes a release.
edit() {
    echo "release $1" >index.html
    echo "${2:-exec httpd -f -p 8000 -h /srv}" >start
}

# visit [PATH]: requests a page as a visitor who trusts only the CA's root.
visit() { on internet curl -fsS -m 30 --cacert "$work/root.crt" "https://$domain/${1:-}"; }

# serves TEXT [PATH]
serves() { [ "$(visit "${2:-}")" = "$1" ]; }

sent_bytes() { on laptop cat /sys/class/net/eth0/statistics/tx_bytes; }

# start_load NAME URL
start_load() {
    # The pause leaves CPU for the deployments, which share this machine.
    echo 'function delay() return 100 end' >"$work/delay.lua"
    on internet sh -c 'echo $$ >"$0.pid"; exec wrk -t 1 -c 4 -d 2h --timeout 60s -s "$1" "$2" >"$0.log"' \
        "$work/wrk-$1" "$work/delay.lua" "$2" &
    await test -s "$work/wrk-$1.pid"
}

# end_load NAME: prints wrk's result, and fails if it lost a request.
end_load() {
    on internet sh -c 'kill -INT "$(cat "$0")"; rm "$0"' "$work/wrk-$1.pid"
    await grep -q '^Transfer' "$work/wrk-$1.log"
    grep -E 'Running|Latency|requests in|Socket errors|Non-2xx' "$work/wrk-$1.log"
    ! grep -Eq 'Socket errors|Non-2xx|^ *0 requests' "$work/wrk-$1.log" || fail "requests were lost"
}

# redeploy FLAG...: runs the releases under load, then returns to the one before the last.
redeploy() {
    start_load https "https://$domain/"
    start_load port "http://$domain:8080/"
    most=0
    serving=0
    for release in $(seq "$redeploys"); do
        if [ "$release" = $((redeploys / 2)) ]; then
            edit "$release" 'echo "cannot reach the database" >&2; exit 1'
            ! isopod up --host ssh://root@server --wait-timeout 30 "$@" >"$work/up.log" 2>&1 ||
                fail "a broken release was accepted"
            note "release $release is broken:"
            tail -n 6 "$work/up.log" | sed 's/^/      /'
            serves "release $serving" || fail "release $serving no longer serves"
            continue
        fi

        edit "$release"
        before=$(sent_bytes)
        isopod up --host ssh://root@server "$@" >"$work/up.log" 2>&1 || fail "$(cat "$work/up.log")"
        sent=$(($(sent_bytes) - before))
        most=$((sent > most ? sent : most))
        await serves "release $release"
        note "release $release serves; the laptop sent $((sent / 1000)) kB"
        previous=$serving
        serving=$release
    done
    [ "$most" -lt 1000000 ] || fail "a change of one line sent $most bytes"

    show isopod rollback --host ssh://root@server
    await serves "release $previous"
    show visit
    end_load https
    end_load port
}

hosts create laptop server internet
for name in laptop internet; do
    echo "$(hosts address server) server $domain" | on $name tee -a /etc/hosts >/dev/null
done
hosts service server isopod engine
start_sshd "$work"
start_ca
write_project

say "1. From the laptop to HTTPS on the server"
edit 0
show cat compose.yaml
show isopod up --host ssh://root@server --quiet-build --acme-server "$ca" --acme-ca-file "$work/pebble.crt"
show visit
show visit static/hours

say "2. $redeploys releases under load"
redeploy

say "3. The server loses power, and serves again"
hosts power-off server
hosts power-on server
await serves "release $previous"
show visit
show isopod down --host ssh://root@server --accept stop

say "4. The same project on the server's cluster, which the command starts"
printf 'acme-server: %s\nacme-ca-file: %s\n' "$ca" "$work/pebble.crt" | on server tee /etc/isopod/server.yaml
edit 0
show isopod up --host ssh://root@server --cluster 2>"$work/up.log" || fail "$(cat "$work/up.log")"
await serves "release 0"
show visit
show visit static/hours

say "5. $redeploys releases under load"
redeploy --cluster

say "6. The other commands follow the project"
show isopod compose ps --host ssh://root@server
show isopod compose exec --host ssh://root@server -T web busybox cat /srv/index.html </dev/null
show isopod --host ssh://root@server kubectl get ingress --namespace shop
show isopod down --host ssh://root@server --accept stop
