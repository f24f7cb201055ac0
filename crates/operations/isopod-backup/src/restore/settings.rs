//! Keeps a restore away from the settings that this machine's host OS image supplies.

use anyhow::Result;
use isopod_restic::{Error, Reader};

use super::selection::Selection;
use crate::host_image::HostImage;
use crate::manifest::{Data, Manifest, Outcome};
use crate::output::warn;

/// Replaces each directory to which both the host OS image and the machine add files by its entries.
///
/// Earlier releases saved such a directory whole, with the image's files. The entries that this
/// machine's image supplies are left out.
pub(super) fn split_shared_directories(
    reader: &Reader<'_>,
    mut manifest: Manifest,
    selection: &Selection,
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
        for path in paths.filter(|path| !image.owns(path)) {
            // A restore resolves its target, so it would overwrite the file that a link points to.
            if !path.is_symlink() {
                manifest.data.push(Data { path, size_bytes: None, ..data.clone() });
            } else if selection.is_everything() {
                warn(format!("{} is not restored, since it is a symbolic link", path.display()));
            }
        }
    }
    Ok(manifest)
}
