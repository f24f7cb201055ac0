# Sourced by scripts/test --peers: installs the peers that Debian lacks, from conda-forge.

command -v micromamba >/dev/null || fail "scripts/test --peers needs micromamba on PATH"
prefix=$target/peers
packages="docker-compose opentofu=1.11"
if [ "$(cat "$prefix/.packages" 2>/dev/null)" != "$packages" ]; then
    note "installing: $packages"
    # shellcheck disable=SC2086
    micromamba create --yes --quiet --prefix "$prefix" --channel conda-forge $packages
    echo "$packages" >"$prefix/.packages"
fi
export PATH="$prefix/bin:$PATH"
