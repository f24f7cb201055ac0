# shellcheck shell=bash disable=SC2016
# Staging and a preview get production's data, but only what a scrub has left, and only behind a guard.
RUNTIME=engine
. "${BASH_SOURCE[0]%/*}/server.sh"
# The checkpoints get a disk of their own, by which a fork's room is judged too.
mkdir -p /var/lib/isopod/checkpoints && mount -t tmpfs -o size=64m none /var/lib/isopod/checkpoints

mkdir shop && cd shop || exit
git init -q -b main
printf 'uploads\n*.log\n' >.gitignore
cat >compose.yaml <<'YAML'
x-box: &box {image: demo, stop_signal: SIGKILL, command: sleep 9999, healthcheck: {test: "true", interval: 300ms}}
services:
  db:
    <<: *box
    environment: {PASSWORD: "${PASSWORD}"}
    volumes: ["rows:/rows", /anonymous, "./uploads:/uploads"]
    x-isopod-scrub: |
      test ! -e /rows/fail || { echo "no $$PASSWORD, no $$TARGET_PASSWORD"; exit 3; }
      sed -i 's/@.*/@example.com/' /rows/customers
      echo "$$TARGET_PASSWORD" >/rows/password
  migrate:
    image: demo
    command: sh -c 'echo ${STAGE} >>/rows/migrations'
    volumes: ["rows:/rows"]
    depends_on: [db]
  cache: {<<: *box, volumes: ["sessions:/sessions"]}
  remind: {image: demo, command: cp /etc/passwd /rows/reminded, volumes: ["rows:/rows"], x-isopod: {schedule: "@yearly"}}
  web:
    <<: *box
    command: httpd -f -h /rows
    volumes: ["rows:/rows:ro"]
    depends_on: {migrate: {condition: service_completed_successfully}}
    x-isopod: {domain: "${STAGE}.test", port: 80, tls: "off", health_path: false, allow: "${VISITORS:-off}"}
volumes: {rows: {}, sessions: {}}
YAML
git add . && git commit -qm first
up() { remote up --wait --accept input -p "$@"; }
inside() { isopod compose -p "$1" exec -T "$2" sh -c "$3" </dev/null; }
files() { inside "$1" db 'cat /rows/* /anonymous/* /uploads/* | xargs'; }
copy() { remote fork shop --into "$@"; }
forks() { { isopod ps -a && isopod volume ls && isopod network ls && isopod apps; } | grep -c -- --fork-- || :; }

printf 'STAGE=live\nPASSWORD=live-password\n' | isopod env set -p shop
printf 'STAGE=stage\nPASSWORD=stage-password\n' | isopod env set -p shop-staging
up shop
inside shop db 'echo ann@real.test >/rows/customers; echo $PASSWORD >/rows/password; echo a >/anonymous/a; echo b >/uploads/b'
inside shop cache 'echo ann >/sessions/1'
production=$(files shop)

fails 'deploy it there first' copy shop-staging
fails 'another application' copy shop
fails 'neither --label' copy shop-staging --label a
up shop-staging
inside shop-staging db 'echo own >/rows/own'
fails 'any visitor could read the data of shop through web' copy shop-staging
echo 127.0.0.1 | isopod env set -p shop-staging VISITORS
before=$(files shop-staging)
consents=(--accept abandon:shop-staging --accept expose:shop-staging)
fails "${consents[*]}" copy shop-staging
# With the names the wrong way round, production is spared.
fails 'any visitor' remote fork shop-staging --into shop --accept abandon:shop

# A scrub that fails copies nothing, and shows neither password.
inside shop db 'touch /rows/fail'
if copy shop-staging "${consents[@]}" >said.log 2>&1; then false; fi
grep 'shop-staging is untouched: the scrub of db has exited with 3' said.log
if grep -e -password said.log; then false; fi
inside shop db 'rm /rows/fail'
is "$before" files shop-staging
is 0 forks

# Staging's own migration runs on the copy. The cache has no scrub, so its sessions stay behind.
copy shop-staging "${consents[@]}" 2>&1 | tee said.log
is 'ann@example.com live stage stage-password a b' files shop-staging
is '' inside shop-staging cache 'ls /sessions'
is ann@example.com curl --silent --fail --header 'Host: stage.test' http://127.0.0.1/customers
is "$production" files shop
is 0 forks

# No later release shows it to strangers, and a second copy asks nothing.
fails 'any visitor' isopod env unset -p shop-staging VISITORS
fails 'any visitor' remote rollback -p shop-staging 1
for way in 'ports: ["8080:80"]' 'labels: {Traefik.Enable: "true"}' 'networks: [edge]'; do
    printf 'services: {db: {%s}}\nnetworks: {edge: {external: true}}' "$way" >../open.yaml
    fails 'through db' up shop-staging -f compose.yaml -f ../open.yaml
done
inside shop db 'echo bob@real.test >/rows/customers'
copy shop-staging
is bob@example.com inside shop-staging db 'cat /rows/customers'
remote rollback -p shop-staging --data --yes --checkpoint "$(sed -n 's/.*--checkpoint \([0-9a-f]*\).*/\1/p' said.log)"
is "$before" files shop-staging

# The rule follows the data.
copied=$(sed -n 's/ *Checkpoint \([0-9a-f]*\)  Restored/\1/p' said.log)
isopod env unset -p shop-staging VISITORS
remote rollback -p shop-staging --data --yes --checkpoint "$copied"
fails 'any visitor' up shop-staging
before=$(files shop-staging)

# A preview cannot bring a scrub of its own.
isopod deploy init blog
printf 'STAGE=blog\nPASSWORD=blog-password\nVISITORS=127.0.0.1\n' | isopod env set -p blog --previews
git checkout -qb fix && sed -i '/@example/d' compose.yaml && git commit -qam fix
GIT_SSH_VARIANT=simple git push server.test:blog fix
copy blog--fix --accept abandon:blog--fix --accept expose:blog--fix
is bob@example.com inside blog--fix db 'cat /rows/customers'

# A service that has to be killed may not have saved its scrub.
git checkout -q main
echo 'services: {db: {stop_signal: SIGWINCH, stop_grace_period: 0s}}' >../scrub.yaml
up shop -f compose.yaml -f ../scrub.yaml
fails 'db was killed' copy shop-staging

# An empty command, as from a variable that is not set, is no scrub.
for scrub in '" ${UNSET:-}"' true '[]'; do
    echo "services: {db: {x-isopod-scrub: !override $scrub}}" >../scrub.yaml
    up shop -f compose.yaml -f ../scrub.yaml
    fails 'services.db.x-isopod-scrub: expected a script' copy shop-staging
done
cat >../scrub.yaml <<'YAML'
services: {db: {x-isopod-scrub: !reset null, command: [sh, -c, 'echo with $$PASSWORD; test -z "$$ISOPOD_FORK" && exec sleep 9999']}}
YAML
up shop -f compose.yaml -f ../scrub.yaml
fails 'has no scrub' copy shop-staging
is "$before" files shop-staging

# No fork's failure shows a variable of production's.
fails 'with <stored PASSWORD>' remote fork shop
