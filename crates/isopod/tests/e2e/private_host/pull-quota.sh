# shellcheck shell=bash
# An unchanged `up` costs no pull, also for a user with a login, and a restart needs no registry.
. "${BASH_SOURCE[0]%/*}/server.sh"
image=127.0.0.1:5000/vendor/web:1
up() { isopod up "${place[@]}" --wait </dev/null; }
inside() { isopod compose exec -T web "$@" </dev/null; }
# Docker Hub counts these requests, and no HEAD.
count_pulls() { grep -c '"GET /v2/[^ ]*/manifests/' "$HOME/requests"; }

echo '{version: 0.1, storage: {inmemory: }, http: {addr: "127.0.0.1:5000"}}' >registry.yaml
docker-registry serve registry.yaml >requests 2>/run/registry.log &
registry=$!
await isopod login -u me -p hush 127.0.0.1:5000
isopod tag demo $image
isopod push $image
isopod rmi demo $image

mkdir shop && cd shop || exit
cat >compose.yaml <<YAML
services:
  web:
    image: $image
    restart: always
    stop_grace_period: 0s
    command: sh -c 'printf x >>/data/starts; until rm /data/crash 2>/dev/null; do sleep 0.2; done; exit 1'
    volumes: ["data:/data"]
volumes: {data: {}}
YAML
up
pulls=$(count_pulls)
up
is "$pulls" count_pulls

kill $registry
# The crash may end this command too.
inside touch /data/crash || :
await is xx inside cat /data/starts
