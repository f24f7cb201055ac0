# shellcheck shell=bash
# Operations apply once and in order, whichever process is killed.
isopod import rootfs.tar demo
mkdir -p shop/gate && cd shop || exit
cat >compose.yaml <<'YAML'
x-box: &box {image: demo, init: true, stop_grace_period: 1s, environment: {STEP: "${STEP:-0}"}}
services:
  migrate:
    <<: *box
    command: sh -c 'touch /gate/begun; while [ -e /gate/hold ]; do sleep 0.1; done'
    volumes: ["./gate:/gate"]
  web:
    <<: *box
    command: sleep 9999
    healthcheck: {test: "true", interval: 200ms}
    depends_on: {migrate: {condition: service_completed_successfully}}
YAML
site() { curl --silent --show-error --unix-socket /run/isopod.sock "http://site/v1$1" "${@:2}"; }
says() { [[ $("${@:2}") == *"$1"* ]]; }
# put NUMBER CHANGE [FLAG...]: submits a change, and prints the status.
put() {
    site "/operations/operation-number-$1" --request PUT --output /dev/null --write-out '%{http_code}' \
        --data "{\"application\": \"shop\", \"change\": $2}" "${@:3}"
}
step() { echo "{\"set_variables\": {\"values\": {\"STEP\": \"$1\"}}}"; }
events() { site "/operations/operation-number-$1/events${2:-}"; }
succeeds() { await says '"verdict":{"problem":null' events "$1"; }
current() { isopod exec shop-web-1 sh -c 'echo $STEP'; }
history() { isopod releases -p shop | awk 'NR > 1 { printf "%s%s ", $1, $2 == "*" ? $2 $3 : $2 }'; }
hold() { rm -f gate/begun && touch gate/hold; }
isopod up --wait

# Three changes wait behind a slow one. One is dropped, and the server and a worker are killed.
hold
is 202 put 1 "$(step 1)"
await test -e gate/begun
for number in 2 3 4; do is 202 put $number "$(step $number)"; done
is 200 put 2 "$(step 2)"
is 409 put 2 "$(step 9)"
site /operations/operation-number-3/cancel --request POST
says '"code":"canceled"' events 3
kill -KILL "$(pgrep -f '^isopod site-server')" "$(pgrep -f '^isopod site-worker operation-number-2')"
await says '"verdict":null' site /operations/operation-number-4
rm gate/hold
succeeds 4
is 4 current
is '4*good 3good 2good 1good ' history

# A stream goes on after the last event that its reader has.
is "$(events 4 | grep . | tail -n +3)" eval 'events 4 ?after=2 | grep .'

# Of two rollbacks that were decided on the same state, the second does not undo the first.
is 202 put 5 '{"rollback": {"base": 4, "wait": true}}'
is 202 put 6 '{"rollback": {"base": 4, "wait": true}}'
succeeds 5
says '"verdict":{"problem":{' events 6
is 2 current

# A change whose command was ended while it waited is never applied.
hold
is 202 put 7 "$(step 7)"
await test -e gate/begun
isopod compose stop 2>stop.log &
await grep -q 'shop is locked by' stop.log
kill -KILL $!
await eval "[ \$(pgrep -cf '^isopod site-worker') = 1 ]"
rm gate/hold
succeeds 7
is 7 current

# Roles and limits hold before anything changes.
before=$(history)
is 403 put 8 "$(step 8)" --header 'isopod-caller: {"role": {"viewer": ["shop"]}}'
is 403 put 8 '{"down": {}}' --header 'isopod-caller: {"role": {"deployer": ["shop"]}}'
head -c 200000 /dev/zero | tr '\0' x >large
if isopod env set STEP <large 2>said; then false; fi
grep -F '128 KiB' said
is "$before" history
is 7 current

# A client of 0.3 is told to upgrade.
says 'pgrade' curl --silent --unix-socket /run/isopod.sock http://engine/isopod/service
