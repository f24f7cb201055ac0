//! The boxes that Vagrant has downloaded, in `boxes/NAME/VERSION/[ARCHITECTURE/]PROVIDER/`.
//!
//! They are only read. With the public catalog gone, such a box may be the last copy.

use std::path::PathBuf;

use super::{SLASH, download, formats, host_architecture, satisfies, version_key};
use crate::host;

pub(super) struct VagrantBox {
    pub(super) directory: PathBuf,
    pub(super) version: String,
    /// The address of the catalog that it came from.
    pub(super) catalog: Option<String>,
}

/// Returns the newest matching version that can boot here. `provider` is the format to prefer.
pub(super) fn find(name: &str, constraints: &str, provider: Option<&str>) -> Option<VagrantBox> {
    let named = host::vagrant_home()?.join("boxes").join(name.replace('/', SLASH));
    let usable = host::children(&named).into_iter().filter_map(|release| {
        let version = release.file_name()?.to_str()?.to_owned();
        // Vagrant before 2.4 has no directory for the architecture.
        let parents = [release.join(host_architecture()), release.join("unknown"), release];
        let mut directories = formats(provider)
            .into_iter()
            .flat_map(|format| parents.iter().map(move |parent| parent.join(format)));
        let directory = directories.find(|directory| directory.join("metadata.json").is_file())?;
        Some((version, directory))
    });

    let matching = usable.filter(|(version, _)| satisfies(version, constraints));
    let (version, directory) = matching.max_by_key(|(version, _)| version_key(version))?;
    // A box that was added from a file has no such record.
    let catalog = std::fs::read_to_string(named.join(download::CATALOG_FILE)).ok();
    Some(VagrantBox { directory, version, catalog: catalog.map(|url| url.trim().to_owned()) })
}
