# shellcheck shell=bash
# The dashboard uses ~/.kube/config only if it is named. That file's server is on this test's own loopback.
isopod import rootfs.tar demo
mkdir .kube
cat >.kube/config <<'YAML'
current-context: production
contexts: [{name: production, context: {cluster: production, user: me}}]
clusters: [{name: production, cluster: {server: "https://127.0.0.1:1"}}]
users: [{name: me, user: {token: secret}}]
YAML
# open PORT FLAG...: starts a dashboard, and signs in.
open() {
    api=http://127.0.0.1:$1/api
    isopod dashboard --port "$1" --assets "$PWD/page" "${@:2}" >"link-$1" 2>>/run/dashboard.log &
    await grep -q token= "link-$1"
    key=$(sed -n 's/.*token=//p' "link-$1")
    key=$(call login -X POST | jq -r .key)
}
call() { curl --silent --show-error --header "Authorization: Bearer $key" "$api/$1" "${@:2}"; }
answers() {
    call session
    call command --data '{"command": "kubectl get", "operands": ["pods"]}'
}
mkdir page && touch page/{index.html,app.js,app.css,icon.svg,licenses.txt}

open 7001
if answers | grep -w 127.0.0.1:1; then false; fi
# A machine without a cluster has no broken one either.
is '' jq -r '.[] | select(.part == "cluster" and .state != "stopped")' \
    <(call command --data '{"command": "status", "flags": {"output": "json"}}')

open 7002 --kubeconfig .kube/config
[[ $(call session) == *https://127.0.0.1:1* ]]
