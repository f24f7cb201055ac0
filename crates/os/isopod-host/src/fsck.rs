//! The image's checker of ext4 file systems.

use anyhow::Result;
use isopod_block::fsck::E2FSCK;
use isopod_boot_image::{Node, Tree};

use crate::apt::Apt;

const INSTALLED: [&str; 2] = ["/usr/sbin/e2fsck.static", "/sbin/e2fsck.static"];
const SETTINGS_PATH: &str = "etc/e2fsck.conf";
const SETTINGS: &str = include_str!("units/e2fsck.conf");

/// Adds Debian's static e2fsck to an image, unless the system has one of its own.
pub(crate) fn install(root: &mut Tree, apt: &mut Apt) -> Result<()> {
    if root.get(SETTINGS_PATH).is_none() {
        root.insert(SETTINGS_PATH, Node::file(SETTINGS, 0o644))?;
    }
    if root.follow(E2FSCK).is_some() {
        return Ok(());
    }
    let program = match apt.get_file("e2fsck-static", &INSTALLED) {
        Ok(program) => program,
        Err(error) => {
            tracing::warn!("the release cannot check its file systems: {error:#}");
            return Ok(());
        }
    };
    root.insert(E2FSCK, Node::file(program, 0o755))?;
    for name in ["fsck.ext2", "fsck.ext3", "fsck.ext4"] {
        root.insert(format!("sbin/{name}"), Node::symlink("e2fsck"))?;
    }
    Ok(())
}
