//! Firmware for the system's drivers, from Debian's `firmware-*` packages.

use std::collections::BTreeSet;

use isopod_boot_image::{Node, Tree};

use crate::kernel::deb_member;
use crate::{Error, System};

/// The directory from which the kernel loads firmware by itself.
const DIRECTORY: &str = "lib/firmware";

impl System {
    /// Adds those files of a Debian package that the system's modules ask for, and returns their
    /// number.
    pub fn add_firmware(&mut self, deb: &[u8]) -> Result<usize, Error> {
        let package = deb_member(deb, "data.tar")?;
        let mut count = 0;
        for name in requested(&self.root) {
            let path = format!("{DIRECTORY}/{name}");
            // Links are followed, since their targets need not be among the requested files.
            if let Some(bytes) = package.read(&path).or_else(|| package.read(format!("usr/{path}")))
            {
                self.root.insert(path, Node::file(bytes, 0o644))?;
                count += 1;
            }
        }
        Ok(count)
    }

    /// Copies the firmware that the modules in `tree` ask for from the root.
    pub(crate) fn copy_firmware(&self, tree: &mut Tree) -> Result<(), Error> {
        for name in requested(tree) {
            let path = format!("{DIRECTORY}/{name}");
            if let Some(node) = self.root.follow(&path) {
                tree.insert(path, node.clone())?;
            }
        }
        Ok(())
    }
}

fn requested(tree: &Tree) -> BTreeSet<String> {
    let modules = tree.iter().filter(|(path, _)| path.ends_with(b".ko"));
    let fields = modules.filter_map(|(_, node)| isopod_kmod::modinfo(node.data())).flatten();
    fields.filter(|(key, _)| key == "firmware").map(|(_, name)| name).collect()
}
