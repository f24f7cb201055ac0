#!/bin/bash
# upgrade.sh RELEASED BASE: three servers of the last release run the shop, and are upgraded while a
# client places orders. Then they all return to that release, as after a failed trial of the host OS.
# It runs inside `scripts/hosts.sh isolate`. RELEASED is a folder with that release's program.
# shellcheck disable=SC1091,SC2016,SC2034,SC2154 # It shares its variables with guides.sh.
. "${0%/*}/guides.sh"
released=$1/isopod
base=$2
domain=shop.localhost
orders_per_second=2
program=/var/lib/bin/isopod
servers=(a b c)

k() { isopod kubectl "$@"; }
nothing_is_lost() { (client check); }

# A node has written its status once it reports the server's version.
all_are_ready() {
    version=$(k get --raw /version | jq -er .gitVersion) && [ "$(k get nodes | grep -c " Ready .* $version")" = 3 ]
}

# start_unit HOST COMMAND...: restarts the command whenever it ends, as systemd would.
start_unit() { hosts service "$1" sh -c 'while :; do "$@"; sleep 0.5; done' sh $program "${@:2}"; }

# Prints what changes if a container of the shop is replaced or restarted.
containers() {
    k get pods --namespace shop -o 'jsonpath={range .items[*].status.containerStatuses[*]}{.containerID} {.restartCount}{"\n"}{end}'
}

form_cluster() {
    mkdir "$work"
    cd "$work" || return
    hosts create "${servers[@]}"
    for host in "${servers[@]}"; do
        on "$host" install -D "$released" $program
        start_unit "$host" engine
        patiently on "$host" test -S /run/isopod.sock
    done

    export KUBECONFIG=$HOSTS_DIR/kubeconfig
    start_unit a server --token secret
    hosts kubeconfig a
    for host in b c; do start_unit $host server --token secret --server "https://$(address a):6443"; done
    patiently all_are_ready
}

deploy() {
    cp -r "$checkout/examples/shop" .
    sed -i "s/interval: 2s, start_period: .m/$health_pace/" shop/compose.yaml
    on a $program import "$base" debian:12-slim
    on a env -C shop $program up --cluster --wait --wait-timeout 900
    on a $program cluster proxy ca >root.crt
    site=$(address a)
    touch orders
}

upgrade_servers() {
    isopod cluster upgrade --settle 2s
    for host in "${servers[@]}"; do on "$host" cmp "$ISOPOD_BIN" $program; done
    patiently all_are_ready

    # The new controllers have acted on every workload once they have reported on a new one.
    k create deployment later --image unused --replicas 0
    k wait deployment/later --for 'jsonpath={.status.observedGeneration}=1' --timeout 240s
}

upgrade() {
    containers >before
    without_downtime upgrade_servers
    containers | diff before -
    k get nodes
}

boot_released() {
    for host in "${servers[@]}"; do on "$host" install "$released" $program; done
    hosts power-off "${servers[@]}"
    hosts power-on "${servers[@]}"
    patiently curl -fsm 10 --cacert root.crt --connect-to "::$site:" "https://$domain/"
    patiently all_are_ready
    patiently on a $program cluster status --check
}

fall_back() {
    with_downtime boot_released
    k get nodes
}

[ "${BASH_SOURCE[0]}" != "$0" ] || play form_cluster deploy upgrade fall_back
