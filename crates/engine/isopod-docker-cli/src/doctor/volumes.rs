//! Names the sized volumes whose space is not reserved, which a full disk can damage.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use isopod_base::units::human_size;
use serde::Deserialize;

use super::Finding;

const DEFAULT_DATA_ROOT: &str = "/var/lib/isopod";
const CLUSTER_STORAGE: &str = "/var/lib/isopod/cluster/storage";

/// A file in `DATA_ROOT/image-holds`, which each cluster writes for the engine of its node.
#[derive(Deserialize)]
struct ImageHold {
    /// The cluster's data directory.
    owner: PathBuf,
}

/// Checks the volumes of the engine with this data root, and the claims of its clusters.
pub(super) fn check(data_root: Option<&str>) -> Vec<Finding> {
    let data_root = Path::new(data_root.unwrap_or(DEFAULT_DATA_ROOT));
    directories(data_root).iter().flat_map(|directory| sparse_volumes(directory)).collect()
}

fn directories(data_root: &Path) -> BTreeSet<PathBuf> {
    let storage = |entry: std::fs::DirEntry| {
        let hold: ImageHold = serde_json::from_slice(&std::fs::read(entry.path()).ok()?).ok()?;
        Some(hold.owner.join("storage"))
    };
    let holds = std::fs::read_dir(data_root.join("image-holds")).into_iter().flatten().flatten();
    holds.filter_map(storage).chain([data_root.join("volumes"), CLUSTER_STORAGE.into()]).collect()
}

fn sparse_volumes(directory: &Path) -> Vec<Finding> {
    let finding = |entry: std::fs::DirEntry| {
        let image = entry.path().join("disk.img").metadata().ok()?;
        let missing = image.len().checked_sub(image.blocks() * 512).filter(|bytes| *bytes > 0)?;
        let message = format!(
            "{} lacks {} of reserved space, so a full disk can damage its files",
            entry.path().display(),
            human_size(missing)
        );
        let advice =
            "free disk space and restart isopod, or copy the files to a volume without a size";
        Some(Finding::warning("volumes", message, advice))
    };
    std::fs::read_dir(directory).into_iter().flatten().flatten().filter_map(finding).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_with_another_data_directory_is_checked() {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir(root.path().join("image-holds")).unwrap();
        let hold = r#"{"owner": "/srv/cluster", "images": null}"#;
        std::fs::write(root.path().join("image-holds/a.json"), hold).unwrap();

        assert!(directories(root.path()).contains(Path::new("/srv/cluster/storage")));
    }

    #[test]
    fn only_sparse_images_are_named() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        for name in ["plain", "reserved", "sparse"] {
            std::fs::create_dir(path(name)).unwrap();
        }
        std::fs::write(path("reserved/disk.img"), [1; 512]).unwrap();
        std::fs::File::create(path("sparse/disk.img")).unwrap().set_len(1 << 20).unwrap();

        let findings = sparse_volumes(directory.path());
        assert_eq!(findings.len(), 1);
        assert!(findings[0].message.contains("/sparse lacks"), "{}", findings[0].message);
    }
}
