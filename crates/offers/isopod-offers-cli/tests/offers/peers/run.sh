#!/bin/sh
# run.sh CLIENT DIRECTORY: runs a client that install.sh has put into the directory.
here=$(cd "$(dirname "$0")" && pwd)
# Toil's jobs run its own installation and share a job store. Airflow's tasks are privileged.
[ "$1" != toil ] || FLAGS="--offers-host-path /usr,$2/venv,$2/work:rw"
[ "$1" != airflow ] || FLAGS="--offers-trust-user root"
# shellcheck source=../cluster.sh
. "$here/../cluster.sh"
cd "$2" || exit
export PYTHONPATH="$PWD/python"

# through_restart COMMAND...: kills the server and the master while the command's task runs.
through_restart() {
    rm -rf work
    mkdir work
    cd work || exit
    on a env -u PYTHONDONTWRITEBYTECODE -u PYTHONPATH timeout 1000 "$@" &
    client=$!
    until [ -e started ]; do
        kill -0 $client
        sleep 0.2
    done
    # shellcheck disable=SC2016
    on a sh -c 'kill -9 $(cat /run/server.pid /var/lib/isopod/cluster/server/kube-offers.pid)'
    touch restarted
    wait $client
    [ "$(cat started)" = once ]
}

case $1 in
toil)
    on a sh -c 'echo 192.0.2.1 a >>/etc/hosts'
    # Without chaining each job is a task, so the new master gives the last one to the old executor.
    through_restart env TOIL_CHECK_ENV=True "$PWD/venv/bin/python" "$here/toil_workflow.py" "$PWD/work/store" \
        --batchSystem mesos --mesosEndpoint 127.0.0.1:5050 --retryCount 0 --disableChaining True
    [ "$(on a isopod offers tasks --all | grep -c TASK_FINISHED)" -ge 2 ]
    ;;
airflow) through_restart "$PWD/venv/bin/python" "$here/airflow_task.py" ;;
pymesos)
    cp "$here/pymesos_executor.py" .
    hosts service a /usr/bin/python3 -m http.server --bind 192.0.2.1 --directory "$PWD" 8000
    patiently /usr/bin/python3 -c 'import socket; socket.create_connection(("192.0.2.1", 8000))'
    on a timeout 300 /usr/bin/python3 "$here/pymesos_scheduler.py"
    ;;
mesoshttp) on a timeout 300 /usr/bin/python3 "$here/mesoshttp_scheduler.py" ;;
mesos-go)
    # The scheduler serves the executor as a URI, and exits with 1 even once all tasks have finished.
    on a timeout 300 ./example-scheduler -url http://127.0.0.1:5050/api/v1/scheduler -codec protobuf \
        -executor "$PWD/example-executor" -exec.image '' -server.address 192.0.2.1 -tasks 5 -cpu 0.5 -maxRefuseSeconds 1s 2>&1 |
        tee /dev/stderr | grep 'mission accomplished' >/dev/null
    [ "$(on a isopod offers tasks --all | grep -c TASK_FINISHED)" = 5 ]
    ;;
esac
