# shellcheck shell=bash
# How `up --wait` judges a release: a service that was already failing causes no rollback, a migration
# is not interrupted, and a rollback is checked too. A file in `flags/` makes the service of that name fail.
isopod import rootfs.tar demo
mkdir -p shop/flags && cd shop || exit
cat >compose.yaml <<'YAML'
x-box: &box {image: demo, init: true, stop_grace_period: 1s, restart: always}
services:
  web:
    <<: *box
    command: sh -c 'echo $WEB >/tmp/version; test ! -e /flags/web-$WEB && exec sleep 9999'
    volumes: ["./flags:/flags:ro"]
    ports: ["8080:80"]
  mailer:
    <<: *box
    command: sleep 9999
    volumes: ["./flags:/flags:ro"]
    healthcheck: {test: "test ! -e /flags/mailer", interval: 300ms, retries: 1}
  db:
    <<: *box
    command: sh -c 'echo $DB >/tmp/version; exec sleep 9999'
    volumes: ["db:/db", "./flags:/flags:ro"]
    healthcheck: {test: "test ! -e /flags/db-$DB", interval: 300ms, retries: 1}
volumes: {db: {}}
YAML
up() { WEB=$1 DB=$2 isopod up --wait "${@:3}"; }
versions() { for name in web db; do isopod exec "shop-$name-1" cat /tmp/version; done | xargs; }
health() { isopod inspect -f '{{.State.Health.Status}}' "shop-$1-1"; }
up 1 1

# A service that was already failing only causes a warning. But an `up` that changes nothing fails.
touch flags/mailer
await is unhealthy health mailer
up 2 1 2>said
grep -F 'service mailer was failing before this release' said
is '2 1' versions
fails 'shop-mailer-1 is unhealthy' up 2 1 --wait-timeout 2
rm flags/mailer
await is healthy health mailer

# A database that may be migrating is not rolled back. Once it is healthy, `up` accepts it without a restart.
touch flags/db-2
fails 'db may have changed the data already' up 2 2 --wait-timeout 3
is '2 2' versions
migrating=$(isopod inspect -f '{{.Id}} {{.State.StartedAt}}' shop-db-1)
rm flags/db-2
await is healthy health db
up 2 2
is "$migrating" isopod inspect -f '{{.Id}} {{.State.StartedAt}}' shop-db-1

# The rollback fails too, because the earlier release no longer starts. The message says so.
touch flags/web-2 flags/web-3
fails 'so has the return' up 3 2

# A container in a restart loop does not keep its port from the release that fixes it.
up 4 2
is '4 2' versions
isopod down --volumes

# `down --volumes` names the volume by the stored variable, not by the compose file's default.
mkdir ../stages && cd ../stages || exit
cat >compose.yaml <<'YAML'
services: {db: {image: demo, init: true, command: sleep 9999, volumes: ["db:/db"]}}
volumes: {db: {name: "db-${STAGE:-production}"}}
YAML
isopod volume create db-production
echo test | isopod env set STAGE
isopod up --wait
isopod down --volumes
is db-production isopod volume ls --quiet

# `up` and `status` both accept a health path that redirects, and a few restarts that then stop.
mkdir -p ../site/www/cgi-bin && cd ../site || exit
cat >www/cgi-bin/index.cgi <<'SCRIPT'
#!/bin/sh
case $QUERY_STRING in
up) printf 'Status: 200 OK\r\n\r\n' ;;
to=*) printf 'Status: 302 Found\r\nLocation: /?%s\r\n\r\n' "${QUERY_STRING#to=}" ;;
loop) printf 'Status: 302 Found\r\nLocation: /?loop\r\n\r\n' ;;
*) printf 'Status: 500 Sick\r\n\r\n' ;;
esac
SCRIPT
chmod +x www/cgi-bin/index.cgi
cat >compose.yaml <<'YAML'
x-box: &box {image: demo, init: true, stop_grace_period: 1s, restart: always}
services:
  web:
    <<: *box
    command: sh -c 'echo >>/tmp/tries; test $$(wc -l </tmp/tries) -gt ${CRASHES:-0} && exec httpd -f -h /www'
    volumes: ["./www:/www:ro"]
    healthcheck: {test: "pidof httpd"}
    x-isopod: {domain: site.test, port: 80, tls: "off", health_path: "/?$PAGE"}
  db:
    <<: *box
    command: sh -c 'timeout 3 httpd -f -p 127.0.0.1:81; touch /db/ready; exec httpd -f'
    volumes: ["db:/db"]
    healthcheck: {test: "true", interval: 1h}
  # Early checks must pass for the database, and not for the temporary server that initializes it.
  seed: {image: demo, command: test -e /db/ready, volumes: ["db:/db:ro"], depends_on: {db: {condition: service_healthy}}}
volumes: {db: {}}
YAML
CRASHES=3 PAGE=to=up isopod up --wait --wait-timeout 120
isopod status | tee said
grep -E '^projects +running' said
PAGE=to=down fails 'answered 500' isopod up --wait --wait-timeout 8
PAGE=loop fails 'redirected in a loop' isopod up --wait --wait-timeout 8
