# Sourced by scripts/test --peers: installs the peers that Debian lacks, from conda-forge.

command -v micromamba >/dev/null || fail "scripts/test --peers needs micromamba on PATH"
need containernetworking-plugins openssh-sftp-server tcpdump vagrant wireguard-go wireguard-tools
prefix=$target/peers
packages="docker-buildx docker-compose kubernetes-client=1.34.3 kubernetes-helm
    kubernetes-node=1.34.3 kubernetes-server=1.34.3 opentofu=1.11 prometheus restic seaweedfs"
if [ "$(cat "$prefix/.packages" 2>/dev/null)" != "$packages" ]; then
    note "installing: $packages"
    # shellcheck disable=SC2086
    micromamba create --yes --quiet --prefix "$prefix" --channel conda-forge $packages
    echo "$packages" >"$prefix/.packages"
fi
export PATH="$prefix/bin:$PATH"

# A current dockerd, unpacked from Debian's suite forky. It runs on the host's C library and runc.
# apt gets lists of its own for this, so the host never sees that suite's packages.
dockerd=$target/dockerd
if [ ! -e "$dockerd/.complete" ]; then
    note "installing: dockerd and containerd of Debian forky"
    rm -rf "$dockerd"
    mkdir -p "$dockerd/apt/lists/partial" "$dockerd/apt/none"
    # shellcheck disable=SC2016
    mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | head -n 1)
    echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror forky main" \
        >"$dockerd/apt/sources.list"
    for step in update 'download docker.io containerd tini-static'; do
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

# Providers for the tests of `isopod infra`, as a filesystem mirror under both registries' names.
export ISOPOD_PROVIDER_MIRROR="$target/providers/plugins"
if [ ! -d "$ISOPOD_PROVIDER_MIRROR/registry.opentofu.org/hashicorp/kubernetes" ]; then
    rm -rf "$target/providers"
    # shellcheck disable=SC2046
    micromamba create --yes --quiet --no-deps --prefix "$target/providers" --channel conda-forge \
        $(printf 'terraform-provider-%s ' archive docker external kubernetes local null random time tls)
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
    "$infra_peers/venv/bin/pip" install --quiet 'moto[s3,dynamodb]==5.2.*' flask flask-cors \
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
