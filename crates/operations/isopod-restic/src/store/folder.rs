//! A repository in a local folder.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Write};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use isopod_base::files::optional;

use super::{Store, parents, temporary_name};

pub(crate) struct Folder {
    root: PathBuf,
}

impl Folder {
    pub(crate) fn new(root: &Path) -> Self {
        Self { root: root.to_owned() }
    }
}

impl Store for Folder {
    fn create(&self) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.root)?;
        Ok(rustix::fs::syncfs(File::open(&self.root)?)?)
    }

    fn list(&self, directory: &str) -> io::Result<Vec<(String, u64)>> {
        let Some(entries) = optional(fs::read_dir(self.root.join(directory)))? else {
            return Ok(Vec::new());
        };

        let mut files = Vec::new();
        for entry in entries {
            let entry = entry?;
            let path = format!("{directory}/{}", entry.file_name().to_string_lossy());
            match fs::metadata(entry.path()) {
                Ok(metadata) if metadata.is_dir() => files.extend(self.list(&path)?),
                Ok(metadata) => files.push((path, metadata.len())),
                // Another process has renamed its temporary file, or released its lock.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        Ok(files)
    }

    fn read(&self, path: &str, range: Option<Range<u64>>) -> io::Result<Bytes> {
        let path = self.root.join(path);
        let Some(range) = range else { return Ok(fs::read(path)?.into()) };

        let mut bytes = vec![0; (range.end - range.start) as usize];
        File::open(path)?.read_exact_at(&mut bytes, range.start)?;
        Ok(bytes.into())
    }

    fn write(&self, path: &str, content: &[Bytes]) -> io::Result<()> {
        // The root is never created here: its disk may have been unmounted.
        for parent in parents(path).map(|parent| self.root.join(parent)) {
            match DirBuilder::new().mode(0o700).create(&parent) {
                Ok(()) => sync_parent(&parent)?,
                Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
                Err(error) => return Err(error),
            }
        }

        let temporary = self.root.join(temporary_name(path));
        let path = self.root.join(path);
        let write = || {
            let mut file =
                File::options().write(true).create_new(true).mode(0o400).open(&temporary)?;
            content.iter().try_for_each(|piece| file.write_all(piece))?;
            file.sync_all()?;
            fs::rename(&temporary, &path)
        };
        write().inspect_err(|_| drop(fs::remove_file(&temporary)))?;
        sync_parent(&path)
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        let path = self.root.join(path);
        match fs::remove_file(&path) {
            // An index must not come back after a power cut once its packs are gone.
            Ok(()) => sync_parent(&path),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error),
        }
    }
}

fn sync_parent(path: &Path) -> io::Result<()> {
    match File::open(path.parent().unwrap_or(path))?.sync_all() {
        // Some network file systems cannot sync a directory.
        Err(error) if matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported) => {
            Ok(())
        }
        synced => synced,
    }
}
