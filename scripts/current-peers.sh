# Sourced by peers.sh and bench: puts current releases of the originals on PATH, ahead of Debian's.
# Each is installed below $target once.

# use_conda_peers: Kubernetes, OpenTofu, and the clients that the tests run.
use_conda_peers() {
    command -v micromamba >/dev/null || fail "installing Kubernetes and OpenTofu needs micromamba on PATH"
    prefix=$target/peers
    kubernetes=$(kubernetes_version)
    packages="docker-buildx docker-compose kubernetes-client=$kubernetes kubernetes-helm
        kubernetes-node=$kubernetes kubernetes-server=$kubernetes opentofu=1.11 prometheus restic seaweedfs"
    if [ "$(cat "$prefix/.packages" 2>/dev/null)" != "$packages" ]; then
        note "installing: $packages"
        # shellcheck disable=SC2086
        micromamba create --yes --quiet --prefix "$prefix" --channel conda-forge $packages
        echo "$packages" >"$prefix/.packages"
    fi
    export PATH="$prefix/bin:$PATH"
}

# use_current_dockerd: unpacked from Debian's suite forky. It runs on the host's C library and runc.
# apt gets lists of its own for this, so the host never sees that suite's packages.
use_current_dockerd() {
    dockerd=$target/dockerd
    if [ ! -e "$dockerd/.complete" ] || [ ! -d "$dockerd/usr/libexec/docker/cli-plugins" ]; then
        note "installing: dockerd, containerd and buildx of Debian forky"
        rm -rf "$dockerd"
        mkdir -p "$dockerd/apt/lists/partial" "$dockerd/apt/none"
        # shellcheck disable=SC2016
        mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | head -n 1)
        echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror forky main" \
            >"$dockerd/apt/sources.list"
        for step in update 'download docker.io docker-buildx containerd tini-static'; do
            # shellcheck disable=SC2086
            (cd "$dockerd/apt" && apt-get -qq -o APT::Sandbox::User=root -o Dir::Cache="$PWD" \
                -o Dir::Etc::SourceList="$PWD/sources.list" -o Dir::Etc::SourceParts="$PWD/none" \
                -o Dir::State::Lists="$PWD/lists" -o Dir::State::status=/dev/null $step)
        done
        for package in "$dockerd"/apt/*.deb; do
            dpkg-deb -x "$package" "$dockerd"
        done
        rm -rf "$dockerd/apt"
        touch "$dockerd/.complete"
    fi
    export PATH="$dockerd/usr/sbin:$dockerd/usr/bin:$PATH"
}

# use_current_etcd: Debian and conda-forge have only 3.4, so this one is built from its Go module.
use_current_etcd() {
    etcd_version=v3.7.4
    etcd_prefix=$target/etcd-$etcd_version
    if [ ! -x "$etcd_prefix/bin/etcd" ]; then
        command -v micromamba >/dev/null || fail "building etcd $etcd_version needs micromamba on PATH"
        note "building: etcd $etcd_version"
        micromamba create --yes --quiet --prefix "$target/go" --channel conda-forge go-nocgo
        rm -rf "$etcd_prefix"
        mkdir -p "$etcd_prefix"
        cat >"$etcd_prefix/main.go" <<'END'
package main

import (
	"os"

	"go.etcd.io/etcd/server/v3/etcdmain"
)

func main() { etcdmain.Main(os.Args) }
END
        (
            cd "$etcd_prefix" || exit
            export PATH="$target/go/bin:$PATH" CGO_ENABLED=0
            go mod init etcd && go get "go.etcd.io/etcd/server/v3@$etcd_version" &&
                go build -mod=mod -o bin/etcd .
        ) >"$etcd_prefix/build.log" 2>&1 || fail "etcd did not build: see $etcd_prefix/build.log"
    fi
    export PATH="$etcd_prefix/bin:$PATH"
}
