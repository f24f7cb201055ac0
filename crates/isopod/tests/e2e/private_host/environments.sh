# shellcheck shell=bash
# Staging and production from one checkout, with the program in CLIENT. The host `far` has an engine of its own.
cat >/run/bin/ssh <<'SCRIPT'
#!/bin/bash
cd / || exit
[[ $* != *"-l ci "* ]] || exec env -i PATH="$PATH" HOME="$HOME" SSH_ORIGINAL_COMMAND="${!#}" isopod deploy shell shop shop-staging
[[ $* != *" far "* ]] || engine=(ISOPOD_HOST=unix:///run/far.sock ISOPOD_DATA_ROOT=/var/lib/far ISOPOD_EXEC_ROOT=/run/far)
exec env -i PATH="$PATH" HOME="$HOME" "${engine[@]}" sh -c "${!#}"
SCRIPT
chmod +x /run/bin/ssh
client() { "$CLIENT" "$@"; }
commit() { git add --all && git -c user.name=test -c user.email=test@example.com commit -qm "$1"; }
inside() { client exec -E "$1" -T "$2" sh -c "$3" </dev/null; }
# says TEXT COMMAND...: succeeds if the command does, and says TEXT.
says() { "${@:2}" >said 2>&1 </dev/null && grep -F -- "$1" said || { cat said >&2 && return 1; }; }
image() { isopod -H "ssh://$1" inspect --format '{{.Image}}' "$2"; }

isopod import rootfs.tar demo
mkdir -p shop/web shop/blog/posts && cd shop || exit
git init -q
printf 'said\ndata\n' >.gitignore
cat >.isopod-servers <<'TEXT'
[staging]
ssh://near
env-file = staging.env

[production]
ssh://near
env-file = production.env

[overseas]
ssh://far
project-name = shop
env-file = production.env
TEXT
echo STAGE=staging >staging.env
echo STAGE=production >production.env
echo one >web/version
printf 'FROM demo\nCOPY version /\nRUN echo building\n' >web/Dockerfile
cat >compose.yaml <<'YAML'
x-isopod: {generate: [SECRET]}
x-box: &box {init: true, stop_grace_period: 1s, restart: unless-stopped, network_mode: none, healthcheck: {test: "true", interval: 1s}}
services:
  db:
    <<: *box
    image: demo
    command: sh -c 'echo started >>/data/rows; exec sleep 9999'
    environment: {SECRET: "${SECRET:?}"}
    volumes: ["./data:/data"]
  web:
    <<: *box
    build: web
    pull_policy: build
    command: sleep 9999
    environment: {STAGE: "${STAGE:?}"}
YAML
echo 'services: {blog: {image: demo}}' >blog/compose.yaml
echo 'services: {web: {platform: linux/s390x}}' >foreign.yaml
echo 'services: {web: {command: "false", restart: "no"}}' >failing.yaml
echo 'services: {db: {pull_policy: always}}' >pulling.yaml
commit first

# No command guesses an environment.
for line in up down releases 'env ls' status 'up --host ssh://near' 'compose --host ssh://near stop' 'promote --from staging'; do
    # shellcheck disable=SC2086
    fails 'has the environments staging, production, overseas' client $line
done
fails 'there is no environment "live"' client down -E live
fails 'and not shop' client down -E staging -p shop
for other in blog/ '-v blog/posts' '--project-directory blog' '-f blog/compose.yaml'; do
    # shellcheck disable=SC2086
    fails 'is another project' client down -E production $other
done
fails 'no server of staging' client up -E staging --host ssh://ci@far
ISOPOD_HOST=ssh://far fails 'no server of staging' client up -E staging
ISOPOD_HOST=https://localhost fails 'pass it as --host' client up -E staging
fails 'deploy staging first' client promote --from staging --to production

says 'Environment staging: shop-staging on ssh://near' client up -E staging
is 'one staging' inside staging web 'echo $(cat /version) $STAGE'
says 'Environment production: shop on ssh://near' client --environment production up
[ "$(inside staging db 'echo $SECRET')" != "$(inside production db 'echo $SECRET')" ]
is started inside production db 'cat /data/rows'
ISOPOD_HOST=ssh://me@near says 'shop-staging on ssh://me@near' client releases -E staging
says 'shop-staging on' client search-logs -E staging --regex .

# A broken file does not hide the way to an application.
echo '[' >>compose.yaml
fails '--host ssh://near -p APPLICATION' client rollback -E production -p shop
client releases --host ssh://near -p shop
git checkout -q compose.yaml

# Production gets the image that staging runs, and keeps its variables, its data and its database's container.
echo two >web/version
commit second
fails 'git checkout' client promote --from staging --to production
client up -E staging web

# Neither a one-off command nor a failed promotion runs or names the new code in production.
is one isopod compose run -E production --rm -T web cat /version </dev/null
fails 'runs on linux/s390x here' client promote --from staging --to production -f compose.yaml -f foreign.yaml
fails 'exited' client promote --from staging --to production -f compose.yaml -f failing.yaml
is "$(image near shop-web-1)" isopod image inspect --format '{{.Id}}' shop-web
says 'shop-web-1' client promote --from staging --to production --dry-run
is one inside production web 'cat /version'
# The full program needs the engine's API, which a limited key does not get.
[ "$CLIENT" = isopod ] && key=() || key=(--host ssh://ci@near)
says 'Promoting release 2 of staging' client promote --from staging --to production "${key[@]}"
is 0 awk '/[Bb]uilding/ { count++ } END { print count + 0 }' said
is "$(image near shop-staging-web-1)" image near shop-web-1
is "$(image near shop-web-1)" isopod image inspect --format '{{.Id}}' shop-web
is 'two production' inside production web 'echo $(cat /version) $STAGE'
is started inside production db 'cat /data/rows'
says 'promote shop-staging release 2: changed web' client releases -E production
client rollback -E production
is one inside production web 'cat /version'

# The other server has no image at all, so it could build nothing. Later it gets only the new layers.
says 'Sending 1 of 1 layers' client promote --from staging --to overseas
is "$(image near shop-staging-web-1)" image far shop-web-1
echo three >web/version
commit third
client up -E staging
# No registry has the database's image, so a pull would fail.
says 'Sending 1 of 2 layers' client promote --from staging --to overseas -f compose.yaml -f pulling.yaml
is 'three production' inside overseas web 'echo $(cat /version) $STAGE'
is started inside overseas db 'cat /data/rows'

# The review sees a promotion as any other release.
git checkout -q HEAD~2
fails 'lacks the commit' client promote --from production --to overseas -f compose.yaml -f pulling.yaml
is three inside overseas web 'cat /version'

# A build argument is part of the image, so production would get staging's.
git checkout -q -
# shellcheck disable=SC2016
echo 'services: {web: {build: {args: {API: "${API:-$STAGE}"}}}}' >arguments.yaml
commit fourth
files=(-f compose.yaml -f arguments.yaml)
client up -E staging "${files[@]}" web
fails '--accept input:web-build' client promote --from staging --to production "${files[@]}"
API=staging client promote --from staging --to production "${files[@]}" --dry-run 2>&1 | tee said
if grep web-build said; then false; fi

says 'the whole server ssh://far' client apps -E overseas
says shop-staging-web-1 client ps -E staging
client down -E staging --volumes --accept stop
is one inside production web 'cat /version'
