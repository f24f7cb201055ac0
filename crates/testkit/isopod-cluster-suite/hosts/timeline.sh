#!/bin/sh
# The functions of timeline.txt.
# shellcheck disable=SC1091,SC2016 # Other shells expand these.

. "$HOSTS/move.sh"

# on HOST COMMAND...: the same as that command, but a server then uses its own cluster.
on() { env -u KUBECONFIG on "$@"; }

# write_shop: prints a project whose orders fail while its variable BROKEN is set.
write_shop() {
    cat <<'YAML'
x-common: &common {image: bb, restart: always, stop_grace_period: 0s}
services:
  shop_db:
    <<: *common
    command: [sh, -c, 'echo ready; head -c 1000000 /dev/zero >/data/rows; until rm /data/crash 2>/dev/null; do sleep 0.2; done; echo giving up; exit 3']
    volumes: ["data:/data"]
  web:
    <<: *common
    command: [busybox, httpd, -f, -p, "8000", -h, /srv]
    environment: [BROKEN]
    mem_limit: 32m
    memswap_limit: 32m
    configs: [{source: order, target: /srv/cgi-bin/order, mode: "0755"}, {source: order, target: /srv/index.html}]
    x-isopod: {domain: shop.test, port: 8000, tls: "off"}
volumes: {data: {}}
configs:
  order:
    content: |
      #!/bin/sh
      echo "order $$QUERY_STRING begun" >&2
      [ -z "$$BROKEN" ] || { echo "ERROR: no column total" >&2; printf 'Status: 500 Failed\r\n'; }
      printf '\r\nok'
YAML
}

# write_talker: prints a project that prints its variable TOKEN.
write_talker() {
    cat <<'YAML'
services:
  web:
    image: bb
    restart: always
    stop_grace_period: 0s
    command: [sh, -c, 'echo "token is $$TOKEN"; exec sleep 9999']
    environment: [TOKEN]
YAML
}

# said HOST COMMAND...: counts the equal lines about the token that a command of isopod prints.
said() {
    host=$1
    shift
    on "$host" isopod "$@" --project-name shop | grep -o 'token is.*' | sort | uniq -c | sed 's/^ *//'
}

# await_tokens COUNT: waits until a search on the host a finds so many lines about the token, and counts them.
await_tokens() {
    patiently "[ \$(env -u KUBECONFIG on a isopod logs -p shop --grep token | wc -l) -ge $1 ]" >&2 && said a logs --grep token
}

# order HOST COUNT
order() {
    for number in $(seq "$2"); do
        curl -sm 60 --noproxy '*' -o /dev/null -H 'Host: shop.test' "http://$(hosts address "$1")/cgi-bin/order?$number" || return
    done
}

# has HOST FILTER: waits until jq's filter is true of the timeline of a month.
has() {
    for _ in $(seq 120); do
        on "$1" isopod timeline -p shop --since 30d --until 0s -o json >timeline.json 2>warnings && jq -e "$2" timeline.json >/dev/null && return
        sleep 2
    done
    cat warnings
    jq -c 'del(.times_s) | walk(if type == "array" then map(values) else . end)' timeline.json
    return 1
}

# requests: prints the number of requests in the last timeline that was read.
requests() { jq '.domains[0].requests | add' timeline.json; }

# has_event HOST PATTERN
has_event() { has "$1" "any(.events[].text; test(\"$2\"))"; }

# orders HOST: prints the number of orders in the logs.
orders() { on "$1" isopod logs -p shop --regex 'order \d+ begun' | wc -l; }

next_minute() { sleep $((63 - $(date +%s) % 60)); }
