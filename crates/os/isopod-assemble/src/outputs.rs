//! Output files that appear together, and only when the whole build has succeeded.

use std::collections::BTreeMap;
use std::fs::{File, Permissions};
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use isopod_base::files::FileError;
use tempfile::NamedTempFile;

use crate::Error;

/// Temporary files beside their destinations. Dropping the set deletes them.
#[derive(Debug, Default)]
pub struct Outputs {
    files: BTreeMap<PathBuf, NamedTempFile>,
}

impl Outputs {
    /// Adds a file whose content `fill` writes.
    pub fn create(
        &mut self,
        path: &Path,
        fill: &dyn Fn(&File) -> Result<(), Error>,
    ) -> Result<(), Error> {
        if path.metadata().is_ok_and(|existing| !existing.is_file()) {
            return Err(Error::Input(format!(
                "{} exists and is not a regular file",
                path.display()
            )));
        }
        let directory =
            path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(".".as_ref());
        let mut builder = tempfile::Builder::new();
        builder.prefix(".assemble-").permissions(Permissions::from_mode(0o666));
        let file = builder.tempfile_in(directory).map_err(FileError::at("create", path))?;
        fill(file.as_file()).map_err(|error| {
            Error::Input(format!("{}: {}", path.display(), isopod_base::chain(&error)))
        })?;
        self.files.insert(path.into(), file);
        Ok(())
    }

    /// Adds a file with these bytes.
    pub fn add(&mut self, path: &Path, bytes: &[u8]) -> Result<(), Error> {
        self.create(path, &|mut file| Ok(file.write_all(bytes)?))
    }

    /// Renames the files into place and returns their paths.
    pub fn commit(self) -> Result<Vec<PathBuf>, Error> {
        let persist = |(path, file): (PathBuf, NamedTempFile)| {
            file.persist(&path).map_err(|error| FileError::at("replace", &path)(error.error))?;
            Ok(path)
        };
        self.files.into_iter().map(persist).collect()
    }
}
