//! Reads the statements that an SBOM scanner's stage wrote.

use super::state::State;
use super::tree;
use super::views::View;
use crate::border::BorderError;
use crate::error::BuildError;
use crate::export::{Sbom, Scan};
use isopod_base::Digest;
use isopod_images::{Images, Mounts};
use isopod_oci::image::Descriptor;
use rustix::fs::{FileType, OFlags};
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsFd, BorrowedFd};

/// The limit for all of a scanner's files together. They are held in memory.
const MAX_BYTES: u64 = 80 << 20;

/// The most files that a scanner may write. Each becomes a layer of the attestation.
const MAX_FILES: usize = 256;

/// Returns the statements of the finished scanner stage, those about the image itself first.
pub(super) fn read(images: &Images, sbom: &Sbom, stage: &State) -> Result<Vec<Scan>, BuildError> {
    let failed =
        |reason: String| BorderError::new(format!("the SBOM scanner {} {reason}", sbom.generator));
    let view = View::readable(images, stage.chain().as_ref())?;
    let names = tree::open(view.root(), Sbom::DESTINATION, OFlags::RDONLY | OFlags::DIRECTORY)
        .map_err(io::Error::from)
        .and_then(|directory| tree::names(directory.as_fd()))
        .map_err(BuildError::io("list the SBOM scanner's", Sbom::DESTINATION))?;
    if !(1..=MAX_FILES).contains(&names.len()) {
        let count = names.len();
        let reason = format!("wrote {count} files to its destination: expected 1 to {MAX_FILES}");
        return Err(failed(reason).into());
    }

    let mut scans = Vec::new();
    let mut left_bytes = MAX_BYTES;
    for name in names {
        let name = name.to_string_lossy();
        let unusable = |reason: String| failed(format!("wrote an unusable {name}: {reason}"));
        let path = format!("{}{name}", Sbom::DESTINATION);
        let bytes = read_file(view.root(), &path, left_bytes)
            .map_err(|error| unusable(error.to_string()))?;
        left_bytes -= bytes.len() as u64;
        scans.push(Scan::parse(&name, &bytes).map_err(unusable)?);
    }
    scans.sort_by_key(|scan| !scan.is_core);
    Ok(scans)
}

fn read_file(root: BorrowedFd<'_>, path: &str, limit_bytes: u64) -> io::Result<Vec<u8>> {
    // Opening a FIFO would block, and a device would be the host's.
    let stat = tree::stat(root, path)?.filter(|stat| tree::kind(stat) == FileType::RegularFile);
    let stat = stat.ok_or_else(|| io::Error::other("it is not a regular file"))?;
    if stat.st_size as u64 > limit_bytes {
        return Err(io::Error::other(format!("the files exceed {} MiB", MAX_BYTES >> 20)));
    }
    let mut bytes = Vec::new();
    File::from(tree::open(root, path, OFlags::RDONLY)?)
        .take(limit_bytes)
        .read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Notes in the image's own scans which of its `layers` each file comes from. Only an overlay keeps
/// layers apart, so with another snapshotter no file gets a note.
pub(super) fn add_layers(
    images: &Images,
    image: &State,
    layers: &[Descriptor],
    scans: &mut [Scan],
) -> Result<(), BuildError> {
    let view = View::readable(images, image.chain().as_ref())?;
    let mut trees: Vec<(File, &Digest)> = Vec::new();
    if let Mounts::Overlay(overlay) = images.snapshots().mounts(view.key())? {
        for (path, layer) in overlay.lower.iter().zip(layers.iter().rev()) {
            trees.push((File::open(path).map_err(BuildError::io("open", path))?, &layer.digest));
        }
    }

    let has_file = |root: &File, path: &str| {
        let file = tree::open(root.as_fd(), path, OFlags::PATH | OFlags::NOFOLLOW);
        // A whiteout is a character device.
        file.and_then(rustix::fs::fstat)
            .is_ok_and(|stat| tree::kind(&stat) != FileType::CharacterDevice)
    };
    for scan in scans.iter_mut().filter(|scan| scan.is_core) {
        scan.add_layers(|path| {
            trees.iter().find(|(root, _)| has_file(root, path)).map(|(_, layer)| *layer)
        });
    }
    Ok(())
}
