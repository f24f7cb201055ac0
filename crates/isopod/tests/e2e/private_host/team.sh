# shellcheck shell=bash
# `.isopod-servers`, and the settings of `deploy init`. This `ssh` reaches any host but `lost`.
cat >/run/bin/ssh <<'SCRIPT'
#!/bin/bash
[[ " ${*:1:$#-1} " != *' lost '* ]] || exit 255
cd "$HOME" && exec sh -c "${!#}"
SCRIPT
chmod +x /run/bin/ssh
export GIT_SSH_VARIANT=simple GIT_AUTHOR_NAME=a GIT_AUTHOR_EMAIL=a@test GIT_COMMITTER_NAME=a GIT_COMMITTER_EMAIL=a@test
names() { isopod apps | awk 'NR > 1 { print $1 }' | xargs; }
variable() { isopod exec shop-web-1 sh -c "echo \$$1"; }

isopod import rootfs.tar demo
mkdir -p laptop/shop && cd laptop/shop || exit
cat >compose.yaml <<'YAML'
services:
  web:
    image: demo
    command: sleep 9999
    stop_grace_period: 0s
    environment: [KEY]
    healthcheck: {test: "true"}
YAML
echo 'services: {web: {environment: [STAGE=development]}}' >compose.override.yaml
echo 'services: {web: {environment: [STAGE=production]}}' >production.yaml

# If the first server is down, the second is not used, because it belongs to no cluster.
printf 'ssh://lost\nssh://server\n' >.isopod-servers
fails 'ssh://lost does not answer' isopod up
echo server >.isopod-servers
fails '.isopod-servers:1' isopod up
isopod compose config --quiet
echo ssh://server >.isopod-servers
fails 'Using ssh://server' isopod releases
fails 'shop is not deployed there' isopod up --existing
fails 'shop is not deployed there' isopod env unset --existing KEY
DOCKER_HOST=ssh://staging fails 'DOCKER_HOST is set too' isopod down --volumes
mkdir ../blog && cp compose.yaml ../blog
fails '../blog lies outside' isopod down --volumes ../blog

fails 'below the top' isopod deploy init shop -f ../compose.yaml
isopod deploy init shop -f compose.yaml -f production.yaml --preview-limit 1 </dev/null
isopod env set --generate KEY
git init -q -b main && git add -A && git commit -qm one && git commit -qm two --allow-empty
git push server:shop main
is production variable STAGE
fails 'master lacks commits' git push server:shop main~:refs/heads/master

key=$(variable KEY)
[ ${#key} = 32 ]
isopod env set --generate KEY
is "$key" variable KEY

# A preview expires only after the days of --preview-days. This one is made three days old.
git push server:shop main:old
sed -i -E "s/(time_s.:)[0-9]+/\1$(date -d '3 days ago' +%s)/" ~/.local/share/isopod/sources/shop--old/state.json
fails 'may have 1' git push server:shop main:new
isopod deploy init shop --preview-days 4 </dev/null
fails 'may have 1' git push server:shop main:new
is 'shop shop--old' names
isopod deploy init shop --preview-days 2 </dev/null
git push server:shop main:new
is 'shop shop--new' names

# Without the variables, `explain` cannot tell which words of a log are secrets.
cd || exit
isopod run --name leak --label com.docker.compose.project=shop -e "KEY=$key" demo sh -c 'env; false' || true
echo damaged >/var/lib/isopod/apps/shop/variables.json
report=$(isopod explain leak 2>&1) || true
[[ $report == *withheld* && $report != *"$key"* ]]
