//! A release as a Vagrant box in libvirt's format: a disk on which it is installed.

use std::io::{BufWriter, Write};
use std::path::Path;

use anyhow::Result;
use isopod_assemble::Outputs;
use isopod_boot_image::{Node, SparseImage, Tree, write_qcow2, write_tar};
use isopod_update::{Directory, Source};

/// The host has no user `vagrant`, and its read-only root has no `/vagrant`.
const VAGRANTFILE: &str = "\
Vagrant.configure(\"2\") do |config|
  config.ssh.username = \"root\"
  config.vm.synced_folder \".\", \"/vagrant\", disabled: true
end
";

/// Adds the box to the outputs. `ignition` in its metadata makes devbox pass a configuration.
pub(crate) fn write(
    release: &Directory,
    disk: &SparseImage,
    path: &Path,
    outputs: &mut Outputs,
) -> Result<()> {
    let description = release.release();

    let mut image = Vec::new();
    write_qcow2(disk, &mut image)?;
    let metadata = serde_json::json!({
        "provider": "libvirt",
        "format": "qcow2",
        "virtual_size": disk.size() >> 30,
        "architecture": description.architecture,
        "firmware": "uefi",
        "ignition": true,
    });
    let mut tree = Tree::default();
    tree.insert("metadata.json", Node::file(metadata.to_string(), 0o644))?;
    tree.insert("Vagrantfile", Node::file(VAGRANTFILE, 0o644))?;
    tree.insert("box.img", Node::file(image, 0o644))?;
    Ok(outputs.create(path, &|file| {
        let mut output = BufWriter::new(file);
        write_tar(&tree, &mut output)?;
        Ok(output.flush()?)
    })?)
}
