//! The formats, without a machine.

use isopod_testkit::{is_root, skip};

use crate::Workspace;

const ALL: &str =
    "tar,docker,kernel+initrd,kernel+squashfs,kernel+erofs,iso-efi,raw-efi,qcow2-efi,uki";

/// An image with sizes around a block, a directory of several blocks, links, and a label.
const IMAGE: &str = r#"
mkdir -p files/many files/etc k/boot; echo kernel >k/boot/vmlinuz-1; echo init >isopod-init
for size in 0 1 4031 4032 4033 4096 4097 200000; do seq 99999 | head -c $size >files/size-$size; done
for index in $(seq 400); do echo $index >files/many/a-long-file-name-$index; done
ln files/size-4097 files/hard; ln -s size-1 files/soft; tar -cf layer.tar -C files .
echo '{"architecture":"amd64","os":"linux","config":{"Cmd":["x"],"Labels":{"org.mobyproject.config":"{\"pid\":\"/p\"}"}}}' >config.json
echo '[{"Config":"config.json","RepoTags":["isopod/sample:latest"],"Layers":["layer.tar"]}]' >manifest.json
tar -c manifest.json config.json layer.tar | linuxkit cache import -
"#;

fn workspace() -> Workspace {
    let workspace = Workspace::new();
    workspace.run(IMAGE);
    workspace.add_kernel("k");
    workspace.write("os.yml", "kernel: {image: isopod/kernel}\ninit: [isopod/init]\nservices: [{name: a, image: isopod/sample}]");
    workspace
}

#[test]
fn other_tools_accept_every_format() {
    let workspace = workspace();
    workspace.run(&format!(
        "linuxkit build -f {ALL} os.yml; linuxkit build -f raw-efi --root erofs --name v os.yml"
    ));
    for unpack in [
        "tar -xf os.tar -C x",
        "gunzip <os-initrd.img | cpio -idD x --nonmatching dev/console",
        "unsquashfs -f -d x os-squashfs.img",
        "fsck.erofs --extract=x --overwrite os-erofs.img",
    ] {
        workspace.run(&format!(
            "rm -rf x; mkdir x; {unpack}; cd x/containers/services/a; grep -q '\"/p\"' config.json
             diff -r --no-dereference -x etc -x dev -x proc -x sys lower ../../../../files"
        ));
    }
    for (script, expected) in [
        ("sgdisk --verify os-efi.img", "No problems found"),
        ("dd if=os-efi.img of=esp bs=1M skip=1 count=34; fsck.vfat -n esp", "esp: 4 files"),
        ("qemu-img check os-efi.qcow2; qemu-img compare os-efi.qcow2 os-efi.img", "Images are identical"),
        ("xorriso -indev os-efi.iso -report_el_torito plain", "UEFI  y"),
        ("objcopy -O binary -j .linux os.efi linux; cat linux", "kernel"),
        ("cat os-sbom.spdx.json", "isopod/sample"),
        (
            "part() { set -- $1 $(sgdisk -p v-efi.img | awk -v n=$1 '$1 == n { print $2, $3 - $2 + 1 }'); dd if=v-efi.img of=p$1 skip=$2 count=$3; }
             part 2; part 3; veritysetup verify p2 p3 $(grep -aoP 'roothash=\\K[0-9a-f]{64}' v-efi.img); echo verified",
            "verified",
        ),
    ] {
        let output = workspace.run(script);
        assert!(output.contains(expected), "{script}: {output}");
    }
}

#[test]
#[cfg(target_arch = "x86_64")]
fn the_bios_formats_hold_the_same_disk() {
    let workspace = workspace();
    workspace.run(
        "linuxkit build -f iso-bios,raw-bios,qcow2-bios,aws,gcp,vhd,vmdk os.yml
         linuxkit build -f aws,gcp,vmdk --size 9G --name big os.yml",
    );
    for (script, expected) in [
        ("sgdisk --verify os-bios.img", "No problems found"),
        ("sgdisk --print os-bios.img", "EF02"),
        ("mtype -i os-bios.img@@2M ::kernel.img", "kernel"),
        ("xorriso -indev os.iso -report_el_torito plain", "BIOS  y"),
        ("qemu-img compare os.qcow2 os-bios.img", "Images are identical"),
        ("qemu-img check -q os.vmdk; qemu-img compare os.vmdk os-bios.img", "Images are identical"),
        ("qemu-img compare -f vpc -F raw os.vhd os-bios.img", "Images are identical"),
        ("echo $(($(stat -c %s os.vhd) % 1048576)) $(stat -c %s os.raw)", "512 1073741824"),
        ("tar -xzf os.img.tar.gz; qemu-img compare disk.raw os.raw", "Images are identical"),
        ("tar -xzf big.img.tar.gz; qemu-img compare disk.raw big.vmdk", "Images are identical"),
        ("stat -c %s disk.raw", "9663676416"),
    ] {
        let output = workspace.run(script);
        assert!(output.contains(expected), "{script}: {output}");
    }
}

#[test]
fn a_build_without_root_is_identical() {
    if !is_root() {
        return skip("a_build_without_root_is_identical", "needs root");
    }
    workspace().run(&format!(
        "mkdir -m 777 a b; chmod -R a+rX cache; linuxkit build -f {ALL} --dir a os.yml; sleep 2
         setpriv --reuid 65534 --regid 65534 --clear-groups linuxkit build -f {ALL} --dir b os.yml
         diff -r a b; test $(ls b | wc -l) = 13"
    ));
}

#[test]
fn a_failed_build_names_the_cause_and_leaves_nothing() {
    let workspace = workspace();
    workspace.write("missing.yml", "init:\n  - isopod/none\n");
    workspace.write("source.yml", "\nfiles:\n- {path: a, source: /absent}\n");
    for (arguments, expected) in [
        ("-f tar,rpi3 os.yml", "the format rpi3 is not supported"),
        ("-f tar,raw-efi --size 2M os.yml", "out/os-efi.img: the disk's content needs"),
        ("-f tar missing.yml", "missing.yml:2:5: isopod/none: not in the cache"),
        ("-f tar source.yml", "source.yml:3:3: "),
    ] {
        let output =
            workspace.attempt(&format!("mkdir -p out; linuxkit build --dir out {arguments}"));
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.code() == Some(1) && error.contains(expected),
            "{arguments}: {error}"
        );
        assert_eq!(workspace.run("ls -A out"), "");
    }
}

#[test]
fn a_missing_image_is_pulled_once() {
    if !is_root() {
        return skip("a_missing_image_is_pulled_once", "needs root");
    }
    let workspace = workspace();
    let registry = "version: 0.1\nstorage: {filesystem: {rootdirectory: store}}\nhttp: {addr: '127.0.0.1:5000'}";
    workspace.write("registry.yml", registry);
    workspace.write("pull.yml", "init: [127.0.0.1:5000/sample]");
    workspace.write(
        "pull.sh",
        "ip link set lo up; docker-registry serve registry.yml 2>/dev/null >&2 &
         curl -s --retry 180 --retry-delay 1 --retry-connrefused http://127.0.0.1:5000/v2/
         skopeo copy --dest-tls-verify=false oci:cache:docker.io/isopod/sample:latest docker://127.0.0.1:5000/sample
         linuxkit build --cache fresh -o first.tar pull.yml",
    );
    workspace.run(
        "unshare -np --kill-child sh -e pull.sh; unshare -n linuxkit build --cache fresh -o - pull.yml | cmp - first.tar
         tar -xOf first.tar size-200000 | cmp - files/size-200000",
    );
}
