//! The last versions of a state, in the data directory.

use std::cmp::Reverse;
use std::fs;
use std::path::{Path, PathBuf};

use isopod_base::files;

const LENGTH: usize = 20;
/// The file that holds the fingerprint of the state whose versions are in a directory.
const OWNER_FILE: &str = "owner";

pub(crate) struct History {
    directory: PathBuf,
    fingerprint: String,
}

impl History {
    /// The first backend that saves a workspace gets the directory of its name, and others their own.
    pub(crate) fn new(data_directory: &Path, workspace: &str, fingerprint: &str) -> Self {
        let mut directory = data_directory.join("history").join(workspace);
        if fs::read_to_string(directory.join(OWNER_FILE)).is_ok_and(|owner| owner != fingerprint) {
            directory.set_file_name(format!("{workspace}%{fingerprint}"));
        }
        Self { directory, fingerprint: fingerprint.into() }
    }

    /// Adds a version. The history is a convenience, so failing to keep it does not fail a save.
    pub(crate) fn add(&self, serial: u64, bytes: &[u8]) {
        let path = self.directory.join(format!("{serial}.tfstate"));
        if fs::read(&path).is_ok_and(|kept| kept == bytes) {
            return;
        }
        fs::create_dir_all(&self.directory).ok();
        files::replace_volatile(
            &self.directory.join(OWNER_FILE),
            self.fingerprint.as_bytes(),
            0o600,
        )
        .ok();
        files::replace_volatile(&path, bytes, 0o600).ok();

        let mut versions = self.versions();
        versions.sort_by_key(|(serial, path)| {
            Reverse((path.metadata().and_then(|metadata| metadata.modified()).ok(), *serial))
        });
        for (_, path) in versions.iter().skip(LENGTH) {
            fs::remove_file(path).ok();
        }
    }

    pub(crate) fn clear(&self) {
        // The workspace may have no history, and a leftover only takes space.
        fs::remove_dir_all(&self.directory).ok();
    }

    /// Lists the kept versions by serial, each with its file.
    pub(crate) fn versions(&self) -> Vec<(u64, PathBuf)> {
        let paths =
            fs::read_dir(&self.directory).into_iter().flatten().flatten().map(|entry| entry.path());
        let mut versions: Vec<_> = paths
            .filter_map(|path| Some((path.file_stem()?.to_str()?.parse().ok()?, path)))
            .collect();
        versions.sort();
        versions
    }
}
