# shellcheck shell=bash
# Requests by the published port and by the service's name, during releases and rollbacks.
host_state >state.before
write_project
isopod import rootfs.tar demo
VERSION=1 isopod up --wait
fails 'no previous release' isopod rollback -p shop
is 'a.test,b.test 80' isopod inspect shop-web-1 \
    -f '{{index .Config.Labels "isopod.proxy.domain"}} {{index .Config.Labels "isopod.proxy.port"}}'

load by-port get 8080/cgi-bin/version &
requests=$!
# A client that stalls between resolving the name and connecting outlasts the drain, and may connect again.
cat >client.sh <<'SCRIPT'
get() { answer=$(wget -qO- http://web/cgi-bin/version 2>&1); }
until [ -e /d/done ]; do
    get || case $answer in *"can't connect"*) get ;; *) false ;; esac || echo FAILED
    echo "$answer"
done >>/d/by-name
SCRIPT
isopod run -d --name client --network shop_default -v "$PWD:/d" demo sh /d/client.sh
serves() { await is "$1" tail -n 1 by-port && await is "$1" tail -n 1 by-name; }
names() { isopod ps -a --filter label=com.docker.compose.project --format '{{.Names}}'; }
serves 1

# The image changes too.
first_image=$(isopod inspect -f '{{.Image}}' shop-web-1)
isopod import -c 'ENV NEW=1' rootfs.tar demo
VERSION=2 isopod up -d
serves 2

serving=$(isopod inspect -f '{{.Id}}' shop-web-1)
VERSION=3 START='ls /no-database' fails 'no-database: No such file' isopod up -d
VERSION=3 START='sleep 9999' fails 'shop-web-1: the new container was not ready in time' isopod up -d --wait-timeout 1
is shop-web-1 names

# A `compose up` that is killed leaves its standby, which the next `up` removes.
VERSION=3 START='sleep 9999' isopod compose up -d 2>waiting &
await is true isopod inspect -f '{{.State.Running}}' shop-web-1.standby
await grep -q 'still waiting for container shop-web-1, which is not healthy yet' waiting
kill -KILL $!
wait $! || :
VERSION=2 isopod up -d
is shop-web-1 names
is "$serving" isopod inspect -f '{{.Id}}' shop-web-1

# Neither the file nor its variables are needed to return.
rm compose.yaml
isopod rollback -p shop
serves 1
is "$first_image" isopod inspect -f '{{.Image}}' shop-web-1
isopod rollback -p shop web
serves 2

touch 'done'
wait $requests
isopod wait client
is $'1\n2\n1\n2' uniq by-port
is $'1\n2\n1\n2' uniq by-name

# The ports that it took over are in the container's record.
isopod system shutdown
isopod restart shop-web-1
await is 2 get 8080/cgi-bin/version

# Two containers never write to one volume without the user's consent.
cat >compose.yaml <<'YAML'
name: store
services:
  db:
    image: demo
    command: sleep 9999
    hostname: "${VERSION}"
    volumes: [/data]
    stop_grace_period: 0s
    deploy: {update_config: {order: start-first, monitor: 0s, x-share-volumes: false}}
YAML
VERSION=a isopod up -d
VERSION=b isopod up -d 2>said
grep -qF 'store-db-1 stops before its successor starts: both would write' said
sed -i s/false/true/ compose.yaml
VERSION=c isopod up -d 2>said
is 0 awk '/warning/ { n++ } END { print n + 0 }' said

# A socket that allows neither annotations nor the switch still deploys.
isopod socket create ci --path /run/ci.sock --allow containers:list,read,create,start,stop,update,remove \
    --allow images:list,read --allow networks:list,read --allow volumes:list,read,create
VERSION=d isopod -H unix:///run/ci.sock up -d 2>said
grep -qF 'cannot move ports' said
is d isopod exec store-db-1 hostname

# The proxy of the first project still runs, and goes with everything else.
is 2 curl --silent --show-error --insecure --connect-to ::127.0.0.1: https://a.test/cgi-bin/version
isopod uninstall --yes --purge --keep-program
has_state state.before
test ! -e /var/lib/isopod
