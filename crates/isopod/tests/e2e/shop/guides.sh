#!/bin/bash
# guides.sh BASE: takes examples/shop through the task guides of the manual, while a client places
# orders. It runs inside `scripts/hosts.sh isolate`. BASE is an archive of Debian with the shop's packages.
#
# A story is a list of steps, which `play` runs. Other stories source this file, and override its
# settings and functions.
# shellcheck disable=SC1091,SC2016 # Other shells expand these.
set -eE -o pipefail
here=$(realpath "${0%/*}")
checkout=$(realpath "$here/../../../../..")
base=$1
work=$HOSTS_DIR/work
domain=shop.example.com
orders_per_second=${SHOP_RATE:-5}
health_pace='interval: 20s, start_interval: 2s, start_period: 5m'
patience_s=600
check_flags=()
laptop_variables=(ISOPOD_REMOTE_BUILD=1)
export FOLLOWED=$work/followed
unset KUBECONFIG

# For allow_ssh.
. "$checkout/crates/testkit/isopod-cluster-suite/hosts/backup.sh"

# A story that does not use simulated hosts overrides these functions.
address() { hosts address "$1"; }
login() { echo "ssh://me@$1"; }
cut_power() { hosts power-off "$1"; }
retire_copies() { hosts power-off new other; }
placeholders() { :; }

# patiently COMMAND...: retries for $patience_s seconds. The last attempt shows its output.
patiently() {
    local deadline=$((SECONDS + patience_s))
    while [ $SECONDS -lt $deadline ]; do
        ! "$@" >/dev/null 2>&1 || return 0
        sleep 0.5
    done
    "$@"
}

# laptop COMMAND...: runs in the project's directory, which no server sees.
laptop() { on laptop env -C /var/lib/shop PATH="$work/next:$PATH" CURL_CA_BUNDLE="$work/root.crt" "${laptop_variables[@]}" "$@"; }

# follow [FLAG...] SECTION...: runs the commands of a guide's sections on the laptop, with this story's values.
follow() {
    # These commands ask for a confirmation, which a reader would type.
    local command agreed=() others
    for command in move restore uninstall 'cluster drain' 'cluster replace'; do
        agreed+=(--replace "isopod $command " "isopod $command --yes ")
    done
    mapfile -t others < <(placeholders)
    laptop "$here/follow.py" --replace letsencrypt "https://$internet:14000/dir --acme-ca-file $work/pebble.crt" \
        --replace https://alerts.example.com "http://$internet:8000" \
        --replace 1a2b3c4d "${backup:-}" "${agreed[@]}" "$@" "${others[@]}"
}

# point HOST: changes the domain's DNS record.
point() {
    site=$(address "$1")
    for host in laptop a; do
        on $host sh -c 'others=$(grep -v "$1" /etc/hosts); printf "%s\n%s %s\n" "$others" "$0" "$1" >/etc/hosts' "$site" $domain
    done
}

# client write|check [FLAG...]: replaces the shell by the shop's client.
client() {
    exec "$checkout/examples/shop/load.py" "$1" "https://$domain" orders \
        --address "$site" --ca root.crt --rate "$orders_per_second" "${@:2}"
}

has_more_orders() { [ "$(wc -l <orders)" -gt "$1" ]; }
read_note() { curl -fsS --cacert root.crt --resolve "$domain:443:$site" "https://$domain/notes/first"; }
nothing_is_lost() {
    # `client` ends in exec, so it needs a subshell.
    (client check "${check_flags[@]}")
    patiently read_note
    [ "$(read_note)" = "$note" ]
}
serves() { laptop curl -fsS "https://$domain/"; }

# with_downtime COMMAND...: runs the command while orders are placed. No acknowledged order may be lost.
# Sets `any_request_failed` to 0 or 1.
with_downtime() {
    client write &
    writer=$!
    patiently has_more_orders $(($(wc -l <orders) + 2))
    "$@"
    patiently has_more_orders $(($(wc -l <orders) + 2))
    kill $writer
    any_request_failed=0
    wait $writer || any_request_failed=1
    nothing_is_lost
}

# without_downtime COMMAND...: like with_downtime, but no request may fail.
without_downtime() {
    with_downtime "$@"
    [ $any_request_failed = 0 ]
}

# make_server HOST: gives it a /usr of its own with sshd and without isopod.
make_server() {
    lower=/usr
    [ -x /usr/sbin/sshd ] || lower=$ISOPOD_SSHD_ROOT/usr:/usr
    mkdir -p "$work/$1/usr" "$work/$1/usr.work"
    # The checkout may lie below a folder that the server gets its own of, so it is mounted again.
    on "$1" sh -ec 'mount -t overlay -o "lowerdir=$0,upperdir=$1/usr,workdir=$1/usr.work" overlay /usr
        cd "$2"
        for own in "$HOSTS_DIR/bin" /srv /var/cache /var/tmp; do mount -t tmpfs -o mode=755 tmpfs "$own"; done
        [ -d "$2" ] || mount --mkdir --no-canonicalize --rbind . "$2"
        mkdir -p /etc/systemd/system' "$lower" "$work/$1" "$checkout"
}

make_hosts() {
    servers=(a b c d new other)
    hosts create "${servers[@]}" nas laptop internet
    internet=$(address internet)
    for host in "${servers[@]}" nas; do make_server "$host"; done
    ISOPOD_SSHD_ROOT='' allow_ssh laptop "${servers[@]}" nas
    for host in "${servers[@]}" laptop; do
        on laptop cat /etc/ssh/ssh_config >ssh_config
        on "$host" cp ssh_config /etc/ssh/ssh_config
        for name in a new; do echo "$(address $name) $name"; done | on "$host" tee -a /etc/hosts >/dev/null
    done
    for host in "${servers[@]}"; do
        on "$host" sh -ec 'echo "me:*:1000:1000::/var/lib/me:/bin/sh" >>/etc/passwd; echo "me:*:::::::" >>/etc/shadow
            echo "me ALL=(ALL) NOPASSWD:ALL" >/etc/sudoers.d/me
            echo "127.0.1.1 $(uname -n)" >>/etc/hosts; install -d -o 1000 -g 1000 /var/lib/me'
    done
}

prepare_nas_and_laptop() {
    on nas sh -ec 'echo "backup:*:34:34::/srv:/bin/sh" >>/etc/passwd; echo "backup:*:::::::" >>/etc/shadow
        install -d -o 34 /srv/isopod'

    on laptop cp -r "$checkout/examples/shop" /var/lib/shop
    laptop git init -q
    # At their usual pace, the health checks would take most of the test's processor time.
    laptop sed -i "s/interval: 2s, start_period: .m/$health_pace/" compose.yaml
}

# The CA resolves every name to `a`. The webhook's receiver prints what it gets.
start_internet() {
    local answers=(-defaultIPv4="$(address a)" -defaultIPv6=)
    [[ $(address a) != *:* ]] || answers=(-defaultIPv4= -defaultIPv6="$(address a)")
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=pebble -keyout pebble.key \
        -out pebble.crt -addext "subjectAltName=IP:$(hosts address internet),DNS:internet.test" -addext basicConstraints=CA:FALSE 2>/dev/null
    cat >pebble.json <<END
{"pebble": {"listenAddress": ":14000", "managementListenAddress": ":15000",
    "certificate": "$work/pebble.crt", "privateKey": "$work/pebble.key", "httpPort": 80, "tlsPort": 443}}
END
    hosts service internet pebble-challtestsrv -http01= -https01= -tlsalpn01= -dns01=127.0.0.1:8053 "${answers[@]}"
    hosts service internet env PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 pebble -config pebble.json -dnsserver 127.0.0.1:8053
    hosts service internet python3 -uc 'import http.server as server
class Hook(server.BaseHTTPRequestHandler):
    def do_POST(self):
        print(self.rfile.read(int(self.headers.get("Content-Length", 0))))
        self.send_response(204)
        self.end_headers()
    do_GET = do_POST
server.HTTPServer(("", 8000), Hook).serve_forever()'
    patiently on internet curl -fs --cacert pebble.crt -o root.crt "https://$(hosts address internet):15000/roots/0"
}

trust_registry() { on "$1" install -D /dev/stdin "/etc/docker/certs.d/$internet:5000/ca.crt" <pebble.crt; }

# add_notes: gives the shop a service with `./data` and a private image. Only the laptop has its login.
add_notes() {
    local registry=$internet:5000
    # The bcrypt hash of `hush`.
    echo 'me:$2y$04$X8jJM9NHiaTDs1CefJbx4uhDVZdmnC4422R01GOoZHHRKQuerGkhW' >users
    cat >registry.yaml <<END
version: 0.1
log: {level: error, accesslog: {disabled: true}}
storage: {filesystem: {rootdirectory: /var/lib/registry}}
auth: {htpasswd: {realm: team, path: users}}
http: {addr: ":5000", tls: {certificate: pebble.crt, key: pebble.key}}
END
    hosts service internet docker-registry serve registry.yaml
    for host in "${servers[@]}" laptop; do trust_registry "$host"; done
    patiently laptop isopod login -u me -p hush "$registry"
    tar -C /bin -c busybox | laptop isopod import - "$registry/notes:1"
    laptop isopod push "$registry/notes:1"

    laptop sed -i '/^services:/r /dev/stdin' compose.yaml <<END
  notes:
    image: $registry/notes:1
    restart: unless-stopped
    init: true
    command: [/busybox, sh, -c, 'cd /srv/notes; [ -s first ] || cat /proc/sys/kernel/random/uuid >first; exec httpd -f -h /srv']
    volumes: ["./data:/srv/notes"]
    x-isopod: {domain: $domain, path: /notes, port: 80}
END
}

# colleague_deploys HOST: runs `up` in a second checkout, without the login to the registry.
colleague_deploys() {
    laptop cp -rT . /var/lib/colleague
    laptop env -C /var/lib/colleague DOCKER_CONFIG=/run/colleague isopod up --host "$(login "$1")"
}

# next_release: gives the laptop a program with another checksum.
next_release() {
    mkdir -p next
    { cat "$ISOPOD_BIN" && echo $SECONDS; } | install /dev/stdin next/isopod
}

set_up() {
    mkdir "$work"
    cd "$work"
    touch orders
    make_hosts
    prepare_nas_and_laptop
    start_internet
    add_notes
    point a
}

# Imports the shop's base image in place of a pull. Only `a` gets the image, so builds must run there.
import_base() {
    laptop isopod status --host "$(login a)" --install
    on a isopod import "$base" debian:12-slim
    on a isopod save debian:12-slim >base.tar
}

# `a` stands in for the reader's machine, since it has the base image.
tutorial() {
    on a cp -r "$checkout/examples/shop" /srv/shop
    on a env -C /srv/shop "$here/follow.py" tutorial
}

deploy_first_release() {
    laptop sed -i "s/^DOMAIN=.*/DOMAIN=$domain/" .env
    # The colleague, the CI and the nodes need the login for the image of `add_notes`.
    follow --replace 'isopod up ' "isopod up --accept expose:$internet:5000/notes " \
        'database/Describe the database' 'database/Store the password' deploy/Deploy
    laptop curl -fsS -X PUT -d first "https://$domain/orders/1"
    note=$(read_note)
}

release_and_roll_back() {
    without_downtime follow 'deploy/Release a change'
    serves | grep '"release": "2"'
    without_downtime follow 'deploy/Roll back' 'deploy/Look inside'
    serves | grep '"release": "1"'
}

deploy() {
    deploy_first_release
    without_downtime colleague_deploys a
    release_and_roll_back
    with_downtime follow 'database/Change the password'
}

# X-Forwarded-For must count for a request from the CDN's address, and not for one from elsewhere.
cdn() {
    without_downtime follow cdn
    on internet ip address add 198.51.100.1/32 dev eth0
    on a ip route add 198.51.100.1 via "$internet"
    for peer in 198.51.100.1 "$internet"; do
        on internet curl -fsS --interface "$peer" --cacert root.crt --connect-to "::$site:" \
            -H 'X-Forwarded-For: 203.0.113.9' "https://$domain/uploads/1.txt"
    done
    patiently on a sh -c 'isopod proxy logs | grep "$0 GET"' "$internet"
    [ "$(on a isopod proxy logs | grep -c '203.0.113.9 GET')" = 1 ]
}

# run_job: commits the project, and deploys it as the CI would.
run_job() {
    laptop sh -c 'git add -A && git -c user.name=test -c user.email=test@shop.test commit -qm release'
    DEPLOY_KEY=$(laptop cat /run/shop-ci) KNOWN_HOSTS=$(laptop ssh-keyscan -T 60 -t ed25519 a) follow 'ci/Write the job'
}

ci() {
    follow 'ci/Make a key'
    laptop sed -i 's/^RELEASE = .*/RELEASE = "3"/' app/shop/settings.py
    without_downtime run_job
    serves | grep '"release": "3"'
}

back_up() {
    # A scheduled backup would get in the way of the story's own.
    without_downtime follow --replace 'backups set' 'backups set --schedule "@every 24h"' back-up
    [ "$(on a isopod backup --dry-run 2>&1 | grep -c 'not on this machine')" = 0 ]
}

# take_backup: takes a backup, whose ID `follow` puts in place of the guides' 1a2b3c4d.
take_backup() {
    on a isopod backup
    backup=$(on a isopod backup list | awk 'END { print $1 }')
}

restore() {
    take_backup
    laptop curl -fsS -X PUT -d damage "https://$domain/orders/1"
    follow 'restore/Choose a backup' 'restore/One file' 'restore/The whole project/1'
    patiently on a sh -c '! isopod ps | grep -E "starting|unhealthy"'
    follow 'restore/The whole project/2'
    laptop grep -x first /run/1.txt
    laptop isopod backup dump --host "$(login a)" shop/db "$backup" | grep 'dump complete'
    laptop curl -fsS "https://$domain/uploads/1.txt" | grep -x first
    nothing_is_lost
}

# The guide assumes that `a` is lost. It stays on here, because later steps use it.
recover() {
    on a isopod backup
    follow 'restore/A lost server'
    site=$(address new) nothing_is_lost
}

# The copy on `new` stands in for a single server.
move_single_server() {
    follow --replace me@new me@other --replace me@a me@new 'replace-a-machine/A single server'
    site=$(address other) nothing_is_lost
    retire_copies
}

monitor() {
    without_downtime follow monitor/{Look,'Get alerts','Watch from outside','Collect metrics'}
    hosts log internet | grep 'Test from a'
    patiently on a sh -c 'curl -fsS http://127.0.0.1:9180/metrics | grep isopod_proxy_requests_total'
}

upgrade() {
    next_release
    without_downtime follow 'upgrade/One server'
}

add_machines() {
    without_downtime follow 'add-a-machine/Join the machines'
    without_downtime laptop isopod up --host "$(login a)"
    with_downtime follow 'add-a-machine/Move the project'
    for host in a b c; do without_downtime laptop isopod backup --host "$(login $host)"; done
}

ci_on_cluster() {
    laptop sed -i 's/^RELEASE = .*/RELEASE = "4"/' app/shop/settings.py
    without_downtime run_job
    serves | grep '"release": "4"'
    follow 'ci/Revoke the key'
}

restore_on_cluster() {
    take_backup
    laptop curl -fsS -X PUT -d damage "https://$domain/orders/1"
    follow 'restore/A project on a cluster'
    patiently serves
    laptop curl -fsS "https://$domain/uploads/1.txt" | grep -x first
    nothing_is_lost
}

upgrade_cluster() {
    next_release
    without_downtime follow 'upgrade/A cluster'
}

replace_running_machine() {
    without_downtime follow 'add-a-machine/Add one more'
    point c
    with_downtime follow 'replace-a-machine/A running machine/1'
    on b isopod load <base.tar
    without_downtime colleague_deploys b
    without_downtime follow 'replace-a-machine/A running machine/2'
}

replace_lost_machine() {
    on b isopod backup
    cut_power b
    patiently on c sh -c 'isopod kubectl get node b | grep NotReady'
    follow 'replace-a-machine/A lost machine'
    patiently serves
    nothing_is_lost
}

play() {
    trap 'echo "line $LINENO has failed: $BASH_COMMAND" >&2' ERR
    for step; do
        echo "=== $step, after $SECONDS s"
        $step
    done
}

main() {
    play set_up import_base tutorial deploy back_up restore recover move_single_server monitor cdn ci upgrade \
        add_machines ci_on_cluster restore_on_cluster upgrade_cluster replace_running_machine replace_lost_machine
    follow --check
}

[ "${BASH_SOURCE[0]}" != "$0" ] || main
