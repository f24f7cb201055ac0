//! `build`, with a stand-in for the kernel and for isopod, so that nothing large is compressed.

use std::process::Command;

use anyhow::{Result, ensure};
use isopod_assemble::Cache;
use isopod_boot_image::{Node, Tree, write_tar};
use isopod_init_config::sudoers::SUDO_USAGE;
use isopod_testkit::Limited;

use crate::Scratch;

const SYSTEM: &str =
    "kernel: {image: isopod/kernel:host, tar: none}\ninit: [isopod/init, isopod/shell]";
const BUILD: &str =
    "host build --version 1 --minimal --cache cache --program stand-in host.yml release";

fn add_image(scratch: &Scratch, name: &str, file: &str) -> Result<()> {
    let mut tree = Tree::default();
    let mut layer = Vec::new();
    tree.insert(file, Node::file(name, 0o755))?;
    write_tar(&tree, &mut layer)?;
    let cache = Cache::new(scratch.path("cache"));
    let config = serde_json::json!({"architecture": cache.platform.architecture, "os": "linux"});
    Ok(cache.add(name, config.to_string().as_bytes(), &[&layer])?)
}

/// Runs a script in which `isopod` is the product.
fn shell(scratch: &Scratch, script: &str) -> Result<String> {
    let mut shell = Command::new("sh");
    shell.arg("-ec").arg(format!("isopod() {{ \"$0\" \"$@\"; }}; exec 2>&1; {script}"));
    shell.arg(isopod_testkit::isopod()).current_dir(scratch.path(""));
    let output = Limited::seconds(300).output(shell.env("ISOPOD_INIT_BIN", "stand-in"))?;
    let text = String::from_utf8(output.stdout)?;
    ensure!(output.status.success(), "{script}: {text}");
    Ok(text)
}

/// The host's `true` stands in for dynamically linked programs.
#[test]
fn a_program_whose_loader_the_image_lacks_is_refused() -> Result<()> {
    let scratch = Scratch::new()?;
    scratch.write("host.yml", SYSTEM)?;
    scratch.write("stand-in", "not a program")?;
    scratch.write("toolbox.yml", "init: [isopod/init, isopod/toolbox]")?;
    scratch.write("service.yml", "services: [{name: a, image: isopod/toolbox, command: [sh]}]")?;
    add_image(&scratch, "isopod/kernel:host", "kernel")?;
    add_image(&scratch, "isopod/shell", "bin/sh")?;

    let assemble = "assemble build --cache cache --format tar --name release";
    for (variable, command, program) in [
        ("ISOPOD_INIT_BIN", BUILD.to_owned(), "/sbin/isopod-init"),
        // `--program` names this program, so no variable is needed.
        ("UNUSED", BUILD.replace("stand-in", "/bin/true"), "/usr/bin/isopod"),
        ("ISOBOX_BIN", format!("{assemble} toolbox.yml"), "/bin/isobox"),
        ("ISOBOX_BIN", format!("{assemble} service.yml"), "/bin/isobox"),
    ] {
        let message = shell(&scratch, &format!("export {variable}=/bin/true; ! isopod {command}"))?;
        let expected = format!("{program} is linked dynamically, and the image lacks /lib");
        assert!(message.contains(&expected), "{command}: {message}");
        assert!(!scratch.path("release").exists() && !scratch.path("release.tar").exists());
    }
    Ok(())
}

#[test]
fn a_release_holds_its_images_and_becomes_a_box() -> Result<()> {
    let scratch = Scratch::new()?;
    scratch.write("host.yml", SYSTEM)?;
    scratch.write("stand-in", "not a program")?;
    scratch.refuses(BUILD, "add --kernel")?;
    add_image(&scratch, "isopod/kernel:host", "kernel")?;
    add_image(&scratch, "isopod/shell", "bin/sh")?;
    add_image(&scratch, "isopod/web:1", "index.html")?;
    for (source, expected) in [
        ("./absent", "no such file"),
        ("host.yml", "--image host.yml"),
        ("cache", "no compose file or Dockerfile"),
    ] {
        let message = shell(&scratch, &format!("! isopod {BUILD} --image {source}"))?;
        assert!(message.contains(expected) && !scratch.path("release").exists(), "{message}");
    }

    let message = shell(&scratch, &format!("! isopod {BUILD} --disk a.vdi"))?;
    assert!(message.contains("must end in") && !scratch.path("release").exists(), "{message}");

    let disks = "--disk a.raw --disk a.vmdk --disk a.qcow2";
    shell(&scratch, &format!("isopod {BUILD} --image isopod/web:1 --box host.box {disks}"))?;
    shell(&scratch, "unsquashfs -q -d files release/root.img usr")?;
    let unit = scratch.read("files/usr/lib/systemd/system/isopod-images.service")?;
    let archive =
        unit.lines().find_map(|line| line.split_once("load --input /")).unwrap_or_default().1;
    let cache = Cache::new(scratch.path("other"));
    cache.import(std::fs::File::open(scratch.path("files").join(archive))?)?;
    assert_eq!(cache.image("isopod/web:1")?.tree.read("index.html"), Some(&b"isopod/web:1"[..]));

    let bundle = scratch.read("files/usr/share/isopod/ca-certificates.crt")?;
    assert!(bundle.matches("-----BEGIN CERTIFICATE-----").count() > 50, "{bundle}");

    let table = shell(
        &scratch,
        "tar xf host.box; qemu-img check -q box.img; qemu-img convert box.img disk; sgdisk -v -p disk",
    )?;
    assert!(table.contains("No problems found") && table.contains("isopod-data"), "{table}");
    shell(&scratch, "for each in a.raw a.vmdk a.qcow2; do qemu-img compare box.img $each; done")?;

    // Init is installed as the set-user-ID `sudo` only if it contains sudo's usage text.
    let list_setuid = "unsquashfs -ll release/root.img | awk '/^-..s/ {print $1, $NF}'";
    assert_eq!(shell(&scratch, list_setuid)?, "");
    scratch.write("stand-in", SUDO_USAGE)?;
    shell(&scratch, &format!("rm -r release; isopod {BUILD}"))?;
    assert_eq!(shell(&scratch, list_setuid)?, "-rwsr-xr-x squashfs-root/usr/bin/sudo\n");
    Ok(())
}

/// A module that names its firmware, and a package that has it as a link.
const FIRMWARE_PACKAGES: &str = r#"
modules=kernel/lib/modules/1/kernel/drivers/scsi
mkdir -p kernel/boot $modules firmware/usr/lib/firmware/card other/usr
echo kernel >kernel/boot/vmlinuz-1
echo '__attribute__((section(".modinfo"))) const char info[] = "firmware=card/a.bin";' | gcc -xc -c -o $modules/mpt3sas.ko -
(cd firmware/usr/lib/firmware; echo wanted >b.bin; echo unwanted >c.bin; ln -s ../b.bin card/a.bin)
for module in net/netfilter/xt_MASQUERADE fs/xfs/xfs sound/snd drivers/gpu/i915; do
    install -D $modules/mpt3sas.ko kernel/lib/modules/1/kernel/$module.ko
done
for name in kernel firmware other; do
    mkdir -m 755 $name/DEBIAN
    printf 'Package: %s\nVersion: 1\nArchitecture: %s\n' $name $(dpkg --print-architecture) >$name/DEBIAN/control
    dpkg-deb --build $name >/dev/null 2>&1
done"#;

#[test]
fn a_release_gets_the_firmware_that_its_modules_name() -> Result<()> {
    let scratch = Scratch::new()?;
    scratch.write("host.yml", SYSTEM.replace(", tar: none", ""))?;
    scratch.write("stand-in", "not a program")?;
    add_image(&scratch, "isopod/shell", "bin/sh")?;
    shell(&scratch, FIRMWARE_PACKAGES)?;

    shell(&scratch, &format!("isopod {BUILD} --kernel kernel.deb --firmware firmware.deb"))?;
    let root =
        "unsquashfs -q -n -d files release/root.img lib/firmware; cd files/lib; grep -r . firmware";
    assert_eq!(shell(&scratch, root)?, "firmware/card/a.bin:wanted\n");
    // A disk's driver needs its firmware before the root is mounted.
    let uki = std::fs::read(scratch.path("release/kernel.efi"))?;
    scratch.write("initrd", isopod_boot_image::uki_section(&uki, ".initrd").unwrap_or_default())?;
    let early = "gzip -d <initrd | cpio --quiet -i --to-stdout '*firmware/card/a.bin'";
    assert_eq!(shell(&scratch, early)?, "wanted\n");

    // All modules are kept, except those of a desktop that are not asked for.
    let list = "unsquashfs -l release/root.img | grep -o '[^/]*[.]ko$' | sort | xargs";
    shell(&scratch, &format!("isopod {BUILD} --kernel kernel.deb --module i915"))?;
    assert_eq!(shell(&scratch, list)?, "i915.ko mpt3sas.ko xfs.ko xt_MASQUERADE.ko\n");

    let message = shell(&scratch, &format!("! isopod {BUILD} --firmware other.deb"))?;
    assert!(message.contains("no module of this kernel uses a file of other.deb"), "{message}");
    Ok(())
}

/// The text on the BIOS's serial console. On a busy machine the BIOS moves the cursor between
/// any two letters, so its escape sequences are removed.
#[cfg(target_arch = "x86_64")]
fn bios_text(console: &[u8]) -> String {
    let console = String::from_utf8_lossy(console);
    let mut pieces = console.split("\x1b[");
    let before_first = pieces.next();
    let after_each = pieces.filter_map(|piece| Some(piece.split_once(char::is_alphabetic)?.1));
    before_first.into_iter().chain(after_each).collect()
}

#[test]
#[cfg(target_arch = "x86_64")]
fn a_message_of_the_bios_is_found_across_cursor_movements() {
    assert_eq!(bios_text(b"no r\x1b[10;12H\x1b[10;13Helease\x1b[10"), "no release");
}

/// Runs GRUB until it gives up, and returns its count for the first entry. The kernels are
/// stand-ins, so each attempt fails at once.
#[cfg(target_arch = "x86_64")]
fn attempts_after_a_bios_boot(scratch: &Scratch) -> Result<String> {
    let mut qemu = Command::new("qemu-system-x86_64");
    qemu.args("-accel tcg -nographic -nic none -drive file=disk,format=raw,if=virtio".split(' '));
    // GRUB reboots a minute after it has given up, which would count further attempts.
    qemu.arg("-no-reboot");
    let console = std::fs::File::create(scratch.path("console"))?;
    qemu.current_dir(scratch.path("")).stdin(std::process::Stdio::null()).stdout(console);
    let _qemu = isopod_testkit::ProcessGuard::spawn(&mut qemu)?;
    let text = || bios_text(&std::fs::read(scratch.path("console")).unwrap_or_default());
    Limited::seconds(120)
        .until("GRUB to give up", || text().contains("no release"))
        .map_err(|error| error.context(text()))?;
    shell(scratch, "mtype -i disk@@1M ::isopod/bios/1.env | grep attempts")
}

#[test]
#[cfg(target_arch = "x86_64")]
fn grub_counts_the_attempts_of_an_entry_on_trial() -> Result<()> {
    let scratch = Scratch::new()?;
    scratch.write("host.yml", SYSTEM)?;
    scratch.write("stand-in", "not a program")?;
    add_image(&scratch, "isopod/kernel:host", "kernel")?;
    add_image(&scratch, "isopod/shell", "bin/sh")?;
    let install = "rm -f disk; truncate -s 1G disk; isopod host install --from release disk; sgdisk -v -p disk";
    let table = shell(&scratch, &format!("isopod {BUILD} --bios; {install}"))?;
    assert!(table.contains("No problems found") && table.contains("EF02"), "{table}");
    assert_eq!(attempts_after_a_bios_boot(&scratch)?, "attempts=0\n");

    // The entry is tried once because it has attempts left, and once as the last resort.
    shell(&scratch, "mren -i disk@@1M ::loader/entries/isopod-1.conf isopod-1+3.conf")?;
    assert_eq!(attempts_after_a_bios_boot(&scratch)?, "attempts=2\n");
    shell(&scratch, "mkdir esp; mcopy -s -i disk@@1M '::*' esp")?;
    let options = shell(&scratch, "sed -n 's/^options //p' esp/loader/entries/*")?;
    let slots = isopod_update::Slots::read(&scratch.path("esp"), &options)?;
    assert_eq!(slots.running().tries_left, Some(1));

    assert!(!shell(&scratch, &format!("isopod {BUILD}; {install}"))?.contains("EF02"));
    Ok(())
}
