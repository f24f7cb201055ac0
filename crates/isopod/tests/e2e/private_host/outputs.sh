# shellcheck shell=bash
# The output and the commit of each release are recorded, and a release that fails after its deployment is marked.
# RUNTIME is `engine` or `cluster`.
isopod import rootfs.tar demo
flags=()
if [ "$RUNTIME" = cluster ]; then
    isopod server --node-name node --node-ip 192.0.2.1 --disable metrics-server \
        --kubelet-arg 'eviction-hard=nodefs.available<1Mi' --kubelet-arg image-gc-high-threshold=100 2>>/run/server.log &
    await isopod kubectl wait --for=condition=Ready node/node
    flags=(--cluster)
fi

project=shop

# up VERSION MODE SENDER: releases VERSION from the directory SENDER. `web` exits at once unless MODE is `ok`.
# The sender `Archive` passes the project as a tar stream.
up() {
    local checkout=$project/$3
    mkdir -p "$checkout"
    cat >"$checkout/compose.yaml" <<YAML
x-box: &box {image: demo, init: true, stop_grace_period: 1s}
services:
  db:
    <<: *box
    command: sh -c 'echo started >>/data/rows; exec sleep 9999'
    volumes: ["./data:/data"]
  web:
    <<: *box
    command: sh -c 'test \$\$MODE = ok && echo "$1 \$\$GREETING \$\$PASSWORD" >/tmp/page && exec sleep 9999'
    environment: {MODE: "\${WEB_MODE:-$2}", GREETING: "\${GREETING:-}", PASSWORD: "\${PASSWORD:-}"}
    healthcheck: {test: "test -e /tmp/page", interval: 1s, retries: 600}
YAML
    if [ "$3" = Archive ]; then
        tar -C "$checkout" -c . | isopod up "${flags[@]}" -p "$project" -
    else
        isopod up "${flags[@]}" --wait -p "$project" "$checkout"
    fi
}
store() { echo "$1" | isopod env set -p "$project" "${@:2}"; }
rollback() { isopod rollback --wait -p "$project" "$@"; }
inside() { isopod compose -p "$project" exec -T "$@" </dev/null; }

# step passes|fails PAGE COMMAND...: runs the command, and checks its result, the page of `web`,
# and that `db` was started only once.
step() {
    local result=passes
    echo "== $project: ${*:3}" >&2
    "${@:3}" || result=fails
    # Only the first `up` needs --cluster.
    flags=()
    is "$1" echo $result
    is "$2" inside web cat /tmp/page
    is started inside db cat /data/rows
}

checkout=$project/Laptop
step passes '1  ' up 1 ok Laptop
git -C "$checkout" init -q
git -C "$checkout" add compose.yaml
git -C "$checkout" -c user.name=a -c user.email=a@test commit -qm 'Open the shop'
step fails '1  ' up 2 exit Laptop
step passes '3  ' up 3 ok Laptop
# This breaks release 3 after its deployment. The exec may fail, because it ends its own container.
inside web killall -HUP sleep || true
[[ $(isopod releases -p "$project" --log 2) == *'Release 2 has failed'* ]]
[[ $(isopod releases -p "$project" --log 3) == *'Release 3  Deployed'* ]]
fails 'no release 4' isopod releases -p "$project" --log 4
is_marked() { [[ $(isopod apps | xargs) == *"$project $RUNTIME 3 failed later"*'-dirty Open the shop'* ]]; }
await is_marked

# No commit is read from an archive's Git repository, since its configuration could run commands.
mkdir "$project/Archive"
cp -a "$checkout/.git" "$project/Archive"
step passes '4  ' up 4 ok Archive
[[ $(isopod apps) != *'Open the shop'* ]]

# `rollback --passwords` brings back a release's password, to match restored volumes. Later releases keep it.
if [ "$RUNTIME" = cluster ]; then
    step passes '4  early' store early PASSWORD --password
    step passes '4  late' store late PASSWORD
    step passes '4  early' rollback 5 --passwords
    step passes '5  early' up 5 ok Laptop
fi

# This also removes the cgroups of the pods.
isopod uninstall --purge --yes >said
[ "$RUNTIME" = cluster ] || grep "An application's data in /.*/data stays" said
