# shellcheck shell=bash
# The engine's log counts the work of a command on one application. Other applications must add none.
isopod import rootfs.tar demo
mkdir -p sites && cd sites || exit
cat >compose.yaml <<'YAML'
x-box: &box {image: demo, restart: always, stop_signal: SIGKILL, healthcheck: {test: "true", interval: 1h}}
services:
  web: {<<: *box, command: httpd -f -h /etc, x-isopod: {domain: "$NAME.localhost", port: 80}}
  db: {<<: *box, command: sleep 9999, volumes: ["data:/data"]}
  report: {image: demo, command: "true", x-isopod: {schedule: "@yearly"}}
volumes: {data: {}}
YAML
export RESTIC_REPOSITORY=$PWD/repository RESTIC_PASSWORD=secret
log=/run/isopod-engine.log
# A shared file would make all applications one unit of the backup.
up() { mkdir -p "$1" && cp compose.yaml "$1" && NAME=$1 env --chdir "$1" isopod up --wait; }

# count PATTERN COMMAND...: prints the number of such lines that the command adds to the log.
count() {
    local start
    start=$(wc -l <"$log")
    "${@:2}" >&2
    tail -n "+$((start + 1))" "$log" | { grep -cE -- "$1" || :; }
}
REQUESTS='path="?[^ ]*/(containers|apps|proxy).* answered'
LISTS='containers/json.* answered'
PLANS='the proxy plans its routes'
# The site's server makes requests on its own timers. They can only add to a count.
least() { for _ in 1 2 3; do count "$@"; done | sort -n | sed -n 1p; }
toggle() { isopod proxy set --access-log && isopod proxy set --access-log=false; }
is_logged() { [ "$(count "$PLANS" toggle)" -gt 0 ] && [ "$(count "$LISTS" isopod ps)" = 1 ]; }

up app1
isopod backup init
isopod log-level debug
await is_logged
explain_alone=$(least "$REQUESTS" isopod explain app1)
lists_alone=$(least "$LISTS" isopod backup)
[ "$explain_alone" -gt 0 ]

for name in app2 app3 app4; do up $name; done
isopod proxy ls
await is "$explain_alone" count "$REQUESTS" isopod explain app1
is 0 count "$PLANS" up app1

# A turn of the scheduler takes an application's lock, and empties its file.
other_lock=$(find /run/isopod -name app2.lock)
leaves_others_alone() {
    touch --date @0 "$other_lock"
    isopod jobs ls -p app1
    isopod run --rm demo true
    curl --silent --fail --unix-socket /run/isopod.sock 'http://site/v1/health?application=app1' | grep '"healthy"'
    is 0 stat --format %Y "$other_lock"
}
# Each project has a turn every minute.
leaves_others_alone || leaves_others_alone

# Each further application is asked for its own containers, before and after its data is read.
adds_two_lists_each() { [ "$(count "$LISTS" isopod backup)" -le "$((lists_alone + 3 * 2))" ]; }
await adds_two_lists_each
