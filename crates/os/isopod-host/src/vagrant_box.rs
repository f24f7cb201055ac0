//! A release as a Vagrant box in libvirt's format: a disk on which it is installed.

use std::fs::File;
use std::io::{self, BufWriter, Read, Seek, Write};
use std::path::Path;

use anyhow::Result;
use isopod_assemble::Outputs;
use isopod_boot_image::{Node, SparseImage, Tree, write_qcow2, write_tar};
use isopod_update::{Directory, Source};
use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;

/// The room for the data partition. Untouched parts take no space in the box.
const DATA_GIB: u64 = 8;

/// The host has no user `vagrant`, and its read-only root has no `/vagrant`.
const VAGRANTFILE: &str = "\
Vagrant.configure(\"2\") do |config|
  config.ssh.username = \"root\"
  config.vm.synced_folder \".\", \"/vagrant\", disabled: true
end
";

/// Adds the box to the outputs. `ignition` in its metadata makes devbox pass a configuration.
pub(crate) fn write(release: &Directory, path: &Path, outputs: &mut Outputs) -> Result<()> {
    let description = release.release();
    // Each of the two slots takes twice the release, or a tenth of the disk.
    let slots_gib = (4 * description.files_size()).div_ceil(1 << 30).max(DATA_GIB / 4);
    let size_gib = DATA_GIB + slots_gib;
    let disk = tempfile::NamedTempFile::new()?;
    disk.as_file().set_len(size_gib << 30)?;
    isopod_update::install(disk.path(), release, None, true)?;
    let mut image = Vec::new();
    write_qcow2(&read_sparse(disk.as_file())?, &mut image)?;
    let metadata = serde_json::json!({
        "provider": "libvirt",
        "format": "qcow2",
        "virtual_size": size_gib,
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

/// Reads a file without its holes.
fn read_sparse(mut file: &File) -> Result<SparseImage> {
    let mut image = SparseImage::new(file.metadata()?.len());
    let mut end = 0;
    loop {
        let start = match seek(file, SeekFrom::Data(end)) {
            Err(Errno::NXIO) => return Ok(image),
            result => result?,
        };
        end = seek(file, SeekFrom::Hole(start))?;
        file.seek(io::SeekFrom::Start(start))?;
        image.seek(io::SeekFrom::Start(start))?;
        io::copy(&mut file.take(end - start), &mut image)?;
    }
}
