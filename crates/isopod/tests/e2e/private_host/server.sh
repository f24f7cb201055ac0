# shellcheck shell=bash
# Sourced by scripts that deploy to this host over SSH. RUNTIME is `engine` or `cluster`, and `place`
# gets the flags that choose it.
cat >/run/bin/ssh <<'SCRIPT'
#!/bin/bash
cd "$HOME" && exec env -i PATH="$PATH" HOME="$HOME" sh -c "${!#}"
SCRIPT
chmod +x /run/bin/ssh
remote() { isopod -H ssh://server.test "$@" </dev/null; }

isopod import rootfs.tar demo
place=()
if [ "$RUNTIME" = cluster ]; then
    isopod server --node-name node --node-ip 192.0.2.1 --disable metrics-server \
        --kubelet-arg 'eviction-hard=nodefs.available<1Mi' --kubelet-arg image-gc-high-threshold=100 2>>/run/server.log &
    await isopod kubectl wait --for=condition=Ready node/node
    place=(--cluster)
fi

export RESTIC_PASSWORD=test RESTIC_REPOSITORY=/var/lib/repository
cp -r "${BASH_SOURCE[0]%/*}/../../../../operations/isopod-backup/testdata/repository" "$RESTIC_REPOSITORY"
export GIT_AUTHOR_NAME=a GIT_AUTHOR_EMAIL=a@test GIT_COMMITTER_NAME=a GIT_COMMITTER_EMAIL=a@test
