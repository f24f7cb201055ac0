//! A disk on which a release is installed, for clouds, hypervisors and boxes.

use std::fs::File;
use std::io::{self, Read, Seek};

use anyhow::{Context, Result};
use isopod_assemble::BiosFormat;
use isopod_boot_image::SparseImage;
use isopod_update::{Directory, Source};
use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;

const GIB: u64 = 1 << 30;
/// The room for the data partition. Untouched parts take no space in a file.
const DATA_GIB: u64 = 8;

const FORMATS: [(&str, BiosFormat); 6] = [
    (".img", BiosFormat::Raw),
    (".raw", BiosFormat::Aws),
    (".qcow2", BiosFormat::Qcow2),
    (".tar.gz", BiosFormat::Gcp),
    (".vhd", BiosFormat::Vhd),
    (".vmdk", BiosFormat::Vmdk),
];

/// Returns the format that a file's name stands for.
pub(crate) fn format_of(path: &str) -> Result<BiosFormat> {
    let found = FORMATS.iter().find(|(suffix, _)| path.ends_with(suffix));
    found.map(|(_, format)| *format).with_context(|| {
        let suffixes = FORMATS.map(|(suffix, _)| suffix).join(", ");
        format!("--disk {path}: the name must end in one of {suffixes}")
    })
}

/// Installs a release on a disk of whole GiB, which suits every format.
pub(crate) fn install(release: &Directory) -> Result<SparseImage> {
    // Each of the two slots takes twice the release or a tenth of the disk, whichever is more. Two
    // tenths of the disk are a quarter of the other eight tenths, which hold the data.
    let by_release_gib = (2 * 2 * release.release().files_size()).div_ceil(GIB);
    let by_disk_gib = DATA_GIB / 4;
    let slots_gib = by_release_gib.max(by_disk_gib);

    let disk = tempfile::NamedTempFile::new()?;
    disk.as_file().set_len((DATA_GIB + slots_gib) * GIB)?;
    isopod_update::install(disk.path(), release, None, true)?;
    read_sparse(disk.as_file())
}

/// Reads a file without its holes.
fn read_sparse(mut file: &File) -> Result<SparseImage> {
    let mut image = SparseImage::new(file.metadata()?.len());
    let mut end = 0;
    loop {
        let start = match seek(file, SeekFrom::Data(end)) {
            // There is no data after `end`: see lseek(2).
            Err(Errno::NXIO) => return Ok(image),
            result => result?,
        };
        end = seek(file, SeekFrom::Hole(start))?;
        file.seek(io::SeekFrom::Start(start))?;
        image.seek(io::SeekFrom::Start(start))?;
        io::copy(&mut file.take(end - start), &mut image)?;
    }
}
