#!/bin/sh
# run.sh CLIENT DIRECTORY: runs a client that install.sh has put into the directory.
here=$(cd "$(dirname "$0")" && pwd)
# shellcheck source=../cluster.sh
. "$here/../cluster.sh"
cd "$2"
export PYTHONPATH="$PWD/python"
case $1 in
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
