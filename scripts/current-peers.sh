# Sourced by peers.sh and bench: puts current releases of the originals on PATH, ahead of Debian's.
# Each is installed below $target once.

# use_conda_peers: OpenTofu, and the clients that the tests run.
use_conda_peers() {
    command -v micromamba >/dev/null || fail "installing OpenTofu needs micromamba on PATH"
    prefix=$target/peers
    packages="docker-buildx docker-compose kubernetes-helm opentofu=1.11 prometheus restic seaweedfs"
    if [ "$(cat "$prefix/.packages" 2>/dev/null)" != "$packages" ]; then
        note "installing: $packages"
        # shellcheck disable=SC2086
        micromamba create --yes --quiet --prefix "$prefix" --channel conda-forge $packages
        echo "$packages" >"$prefix/.packages"
    fi
    export PATH="$prefix/bin:$PATH"
}

# use_go: the machine's Go, or else conda-forge's.
use_go() {
    ! command -v go >/dev/null || return 0
    command -v micromamba >/dev/null || fail "building the peers needs Go or micromamba on PATH"
    [ -x "$target/go/bin/go" ] || micromamba create --yes --quiet --prefix "$target/go" --channel conda-forge go-nocgo
    export PATH="$target/go/bin:$PATH"
}

# kubernetes_go build|test ARGUMENT...: runs Go in a module that requires the release of Kubernetes
# that isopod implements. All callers get the same flags, so that they share compiled packages.
kubernetes_go() (
    set -e
    use_go
    version=$(kubernetes_version)
    mkdir -p "$target/kubernetes-$version/source"
    cd "$target/kubernetes-$version/source"
    [ -f go.mod ] || go mod init peers

    # Kubernetes finds its staging modules by `replace`, which Go honours only in the main module.
    module=$(go list -mod=mod -m -f '{{.GoMod}}' "k8s.io/kubernetes@v$version")
    sed -n 's|.*=> ./staging/src/||p' "$module" | while read -r staged; do
        go mod edit -replace "$staged=$staged@v0.${version#1.}"
    done
    go mod edit -require "k8s.io/kubernetes@v$version"

    # Without these, the programs report v0.0.0.
    minor=$(echo "$version" | cut -d. -f2)
    linker_flags=-s
    for package in k8s.io/component-base/version k8s.io/client-go/pkg/version; do
        linker_flags="$linker_flags -X $package.gitVersion=v$version -X $package.gitMajor=1 -X $package.gitMinor=$minor"
    done
    verb=$1
    shift
    CGO_ENABLED=0 go "$verb" -mod=mod -gcflags=all=-dwarf=false -ldflags="$linker_flags" "$@"
)

# use_kubernetes: builds Kubernetes' programs, optimised. No distribution follows upstream closely enough.
use_kubernetes() {
    programs=$target/kubernetes-$(kubernetes_version)/bin
    for program in kubectl kube-apiserver kube-controller-manager kube-scheduler kube-proxy kubelet; do
        [ ! -x "$programs/$program" ] || continue
        note "building: $program $(kubernetes_version)"
        kubernetes_go build -o "$programs/" "k8s.io/kubernetes/cmd/$program"
    done
    export PATH="$programs:$PATH"
}

# unpack_forky DIRECTORY PACKAGE...: unpacks packages of Debian's suite forky, and marks the directory
# as complete. apt gets lists of its own for this, so the host never sees that suite's packages.
unpack_forky() (
    set -e
    directory=$1
    shift
    rm -rf "$directory"
    mkdir -p "$directory/apt/lists/partial" "$directory/apt/none"
    cd "$directory/apt"
    # shellcheck disable=SC2016
    mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | head -n 1)
    echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror forky main" >sources.list
    for step in update "download $*"; do
        # shellcheck disable=SC2086
        apt-get -qq -o APT::Sandbox::User=root -o Dir::Cache="$PWD" \
            -o Dir::Etc::SourceList="$PWD/sources.list" -o Dir::Etc::SourceParts="$PWD/none" \
            -o Dir::State::Lists="$PWD/lists" -o Dir::State::status=/dev/null $step
    done
    for package in *.deb; do
        dpkg-deb -x "$package" "$directory"
    done
    rm -rf "$directory/apt"
    touch "$directory/.complete"
)

# use_sudo_rs: Ubuntu's default sudo, with the newer C library that it needs. A test lays both over its
# own /usr.
use_sudo_rs() {
    export ISOPOD_SUDO_RS_ROOT="$target/sudo-rs"
    [ ! -e "$ISOPOD_SUDO_RS_ROOT/.complete" ] || return 0
    note "unpacking: sudo-rs of Debian forky"
    unpack_forky "$ISOPOD_SUDO_RS_ROOT" sudo-rs libc6
}

# use_current_dockerd: that of Debian forky. It runs on the host's C library and runc.
use_current_dockerd() {
    dockerd=$target/dockerd
    if [ ! -e "$dockerd/.complete" ] || [ ! -d "$dockerd/usr/libexec/docker/cli-plugins" ]; then
        note "installing: dockerd, containerd and buildx of Debian forky"
        unpack_forky "$dockerd" docker.io docker-buildx containerd tini-static
    fi
    export PATH="$dockerd/usr/sbin:$dockerd/usr/bin:$PATH"
}

# use_current_etcd: Debian and conda-forge have only 3.4, so this one is built from its Go module.
use_current_etcd() {
    etcd_version=v3.7.4
    etcd_prefix=$target/etcd-$etcd_version
    if [ ! -x "$etcd_prefix/bin/etcd" ]; then
        use_go
        note "building: etcd $etcd_version"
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
            export CGO_ENABLED=0
            go mod init etcd && go get "go.etcd.io/etcd/server/v3@$etcd_version" &&
                go build -mod=mod -o bin/etcd .
        ) >"$etcd_prefix/build.log" 2>&1 || fail "etcd did not build: see $etcd_prefix/build.log"
    fi
    export PATH="$etcd_prefix/bin:$PATH"
}
