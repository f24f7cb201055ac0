//! `build` with Debian's packages, and `rebuild`, from an apt repository in a directory.

use anyhow::Result;

use crate::Scratch;

/// `package NAME VERSION DEPENDS FILE...` publishes a package whose files hold its version.
const REPOSITORY: &str = r#"
mkdir repo parts; echo "deb [trusted=yes] copy:$PWD/repo ./" >sources.list; export APT_CONFIG=$PWD/apt.conf
printf '%s "%s";\n' Dir::Etc::SourceList "$PWD/sources.list" Dir::Etc::SourceParts "$PWD/parts" APT::Sandbox::User root >apt.conf
package() {
    name=$1 version=$2 needs=$3; shift 3; rm -rf tree; mkdir -p tree/DEBIAN; chmod 755 tree/DEBIAN
    for file; do mkdir -p tree/${file%/*}; echo "$name $version" >tree/$file; done
    printf 'Package: %s\nVersion: %s\nArchitecture: %s\nMaintainer: m\nDescription: d\n%s' $name $version \
        $(dpkg --print-architecture) "${needs:+Depends: $needs
}" >tree/DEBIAN/control
    deb=${name}_$version.deb; dpkg-deb -b tree repo/$deb >/dev/null
    (cd repo; cat ../tree/DEBIAN/control; printf 'Filename: ./%s\nSize: %s\nSHA256: %s\n\n' $deb $(wc -c <$deb) $(sha256sum <$deb | cut -c-64)) >>repo/Packages
}
kernel() {
    mkdir -p tree; package linux-image-$1-cloud-amd64 $1 '' boot/vmlinuz-$1-cloud-amd64 lib/modules/$1-cloud-amd64/modules.builtin
    package linux-image-cloud-amd64 $1 linux-image-$1-cloud-amd64
}
show() { unsquashfs -cat release/root.img "$@"; }
echo 'kernel: {image: isopod/kernel:host}
init: [isopod/init, isopod/toolbox]' >host.yml; echo stand-in >program
printf '#!/bin/sh\nprintf "%%s\\n" bin/sh usr/bin/wget usr/bin/which\n' >toolbox; chmod +x toolbox
export ISOPOD_INIT_BIN=program ISOBOX_BIN=./toolbox
"#;

const HISTORY: &str = r#"
kernel 6.1.0-1; package libnet 1 '' usr/lib/libnet.so usr/bin/which usr/share/doc/libnet/README
package wget 1 libnet bin/wget; package intel-microcode 1 '' lib/firmware/intel-ucode/06-01
isopod host keygen signing
isopod host build --version 1.9 --minimal --cache cache --program program --kernel repo/linux-image-6*.deb \
    --package wget --microcode intel-microcode host.yml release >build.log 2>&1 || cat build.log
show bin/wget usr/lib/libnet.so; unsquashfs -ll release/root.img | grep -c -e 'usr/bin/wget -> /bin/wget' -e 'usr/bin/which -> /bin/isobox' -e share/doc
grep -ac kernel/x86/microcode/GenuineIntel.bin release/kernel.efi
(cd /; isopod host rebuild "$OLDPWD/release")

kernel 6.1.0-2; package libnet 2 '' usr/lib/libnet.so
isopod host rebuild --dry-run release; show usr/lib/libnet.so
isopod host rebuild --key signing.key release 127.0.0.1:0/os >/dev/null 2>&1; echo $?; show usr/lib/libnet.so
show usr/share/isopod/sbom.spdx.json | cmp - release/sbom.spdx.json; grep -A1 '"name": "libnet"' release/sbom.spdx.json | xargs
for run in first second; do isopod host rebuild --key signing.key release REGISTRY/os | cut -d' ' -f1-4; done
rm repo/Packages; isopod host rebuild release 2>&1 | grep -c '^isopod: apt-get'
"#;

const OUTPUT: &str = "wget 1
libnet 1
2
1
Version 1.9 is up to date.
kernel: 6.1.0-1-cloud-amd64 -> 6.1.0-2-cloud-amd64
libnet: 1 -> 2
linux-image-6.1.0-1-cloud-amd64: removed
linux-image-6.1.0-2-cloud-amd64: added, 6.1.0-2
libnet 1
1
libnet 2
name: libnet, versionInfo: 2
Version 1.10 is up
Published version 1.10 as
Version 1.10 is up
1
";

#[test]
fn a_rebuild_takes_the_newest_packages_and_publishes_once() -> Result<()> {
    let scratch = Scratch::new()?;
    let (_registry, address) = scratch.registry()?;
    let output =
        scratch.script(&format!("{REPOSITORY}{}", HISTORY.replace("REGISTRY", &address)))?;
    assert!(output == OUTPUT, "{output}");
    Ok(())
}
