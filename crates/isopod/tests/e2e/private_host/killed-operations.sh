# shellcheck shell=bash
# The client in CLIENT, the site's server, its worker or the engine is killed at KILLS seeded points of
# `up` and `restore`. Each operation must end by itself, and a client that lives must print its verdict.
cat >/run/bin/ssh <<'SCRIPT'
#!/bin/bash
cd / && exec sh -c "${!#}"
SCRIPT
chmod +x /run/bin/ssh
isopod import rootfs.tar demo
mkdir -p /etc/isopod shop
echo test >/run/password
echo '{repo: /var/lib/repository, password-file: /run/password}' >/etc/isopod/backup.yaml
cp -r "${BASH_SOURCE[0]%/*}/../../../../operations/isopod-backup/testdata/repository" /var/lib/repository

cd shop || exit
cat >compose.yaml <<'YAML'
x-box: &box
  image: demo
  stop_signal: SIGKILL
  command: sleep 9999
  environment: {VERSION: "${VERSION}"}
  healthcheck: {test: "true", interval: 100ms}
services:
  db: {<<: *box, volumes: ["rows:/data"]}
  web: {<<: *box, volumes: ["uploads:/data"], depends_on: {db: {condition: service_healthy}}}
volumes: {rows: {}, uploads: {}}
YAML
site() { curl --silent --show-error --fail --unix-socket /run/isopod.sock "http://site/v1$1"; }
is_idle() {
    site /operations | jq -e 'all(.verdict != null)' && site /apps/shop | jq -e 'all(.releases[]; .outcome != "pending")'
}
write() { for service in db web; do isopod exec shop-$service-1 sh -c "echo $1 >/data/mark"; done; }
# state: prints the version and the data, if both services agree on them.
state() { for service in db web; do isopod exec shop-$service-1 sh -c 'echo $VERSION $(cat /data/mark)'; done | uniq; }
now_ms() { echo $((${EPOCHREALTIME/./} / 1000)); }

up() { VERSION=$round exec "$CLIENT" --host ssh://server.test up; }
restore() { exec isopod restore --project shop --yes; }
pids_of() {
    case $1 in
    client) echo "$client" ;;
    server) pgrep -f '^isopod site-server' ;;
    worker) pgrep -f '^isopod site-worker' ;;
    engine) isopod system info --format '{{.EnginePid}}' ;;
    esac
}

# The kills are spread over the time that each command takes on this machine.
round=0
(up)
write saved
isopod backup
declare -A span_ms
for command in up restore; do
    round=first && write first && began=$(now_ms)
    ($command)
    span_ms[$command]=$(($(now_ms) - began))
done

RANDOM=${SEED:-1}
commands=(up restore) victims=(client server worker worker engine) kills=0
for ((round = 1; kills < KILLS; round++)); do
    write "$round"
    before=$(state)
    command=${commands[RANDOM % 2]} victim=${victims[RANDOM % 5]}
    wanted='0 saved' && [ "$command" = restore ] || wanted="$round $round"
    delay_ms=$((RANDOM * span_ms[$command] / 32768))

    $command >said 2>&1 </dev/null &
    client=$!
    sleep "${delay_ms}e-3"
    read -ra pids <<<"$(pids_of "$victim" | xargs || :)"
    ! kill -KILL "${pids[@]}" 2>/dev/null || kills=$((kills + 1))
    code=0 && wait $client 2>/dev/null || code=$?
    await is_idle

    after=$(state)
    echo "round $round: $command, $victim after $delay_ms ms: exit code $code, from '$before' to '$after'"
    # A failure has changed nothing. Only a client that was killed may leave the outcome open.
    if [ $code = 0 ]; then
        [ "$after" = "$wanted" ]
    elif [ "$victim" = client ]; then
        [[ $after == "$wanted" || $after == "$before" ]]
    else
        cat said
        [[ $after == "$before" && $(<said) != *unknown* ]]
    fi || { cat said && false; }
done
isopod backup
