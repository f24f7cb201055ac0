//! Reads a repository's files by type and ID. All changes go through a [`crate::lock::Guard`].

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use isopod_base::lock;
use rustic_core::{FileType, Id};
use serde::de::DeserializeOwned;

use crate::backend::{id_of, path_of};
use crate::cache::Cache;
use crate::format::{Codec, hash};
use crate::spool::Spool;
use crate::store::Store;
use crate::{Error, Result};

#[derive(Clone)]
pub(crate) struct Files {
    pub(crate) store: Arc<dyn Store>,
    /// The repository's address, for messages.
    pub(crate) name: String,
    pub(crate) codec: Arc<Codec>,
    pub(crate) cache: Option<Cache>,
    /// The packs as they were listed when one was last not found. A restore may miss thousands, and
    /// must not list the repository for each.
    pub(crate) last_packs: Arc<Mutex<Option<BTreeMap<Id, u64>>>>,
}

/// The outcome of reading a file from a storage that works.
pub(crate) enum Loaded<T> {
    Intact(T),
    Missing,
    Damaged,
}

impl Files {
    /// Returns a handle that believes only the repository, for those who check or delete.
    pub(crate) fn uncached(&self) -> Self {
        Self { cache: None, ..self.clone() }
    }

    pub(crate) fn spool(&self) -> Spool {
        let cached = self.cache.as_ref().map(|cache| cache.directory().to_owned());
        Spool::new(cached.unwrap_or_else(std::env::temp_dir))
    }

    /// Returns the size of each file.
    pub(crate) fn list(&self, kind: FileType) -> Result<BTreeMap<Id, u64>> {
        let files = self.store.list(kind.dirname()).map_err(self.error("read", kind.dirname()))?;
        let files = files.into_iter().filter_map(|(path, size)| Some((id_of(&path)?, size)));
        let files = files.collect();

        if let Some(cache) = &self.cache {
            cache.retain(kind, &files);
        }
        Ok(files)
    }

    /// Returns a file's bytes, which may be damaged, or `None` if it is neither found nor listed.
    pub(crate) fn read(&self, kind: FileType, id: &Id) -> Result<Option<Bytes>> {
        if let Some(content) = self.cache.as_ref().and_then(|cache| cache.read(kind, id)) {
            return Ok(Some(content));
        }

        let path = path_of(kind, id);
        let content = match self.store.read(&path, None) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                return self.confirm_absence(kind, id).map(|()| None);
            }
            content => content.map_err(self.error("read", &path))?,
        };
        if let Some(cache) = &self.cache {
            cache.write(kind, id, &content);
        }
        Ok(Some(content))
    }

    /// Reads an index or a snapshot.
    pub(crate) fn read_json<T: DeserializeOwned>(
        &self,
        kind: FileType,
        id: &Id,
    ) -> Result<Loaded<T>> {
        // The fault may lie in the transfer, and a file that is called damaged may be deleted.
        for _ in 0..2 {
            let Some(content) = self.read(kind, id)? else { return Ok(Loaded::Missing) };
            let json = self.codec.decode_json(&content).filter(|_| hash(&content) == *id);
            let Some(json) = json else { continue };

            return serde_json::from_slice(&json).map(Loaded::Intact).map_err(|error| {
                Error::Format(format!("the repository's {} is invalid: {error}", path_of(kind, id)))
            });
        }
        Ok(Loaded::Damaged)
    }

    /// Returns as much of a range of a pack as exists. Fails only if the whole storage does.
    pub(crate) fn read_range(&self, pack: &Id, range: Range<u64>) -> Result<Bytes> {
        let path = path_of(FileType::Pack, pack);
        if let Ok(content) = self.store.read(&path, Some(range.clone())) {
            return Ok(content);
        }

        // The pack may have been cut short.
        match self.store.read(&path, None) {
            Ok(whole) => {
                let clamp = |offset: u64| whole.len().min(offset as usize);
                Ok(whole.slice(clamp(range.start)..clamp(range.end)))
            }
            // A bad sector costs one pack. A refusal, a lost connection or an unmounted disk would
            // make every file look damaged.
            Err(error) if is_damage(&error) && self.store.read("config", None).is_ok() => {
                if error.kind() == ErrorKind::NotFound {
                    self.confirm_absence(FileType::Pack, pack)?;
                }
                Ok(Bytes::new())
            }
            Err(error) => Err(self.error("read", &path)(error)),
        }
    }

    /// Fails if the storage lists a file that it has not found. A server, or a proxy in front of it,
    /// answers so while its disk or its cloud is away, and then the file is not lost.
    fn confirm_absence(&self, kind: FileType, id: &Id) -> Result<()> {
        let is_listed = if kind == FileType::Pack {
            let mut packs = lock(&self.last_packs);
            packs.as_ref().is_none_or(|packs| packs.contains_key(id))
                && packs.insert(self.list(kind)?).contains_key(id)
        } else {
            self.list(kind)?.contains_key(id)
        };
        if is_listed {
            return Err(self.contradiction(kind, id, "does not find it"));
        }
        Ok(())
    }

    /// Fails if a file's content has another size than its listing gives. Those bytes are an error
    /// page or a part of the file, and say nothing about damage.
    pub(crate) fn confirm_size(
        &self,
        kind: FileType,
        id: &Id,
        content: &[u8],
        listed: &BTreeMap<Id, u64>,
    ) -> Result<()> {
        if listed.get(id).is_some_and(|size| *size != content.len() as u64) {
            return Err(self.contradiction(kind, id, "sends one of another size"));
        }
        Ok(())
    }

    fn contradiction(&self, kind: FileType, id: &Id, answer: &str) -> Error {
        let cause = format!("the storage lists this file, but {answer}; try again once it works");
        self.error("read", &path_of(kind, id))(io::Error::other(cause))
    }

    pub(crate) fn error(
        &self,
        action: &'static str,
        path: &str,
    ) -> impl FnOnce(io::Error) -> Error + use<> {
        Error::storage(action, &self.name, path)
    }
}

fn is_damage(error: &io::Error) -> bool {
    error.kind() == ErrorKind::NotFound
        || error.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error())
}
