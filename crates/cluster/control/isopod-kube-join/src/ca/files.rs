//! The CAs in a server's directory. Each change can be repeated after a crash at any point.

use std::path::{Path, PathBuf};

use isopod_base::files::{self, FileError, ignore_missing};
use isopod_certificates::Authority;

use super::{CaError, Rotation};
use crate::{CA, CA_KEY, NEXT_CA, NEXT_CA_KEY, RETIRED_CAS};

type Result<T> = std::result::Result<T, CaError>;

pub(super) struct CaFiles {
    pub(super) directory: PathBuf,
}

impl CaFiles {
    pub(super) fn current(&self) -> Result<Authority> {
        Ok(Authority::load(&self.path(CA), &self.path(CA_KEY))?)
    }

    /// Returns the next CA, which must be the one with this certificate.
    pub(super) fn next(&self, certificate: &str) -> Result<Authority> {
        if !self.holds(NEXT_CA, certificate)? {
            return Err(CaError::Missing(self.path(NEXT_CA)));
        }
        Ok(Authority::load(&self.path(NEXT_CA), &self.path(NEXT_CA_KEY))?)
    }

    pub(super) fn store_next(&self, certificate: &str, key: &str) -> Result<()> {
        files::replace(&self.path(NEXT_CA_KEY), key.as_bytes(), 0o600)?;
        files::replace(&self.path(NEXT_CA), certificate.as_bytes(), 0o644)?;
        self.next(certificate).map(drop)
    }

    /// Makes the next CA the current one.
    ///
    /// `ca.crt` is replaced after its key, and the next CA's files go last. So while `ca.crt` is
    /// the old one, all that is needed to start over is there.
    pub(super) fn promote(&self, rotation: &Rotation) -> Result<()> {
        let Rotation { old, new, earlier, .. } = rotation;
        if self.holds(CA, old)? {
            let next = self.next(new)?;
            let lines = earlier.join("\n") + "\n";
            files::replace(&self.path(RETIRED_CAS), lines.as_bytes(), 0o644)?;
            files::replace(&self.path(CA_KEY), next.key().as_bytes(), 0o600)?;
            files::replace(&self.path(CA), new.as_bytes(), 0o644)?;
        }

        if self.holds(CA, new)? && self.holds(NEXT_CA, new)? {
            remove(&self.path(NEXT_CA_KEY))?;
            remove(&self.path(NEXT_CA))?;
        }
        Ok(())
    }

    /// Returns [`Rotation::earlier`], for the checks that come before the store is open.
    pub(super) fn retired(&self) -> Result<Vec<String>> {
        Ok(self.read(RETIRED_CAS)?.unwrap_or_default().lines().map(str::to_owned).collect())
    }

    pub(super) fn read(&self, name: &str) -> Result<Option<String>> {
        Ok(files::read_text(&self.path(name))?)
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    fn holds(&self, name: &str, certificate: &str) -> Result<bool> {
        Ok(self.read(name)?.as_deref() == Some(certificate))
    }
}

fn remove(path: &Path) -> Result<()> {
    Ok(ignore_missing(std::fs::remove_file(path)).map_err(FileError::at("remove", path))?)
}
