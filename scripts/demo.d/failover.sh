# Sourced by scripts/demo: three servers with a floating address serve a stateless site under load.
# Each loses power in turn, and then the cluster is upgraded. It prints the seconds of failed requests.
# shellcheck disable=SC1091,SC2016,SC2154 # scripts/demo sets $target and $isopod.

if [ -z "${HOSTS_DIR:-}" ]; then
    say "Setting up"
    need busybox-static curl iproute2 nftables util-linux
    build
    mkdir -p "$target/tmp"
    as_root env ISOPOD_BIN="$isopod" CARGO_TARGET_DIR="$target" TMPDIR="$target/tmp" \
        scripts/hosts.sh isolate scripts/demo failover
    exit
fi

address=192.0.2.100
# Each server has a copy of its own, which the upgrade replaces.
program=/var/lib/bin/isopod
interval_s=0.2
mkdir -p "$HOSTS_DIR/demo/site"
cd "$HOSTS_DIR/demo" || exit

# request: prints the time in milliseconds at which it began, and whether it succeeded within 5 s.
request() {
    began=$(date +%s%3N)
    curl -fksm 5 --noproxy '*' -o /dev/null --resolve "site.test:443:$address" https://site.test
    echo "$began $?"
}

is_steady() { [ "$(tail -n 50 requests | grep -c ' 0$')" = 50 ]; }
has_replicas() { [ "$(on "$1" isopod kubectl get pods -n site -o wide | grep Running | grep -vcw "$2")" -ge 2 ]; }
holder() { isopod kubectl get lease -n kube-system isopod-floating-address -o 'jsonpath={.spec.holderIdentity}'; }

# under_load COMMAND...: runs a command while requests begin at a steady rate.
under_load() {
    : >requests
    (
        set +e
        while :; do
            request >>requests &
            sleep $interval_s
        done
    ) &
    load=$!
    patiently is_steady
    "$@"
    sleep 6
    patiently is_steady
    kill $load
    sleep 6
    sort -n requests | awk '$2 { failed++; if (!first) first = $1; last = $1 }
        END { printf "    %d of %d requests failed, within %.1f s\n", failed, NR, (last - first) / 1000 }'
}

# lose HOST SURVIVOR
lose() {
    show hosts power-off "$1"
    sleep 10
    patiently has_replicas "$2" "$1"
}

hosts create a b c
for host in a b c; do
    on $host install -D "$(command -v isopod)" $program
    joining=
    [ $host = a ] || joining="--server https://$(hosts address a):6443"
    # shellcheck disable=SC2086
    hosts service $host $program server --token secret --floating-address $address $joining
    hosts kubeconfig a
    patiently isopod kubectl wait node/$host --for condition=Ready
done

cp /bin/busybox site
printf 'FROM scratch\nCOPY busybox /\nCOPY Dockerfile /www/index.html\nCMD ["/busybox", "httpd", "-f", "-h", "/www"]\n' >site/Dockerfile
cat >site/compose.yaml <<'END'
services:
  web: {build: ., deploy: {replicas: 2}, stop_grace_period: 0s, x-isopod: {domain: site.test, port: 80}}
END
show on a isopod up --cluster --quiet-build site

for hosts in "a b" "b c" "c a"; do
    # shellcheck disable=SC2086
    set -- $hosts
    patiently isopod cluster status --check
    say "$1 loses power"
    note "$(holder) has the address, and the replicas are on $(isopod kubectl get pods -n site -o 'jsonpath={..nodeName}')"
    under_load lose "$1" "$2"
    hosts power-on "$1"
done

say "The cluster is upgraded"
patiently isopod cluster status --check
cp "$(command -v isopod)" next
echo >>next
under_load show isopod cluster upgrade --binary next
