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
const BUILD: &str = "host build --version 1 --cache cache --program stand-in host.yml release";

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

    shell(&scratch, &format!("isopod {BUILD} --image isopod/web:1 --box host.box"))?;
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

    // Only an init that knows the mode is installed as a set-user-ID program.
    let list_setuid = "unsquashfs -ll release/root.img | awk '/^-..s/ {print $1, $NF}'";
    assert_eq!(shell(&scratch, list_setuid)?, "");
    scratch.write("stand-in", SUDO_USAGE)?;
    shell(&scratch, &format!("rm -r release; isopod {BUILD}"))?;
    assert_eq!(shell(&scratch, list_setuid)?, "-rwsr-xr-x squashfs-root/usr/bin/sudo\n");
    Ok(())
}
