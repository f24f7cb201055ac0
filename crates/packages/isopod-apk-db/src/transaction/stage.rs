//! Downloads, verifies and unpacks packages into the staging directory, where each file is named by
//! its index. No path from a package is used here.

use std::collections::HashMap;
use std::io;

use isopod_apk_format::{Control, Data, Error as FormatError, Manifest, PackageInfo, Sink};
use isopod_apk_solver::PackageId;
use isopod_archive::{Entry, Extractor, Kind, Policy, Source};

use crate::{Database, Directory, Error};

/// Adapts a package's data to the extractor.
pub struct Chunks<'a, 'b>(pub &'a mut Data<'b>);

impl Source for Chunks<'_, '_> {
    fn chunk(&mut self, limit: u64) -> io::Result<&[u8]> {
        self.0.chunk(limit)
    }
}

struct Stager {
    extractor: Extractor,
    /// The index of each file so far, by its path.
    indexes: HashMap<Vec<u8>, usize>,
    count: usize,
    free_bytes: u64,
}

impl Sink for Stager {
    fn file(&mut self, entry: &Entry, data: &mut Data<'_>) -> Result<(), FormatError> {
        let index = self.count;
        self.count += 1;
        let shown = || String::from_utf8_lossy(&entry.path);
        if entry.kind == Kind::Directory {
            return Ok(());
        }
        if entry.size > self.free_bytes {
            let (size, free) = (entry.size, self.free_bytes);
            let text = format!("{} needs {size} bytes, but only {free} are free", shown());
            return Err(io::Error::new(io::ErrorKind::StorageFull, text).into());
        }
        let mut staged = Entry { path: index.to_string().into_bytes(), ..entry.clone() };
        if entry.kind == Kind::HardLink {
            let target = self.indexes.get(&entry.link).ok_or_else(|| {
                FormatError::Invalid(format!(
                    "{} is a hard link to a file outside the package",
                    shown()
                ))
            })?;
            staged.link = target.to_string().into_bytes();
        }
        if self.indexes.insert(entry.path.clone(), index).is_some() {
            return Err(FormatError::Invalid(format!("{} is listed twice", shown())));
        }
        self.extractor.entry(&staged, &mut Chunks(data)).map_err(|error| match error.action {
            isopod_archive::Action::Read => error.source.into(),
            _ => {
                let text = format!(
                    "failed to extract {}: {}",
                    shown(),
                    isopod_apk_format::io_text(&error.source)
                );
                FormatError::Io(io::Error::new(error.source.kind(), text))
            }
        })
    }
}

impl Database<'_> {
    /// Stages each package in the subdirectory named by its position in `ids`.
    pub(super) fn stage(
        &self,
        staging: &Directory,
        ids: &[PackageId],
    ) -> Result<Vec<Manifest>, Error> {
        // Some file systems report no sizes at all.
        let space = rustix::fs::fstatvfs(staging).ok().filter(|space| space.f_blocks > 0);
        let free_bytes =
            space.map_or(u64::MAX, |space| space.f_bfree.saturating_mul(space.f_frsize));
        self.for_each_package(ids, |position, id, meter| {
            let package = &self.universe[id];
            if package.info.installed_size == 0 && !package.from_file {
                let control = Control { info: package.info.clone(), ..Control::default() };
                return Ok(Manifest { control, files: Vec::new() });
            }
            let name = position.to_string();
            let keep = self.cache_packages && self.needs_caching(id);
            let mut manifest = self.read_and_cache(id, meter, keep, &mut || {
                staging.remove(&name)?;
                let policy = Policy { permissions: true, times: true, ..Policy::default() };
                let extractor = Extractor::new(staging.create_child(&name, 0o700)?.root()?, policy);
                Ok(Stager { extractor, indexes: HashMap::new(), count: 0, free_bytes })
            })?;
            let PackageInfo { replaces, tags, .. } = manifest.control.info;
            manifest.control.info = PackageInfo { replaces, tags, ..package.info.clone() };
            Ok(manifest)
        })
    }
}
