# shellcheck shell=bash
# A scheduled service runs when it is due, never twice at once, and follows its application.
isopod import rootfs.tar demo
mkdir -p shop/out && cd shop || exit
cat >compose.yaml <<'YAML'
x-box: &box {image: demo, init: true, stop_grace_period: 1s}
services:
  web: {<<: *box, command: sleep 9999, restart: always, healthcheck: {test: "true", interval: 300ms}}
  report:
    <<: *box
    command: sh -ec 'mkdir /out/busy; echo $VERSION >>/out/runs; while [ -e /out/hold ]; do sleep 0.2; done; rmdir /out/busy; [ ! -e /out/fail ]'
    volumes: ["./out:/out"]
    depends_on: [web]
    restart: "${RESTART:-no}"
    x-isopod:
      schedule: "${SCHEDULE:-0 0 29 2 *}"
      time_zone: ${ZONE:-Asia/Kolkata}
YAML
export VERSION=1
# says TEXT COMMAND...: succeeds if the command prints TEXT.
says() { [[ $("${@:2}") == *"$1"* ]]; }
status() { isopod status | sed -n '/^containers/,/^ *shop:/p'; }
is_well() { ! says degraded status; }
kill_engine() {
    local pid
    pid=$(cat /run/isopod/engine.pid)
    kill -KILL "$pid"
    await test ! -e "/proc/$pid/exe"
}

# A mistake has its place, and changes nothing.
SCHEDULE='61 * * * *' fails 'compose.yaml:11: services.report.x-isopod.schedule: end of range' isopod up --wait
SCHEDULE='0 0 30 2 *' fails 'no such date' isopod up --wait
ZONE=Mars/Base fails 'compose.yaml:12: services.report.x-isopod.time_zone: unknown time zone' isopod up --wait
RESTART=always fails 'compose.yaml:9: services.report.restart' isopod up --wait
fails 'one container at most' isopod up --wait --scale report=2
is '' isopod ps --all --quiet

# `up` neither starts it nor waits for it, and no prune takes it.
isopod up --wait
says 'no problem found' isopod explain shop
isopod container prune --force
isopod prune --force --filter label!=keep
isopod network inspect shop_default >/dev/null
is created isopod inspect --format '{{.State.Status}}' shop-report-1
says -02-28T18:30:00Z isopod jobs ls -o json
is_well

# A failure is a fault until a run succeeds, and fails no release.
touch out/fail
fails 'it exited with 1' isopod jobs run report
says 'shop: job report: its run of' status
isopod up --wait
rm out/fail
says succeeded isopod jobs run report
is_well
fails 'no scheduled service' isopod jobs run web

# It follows a release and a rollback.
VERSION=2 isopod up --wait
isopod jobs run report
isopod rollback --wait
(cd / && isopod jobs run -p shop report)
is '1 1 2 1' xargs -a out/runs

# A run outlives the engine, and the times that pass meanwhile are missed.
touch out/hold
SCHEDULE='@every 1s' isopod up --wait
await test -d out/busy
fails 'has not ended' isopod jobs run report
kill_engine
says running isopod jobs runs report
await says 'was missed: the run before it had not ended' status
is 5 grep -c . out/runs
rm out/hold
await awk 'END { exit NR < 7 }' out/runs
await is_well
is 1 grep -c failed <(isopod jobs runs)

# `stop` suspends the schedule, also across a restart of the engine, and `start` resumes it.
(cd / && isopod compose -p shop stop)
rm -rf out/busy out/runs
kill_engine
says suspended isopod jobs ls
sleep 2
[ ! -e out/runs ]
isopod compose start
await test -e out/runs

isopod down
is '[]' isopod jobs ls -o json
[ ! -e /var/lib/isopod/apps/shop/jobs.json ]
