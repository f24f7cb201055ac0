#!/bin/sh
# The commands of the cases. Each is a link to this file.
set -eu
case ${0##*/} in
    # await COMMAND: repeats a shell command until it succeeds.
    await)
        deadline=$(($(date +%s) + 240))
        until output=$(sh -c "$*" 2>&1); do
            [ "$(date +%s)" -lt "$deadline" ] || { echo "not within 240 s: $*: $output" >&2; exit 1; }
            sleep 0.5
        done
        ;;
    # api METHOD PATH [BODY]: prints the answer's body and then its status.
    api)
        curl -s -w '%{http_code}\n' --unix-socket /run/docker.sock -X "$1" \
            -H 'Content-Type: application/json' ${3:+--data "$3"} "http://docker/v1.41$2"
        ;;
    # create FLAG... IMAGE [COMMAND...]: creates the service $N without waiting for it.
    create) docker service create --detach --no-resolve-image --name "$N" "$@" >/dev/null ;;
    update) docker service update --detach --no-resolve-image "$@" "$N" >/dev/null ;;
    # start FLAG... IMAGE [COMMAND...]: creates the service $N, and waits for its one task.
    start) create "$@" && running 1 ;;
    show) docker service inspect --format "$1" "$N" ;;
    # tasks [FILTER]: prints the slot, the desired state and the state of each task of $N, sorted.
    tasks)
        api GET "/tasks?filters=%7B%22service%22:%5B%22$N%22%5D%7D" | sed '$d' |
            jq -r ".[] | ${1:-\"\\(.Slot) \\(.DesiredState) \\(.Status.State)\"}" | sort
        ;;
    # reach COUNT PATTERN: waits until that many lines of `tasks` match.
    reach) await "[ \$(tasks | grep -c '$2') = $1 ] || { tasks; false; }" ;;
    running) reach "$1" ' running running' ;;
    update_reaches) await "show '{{.UpdateStatus.State}}' | grep -x $1 || { show '{{json .UpdateStatus}}'; false; }" ;;
    container) docker ps -q --filter "label=com.docker.swarm.service.name=$N" | head -n 1 ;;
    # inside COMMAND: runs a shell command in a task of $N.
    inside) docker exec "$(container)" sh -c "$1" ;;
    # serve TEXT FLAG...: starts the service $N, which answers with a text on port 80.
    serve)
        text=$1
        shift
        start "$@" "$IMG" sh -c "echo $text >/tmp/index.html; trap exit TERM; httpd -h /tmp; sleep 9999 & wait"
        ;;
    # mirror FLAG...: starts the service $N, whose page /cgi-bin/me is the client's address. It listens
    # only on the address of its host name.
    mirror)
        # shellcheck disable=SC2016
        start "$@" "$IMG" sh -ec 'mkdir /tmp/cgi-bin; cd /tmp/cgi-bin
            printf "#!/bin/sh\necho\necho \$REMOTE_ADDR\n" >me; chmod +x me
            trap exit TERM; httpd -h /tmp -p "$(hostname -i):80"; sleep 9999 & wait'
        ;;
    # py CODE: runs Python with docker-py.
    py)
        exec "$HOSTS_DIR/bin/python" -c "
import os, time, docker
from docker.types import *
N, IMG = os.environ['N'], os.environ['IMG']
client = docker.from_env(version='1.41')
api = client.api
def refusal(call):
    try:
        call()
    except docker.errors.APIError as error:
        print(error.status_code, error.explanation)
def until(condition):
    while not condition():
        time.sleep(0.2)
$1"
        ;;
    start_engine)
        if [ "$ISOPOD_SWARM_ENGINE" = dockerd ]; then
            set -- env DOCKER_SERVICE_PREFER_OFFLINE_IMAGE=1 dockerd --iptables=false
        else
            set -- isopod engine
        fi
        setsid "$@" --host unix:///run/docker.sock --label zone=east >>/run/engine.log 2>&1 </dev/null &
        echo $! >/run/engine.pid
        await docker version
        ;;
    stop_engine)
        kill "$(cat /run/engine.pid)"
        await "! grep -qs '^State:.[^Z]' /proc/$(cat /run/engine.pid)/status"
        ;;
    # renew FLAG...: replaces the swarm.
    renew) docker swarm leave --force >/dev/null && docker swarm init "$@" >/dev/null ;;
    # Prints the tasks of the case's services, and removes them.
    clean_up)
        docker service ls --format '{{.Name}}' | grep -E "^$N(_.*)?$" | while read -r name; do
            docker service ps --no-trunc "$name"
            docker service rm "$name" >/dev/null
        done
        ;;
esac
