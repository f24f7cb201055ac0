//! The files of a checkpoint that is complete.

use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::ops::Deref;
use std::path::{Path, PathBuf};

use isopod_app::Checkpoint;
use isopod_base::files::{self, FileError};
use isopod_base::times::Timestamp;
use isopod_mirror::snapshot::{Changes, Snapshot};
use isopod_trash::Origin;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::{Error, Result};

pub(crate) const VERSION: u32 = 1;
/// It is written last and deleted first, so a directory without it is no checkpoint.
pub(crate) const HEADER_FILE: &str = "checkpoint.json";
pub(crate) const DATA_FILE: &str = "data.json";
pub(crate) const STATE_FILE: &str = "state.json";
/// The engine keeps the images that it names.
pub(crate) const HOLDS_FILE: &str = "holds.json";
pub(crate) const PIECES: &str = "pieces";

#[derive(Serialize, Deserialize)]
pub(crate) struct Header {
    /// The version of all of the checkpoint's files.
    pub(crate) version: u32,
    pub(crate) checkpoint: Checkpoint,
    /// The space that its pieces take, by the generations that have written them.
    pub(crate) usage_bytes: BTreeMap<u64, u64>,
}

/// A volume or a path in a checkpoint.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Item {
    /// The place that it belongs to.
    pub origin: Origin,
    /// The directory or the regular file from which it is read.
    pub path: PathBuf,
}

/// A checkpoint that is not erased for as long as this value exists.
pub struct OpenCheckpoint {
    checkpoint: Checkpoint,
    pub(crate) data: Vec<(Item, Snapshot)>,
    directory: PathBuf,
    _lock: File,
}

impl Header {
    pub(crate) fn read(directory: &Path) -> Result<Option<Self>> {
        let path = directory.join(HEADER_FILE);
        let header: Self = match read(&path) {
            Err(Error::File(error)) if error.source.kind() == ErrorKind::NotFound => {
                return Ok(None);
            }
            header => header?,
        };
        let Checkpoint { id, author, .. } = &header.checkpoint;
        let is_valid = Timestamp::parse(&author.time).is_ok() && directory.ends_with(id);
        if header.version == VERSION && is_valid {
            Ok(Some(header))
        } else {
            Err(Error::Unreadable(path))
        }
    }
}

impl OpenCheckpoint {
    pub(crate) fn open(directory: PathBuf, id: &str) -> Result<Self> {
        let lock = lock(&directory, id, File::try_lock_shared)?;
        let header = Header::read(&directory)?.ok_or_else(|| Error::Unknown(id.to_owned()))?;
        let data = read(&directory.join(DATA_FILE))?;
        Ok(Self { checkpoint: header.checkpoint, data, directory, _lock: lock })
    }

    /// Returns its volumes and paths.
    pub fn items(&self) -> impl Iterator<Item = &Item> {
        self.data.iter().map(|(item, _)| item)
    }

    /// Returns the release and the variables, as they were given to [`Draft::commit`](crate::Draft::commit).
    pub fn state<T: DeserializeOwned>(&self) -> Result<T> {
        read(&self.directory.join(STATE_FILE))
    }

    /// Returns the writes that the restore of an item to `target` would undo. Fails if that restore
    /// would meet damage, or fill the disk.
    pub fn compare(&self, item: &Item, target: &Path) -> Result<Changes> {
        let changes = self.snapshot(item).compare(&self.pieces(), target)?;
        if changes.needed_bytes > 0 {
            let disk = target.ancestors().find(|path| path.exists()).unwrap_or(target);
            let room = isopod_mirror::ensure_room(disk, changes.needed_bytes);
            room.map_err(FileError::at("restore", target))?;
        }
        Ok(changes)
    }

    /// Makes `target` equal to an item, in place and durably. Nobody may use it meanwhile.
    pub fn restore(&self, item: &Item, target: &Path) -> Result<()> {
        Ok(self.snapshot(item).restore(&self.pieces(), target)?)
    }

    pub(crate) fn pieces(&self) -> PathBuf {
        self.directory.join(PIECES)
    }

    fn snapshot(&self, item: &Item) -> &Snapshot {
        let found = self.data.iter().find(|(own, _)| own == item);
        &found.expect("the item is one of this checkpoint's").1
    }
}

impl Deref for OpenCheckpoint {
    type Target = Checkpoint;

    fn deref(&self) -> &Checkpoint {
        &self.checkpoint
    }
}

/// Deletes a checkpoint, unless somebody has it open.
pub(crate) fn erase(directory: &Path, id: &str) -> Result<()> {
    let _lock = lock(directory, id, File::try_lock)?;
    let header = directory.join(HEADER_FILE);
    files::ignore_missing(fs::remove_file(&header)).map_err(FileError::at("delete", &header))?;
    files::sync_directory(directory)?;
    Ok(fs::remove_dir_all(directory).map_err(FileError::at("delete", directory))?)
}

pub(crate) fn lock(
    directory: &Path,
    id: &str,
    try_lock: fn(&File) -> std::result::Result<(), TryLockError>,
) -> Result<File> {
    let file = match File::open(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Err(Error::Unknown(id.into())),
        file => file.map_err(FileError::at("open", directory))?,
    };
    match try_lock(&file) {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(Error::Busy(id.to_owned())),
        Err(TryLockError::Error(error)) => Err(FileError::at("lock", directory)(error).into()),
    }
}

pub(crate) fn write(path: &Path, document: &impl Serialize) -> Result<()> {
    let bytes = serde_json::to_vec(document).map_err(io::Error::other);
    Ok(files::replace(path, &bytes.map_err(FileError::at("encode", path))?, 0o600)?)
}

/// The parser's message is dropped, since it may quote a secret.
pub(crate) fn read<T: DeserializeOwned>(path: &Path) -> Result<T> {
    let bytes = fs::read(path).map_err(FileError::at("read", path))?;
    serde_json::from_slice(&bytes).map_err(|_| Error::Unreadable(path.to_owned()))
}
