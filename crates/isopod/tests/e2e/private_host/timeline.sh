# shellcheck shell=bash
# A bad release is found afterwards, from the timeline and the logs alone. The store goes by the minute,
# so this takes six of them.
isopod import rootfs.tar demo
fails '' pgrep -f '^isopod site-server'

mkdir shop && cd shop || exit
cat >compose.yaml <<'YAML'
services:
  web:
    image: demo
    init: true
    command: [sh, -c, 'echo "version $$VERSION with $$TOKEN"; exec httpd -f -h /srv']
    environment: {VERSION: "${VERSION}", TOKEN: "${TOKEN}"}
    configs: [{source: order, target: /srv/cgi-bin/order, mode: "0755"}, {source: order, target: /srv/index.html}]
    x-isopod: {domain: shop.test, port: 80, tls: "off"}
  db:
    image: demo
    init: true
    restart: always
    command: [sh, -c, 'echo ready; head -c 1000000 /dev/zero >/data/rows; until rm /tmp/crash 2>/dev/null; do sleep 0.2; done; exit 3']
    healthcheck: {test: "test ! -e /tmp/ill", interval: 1s, retries: 1, timeout: 60s}
    volumes: ["data:/data"]
volumes: {data: {}}
configs:
  order:
    content: |
      #!/bin/sh
      echo "order $$$$ begun" >&2
      [ $$VERSION = 1 ] || { echo "ERROR: order $$$$ has no column total" >&2; printf 'Status: 500 Failed\r\n'; }
      printf '\r\nok'
YAML
echo s3cr3t-token | isopod env set -p shop --no-release TOKEN
VERSION=1 isopod up --wait

order() { for _ in $(seq "$1"); do curl --silent --output /dev/null --header 'Host: shop.test' http://127.0.0.1/cgi-bin/order; done; }
next_minute() { sleep $((61 - $(date +%s) % 60)); }
# total KIND FIELD: adds up a metric of the first domain or service.
total() { isopod timeline -o json | jq ".$1[0].$2 | add"; }
has() { [[ $("${@:2}") == *"$1"* ]] || { "${@:2}" >&2 && return 1; }; }
lines() { isopod "$@" | cut -d' ' -f2- | tr -s ' '; }

# Requests, crashes, health and people's actions are kept. A release's first minute is not judged.
next_minute
order 25
await is 25 total domains requests
isopod compose exec -T db touch /tmp/crash </dev/null
await has 'db-1 exited with code 3' isopod timeline
await is 1 total services restarts
isopod compose restart db
await has 'ran compose restart db' isopod timeline
fails '' has 'code 143' isopod timeline
isopod compose exec -T db touch /tmp/ill </dev/null
await has 'db-1 became unhealthy' isopod timeline
isopod compose exec -T db rm /tmp/ill </dev/null
[ "$(total services memory_bytes)" -gt 0 ]
isopod network disconnect shop_default shop-db-1
isopod kill --signal CONT shop-db-1
isopod cp compose.yaml shop-db-1:/tmp
await has 'db-1 left the network shop_default' isopod timeline
isopod network connect --alias db shop_default shop-db-1
await has 'db-1 got the signal CONT' isopod timeline
is 'db-1 had files copied into it' eval "isopod timeline | grep -o '[^ ]* had files.*'"

# The second release fails every order.
next_minute
VERSION=2 isopod up --wait
for _ in 1 2 3; do
    next_minute
    order 4
done
await is 12 total domains errors
await has 'its errors rose to 100.0 % of the requests, from 0.0 % in release 1' isopod releases
has 'after release 2, its errors rose' isopod status
has 'ERROR: order' isopod explain shop --at 0s
has 'release 2 by' isopod explain --at 0s
[ "$(total volumes size_bytes)" -gt 0 ]

# The logs outlast their containers, know their releases, and hold no stored value.
versions=$'web-1 #1 | version 1 with <stored TOKEN>\nweb-1 #2 | version 2 with <stored TOKEN>'
is "$versions" lines logs --grep version
is 'web-1 #1 | version 1 with <stored TOKEN>' lines logs --regex '^VERSION \d' -i --release 1 web
is '' lines logs --grep s3cr3t
is '' lines logs --grep version db
is 37 eval 'isopod compose logs --grep begun | wc -l'
is 37 eval 'isopod compose logs --history web 2>&1 | grep -c begun'
fails 'no such service: wbe; there are db, web' isopod logs --grep x wbe
fails 'unclosed group' isopod logs --regex '('
fails 'invalid --since' isopod timeline --since yesterday
fails 'there is no application blog' isopod timeline -p blog

# An engine that starts with applications collects unasked, and stores no line twice.
server=$(pgrep -f '^isopod site-server')
rm -rf /run/isopod/apps/operations /var/lib/isopod/checkpoints
kill -KILL "$(cat /run/isopod/engine.pid)"
await test ! -e "/proc/$server/cwd"
await isopod ps
await pgrep -f '^isopod site-server'
is 12 total domains errors
is 37 eval 'isopod logs --grep begun | wc -l'

# A replaced value stays masked, also in the lines that a container prints afterwards.
starts=$(isopod logs --grep version web | wc -l)
echo other-token | isopod env set -p shop --no-release TOKEN
isopod compose restart web
await is $((starts + 1)) eval 'isopod logs --grep version web | wc -l'
is '' lines logs --grep s3cr3t
# It was never stored, so it stays masked once no release has it.
isopod down
is '' lines logs --grep s3cr3t
