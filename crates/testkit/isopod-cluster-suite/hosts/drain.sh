#!/bin/sh
# The functions of drain.txt.
# shellcheck disable=SC1091,SC2016 # Other shells expand these.

. "$HOSTS/backup.sh"

# start_servers: starts the servers a, b and c, each with the image bb-a.
start_servers() {
    hosts create a b c && hosts service a isopod server --token secret && hosts kubeconfig a || return
    for host in b c; do
        hosts service $host isopod server --server https://192.0.2.1:6443 --token secret
        patiently "sleep 1; kubectl wait node/$host --for condition=Ready" || return
    done
    for host in a b c; do import_image $host bb-a || return; done
}

# deploy: runs a project with its volume on `a`. Its `db` appends each request's number to a file,
# and only then answers.
deploy() {
    mkdir shop
    printf '#!/bin/sh\necho $QUERY_STRING >>/data/rows && printf "Content-Type: text/plain\\n\\nok"\n' >shop/add
    cat >shop/compose.yaml <<'END'
x-common: &common {image: bb-a, restart: always, stop_grace_period: 0s}
services:
  db:
    <<: *common
    command: [sh, -c, 'mkdir -p /tmp/cgi-bin; cp /add /tmp/cgi-bin; chmod +x /tmp/cgi-bin/add; exec busybox httpd -f -p 8000 -h /tmp']
    configs: [add]
    ports: ["8000:8000"]
    x-isopod: {domain: shop.test, port: 8000}
    volumes: ["data:/data"]
  web: {<<: *common, deploy: {replicas: 2, placement: {constraints: [node.hostname!=c]}}}
configs: {add: {file: add}}
volumes: {data: {}}
END
    on a isopod up --cluster -n default shop >&2 || return
    inside deploy/db 'cd /data; head -c 5000000 /dev/urandom >large; chown 7:8 large; ln -s large link' || return
    describe >described && database sized a local-sized
}

# start_writing: calls `db` through `b` until the file `stop` exists, and notes what is acknowledged.
start_writing() {
    touch acknowledged
    setsid sh -c 'n=0; until [ -e stop ]; do
        n=$((n + 1))
        [ "$(curl -sm 2 "http://192.0.2.2:8000/cgi-bin/add?$n")" != ok ] || echo $n >>acknowledged
        sleep 0.3
    done' >/dev/null 2>&1 </dev/null &
    writes_go_on
}

writes_go_on() { patiently "[ \$(wc -l <acknowledged) -gt $(($(wc -l <acknowledged) + 3)) ]"; }

visit() { curl -ksm 2 --noproxy '*' --resolve shop.test:443:192.0.2.2 'https://shop.test/cgi-bin/add?0'; }

describe() { inside deploy/db 'cd /data; cksum link; stat -c %u:%g:%a large'; }

# check FILE: prints the node of `db`, after any number of FILE that it lacks. Fails unless it takes
# writes, and both volumes have their files.
check() {
    writes_go_on && sort "$1" >expected && inside deploy/db 'cat /data/rows' >stored || return
    sort stored | comm -13 - expected
    describe | cmp - described && [ "$(rows sized)" = sized ] || return
    k get pods -l isopod.io/workload=db -o 'jsonpath={.items[*].spec.nodeName}' && echo
}
