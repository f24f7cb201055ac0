#!/bin/sh
# Installs isopod's small client @VERSION@ for this account, after checking its checksum.
#
#   curl -fsSL @URL@/install-client.sh | sh [-s DIRECTORY]
set -eu

fail() {
    printf 'error: %s\n' "$*" >&2
    exit 1
}

case $(uname -s)-$(uname -m) in
Darwin-arm64) name=macos-arm64 expected=@macos-arm64@ ;;
Darwin-x86_64) name=macos-amd64 expected=@macos-amd64@ ;;
Linux-aarch64) name=linux-arm64 expected=@linux-arm64@ ;;
Linux-x86_64) name=linux-amd64 expected=@linux-amd64@ ;;
*) fail "there is no client for $(uname -sm); the one for Windows is a ZIP file at @URL@" ;;
esac

directory=${1:-$HOME/.local/bin}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
curl -fsSL --retry 3 -o "$work/archive" "@URL@/isopod-client_@FILE_VERSION@_$name.tar.gz"

if command -v sha256sum >/dev/null; then set -- sha256sum; else set -- shasum -a 256; fi
[ "$("$@" <"$work/archive" | cut -d' ' -f1)" = "$expected" ] || fail "the archive has another checksum: nothing was installed"

tar -C "$work" -xzf "$work/archive"
mkdir -p "$directory"
install "$work/isopod" "$directory/isopod"
echo "Installed $directory/isopod"
case :$PATH: in *":$directory:"*) ;; *) echo "Add $directory to your PATH." ;; esac
