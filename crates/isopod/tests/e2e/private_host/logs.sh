# shellcheck shell=bash
# `isopod log-level` reaches running processes. The debug log explains requests and releases, and holds no secret.
isopod import rootfs.tar demo
mkdir shop && cd shop || exit
cat >compose.yaml <<'YAML'
services:
  web:
    image: demo
    init: true
    stop_grace_period: 1s
    command: [sh, -c, 'echo hidden-output; echo ok >/tmp/index.html; ${START:-exec httpd -f -h /tmp}', hidden-argument]
    environment: {PASSWORD: hidden-environment}
    secrets: [key]
    healthcheck: {test: "wget -qO- http://127.0.0.1/", interval: 300ms, retries: 1000}
    x-isopod: {domain: shop.localhost, port: 80}
secrets: {key: {environment: KEY}}
YAML
export KEY=hidden-secret
log=/run/isopod-engine.log
logged() { grep -qE "$1" "$log" || { echo "the log lacks: $1" >&2 && return 1; }; }
visit() {
    curl --silent --show-error --insecure --connect-to ::127.0.0.1: --header 'Authorization: Bearer hidden-token' \
        --cookie session=hidden-cookie "https://$1/?key=hidden-query"
}
is_traced() { visit shop.localhost && logged 'proxy\{request=[0-9a-f]+\}.*received a request'; }
# Each attempt names a new host, since a change of the level takes a moment.
attempt=0
is_silent() { visit "quiet$((++attempt)).localhost" && ! grep -qF "quiet$attempt.localhost" "$log"; }

is default isopod log-level
fails 'expected debug, info, warn, error or default' isopod log-level loud
isopod up --wait
is ok visit shop.localhost
fails '' logged DEBUG

# The engine, the proxy and its confined worker all run already.
is debug isopod log-level debug
await is_traced

# One id leads through a request.
visit other.localhost
request=$(grep 'received a request.*other.localhost' "$log" | grep -oE 'request=[0-9a-f]+')
logged "$request.*no route: none of the [0-9]+ routes has the host other.localhost"
logged "$request.*responding status=404"

# A release that fails says why, without its container's output.
START='exit 7' fails 'hidden-output' isopod up --wait
logged 'application=shop.*release=2.*planned: recreate container shop-web-1'
logged 'release=2.*the phase has failed: .*shop-web-1'
logged 'release=2.*returning to the last good release to=1'
KEY=hidden-second isopod up --wait --force-recreate
is ok visit shop.localhost
logged 'request=.*the backend has answered backend=[0-9.]+:80'

if grep -ra hidden- /run/*.log /var/log /var/lib/isopod/proxy --include='*.log'; then false; fi

is default isopod log-level default
await is_silent

# A rootless engine is root in its namespace, and still follows its user's level.
cd / || exit
echo 'ann:x:20001:20001::/var/lib/ann:/bin/sh' >>/etc/passwd
echo 'ann:300000:65536' | tee /etc/subuid >/etc/subgid
install -d -o 20001 -g 20001 -m 700 /var/lib/ann /run/user/20001
ann() { HOME=/var/lib/ann setpriv --reuid 20001 --regid 20001 --clear-groups isopod "$@"; }
ISOPOD_LOG_LEVEL_FILE=/run/isopod/log-level fails 'such as with sudo' ann log-level debug
ann volume ls
is debug ann log-level debug
await grep -q 'the log level has changed.*to=debug' /run/user/20001/isopod-engine.log
is default isopod log-level
