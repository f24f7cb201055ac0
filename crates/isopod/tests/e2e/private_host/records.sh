# shellcheck shell=bash
# The server can apply changed variables and find the data, even after the checkout has moved or gone.
isopod import rootfs.tar demo
mkdir -p first/data
cat >first/compose.yaml <<'YAML'
name: shop
x-box: &box {image: demo, init: true, stop_grace_period: 1s}
services:
  web:
    <<: *box
    command: sh -c 'test $$GREETING != fatal && exec sleep 9999'
    environment: {GREETING: "${GREETING:-none}", VERSION: "${VERSION}"}
    healthcheck: {test: [CMD, sh, -c, "test ! -e /tmp/down", "${GREETING:-none}"], interval: 300ms, retries: 1}
  worker: {<<: *box, command: sleep 9999, environment: [GREETING], restart: always}
  db: {<<: *box, command: sleep 9999, volumes: ["${DATA:-./data}:/data"]}
YAML
web() { isopod exec shop-web-1 sh -c 'echo $VERSION $GREETING'; }
state() { isopod inspect -f '{{.State.Status}}' "shop-$1"; }
VERSION=1 isopod up --wait first
isopod exec shop-db-1 sh -c 'echo order >/data/rows'

# Another checkout reaches the same data, and a release may not replace the data by an empty directory.
mkdir second && cp first/compose.yaml second
VERSION=2 isopod up --wait second
is order isopod exec shop-db-1 cat /data/rows
mkdir /var/lib/empty
VERSION=2 DATA=/var/lib/empty fails 'which is empty' isopod up --wait second
sed -i 's|volumes: .*|volumes: [/data]}|' second/compose.yaml
VERSION=2 fails 'anonymous volume' isopod up --wait second
isopod import --change 'VOLUME /data' rootfs.tar database
sed -i 's|volumes: .*|image: database}|' second/compose.yaml
VERSION=2 fails 'anonymous volume' isopod up --wait second

# A change of variables keeps the release that runs, its replicas and its stopped services.
isopod rollback -p shop --wait 1
rm first/compose.yaml second/compose.yaml
isopod compose -p shop scale web=2
isopod compose -p shop stop worker
echo hello-secret | isopod env set -p shop GREETING
is '1 hello-secret' web
is running state web-2
[ "$(state worker-1)" != running ]

# A value that breaks the application is not stored.
if echo fatal | isopod env set -p shop GREETING 2>said; then false; fi
grep -F 'The change of variables is not stored.' said
is '1 hello-secret' web
is 0 eval 'grep -c fatal /var/lib/isopod/apps/shop/variables.json || :'

# `explain` masks stored values when it quotes the health check.
isopod exec shop-web-1 touch /tmp/down
await is unhealthy isopod inspect -f '{{.State.Health.Status}}' shop-web-1
isopod explain shop >said || :
grep -F '<stored GREETING>' said
if grep hello-secret said; then false; fi

# So it does in the log of a container that it reaches by a URL.
mkdir blog
cat >blog/compose.yaml <<'YAML'
services:
  web: {image: demo, ports: ["127.0.0.1:18099:80"], environment: [KEY], command: [sh, -c, 'echo "error: $$KEY"; exit 1']}
YAML
echo hello-secret | isopod env set -p blog --no-release KEY
isopod compose -f blog/compose.yaml up -d
await is exited isopod inspect -f '{{.State.Status}}' blog-web-1
isopod explain http://127.0.0.1:18099/ >said || :
grep -F '<stored KEY>' said
if grep hello-secret said; then false; fi

# Neither a stopped service nor a rollback gets an empty directory in place of its data.
mkdir moved /var/lib/before
cat >moved/compose.yaml <<'YAML'
services:
  db: {image: demo, init: true, command: sleep 9999, volumes: ["${DATA:-/var/lib/before}:/data"]}
YAML
echo order >/var/lib/before/rows
isopod up --wait moved
isopod compose -p moved stop db
fails 'which is empty' sh -c 'echo /var/lib/empty | isopod env set -p moved DATA'
mv /var/lib/before /var/lib/after
DATA=/var/lib/after isopod up --wait moved
fails 'which is empty' isopod rollback -p moved
