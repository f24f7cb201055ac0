#!/bin/sh
# Installs or upgrades isopod from @URL@, after checking the release's signature.
set -eu

# scripts/release fills in these two.
release_url='@URL@'
public_key='@KEY@'

usage() {
    cat <<END
Usage: install.sh [--url URL] [--tarball | --download DIRECTORY]

Installs or upgrades isopod. With apt it adds the repository, so that upgrades arrive with the
system's. Containers keep running.

  --url URL              use a mirror of $release_url
  --tarball              unpack the tarball into /usr, as on a host without apt
  --download DIRECTORY   only download and check the tarball, and print its path

Example: curl -fsSL $release_url/install.sh | sudo sh
END
}

fail() {
    printf 'error: %s\n' "$*" >&2
    exit 1
}

# fetch NAME: downloads a file of the release into $work.
fetch() {
    # Some servers read a + in a path as a space.
    address=$url/$(printf '%s' "$1" | sed 's/+/%2B/g')
    if command -v curl >/dev/null; then
        curl -fsSL --retry 3 -o "$work/$1" "$address" || fail "cannot download $address"
    elif command -v wget >/dev/null; then
        wget -q -O "$work/$1" "$address" || fail "cannot download $address"
    else
        fail "install curl or wget first"
    fi
}

# download_tarball: fetches the newest one into $work, checks it, and names it in $tarball.
download_tarball() {
    command -v gpgv >/dev/null || fail "install gpgv first (often in the package gnupg): it checks the signature"
    case $(uname -m) in
    x86_64) architecture=amd64 ;;
    aarch64) architecture=arm64 ;;
    *) fail "isopod has no build for $(uname -m)" ;;
    esac

    fetch SHA256SUMS
    fetch SHA256SUMS.asc
    if ! gpgv --keyring "$work/isopod.gpg" "$work/SHA256SUMS.asc" "$work/SHA256SUMS" 2>"$work/gpgv.log"; then
        cat "$work/gpgv.log" >&2
        fail "the checksums at $url are not signed by isopod's key: nothing was installed"
    fi

    line=$(grep "  isopod_[^/]*_$architecture\.tar\.gz\$" "$work/SHA256SUMS" | sort -V -k 2 | tail -n 1)
    [ -n "$line" ] || fail "$url has no tarball for $architecture"
    tarball=${line#*  }
    fetch "$tarball"
    [ "$(cd "$work" && sha256sum "$tarball")" = "$line" ] ||
        fail "$tarball does not have its signed checksum: nothing was installed"
}

install_tarball() {
    # The two would overwrite each other's files.
    if dpkg-query -W -f '${Status}' isopod 2>/dev/null | grep -q 'ok installed'; then
        fail "isopod is installed as a Debian package: leave out --tarball"
    fi
    download_tarball

    previous=
    [ ! -e /usr/lib/systemd/system/isopod.service ] || previous=installed
    tar -C / --no-overwrite-dir --keep-directory-symlink -xzf "$work/$tarball"
    sh /usr/share/isopod/postinst configure "$previous"
}

# install_with_apt: apt checks the signature and the checksums itself.
install_with_apt() {
    keyring=/usr/share/keyrings/isopod.gpg
    list=/etc/apt/sources.list.d/isopod.list
    install -D -m 644 "$work/isopod.gpg" "$keyring"
    echo "deb [signed-by=$keyring] $url/ /" >"$work/isopod.list"

    # The source is tried alone before it is added: a broken one would fail every later update.
    apt-get update -o APT::Update::Error-Mode=any -o APT::Get::List-Cleanup=false \
        -o "Dir::Etc::SourceList=$work/isopod.list" -o Dir::Etc::SourceParts=/dev/null ||
        fail "$url is not a repository that isopod's key has signed: nothing was installed"
    install -D -m 644 "$work/isopod.list" "$list"

    # The recommended packages come from the system's sources, whose lists a new machine may lack.
    apt-get update -qq || echo "warning: apt could not update all of its sources" >&2
    DEBIAN_FRONTEND=noninteractive apt-get install -y isopod || fail "apt could not install isopod"
}

main() {
    url=$release_url
    method=tarball
    ! command -v apt-get >/dev/null || method=apt
    while [ $# -gt 0 ]; do
        case $1 in
        --url) url=${2:?--url needs an address} && shift ;;
        --tarball) method=tarball ;;
        --download) method=download directory=${2:?--download needs a directory} && shift ;;
        -h | --help) usage && exit 0 ;;
        *) fail "unknown argument $1: see --help" ;;
        esac
        shift
    done
    url=${url%/}
    [ "$(uname -s)" = Linux ] || fail "isopod runs only on Linux"
    [ "$method" = download ] || [ "$(id -u)" = 0 ] || fail "run this as root, for example with sudo"

    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    trap 'exit 130' INT TERM
    printf '%s' "$public_key" | base64 -d >"$work/isopod.gpg"

    case $method in
    download)
        download_tarball
        mkdir -p "$directory"
        mv "$work/$tarball" "$directory/"
        echo "$directory/$tarball"
        return
        ;;
    apt) install_with_apt ;;
    tarball) install_tarball ;;
    esac
    /usr/bin/isopod --version
}

# A download that was cut short runs nothing. Under `curl | sh`, no command may read the script.
main "$@" </dev/null
