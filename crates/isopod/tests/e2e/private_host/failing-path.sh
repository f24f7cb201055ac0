# shellcheck shell=bash
# `status` and `explain` both report a page that keeps failing, maintenance, and a server that has ended.
isopod import rootfs.tar demo
mkdir -p shop/site/cgi-bin && cd shop || exit
echo welcome >site/index.html
cat >site/cgi-bin/order <<'END'
#!/bin/sh
[ -e /site/repaired ] && printf '\r\nthanks' && exit
echo "no price list for order $PATH_INFO" >/proc/1/fd/2
printf 'HTTP/1.0 500 X\r\n\r\n'
END
chmod +x site/cgi-bin/order
cat >compose.yaml <<'YAML'
services:
  web:
    image: demo
    command: sh -c 'httpd -h /site; until [ -e /site/end ]; do echo "error $$((++n)) in the daily routine"; sleep 0.2; done'
    stop_signal: SIGKILL
    volumes: ["./site:/site"]
    healthcheck: {test: "nc -w 5 127.0.0.1 80 </dev/null", interval: 300ms, retries: 1000}
    x-isopod: {domain: shop.test, port: 80, tls: "off"}
  db: {image: demo, command: sleep 9999, stop_signal: SIGKILL, healthcheck: {test: "true", interval: 300ms}}
YAML
code() { curl --silent --max-time 60 --output /dev/null --write-out '%{http_code}' --header 'Host: shop.test' "http://127.0.0.1$1"; }
# says TEXT COMMAND...: succeeds if the command prints TEXT.
says() { "${@:2}" >said; grep -F -- "$1" said || { cat said >&2 && false; }; }
both_say() { says "$1" isopod status && says "${2:-$1}" isopod explain && says "${2:-$1}" isopod explain shop; }
is_well() { says 'projects     running' isopod status && says 'shop: no problem found' isopod explain shop; }

isopod up --wait
await says 'error 20 ' isopod logs shop-web-1
is 500 code /cgi-bin/order/1
is_well

# The front page works. No rule knows the cause, and the program logs another error all day.
for order in 2 3 4 5 6; do
    is 500 code /cgi-bin/order/$order
    is 200 code /
done
both_say 'http://shop.test/: GET /cgi-bin/order/* keeps failing, in 6 of its last 6 requests'
says '6 × 500 GET /cgi-bin/order/*' isopod explain shop
says 'no price list for order /6' isopod explain shop
if grep 'daily routine' said; then false; fi

touch site/repaired
is 200 code /cgi-bin/order/7
is_well

# A stored value in a path is masked, though it looks like a word.
echo open-sesame | isopod env set -p shop --no-release HOOK
rm site/repaired
for _ in 1 2 3 4 5; do is 500 code /cgi-bin/order/open-sesame/1; done
both_say 'GET /cgi-bin/order/<stored HOOK>/* keeps failing'
if grep sesame said; then false; fi
await says '5 × 500 GET shop.test/cgi-bin/order/<stored HOOK>' isopod timeline shop
says '/cgi-bin/order/<stored HOOK>' isopod proxy logs --errors
if grep -r sesame /var/lib/isopod/timeline-v1; then false; fi
touch site/repaired
is 200 code /cgi-bin/order/open-sesame/1
is_well

# Without its variables, a timeline has all but the paths.
variables=/var/lib/isopod/apps/shop/variables.json
cp $variables variables && echo '{' >$variables
is '0 true' eval "isopod timeline shop -o json | jq -r '[(.failed_requests | length), (.domains[0].errors | add > 0)] | join(\" \")'"
says 'the failed requests are withheld' isopod timeline shop -o json
cp variables $variables

# A container with the labels of a built image is no part of the project.
fails '' isopod run --name by-hand --label com.docker.compose.project=shop --label com.docker.compose.service=web demo false
is_well
isopod rm by-hand

# A command in a container is an action, without its arguments. An operand names the application.
isopod compose exec -T db echo private </dev/null
isopod compose run --rm -T db echo private </dev/null
says 'ran compose exec db' isopod timeline shop
grep 'ran compose run db' said
if grep private said; then false; fi
says 'good' env -C / isopod releases shop
fails 'give APP or -p' isopod timeline shop -p blog

isopod proxy maintenance on shop
both_say 'http://shop.test/ shows its maintenance page, which was turned on'
grep -F 'isopod proxy maintenance off shop' said
isopod proxy maintenance off shop
is_well

# An exit with 0 is a fault only because the record calls the service a server.
touch site/end
isopod wait shop-web-1
both_say 'shop: 1 of 2 running' 'container/shop-web-1: it is stopped'
