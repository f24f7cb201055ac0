#!/bin/sh
# Signs small stand-ins for the packages, serves them on loopback, and installs them into overlays of
# this machine's directories. The argument is the repository's root.
set -eux
repository=$1
here=$(pwd)
architecture=$(dpkg --print-architecture)
url=http://127.0.0.1:8000

# package VERSION
package() {
    rm -rf tree
    mkdir -p tree/usr/bin tree/usr/share/isopod tree/DEBIAN dist
    printf '#!/bin/sh\necho "isopod version %s"\n' "$1" >tree/usr/bin/isopod
    chmod 755 tree/usr/bin/isopod
    echo "echo \"\$*\" >$here/configured" >tree/usr/share/isopod/postinst
    printf 'Package: isopod\nVersion: %s\nArchitecture: %s\nMaintainer: test\nDescription: test\n' \
        "$1" "$architecture" >tree/DEBIAN/control
    dpkg-deb --build tree "dist/isopod_$1_$architecture.deb"
    tar -C tree -czf "dist/isopod_$1_$architecture.tar.gz" usr
}

# release KEY
release() { "$repository/scripts/release" --sign-only --key "$1" --url "$url/" dist; }

# refused TEXT [ARGUMENT...]: the script that the user already has fails, and installs nothing.
refused() {
    text=$1
    shift
    if sh install.sh "$@" 2>error; then exit 1; fi
    grep -q "$text" error || { cat error >&2 && exit 1; }
    [ ! -e /usr/bin/isopod ]
}

mkdir layers
mount -t tmpfs tmpfs layers
for directory in etc usr var; do
    mkdir "layers/$directory" "layers/$directory.work"
    mount -t overlay overlay "/$directory" \
        -o "lowerdir=/$directory,upperdir=$here/layers/$directory,workdir=$here/layers/$directory.work"
done
# Neither this machine's sources, nor its isopod, nor its running services take part.
mount -t tmpfs tmpfs /run
mount -t tmpfs tmpfs /etc/apt
mkdir /etc/apt/apt.conf.d /etc/apt/preferences.d
rm -rf /usr/bin/isopod /usr/lib/systemd/system/isopod.service /var/lib/dpkg/info/isopod.*
sed -i '/^Package: isopod$/,/^$/d' /var/lib/dpkg/status
unset http_proxy https_proxy APT_CONFIG

export GNUPGHOME=/run/keys
mkdir -m 700 "$GNUPGHOME"
for owner in project stranger; do
    gpg --batch --passphrase '' --quick-generate-key "$owner@example.org" ed25519 sign never
done

package 0.9.0+1
package 0.10.0+2
release project@example.org
cp dist/install.sh install.sh
cp -a dist genuine

ip link set lo up
python3 -m http.server --bind 127.0.0.1 --directory dist 8000 >/dev/null 2>&1 &
until curl -fs "$url/InRelease" >/dev/null; do sleep 0.1; done

# A changed package, under the signed indexes.
for file in dist/isopod_0.10.0*; do
    printf 'changed' | dd of="$file" bs=1 seek=100 conv=notrunc
done
refused 'does not have its signed checksum' --tarball
refused 'does not have its signed checksum' --download downloads
[ ! -e downloads ]
refused 'Hash Sum mismatch'

# A changed package, signed by somebody else.
rm -f /etc/apt/sources.list.d/isopod.list /var/lib/apt/lists/127.0.0.1*
package 0.10.0+2
release stranger@example.org
refused "not signed by isopod's key" --tarball
refused "not a repository that isopod's key has signed"
[ ! -e /etc/apt/sources.list.d/isopod.list ]

# The newest version is installed, which is not the last in the alphabet.
cp -a genuine/. dist
sh install.sh --tarball | grep -x 'isopod version 0.10.0+2'
[ "$(cat configured)" = 'configure ' ]
rm /usr/bin/isopod
curl -fsS "$url/install.sh" | sh | grep -x 'isopod version 0.10.0+2'
if sh install.sh --tarball; then exit 1; fi

# A later release arrives with the system's upgrades. The server tells changes by whole seconds.
package 0.10.1+3
release project@example.org
touch -d '1 minute' dist/*
apt-get update
apt-get upgrade -y
/usr/bin/isopod --version | grep -x 'isopod version 0.10.1+3'
