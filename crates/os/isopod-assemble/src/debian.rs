//! Debian packages in a system: their files, CPU microcode, and their entries in the SBOM.

use isopod_boot_image::{Node, Tree, write_cpio};

use crate::kernel::{deb_member, text};
use crate::{Error, System, sbom};

/// The directories of the vendors' microcode, and the files in which the kernel looks for it.
const MICROCODE: [(&str, &str); 2] = [
    ("lib/firmware/amd-ucode", "kernel/x86/microcode/AuthenticAMD.bin"),
    ("lib/firmware/intel-ucode", "kernel/x86/microcode/GenuineIntel.bin"),
];

/// The identity of a Debian package.
#[derive(Debug)]
pub struct DebianPackage {
    /// The field `Package`.
    pub name: String,
    /// The field `Version`.
    pub version: String,
}

impl DebianPackage {
    /// Reads the control file of a `.deb`.
    pub fn describe(deb: &[u8]) -> Result<Self, Error> {
        let control = text(&deb_member(deb, "control.tar")?, "control");
        let field = |key: &str| {
            let value = control.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(':'));
            let value =
                value.ok_or_else(|| Error::Input(format!("the package has no field {key}")));
            value.map(|value| value.trim().to_owned())
        };
        Ok(Self { name: field("Package")?, version: field("Version")? })
    }

    /// Unpacks the files of a `.deb`.
    pub fn files(deb: &[u8]) -> Result<Tree, Error> {
        deb_member(deb, "data.tar")
    }
}

impl System {
    /// Adds the CPU microcode of a package to the initramfs, and returns whether it has any.
    pub fn add_microcode(&mut self, deb: &[u8]) -> Result<bool, Error> {
        let package = DebianPackage::files(deb)?;
        let mut early = Tree::default();
        for (directory, target) in MICROCODE {
            let is_update = |path: &[u8]| {
                let path = path.strip_prefix(b"usr/").unwrap_or(path);
                path.starts_with(directory.as_bytes())
                    && !path.ends_with(b".asc")
                    && !path.ends_with(b"README")
            };
            let paths = package.iter().map(|(path, _)| path).filter(|path| is_update(path));
            let updates = paths.filter_map(|path| package.read(path)).collect::<Vec<_>>().concat();
            if !updates.is_empty() {
                early.insert(target, Node::file(updates, 0o644))?;
            }
        }
        if early.iter().next().is_none() {
            return Ok(false);
        }

        // The kernel searches all uncompressed archives at the start of an initramfs.
        write_cpio(&early, &mut self.microcode)?;
        Ok(true)
    }

    /// Lists a package in the software bill of materials.
    pub fn add_to_sbom(&mut self, name: &str, version: &str) -> Result<(), Error> {
        self.sbom = sbom::with_package(&self.sbom, name, version)?;
        Ok(())
    }
}
