#!/bin/bash
# Runs inside `scripts/hosts.sh isolate`. Its standard input is a network namespace in which slow
# links lead from port 2201 to the SSH of `a`, and from port 2202 to that of `nas`.
# shellcheck disable=SC1091,SC2016 # Other shells expand these.
set -eE -o pipefail
trap 'echo "line $LINENO has failed: $BASH_COMMAND" >&2' ERR
. "${0%/*}/../../../testkit/isopod-cluster-suite/hosts/backup.sh"
unset KUBECONFIG
links=192.0.2.100

ip link add links up master switch type veth peer name eth0 netns /proc/self/fd/0
nsenter --net=/proc/self/fd/0 sh -ec 'ip link set eth0 up; ip address add "$0/24" dev eth0' $links
exec </dev/null

# through_link CLIENT SERVER PORT
through_link() {
    on laptop sed '/^Host/d' /etc/ssh/ssh_config >ssh_config
    printf 'Host %s\nHostName %s\nPort %s\nHostKeyAlias %s\n' "$2" $links "$3" "$2" >>ssh_config
    on "$1" cp ssh_config /etc/ssh/ssh_config
}

hosts create a nas laptop
allow_ssh laptop a nas
through_link a nas 2202
through_link laptop a 2201

# The image needs more than the minute for which a silent server is waited for.
mkdir shop
cp /bin/busybox shop
head -c 10000000 /dev/urandom >shop/large
printf 'FROM scratch\nCOPY busybox large /\nCMD ["/busybox", "httpd", "-f"]\n' >shop/Dockerfile
cat >shop/compose.yaml <<'END'
services: {web: {build: ., init: true, restart: unless-stopped, ports: ["8080:80"], volumes: ["data:/data"]}}
volumes: {data: }
END

echo "=== up, after $SECONDS s"
on laptop isopod up --host ssh://root@a shop
curl -fsS "http://$(hosts address a):8080/large" | cmp - shop/large

echo "=== backup, after $SECONDS s"
expected=$(fill a shop_data 1000000)
on laptop isopod site backups set --host ssh://root@a --schedule '@every 24h' --recovery-file recovery sftp:root@nas:/var/lib/backups
on laptop isopod backup --host ssh://root@a

echo "=== restore, after $SECONDS s"
on a sh -c 'isopod rm -f shop-web-1 && isopod volume rm shop_data'
on laptop isopod restore --host ssh://root@a --yes
[ "$(checksum a shop_data)" = "$expected" ]
echo "=== done, after $SECONDS s"
