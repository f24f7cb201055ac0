//! Keeps a restore away from the settings that this machine's host OS image supplies.

use anyhow::Result;
use isopod_restic::{Error, Reader};

use crate::host_image::HostImage;
use crate::manifest::{Data, Manifest, Outcome};

/// Replaces each directory to which both the host OS image and the machine add files by its entries.
///
/// Earlier releases saved such a directory whole, with the image's files. The entries that this
/// machine's image supplies are left out.
pub(super) fn split_shared_directories(
    reader: &Reader<'_>,
    mut manifest: Manifest,
) -> Result<Manifest> {
    let image = HostImage::of_this_machine();
    for data in std::mem::take(&mut manifest.data) {
        if data.outcome != Outcome::Saved || !HostImage::shares(&data.path) {
            manifest.data.push(data);
            continue;
        }

        let entries = match reader.list(&data.saved_path()) {
            // The plan reports the damage.
            Err(Error::Damaged(_)) => {
                manifest.data.push(data);
                continue;
            }
            entries => entries?,
        };
        let paths = entries.iter().filter_map(|it| Some(data.path.join(it.path.file_name()?)));
        // A restore resolves its target, so it would overwrite the file that a link points to.
        let own = paths.filter(|path| !image.owns(path) && !path.is_symlink());
        manifest.data.extend(own.map(|path| Data { path, size_bytes: None, ..data.clone() }));
    }
    Ok(manifest)
}
