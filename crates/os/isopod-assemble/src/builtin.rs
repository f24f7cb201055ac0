//! The images `isopod/init` and `isopod/toolbox`, made from the installed programs.

use std::path::PathBuf;

use isopod_base::Digest;
use isopod_boot_image::{Node, Tree, write_tar};
use isopod_oci::image::Platform;

use crate::error::read;
use crate::{Error, Image};

/// The path of our init in a system's root.
pub(crate) const INIT_PATH: &str = "sbin/isopod-init";
pub(crate) const TOOLBOX_PATH: &str = "bin/isobox";
/// The paths at which the kernel looks for init, in an initramfs and on a disk.
const INIT_LINKS: [&str; 2] = ["init", "sbin/init"];

/// Returns the built-in image of this name, if it is one.
pub(crate) fn image(name: &str, platform: &Platform) -> Result<Option<Image>, Error> {
    let (program, variable, path) = match name.trim_end_matches(":latest") {
        "isopod/init" => ("isopod-init", "ISOPOD_INIT_BIN", INIT_PATH),
        "isopod/toolbox" => ("isobox", "ISOBOX_BIN", TOOLBOX_PATH),
        _ => return Ok(None),
    };
    if platform.architecture != isopod_images::platform::host().architecture {
        return Err(Error::Input(
            "built-in images exist only for this machine's architecture".into(),
        ));
    }

    let source = locate(program, variable)?;
    let bytes = read(&source)?;
    let mut image =
        Image { name: name.into(), digest: Digest::sha256(&bytes).to_string(), ..Image::default() };
    image.tree.insert(path, Node::file(bytes, 0o755))?;

    let is_init = path == INIT_PATH;
    let links = if is_init { INIT_LINKS.map(String::from).to_vec() } else { applets(&source)? };
    for link in &links {
        image.tree.insert(link.as_str(), Node::symlink(format!("/{path}")))?;
    }
    image.tree.insert("tmp", Node::directory(0o1777))?;
    image.config.env = vec!["PATH=/usr/sbin:/usr/bin:/sbin:/bin".into()];
    Ok(Some(image))
}

/// Returns a built-in image's configuration document and its one layer.
pub(crate) fn blobs(image: &Image, platform: &Platform) -> Result<(Vec<u8>, Vec<Vec<u8>>), Error> {
    let mut layer = Vec::new();
    write_tar(&image.tree, &mut layer)?;
    let config = serde_json::json!({
        "architecture": platform.architecture,
        "os": "linux",
        "config": {"Env": image.config.env},
        "rootfs": {"type": "layers", "diff_ids": [Digest::sha256(&layer).to_string()]},
    });
    Ok((config.to_string().into_bytes(), vec![layer]))
}

/// Fails if the program at `path` could not start in `root`, because its dynamic loader is missing.
/// A machine without `libc.a` builds such programs.
pub fn require_loader(root: &Tree, path: &str) -> Result<(), Error> {
    match root.read(path).and_then(isopod_kmod::interpreter) {
        Some(loader) if root.follow(loader).is_none() => Err(Error::Input(format!(
            "/{path} is linked dynamically, and the image lacks {}. Use static programs: those of \
             the package, or of a build on a machine with libc.a",
            String::from_utf8_lossy(loader)
        ))),
        _ => Ok(()),
    }
}

/// Returns the path that `variable` names, or else that of `program` beside this executable.
fn locate(program: &str, variable: &str) -> Result<PathBuf, Error> {
    let beside = std::env::current_exe()?.with_file_name(program);
    let path = std::env::var_os(variable).map_or(beside, PathBuf::from);
    // Any other problem with the path is reported when the program is read.
    if matches!(path.try_exists(), Ok(false)) {
        return Err(Error::Input(format!(
            "{} is missing; install {program} beside isopod, or set {variable}",
            path.display()
        )));
    }
    Ok(path)
}

/// Returns the toolbox's links, except those that would replace init.
fn applets(toolbox: &std::path::Path) -> Result<Vec<String>, Error> {
    let output = std::process::Command::new(toolbox).arg("--list-full").output()?;
    if !output.status.success() {
        return Err(Error::Input(format!("{} --list-full failed", toolbox.display())));
    }
    let text = String::from_utf8_lossy(&output.stdout);
    let links =
        text.lines().filter(|link| !matches!(*link, "sbin/init" | "linuxrc" | TOOLBOX_PATH));
    Ok(links.map(String::from).collect())
}
