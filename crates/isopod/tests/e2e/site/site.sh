#!/bin/bash
# site.sh server|upgrade|cluster|agent: runs a site from a laptop, as an account with sudo. It runs inside
# `scripts/hosts.sh isolate`, in a directory with rootfs.tar.
# shellcheck disable=SC1091,SC2016 # Other shells expand these.
set -eE
trap 'echo "line $LINENO has failed: $BASH_COMMAND"; hosts log laptop' ERR
here=$(realpath "${0%/*}")
unset KUBECONFIG

# For allow_ssh.
. "$here/../../../../testkit/isopod-cluster-suite/hosts/backup.sh"

# await COMMAND...: retries for five minutes. The last attempt shows its output.
await() {
    local deadline=$((SECONDS + 300))
    until "$@" >/dev/null 2>&1; do
        [ $SECONDS -lt $deadline ] || { "$@" && break || return 1; }
        sleep 1
    done
}

# at HOST WORD...: runs isopod on the laptop, for a server.
at() { on laptop isopod "${@:2}" --host "ssh://me@$1"; }

# says PATTERN COMMAND...: the command prints the pattern, whatever its status. The file `output` keeps the text.
says() {
    "${@:2}" >output 2>&1 || :
    cat output
    grep -q -e "$1" output
}

# fails PATTERN COMMAND...: the command fails, and prints the pattern.
fails() { ! "${@:2}" >said 2>&1 </dev/null && says "$1" cat said; }

# received PATTERN: counts the matching lines that receiver.py has printed, and fails if there are none.
received() { hosts log laptop | grep -c -e "$1"; }

make_hosts() {
    chmod 755 .
    hosts create "$@" laptop
    allow_ssh laptop "$@"
    laptop=$(hosts address laptop)
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=mail -keyout mail.key \
        -out mail.crt -addext "subjectAltName=IP:$laptop" -addext basicConstraints=CA:FALSE 2>/dev/null
    hosts service laptop "$here/receiver.py"

    for host; do
        on "$host" sh -ec 'echo "me:*:1000:1000::/var/lib/me:/bin/sh" >>/etc/passwd; echo "me:*:::::::" >>/etc/shadow
            printf "me ALL=(ALL) NOPASSWD:ALL\nDefaults !fqdn,!secure_path\n" >/etc/sudoers.d/me
            echo "127.0.1.1 $(uname -n)" >>/etc/hosts; install -d -o 1000 -g 1000 /var/lib/me'
    done
}

trust_mail() { on "$1" tee -a /etc/ssl/certs/ca-certificates.crt <mail.crt >/dev/null; }

describe_shop() {
    on a isopod import - demo <rootfs.tar
    mkdir shop
    cat >shop/compose.yaml <<'END'
services:
  web:
    image: demo
    init: true
    restart: always
    command: httpd -f -h /data
    volumes: ["data:/data"]
    healthcheck: {test: "test ! -e /tmp/ill", interval: 1s, retries: 1}
volumes: {data: {}}
END
}

deploy() {
    describe_shop
    at a up "$@" shop 2>deployment || { cat deployment && false; }
}

server() {
    make_hosts a new
    deploy
    on a isopod exec shop-web-1 sh -c 'echo order >"/data/a \$b"'
    grep 'nothing is backed up' deployment
    # The traffic of these is not forwarded by the host.
    on a isopod network create -d macvlan -o parent=eth0 --subnet 192.0.2.0/24 --ip-range 192.0.2.200/30 lan
    for network in host lan container:on-host; do
        on a isopod run -d --name "on-${network%:*}" --network $network --stop-signal SIGKILL demo sleep 9999
    done
    says 'Nothing is backed up' at a status

    fails 'not added' at a site alerts add mail "smtp://me:secret@$laptop" --to me@shop.test
    trust_mail a
    at a site alerts add mail "smtp://me:secret@$laptop" --to me@shop.test --hold 4s
    at a site alerts add hook "http://$laptop:8000/secret" --hold 4s
    at a site alerts add saved "http://$laptop:8000/saved" --ping backup
    received '^mail Test from a'

    on a sh -c 'mkdir -p /etc/isopod; echo "max-age: 0" >/etc/isopod/backup.yaml'
    fails 'needs --recovery-file' at a site backups set "$PWD/repository"
    at a site backups set "$PWD/repository" --recovery-file recovery --schedule '@every 3s' -e AWS_REGION=secret
    # Waits for at least two pings.
    await says '^[2-9]' received ^/saved
    at a site backups set --schedule '@every 24h' --max-node-age 90h
    # The ages that the user has chosen outlast a new schedule.
    says '^max-age: 0$' on a cat /etc/isopod/backup.yaml
    fails 'invalid --max-age' at a site backups set --max-age soon
    at a site backups set --max-age auto
    says '^max-age: "48h"' on a cat /etc/isopod/backup.yaml
    says '^max-node-age: "90h"' on a cat /etc/isopod/backup.yaml
    shown=$(at a site show)
    [[ $shown == *repository* && $shown != *secret* ]]
    await at a backup
    [ "$(at a backup extract 'volume/shop_data/a $b' -)" = order ]
    says 'Verified shop' at a backup verify

    # The site's agent outlives the engine. After the engine's restart, the alert is not sent again.
    on a isopod system shutdown
    await received '^mail Problem on a: engine: it has stopped'
    on a isopod ps
    await received '^/secret .*Resolved on a: engine'
    [ "$(received '^/secret .*Problem on a: engine: it has stopped')" = 1 ]

    hosts power-off a
    trust_mail new
    says '@every 24h' at new site recover recovery
    [ "$(on new isopod exec shop-web-1 cat '/data/a $b')" = order ]

    # The copy is cut off until it takes over, even if a reboot has dropped its rules.
    on new isopod system shutdown
    on new nft delete table inet isopod-rehearsal
    fails 'refused' on new isopod run --rm demo wget -qO- "http://$laptop:8000/charge"
    for name in on-host on-lan on-container; do
        fails 'unreachable' on new isopod exec $name wget -qO- "http://$laptop:8000/charge"
    done
    on new isopod volume create -o type=nfs -o "o=addr=$laptop" -o device=:/rows shared
    fails "production's files" on new isopod run --rm -v shared:/rows demo true
    fails 'site take-over' at new status --check
    says 'site take-over' at new explain
    # A reload of the firewall deletes every table.
    agent=$(on new pgrep -f 'site-[a]gent')
    on new kill -STOP "$agent"
    on new nft flush ruleset
    fails 'unreachable' on new isopod run --rm --network host demo wget -qO- "http://$laptop:8000/charge"
    await on new nft list table inet isopod
    fails 'refused' on new isopod run --rm demo wget -qO- "http://$laptop:8000/charge"
    on new kill -CONT "$agent"
    at new site take-over
    on new isopod run --rm demo wget -qO- "http://$laptop:8000/charge"
    for name in on-host on-lan on-container; do on new isopod exec $name wget -qO- "http://$laptop:8000/charge"; done
    [ "$(received ^/charge)" = 4 ]
    fails 'in use' at new site recover recovery

    on new isopod exec shop-web-1 touch /tmp/ill
    await received '^mail Problem on new: containers'
    fails 'isopod -H ssh://me@new explain' at new status --check

    at new uninstall --yes --purge --keep-program
    await on new sh -c '! pgrep -f "site-[a]gent" && test ! -e /run/isopod/site && test ! -e /var/lib/isopod/site'
}

# remove_isopod HOST: gives it a /usr of its own, and takes isopod off its PATH.
remove_isopod() {
    mkdir -p "$HOSTS_DIR/$1-usr"/{upper,work}
    on "$1" sh -ec 'mount -t overlay -o "lowerdir=/usr,upperdir=$0/upper,workdir=$0/work" overlay /usr
        mount -t tmpfs -o mode=755 tmpfs "$HOSTS_DIR/bin"' "$HOSTS_DIR/$1-usr"
}

# make_other_version: makes other/isopod, whose version has another century.
make_other_version() {
    local version
    version=$("$ISOPOD_BIN" --version | sed 's/.*version \([^,]*\),.*/\1/')
    mkdir other
    LC_ALL=C sed "s/$version/${version/+20/+19}/g" "$ISOPOD_BIN" >other/isopod
    chmod +x other/isopod
    says +19 other/isopod --version
}

# upgrade_and_return HOST...: upgrades and rolls back. The next release is this binary with a line appended.
upgrade_and_return() {
    mkdir next
    cp "$ISOPOD_BIN" next/isopod
    echo next | tee -a next/isopod >next/isobox
    on laptop next/isopod site upgrade --timeout 5m --host "${@/#/ssh://me@}"
    for host; do
        on "$host" sh -ec 'cmp next/isopod "/proc/$(head -n 1 /run/isopod/engine.pid)/exe"; cmp next/isobox /usr/bin/isobox'
    done

    on laptop next/isopod site upgrade --rollback --host "${@/#/ssh://me@}"
    for host; do on "$host" cmp "$ISOPOD_BIN" /usr/bin/isopod; done
}

upgrade() {
    make_hosts a
    remove_isopod a
    fails 'add --install' at a backup list
    at a status --install
    deploy
    at a deploy allow shop <key.pub
    says shop at a deploy keys

    hosts service laptop isopod dashboard --host ssh://me@a --port 7070
    await on laptop curl -sS http://127.0.0.1:7070/

    started=$(on a isopod inspect -f '{{.State.StartedAt}}' shop-web-1)
    upgrade_and_return a
    says "$started" on a isopod inspect -f '{{.State.StartedAt}}' shop-web-1
    fails 'no upgrade to take back' at a site upgrade --rollback
    fails 'at least 5s' at a site upgrade --timeout 1s

    # A program that belongs to another manager's package stays.
    for query in 'rpm --query --file' 'pacman --query --owns'; do
        manager=${query%% *}
        printf '#!/bin/sh\n[ "$*" = "%s /usr/bin/isopod" ]\n' "${query#* }" >manager
        on a install manager "/usr/bin/$manager"
        says "remove its package with $manager" at a uninstall --dry-run
        if grep 'delete /usr/bin/isopod' output; then return 1; fi
        on a ln -sf false "/usr/bin/$manager"
    done
    says 'delete /usr/bin/isopod' at a uninstall --dry-run

    at a uninstall --yes
    is_left() { on a sh -c 'ls /usr/bin /usr/lib/systemd/system | grep -E "^iso(pod|box)"'; }
    if is_left; then return 1; fi
}

cluster() {
    make_hosts a b c
    on a isopod import - demo <rootfs.tar
    at a site backups set "$PWD/repository" --recovery-file recovery
    at a site alerts add hook "http://$laptop:8000/hook" --hold 20s
    # A new machine gets the first server's program, whatever the laptop has.
    remove_isopod c
    make_other_version
    on laptop other/isopod cluster add --host ssh://me@a ssh://me@b ssh://me@c
    on c cmp "$ISOPOD_BIN" /usr/bin/isopod
    await says 'c: no problem' at b status
    at c backup
    routes=$(at b cluster proxy ls)
    [ -n "$routes" ]
    says "${routes%%$'\n'*}" at b proxy ls

    fails 'c: there is no repository' at b site backups set /var/lib/only-here --recovery-file recovery
    says 'c: site: no backup can be made' at a status
    at c site backups set "$PWD/repository" --recovery-file recovery

    # One server, the announcer, sends the cluster's alerts. Its successor must not repeat them.
    on a isopod kubectl create service clusterip empty --tcp 80
    await received 'Problem on the cluster.*empty'
    announcer=$(on a isopod kubectl get secret -n kube-system isopod-site-alerts -o 'jsonpath={.data.document}' |
        base64 -d | sed -n 's/.*"announcer": "\(.\)".*/\1/p')
    deploy --cluster
    hosts power-off "$announcer"
    await received "Problem on the cluster: [a-z]* $announcer "
    [ "$(received 'Problem on the cluster.*empty')" = 1 ]

    # The dead server comes first in the list, so the laptop must fall back to another.
    printf 'ssh://me@%s\n' "$announcer" a b c | awk '!seen[$0]++' >shop/.isopod-servers
    says "Using ssh://me@[^$announcer]" on laptop env -C shop isopod site show
    grep hook output
    on laptop env -C shop isopod env set --no-release COLOUR <<<red
    says COLOUR on laptop env -C shop isopod env ls
}

# The server's schedule saves and verifies a project whose data is on an agent.
agent() {
    make_hosts a b
    hosts service a isopod server --token secret
    hosts service b isopod agent --token secret --server "https://$(hosts address a):6443"
    on b isopod import - demo <rootfs.tar
    await on a isopod kubectl wait node/a node/b --for condition=Ready

    fails 'remote is not changed' at a site backups set "$PWD/repository" --recovery-file recovery --remote me@127.0.0.1
    on laptop cat /etc/ssh/ssh_config | on a tee /etc/ssh/ssh_config >/dev/null
    fails 'is this server' at a site backups set --remote root@a
    at a site backups set --remote root@b --verify
    says root@b at a site show
    # Verification succeeds while there is no project to verify.
    at a backup --verify-own --max-age 1s

    describe_shop
    # Verification runs a copy of the project in a namespace `verify-*`. There, this health check passes
    # only if the data was restored, and if the production proxy cannot be reached.
    check="! grep verify- /etc/resolv.conf || { test -e /data/order && ! nc -w 2 $(hosts address a) 80 -e true; }"
    sed -i "s#healthcheck: .*#healthcheck: {test: '${check//&/\\&}', interval: 3s}\\
    x-isopod: {domain: shop.test, port: 80}\\
    deploy: {placement: {constraints: [node.hostname == b]}}#" shop/compose.yaml
    on a nft 'add table inet host; add chain inet host input { type filter hook input priority 0; }'
    on a nft 'add rule inet host input tcp dport { 80, 443 } drop'
    says 'on a, .*inet host input. keeps visitors' at a up --cluster shop
    grep 'no recent backup' output
    on a nft delete table inet host
    # The firewall check reads ufw's configuration files, even though ufw has loaded no rules.
    on a sh -c 'mkdir -p /etc/ufw; cd /etc/ufw; echo ENABLED=yes >ufw.conf; : >user.rules'
    says 'on a, ufw keeps visitors' at a status
    on a isopod kubectl exec -n shop deploy/web -- sh -c "nc -w 60 $(hosts address a) 80 -e true && echo order >/data/order"

    at a site backups set --schedule '@every 10s'
    await says '; verified' at a status
    [ "$(at a backup extract --from-host b claim/shop/data/order -)" = order ]
    on b sh -c '! ls /etc/isopod | grep -e backup -e site'
}

"$1"
