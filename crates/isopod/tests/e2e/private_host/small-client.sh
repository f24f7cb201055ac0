# shellcheck shell=bash
# The small client in CLIENT sends only what the server lacks, and the server builds, reviews and releases.
# RUNTIME is `engine` or `cluster`.
cat >/run/bin/ssh <<'SCRIPT'
#!/bin/bash
echo >>/run/logins
cd / || exit
[[ $* != *"-l ci "* ]] || exec env -i PATH="$PATH" HOME="$HOME" SSH_ORIGINAL_COMMAND="${!#}" isopod deploy shell shop
exec env -i PATH="$PATH" HOME="$HOME" sh -c "${!#}"
SCRIPT
chmod +x /run/bin/ssh
client() { "$CLIENT" "$@"; }
# shellcheck disable=SC1091
[[ $CLIENT != *.exe ]] || . "${BASH_SOURCE[0]%/*}/wine.sh"

# The engine's own variables must not reach a project.
GREETING=servers isopod import rootfs.tar demo
first=()
if [ "$RUNTIME" = cluster ]; then
    isopod server --node-name node --node-ip 192.0.2.1 --disable metrics-server \
        --kubelet-arg 'eviction-hard=nodefs.available<1Mi' --kubelet-arg image-gc-high-threshold=100 2>>/run/server.log &
    await isopod kubectl wait --for=condition=Ready node/node
    first=(--cluster)
fi
commit() { git add --all && git -c user.name=test -c user.email=test@example.com commit -qm "$1"; }
inside() { client exec -T "$1" sh -c "$2" </dev/null; }
# says TEXT COMMAND...: succeeds if the command does, and says TEXT.
says() { "${@:2}" >said 2>&1 </dev/null && grep -F -- "$1" said || { cat said >&2 && return 1; }; }

mkdir -p shop/{web/node_modules,site,data} && cd shop || exit
git init -q
echo ssh://server.test >.isopod-servers
printf '.env\ndata\nsaid\n' >.gitignore
echo node_modules >web/.dockerignore
head -c 3000000 /dev/urandom >web/node_modules/large
echo laptop >data/rows
echo page >site/index
echo PRIVATE=1 | tee .env >site/.env
printf 'FROM demo\nARG MARK\nCOPY . /app\nRUN echo "built $MARK"\n' >web/Dockerfile
printf '#!/bin/sh\necho "one $GREETING $KEY" | tee /tmp/page\nexec sleep 9999\n' >web/start
chmod +x web/start
cat >compose.yaml <<'YAML'
x-isopod: {generate: [SECRET]}
x-box: &box {init: true, stop_grace_period: 1s, restart: unless-stopped}
services:
  db:
    <<: *box
    image: demo
    command: sh -c 'echo started >>/data/rows; exec sleep 9999'
    environment: {SECRET: "${SECRET:?}"}
    volumes: ["./data:/data"]
  web:
    <<: *box
    build: {context: web, args: {MARK: "${MARK:-plainly}"}}
    command: /app/start
    environment: {GREETING: "${GREETING:-hello}", KEY: "${KEY:?store it}"}
    env_file: site/.env
    volumes: ["./site:/site:ro"]
    healthcheck: {test: "test -e /tmp/page", interval: 1s, retries: 600}
YAML
commit first
if [[ $CLIENT == *.exe ]]; then
    git config core.autocrlf true && git config core.filemode false
    rm web/start && git checkout -q web/start && chmod -x web/start
fi

# A variable that only the server has lets the project load. Nothing of the laptop's data arrives.
export MARK=marked
fails 'store it' client up "${first[@]}"
echo first-key | client env set KEY
says 'built marked' client up "${first[@]}"
grep -q '^Sent [0-9.]*k\?B' said
is 'one hello first-key' inside web 'cat /tmp/page'
is page inside web 'test ! -e /site/.env && cat /site/index'
is started inside db 'test ${#SECRET} -gt 16 && cat /data/rows'
is started cat /var/lib/isopod-data/shop/data/rows
is '' find /var/lib/isopod/uploads-v1/shop -path '*/files*'

# An unchanged project takes one login, sends no file and restarts nothing, also from a subfolder.
: >/run/logins
(cd site && client up >../said 2>&1)
is 1 grep -c '' /run/logins
is 0 awk '/^Sent/ { count++ } END { print count + 0 }' said
is started inside db 'cat /data/rows'

sed -i s/one/two/ web/start
commit second
client up
is 'two hello first-key' inside web 'cat /tmp/page'
echo second-key | client env set KEY
is 'two hello second-key' inside web 'cat /tmp/page'
says 'two hello second-key' client logs web
says second client releases
says KEY client env ls
says shop client apps
client rollback
is 'two hello first-key' inside web 'cat /tmp/page'

# The server's review sees the checkout as the full program's would.
GREETING=mine fails '--accept input:GREETING' client up
git checkout -q HEAD~
fails 'lacks the commit' client up
git checkout -q -

# A fault of the files names them as the user knows them, and changes nothing.
echo 'RUN echo "the cause" && false' >>web/Dockerfile
fails 'the cause' client up
git checkout -q web/Dockerfile
sed -i 's|./site:/site:ro|../beside:/site|' compose.yaml
fails 'the mount of beside has no lasting place' client up
git checkout -q compose.yaml
is 'two hello first-key' inside web 'cat /tmp/page'

# The project's server is not that of another project, or of a command that Compose runs on a laptop.
mkdir ../blog && echo 'FROM demo' >../blog/Dockerfile
fails 'lies outside it' client up ../blog
fails 'must name its machine' client compose down
fails 'only `up` takes --profile' client down --profile tools

# A file that the client cannot choose is not left out in silence.
sed -i 's|env_file: site/.env|env_file: [{path: "${KEY:-dev}.env", required: false}]|' compose.yaml
fails 'the stored variable KEY chooses' client up
git checkout -q compose.yaml

# The files of the last deployment are named again.
echo 'services: {web: {environment: {GREETING: production}}}' >production.yaml
commit production
client up -f compose.yaml -f production.yaml --accept input
says 'as the last deployment did' client up
is 'two production second-key' inside web 'cat /tmp/page'
is started inside db 'cat /data/rows'

# A limited key deploys a checkout and reads its logs, and gets neither the host nor another application.
limited() { client --host ssh://ci@server.test "$@"; }
sed -i s/two/three/ web/start
commit third
limited up
says 'three production second-key' limited logs web
says 'a limited key as' client releases
sed -i 's|./site:/site:ro|/etc:/site:ro|' compose.yaml
fails 'a limited key may use no other' limited up
git checkout -q compose.yaml
fails 'does not cover blog' limited up -p blog
fails 'only an admin' limited down --accept stop
fails 'only an admin' limited up --acme-server letsencrypt
KEY=any fails 'only an admin' limited up -p shop--preview
fails 'only an admin' limited down -p shop--preview --rmi all
fails 'this is a limited key' isopod --host ssh://ci@server.test ps

if [ "$RUNTIME" = cluster ]; then
    fails 'only an admin may use --dry-run' limited up --dry-run

    # environments.sh has the promotions on an engine.
    printf '[staging]\nssh://server.test\n[production]\nssh://server.test\n' >.isopod-servers
    sed -i s/three/four/ web/start
    isopod registry --data-root /var/lib/registry 2>/run/registry.log &
    publish() { isopod import -c "ENV VERSION=$1" /run/rootfs.tar 127.0.0.1:5000/db && await isopod push 127.0.0.1:5000/db && isopod rmi 127.0.0.1:5000/db && isopod pull 127.0.0.1:5000/db; }
    publish tested
    sed -i 's|image: demo|image: 127.0.0.1:5000/db|' compose.yaml
    commit staging
    echo test-key | client env set -E staging KEY
    client up -E staging --cluster
    publish untested
    MARK=other fails '--accept input:web-build' client promote --from staging --to production
    MARK=other client promote --from staging --to production --accept input:web-build
    is tested client exec -E production -T db sh -c 'echo $VERSION' </dev/null
    is 'four production second-key' client exec -E production -T web cat /tmp/page </dev/null
    says 'promote shop-staging release 1' client releases -E production

    # Only a command that names the cluster deletes the data there.
    mkdir /run/blog && cd /run/blog || exit
    printf 'services: {db: {image: demo, command: sleep 9999, stop_signal: SIGKILL, volumes: ["rows:/data"]}}\nvolumes: {rows: {}}\n' >compose.yaml
    isopod up --cluster
    blog() { client --host ssh://server.test down -p blog --volumes --accept stop "$@"; }
    blog
    is persistentvolumeclaim/rows isopod kubectl get pvc -n blog rows -o name
    fails 'name it with --project-name' client down --host ssh://server.test --cluster --volumes
    fails '--accept delete:rows' blog --cluster
    blog --cluster --accept delete:rows
    fails NotFound isopod kubectl get pvc -n blog rows

    # The pods' cgroups would stay.
    isopod uninstall --purge --yes
    test ! -e /var/lib/isopod
    exit
fi
says 'nothing to change' client up --dry-run --no-build
fails '--accept stop:shop' client down
client down --accept stop
client up
is 'started started' xargs </var/lib/isopod-data/shop/data/rows
