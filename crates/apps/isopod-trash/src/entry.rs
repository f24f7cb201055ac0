//! One entry of the trash: what a single command has deleted or replaced.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, ErrorKind};
use std::ops::Deref;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use isopod_app::{Author, RECORD_FILE, VARIABLES_FILE};
use isopod_base::files::{self, FileError};
use isopod_base::times::Timestamp;
use serde::{Deserialize, Serialize};

use crate::{Error, Result, expiry};

const VERSION: u32 = 1;
const ENTRY_FILE: &str = "entry.json";
/// The file in an application's directory that marks its data as half replaced. It stays with that data.
pub const INCOMPLETE_FILE: &str = "incomplete.json";
/// The parts of an application's directory that a return needs. The engine reads `holds.json`, and
/// keeps the images that it names.
const RECORD_PARTS: [&str; 7] = [
    RECORD_FILE,
    VARIABLES_FILE,
    INCOMPLETE_FILE,
    "holds.json",
    "models",
    "outputs.json",
    "sources",
];

/// The description of an entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    version: u32,
    /// Its random ID.
    pub id: String,
    /// The application's name.
    pub application: String,
    /// The command that made it.
    pub author: Author,
    /// Its data. A path comes before any that contains it.
    pub items: Vec<Item>,
    /// Whether it is data of pods, which only the cluster's entry of the same ID can bring back.
    #[serde(default)]
    pub is_of_cluster: bool,
}

/// A directory or a file in the trash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Item {
    /// The place that it came from.
    pub origin: Origin,
    /// Its present path. Nothing is there once it has been put back.
    pub location: PathBuf,
    /// Whether the command has only detached it from its container. It is then not the trash's to erase.
    pub is_left_in_place: bool,
    /// For a path of the host: the directory that it was in, without links.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    real_parent: Option<PathBuf>,
}

/// The place that data came from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Origin {
    /// A local volume without options.
    Volume {
        /// Its name.
        name: String,
        /// Its labels, with which it is created again.
        labels: BTreeMap<String, String>,
        /// Its mount, if it is anonymous. A new container has another volume there.
        anonymous: Option<AnonymousMount>,
    },
    /// A path of the host.
    Path(PathBuf),
}

/// The mount of an anonymous volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AnonymousMount {
    /// The container's service.
    pub service: String,
    /// The container's name.
    pub container: String,
    /// The path in the container.
    pub target: String,
}

/// An entry that this process has locked.
pub struct OpenEntry {
    entry: Entry,
    directory: PathBuf,
    _lock: File,
}

impl Origin {
    /// Returns the volume's name, or the path.
    #[must_use]
    pub fn name(&self) -> String {
        match self {
            Self::Volume { name, .. } => name.clone(),
            Self::Path(path) => path.display().to_string(),
        }
    }
}

impl Item {
    fn new(origin: Origin, location: PathBuf, is_left_in_place: bool) -> Self {
        let real_parent = match &origin {
            Origin::Path(path) => path.parent().map(resolve),
            Origin::Volume { .. } => None,
        };
        Self { origin, location, is_left_in_place, real_parent }
    }

    /// Reports whether it is still in the trash. A path that cannot be examined may be.
    #[must_use]
    pub fn is_present(&self) -> bool {
        !self.location.symlink_metadata().is_err_and(|error| error.kind() == ErrorKind::NotFound)
    }

    /// Moves it to `target`, and deletes whatever is there.
    pub fn put_back(&self, target: &Path) -> Result<()> {
        let parent = target.parent().unwrap_or(target);
        // A container may have put a link there since, which root would follow to the host's own files.
        if let Some(real) = self.real_parent.as_ref().filter(|real| **real != resolve(parent)) {
            let cause = format!("its directory is no longer {}: remove the link", real.display());
            return Err(FileError::at("bring back", target)(io::Error::other(cause)).into());
        }

        fs::create_dir_all(parent).map_err(FileError::at("create", parent))?;
        remove(target)?;
        fs::rename(&self.location, target).map_err(FileError::at("bring back", target))?;
        Ok(files::sync_directory(parent)?)
    }
}

impl Entry {
    pub(crate) fn new(id: String, application: &str, author: &Author) -> Self {
        Self {
            version: VERSION,
            id,
            application: application.to_owned(),
            author: Author { time: Timestamp::now().rfc3339(), ..author.clone() },
            items: Vec::new(),
            is_of_cluster: false,
        }
    }

    /// Returns the time at which it is erased.
    #[must_use]
    pub fn expires(&self) -> Timestamp {
        expiry(&self.author)
    }

    /// Returns the items that have yet to return to a path, with that. A directory precedes the paths in it.
    pub(crate) fn pending_paths(&self) -> impl Iterator<Item = (&Item, &Path)> {
        self.items.iter().rev().filter(|item| item.is_present()).filter_map(|item| {
            match &item.origin {
                Origin::Path(path) => Some((item, path.as_path())),
                Origin::Volume { .. } => None,
            }
        })
    }

    /// Returns the paths that erasing it deletes.
    pub(crate) fn own_locations(&self) -> impl Iterator<Item = &Path> {
        self.items.iter().filter(|item| !item.is_left_in_place).map(|item| item.location.as_path())
    }

    pub(crate) fn read(directory: &Path) -> Result<Option<Self>> {
        let path = directory.join(ENTRY_FILE);
        let Some(bytes) = files::read(&path)? else { return Ok(None) };
        match serde_json::from_slice::<Self>(&bytes) {
            Ok(it) if it.version == VERSION && Timestamp::parse(&it.author.time).is_ok() => {
                Ok(Some(it))
            }
            _ => Err(Error::Unreadable(path)),
        }
    }
}

impl OpenEntry {
    pub(crate) fn create(directory: PathBuf, entry: Entry, record: Option<&Path>) -> Result<Self> {
        let created = DirBuilder::new().recursive(true).mode(0o700).create(&directory);
        created.map_err(FileError::at("create", &directory))?;
        let opened = Self { _lock: lock(&directory)?, entry, directory };

        // The description comes first, so that no secret of the record can outlast the grace.
        opened.save()?;
        for part in RECORD_PARTS {
            let Some(from) = record.map(|record| record.join(part)) else { break };
            link(&from, &opened.directory.join(part)).map_err(FileError::at("keep", &from))?;
        }
        opened.directory.ancestors().take(3).try_for_each(files::sync_directory)?;
        Ok(opened)
    }

    pub(crate) fn open(directory: PathBuf) -> Result<Option<Self>> {
        let lock = match lock(&directory) {
            Err(Error::File(error)) if error.source.kind() == ErrorKind::NotFound => {
                return Ok(None);
            }
            lock => lock?,
        };
        Ok(Entry::read(&directory)?.map(|entry| Self { entry, directory, _lock: lock }))
    }

    /// Returns the directory that has the application's files as they were.
    #[must_use]
    pub fn record_directory(&self) -> &Path {
        &self.directory
    }

    /// Moves the data at `path` into the entry. On another file system it stays there, under a
    /// hidden name. A container that has it mounted goes on writing to it.
    pub fn add(&mut self, origin: Origin, path: &Path) -> Result<()> {
        let number = self.items.len();
        let inside = self.directory.join(format!("data-{number}"));
        match self.move_to(origin.clone(), path, inside) {
            Err(Error::File(error)) if error.source.kind() == ErrorKind::CrossesDevices => {
                let beside = path.with_file_name(format!(".isopod-trash-{}-{number}", self.id));
                self.move_to(origin, path, beside)
            }
            moved => moved,
        }
    }

    /// Notes data that stays at `path`, and that a return gives back to its container.
    pub fn note(&mut self, origin: Origin, path: &Path) -> Result<()> {
        self.entry.items.push(Item::new(origin, path.to_owned(), true));
        self.save()
    }

    /// The item is stored before the move, so that a crash leaves no data without its entry.
    fn move_to(&mut self, origin: Origin, path: &Path, location: PathBuf) -> Result<()> {
        self.entry.items.push(Item::new(origin, location.clone(), false));
        let rename = || fs::rename(path, &location).map_err(FileError::at("keep", path));
        if let Err(error) = self.save().and_then(|()| Ok(rename()?)) {
            self.entry.items.pop();
            return Err(error);
        }
        Ok(files::sync_directory(location.parent().unwrap_or(&self.directory))?)
    }

    /// Deletes the entry with its data. The description goes last, so a crash leaves nothing behind.
    pub fn erase(self) -> Result<()> {
        self.own_locations().try_for_each(remove)?;
        RECORD_PARTS.iter().try_for_each(|part| remove(&self.directory.join(part)))?;
        remove(&self.directory)
    }

    fn save(&self) -> Result<()> {
        let path = self.directory.join(ENTRY_FILE);
        let bytes = serde_json::to_vec(&self.entry).map_err(io::Error::other);
        Ok(files::replace(&path, &bytes.map_err(FileError::at("encode", &path))?, 0o600)?)
    }
}

impl Deref for OpenEntry {
    type Target = Entry;

    fn deref(&self) -> &Entry {
        &self.entry
    }
}

/// Returns a path with the links resolved in the part of it that exists.
fn resolve(path: &Path) -> PathBuf {
    let from = |start: &Path| Some(start.canonicalize().ok()?.join(path.strip_prefix(start).ok()?));
    path.ancestors().find_map(from).unwrap_or_else(|| path.to_owned())
}

fn lock(directory: &Path) -> Result<File> {
    let file = File::open(directory).map_err(FileError::at("open", directory))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => {
            Err(Error::Busy(directory.file_name().unwrap_or_default().display().to_string()))
        }
        Err(TryLockError::Error(error)) => Err(FileError::at("lock", directory)(error).into()),
    }
}

/// Gives files a second name. An application's files are replaced and never changed, so that is a copy.
fn link(from: &Path, to: &Path) -> io::Result<()> {
    match from.metadata() {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        Ok(metadata) if metadata.is_dir() => {}
        _ => return fs::hard_link(from, to),
    }

    DirBuilder::new().mode(0o700).create(to)?;
    for file in from.read_dir()? {
        let name = file?.file_name();
        link(&from.join(&name), &to.join(&name))?;
    }
    File::open(to)?.sync_all()
}

fn remove(path: &Path) -> Result<()> {
    let removed = match path.symlink_metadata() {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        Ok(metadata) if metadata.is_dir() => fs::remove_dir_all(path),
        _ => fs::remove_file(path),
    };
    Ok(removed.map_err(FileError::at("delete", path))?)
}
