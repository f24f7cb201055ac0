# Sourced by scripts/test --peers: installs the peers, from Debian, conda-forge, npm, PyPI and Go modules.

need containernetworking-plugins haproxy knot tcpdump vagrant wireguard-go wireguard-tools
# Debian's Vagrant rewrites a file below /usr when it first runs, and the tests mount that read-only.
as_root env VAGRANT_HOME="$target/vagrant-home" VAGRANT_CHECKPOINT_DISABLE=1 vagrant plugin list >/dev/null
. scripts/current-peers.sh
use_conda_peers
use_kubernetes
use_current_dockerd
use_sudo_rs

export ISOPOD_GITEA="$target/gitea/bin/gitea"
[ -x "$ISOPOD_GITEA" ] || micromamba create --yes --quiet --prefix "$target/gitea" --channel conda-forge gitea

# Providers for the tests of `isopod infra`, as a filesystem mirror under both registries' names.
export ISOPOD_PROVIDER_MIRROR="$target/providers/plugins"
if [ ! -d "$ISOPOD_PROVIDER_MIRROR/registry.opentofu.org/hashicorp/aws" ]; then
    rm -rf "$target/providers"
    # shellcheck disable=SC2046
    micromamba create --yes --quiet --no-deps --prefix "$target/providers" --channel conda-forge \
        $(printf 'terraform-provider-%s ' archive aws docker external kubernetes local null random time tls)
    cp -al "$ISOPOD_PROVIDER_MIRROR/registry.terraform.io" "$ISOPOD_PROVIDER_MIRROR/registry.opentofu.org"
fi

# Servers, emulators and wrappers for the backends of `isopod infra`.
need postgresql etcd-server curl python3-venv
infra_peers=$target/infra-peers
if [ ! -e "$infra_peers/.complete" ]; then
    note "installing: consul, terragrunt, go, azurite, moto, gcp-storage-emulator"
    micromamba create --yes --quiet --prefix "$infra_peers" --channel conda-forge \
        consul terragrunt go-nocgo nodejs
    PATH="$infra_peers/bin:$PATH" npm install --silent --ignore-scripts --global \
        --prefix "$infra_peers" azurite@3.37.0
    python3 -m venv "$infra_peers/venv"
    "$infra_peers/venv/bin/pip" install --quiet 'moto[ec2,s3,dynamodb]==5.2.*' flask flask-cors \
        gcp-storage-emulator==2026.7.19
    touch "$infra_peers/.complete"
fi
export PATH="$PATH:$infra_peers/bin:$infra_peers/venv/bin"

# kopf, an operator, a CSI driver and external-resizer, for the cluster suite's operators.txt.
need openssl
operators=$target/operators
sources=crates/testkit/isopod-cluster-suite/cases/operators
if [ ! -x "$operators/venv/bin/kopf" ]; then
    note "installing: kopf"
    python3 -m venv "$operators/venv"
    "$operators/venv/bin/pip" install --quiet kopf==1.45.2
fi
# The build completes go.mod, so it works on a copy.
cp -RT "$sources" "$operators/source"
CGO_ENABLED=0 go -C "$operators/source" build -mod=mod -gcflags='all=-N -l' -ldflags='-s -w' \
    -o "$operators/bin/" ./disks ./csi-driver \
    github.com/kubernetes-csi/external-resizer/v2/cmd/csi-resizer
CGO_ENABLED=0 GOBIN="$operators/bin" go install \
    github.com/squat/generic-device-plugin@v0.0.0-20260515115838-2cc50b05d4d2
# The relay that records CRI requests, for the comparison with the kubelet.
cp -RT crates/testkit/isopod-cluster-suite/pods/cri-recorder "$operators/cri-recorder"
CGO_ENABLED=0 go -C "$operators/cri-recorder" build -mod=mod -o "$operators/bin/" .
export PATH="$PATH:$operators/bin:$operators/venv/bin"

# rclone's volume plugin, with only the backend for local files.
need fuse3
export ISOPOD_RCLONE="$target/rclone"
if [ ! -e "$ISOPOD_RCLONE/config.json" ]; then
    note "installing: rclone's volume plugin"
    module=github.com/rclone/rclone
    rm -rf "$ISOPOD_RCLONE"
    mkdir -p "$ISOPOD_RCLONE/source"
    cat >"$ISOPOD_RCLONE/source/main.go" <<END
package main

import (
	_ "$module/backend/local"
	"$module/cmd"
	_ "$module/cmd/mount"
	_ "$module/cmd/serve/docker"
)

func main() { cmd.Main() }
END
    go -C "$ISOPOD_RCLONE/source" mod init rclone
    go -C "$ISOPOD_RCLONE/source" mod edit -require $module@v1.76.1
    CGO_ENABLED=0 go -C "$ISOPOD_RCLONE/source" build -mod=mod -gcflags='all=-N -l' -ldflags='-s -w' -o ../rclone .
    cp "$(go env GOMODCACHE)/$module@v1.76.1/contrib/docker-plugin/managed/config.json" "$ISOPOD_RCLONE"
fi

# Elastic's log plugin.
export ISOPOD_ELASTIC="$target/elastic"
if [ ! -e "$ISOPOD_ELASTIC/config.json" ]; then
    note "installing: Elastic's log plugin"
    module=github.com/elastic/beats/v7@v7.17.5
    go mod download $module
    # `go install` refuses a module that replaces others, so this builds in the module's directory.
    plugin=$(go env GOMODCACHE)/$module/x-pack/dockerlogbeat
    CGO_ENABLED=0 go -C "$plugin" build -gcflags='all=-N -l' -ldflags='-s -w' -o "$ISOPOD_ELASTIC/" .
    install -m 644 "$plugin/config.json" "$ISOPOD_ELASTIC"
fi

# Two major versions of PostgreSQL, for the upgrade from one to the other.
export ISOPOD_POSTGRESQL="$target/postgresql"
for major in 16 18; do
    [ -e "$ISOPOD_POSTGRESQL/$major/bin/postgres" ] ||
        micromamba create --yes --quiet --prefix "$ISOPOD_POSTGRESQL/$major" --channel conda-forge "postgresql=$major"
done

# CloudNativePG, for the cluster suite's postgresql.txt.
export CNPG="$target/cnpg"
if [ ! -e "$CNPG/cnpg-1.30.0.yaml" ]; then
    note "installing: CloudNativePG"
    module=github.com/cloudnative-pg/cloudnative-pg
    CGO_ENABLED=0 GOBIN="$CNPG" go install -gcflags='all=-N -l' -ldflags='-s -w' $module/cmd/manager@v1.30.0
    cp "$(go env GOMODCACHE)/$module@v1.30.0/releases/cnpg-1.30.0.yaml" "$CNPG"
fi

# Velero and its S3 plug-in, for the cluster suite's velero.txt.
export VELERO="$target/velero"
if [ ! -e "$VELERO/.complete" ]; then
    note "installing: Velero"
    module=github.com/vmware-tanzu/velero
    rm -rf "$VELERO"
    mkdir -p "$VELERO/source"
    go -C "$VELERO/source" mod init velero
    # `go install` refuses a module that replaces another, so this one repeats Velero's replacement.
    # The Kubernetes libraries are those that this Velero compiles with.
    go -C "$VELERO/source" mod edit -require $module@v1.18.3 -require $module-plugin-for-aws@v1.14.3 \
        -require k8s.io/cli-runtime@v0.34.3 -require sigs.k8s.io/controller-runtime@v0.22.4 \
        -replace github.com/kopia/kopia=github.com/project-velero/kopia@v0.0.0-20251230033609-d946b1e75197
    CGO_ENABLED=0 go -C "$VELERO/source" build -mod=mod -gcflags='all=-N -l' -ldflags='-s -w' -o "$VELERO/" \
        $module/cmd/velero $module/cmd/velero-restore-helper \
        $module-plugin-for-aws/velero-plugin-for-aws $module-plugin-for-aws/hack/cp-plugin
    touch "$VELERO/.complete"
fi
