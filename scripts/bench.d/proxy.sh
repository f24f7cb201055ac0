# Sourced by scripts/bench: the CPU time of the engine's proxy for a request, beside nginx, Caddy and
# Traefik, with and without TLS. All have the same backend, certificate and load, and take turns.
# Then comes its memory after a burst.
# ROUNDS (5), DURATION (3 seconds) and BYTES (a body of 1024) change the load.

say "Proxy: CPU time for each request"
need busybox-static curl iproute2 jq procps python3 util-linux
tools=${PROXY_PEERS:-$target/proxy-peers}

# The packages are unpacked, since installing them would start servers on the host.
if [ ! -x "$tools/usr/sbin/nginx" ]; then
    note "unpacking: nginx caddy wrk"
    mkdir -p "$work/packages/partial" "$tools"
    {
        apt-get update -q &&
            apt-get install -y -q --no-install-recommends --download-only --reinstall \
                -o "Dir::Cache::archives=$work/packages" nginx caddy wrk
    } >"$work/apt.log" 2>&1 || fail "apt-get could not download them: $(tail -n 3 "$work/apt.log")"
    for package in "$work"/packages/*.deb; do dpkg-deb -x "$package" "$tools"; done
fi
if ! command -v traefik >/dev/null && [ ! -x "$tools/traefik/bin/traefik" ]; then
    if command -v micromamba >/dev/null; then
        micromamba create --yes --quiet --prefix "$tools/traefik" --channel conda-forge traefik
    else
        note "skipped: Traefik, which needs traefik or micromamba on PATH"
    fi
fi

cat >"$work/run.sh" <<'END'
set -eu
ulimit -n 10000
ip link set lo up
echo '127.0.0.1 bench.localhost' >hosts
mount --bind hosts /etc/hosts
unset http_proxy https_proxy HTTP_PROXY HTTPS_PROXY
export HOME="$PWD" ISOPOD_HOST="unix://$PWD/api.sock" ISOPOD_DATA_ROOT="$PWD/data" ISOPOD_EXEC_ROOT="$PWD/run"

await() {
    for _ in $(seq 600); do "$@" >/dev/null 2>&1 && return; sleep 0.1; done
    tail ./*.log >&2
    "$@"
}

# start_nginx NAME WORKERS CONFIGURATION
start_nginx() {
    cat >"$1.conf" <<EOF
daemon off; user root; worker_processes $2; pid $1.pid; events { worker_connections 4096; }
http {
    access_log off; keepalive_requests 100000000;
    client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
    $3
}
EOF
    nginx -p "$PWD" -e "$1.log" -c "$1.conf" &
}

head -c "${BYTES:-1024}" /dev/urandom >page
start_nginx backend 1 'open_file_cache max=9; server { listen 127.0.0.1:9000; root .; }'

# isopod serves containers. This one only lends its labels to the backend in the same network.
echo '{}' >daemon.json
"$ISOPOD" engine --host "$ISOPOD_HOST" --config-file daemon.json --cgroup-parent "/$CGROUP" >engine.log 2>&1 &
await curl --fail --unix-socket api.sock http://engine/_ping
"$ISOPOD" proxy set --http-port 8001 --https-port 8441 >/dev/null
tar -C /bin -c busybox | "$ISOPOD" import - idle >/dev/null
"$ISOPOD" run --detach --network host --label isopod.proxy.domain=bench.localhost \
    --label isopod.proxy.port=9000 --label isopod.proxy.redirect=false idle /busybox sleep 86400 >/dev/null
issued=data/proxy/certificates/bench.localhost.json
await test -e $issued
jq -r .certificate.chain $issued >tls.crt
jq -r .certificate.key $issued >tls.key
"$ISOPOD" proxy ca >ca.crt

# nginx keeps its connections and sets the same headers, as the others do unasked.
start_nginx nginx auto 'upstream backend { server 127.0.0.1:9000; keepalive 64; keepalive_requests 100000000; }
    server {
        listen 8002 reuseport; listen 8442 ssl reuseport; server_name bench.localhost;
        ssl_certificate tls.crt; ssl_certificate_key tls.key; ssl_protocols TLSv1.3;
        location / {
            proxy_pass http://backend; proxy_http_version 1.1; proxy_set_header Connection "";
            proxy_set_header Host $http_host; proxy_set_header X-Forwarded-Host $http_host;
            proxy_set_header X-Forwarded-For $remote_addr; proxy_set_header X-Real-Ip $remote_addr;
            proxy_set_header X-Forwarded-Proto $scheme; proxy_set_header X-Forwarded-Port $server_port;
        }
    }'
nginx=$!

cat >Caddyfile <<'EOF'
{
    admin off
    auto_https off
}
(backend) {
    reverse_proxy 127.0.0.1:9000 {
        transport http {
            keepalive_idle_conns_per_host 64
        }
    }
}
http://bench.localhost:8003 {
    import backend
}
https://bench.localhost:8443 {
    tls tls.crt tls.key
    import backend
}
EOF
caddy run >caddy.log 2>&1 &
caddy=$!
names='isopod nginx caddy'

if command -v traefik >/dev/null; then
    cat >routes.yaml <<'EOF'
http:
  routers:
    plain: {rule: Host(`bench.localhost`), service: backend, entryPoints: [web]}
    secure: {rule: Host(`bench.localhost`), service: backend, entryPoints: [websecure], tls: {}}
  services:
    backend: {loadBalancer: {servers: [{url: "http://127.0.0.1:9000"}]}}
tls:
  certificates: [{certFile: tls.crt, keyFile: tls.key}]
EOF
    traefik --entrypoints.web.address=:8004 --entrypoints.websecure.address=:8444 --global.checknewversion=false \
        --global.sendanonymoususage=false --providers.file.filename=routes.yaml >traefik.log 2>&1 &
    traefik=$!
    names="$names traefik"
fi

# select_proxy NAME SCHEME: sets the URL of a proxy, and its processes.
select_proxy() {
    case $1 in
    isopod) number=1 pids=$(pgrep --full '^isopod proxy ') ;;
    nginx) number=2 pids="$nginx $(pgrep --parent $nginx || :)" ;;
    caddy) number=3 pids=$caddy ;;
    traefik) number=4 pids=$traefik ;;
    esac
    if [ "$2" = http ]; then port=800$number; else port=844$number; fi
    url=$2://bench.localhost:$port/page
}

cpu_ns() { for pid in $pids; do cat /proc/"$pid"/task/*/schedstat; done | awk '{ sum += $1 } END { printf "%.0f", sum }'; }

# measure NAME SCHEME: prints the microseconds of CPU time for a request.
measure() {
    select_proxy "$1" "$2"
    before=$(cpu_ns)
    wrk --threads 1 --connections 64 --duration "${DURATION:-3}s" --timeout 30s --header 'Accept: */*' \
        --header 'Accept-Language: en' --header 'User-Agent: wrk' --header 'Cookie: session=1' "$url" >wrk.out
    used=$(($(cpu_ns) - before))
    if grep -E 'Non-2xx|Socket errors| 0 requests' wrk.out >&2; then echo "$1 failed requests" >&2 && exit 1; fi
    awk -v used=$used '/ requests in / { print used / $1 / 1000 }' wrk.out
}

median() { sort -g | awk '{ all[NR] = $1 } END { print (all[int((NR + 1) / 2)] + all[int(NR / 2) + 1]) / 2 }'; }

for scheme in http https; do
    if [ $scheme = http ]; then bar=0.8; else bar=0.5; fi
    for name in $names; do
        select_proxy "$name" $scheme
        await curl --silent --fail --cacert ca.crt --output answer "$url"
        cmp page answer
    done
    for _ in $(seq "${ROUNDS:-5}"); do
        for name in $names; do measure "$name" $scheme >>"$name.$scheme"; done
    done

    # A ratio is of two runs of one round, so that a change in the machine's speed cancels out.
    for name in ${names#isopod}; do
        ratios=$(paste "isopod.$scheme" "$name.$scheme" | awk '{ print $1 / $2 }' | sort -g)
        ratio=$(echo "$ratios" | median)
        verdict=$(awk -v ratio="$ratio" -v bar=$bar 'BEGIN { print ratio <= bar ? "held" : "NOT held" }')
        printf '  %-24s %7.1f µs %7.1f µs   ratio %.2f (%.2f to %.2f)  %s\n' "$scheme, beside $name" \
            "$(median <"isopod.$scheme")" "$(median <"$name.$scheme")" "$ratio" "$(echo "$ratios" | head -n 1)" \
            "$(echo "$ratios" | tail -n 1)" "$([ "$name" != nginx ] || echo "(at most $bar: $verdict)")"
    done
done

python3 - <<'EOF'
import socket, ssl
context, visitors = ssl.create_default_context(cafile="ca.crt"), []
for _ in range(3000):
    visitors.append(context.wrap_socket(socket.create_connection(("127.0.0.1", 8441), 30), server_hostname="bench.localhost"))
    visitors[-1].sendall(b"GET /page HTTP/1.1\r\nHost: bench.localhost\r\n\r\n")
    assert visitors[-1].recv(4096).startswith(b"HTTP/1.1 200")
EOF
sleep 60
select_proxy isopod https
for pid in $pids; do cat "/proc/$pid/status"; done | awk '/^RssAnon/ { mib += $2 / 1024 } END {
    printf "  a minute after 3,000 TLS connections: %.1f MiB  (at most 10: %s)\n", mib, mib <= 10 ? "held" : "NOT held" }'
END

# Everything ends with the namespaces.
cgroup=isopod-bench-proxy-$$
status=0
(
    export PATH="$tools/usr/sbin:$tools/usr/bin:$PATH:$tools/traefik/bin"
    LD_LIBRARY_PATH=$(echo "$tools"/usr/lib/*-linux-gnu)
    export LD_LIBRARY_PATH
    cd "$work" || exit
    ISOPOD=$isopod CGROUP=$cgroup unshare --net --mount --pid --kill-child --mount-proc sh run.sh
) || status=$?
for tree in /sys/fs/cgroup/"$cgroup" /sys/fs/cgroup/*/"$cgroup"; do
    [ ! -d "$tree" ] || find "$tree" -depth -type d -delete
done
[ "$status" = 0 ] || fail "the benchmark of the proxy failed"
