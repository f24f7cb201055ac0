//! The files of the stored operations. DESIGN.md has their formats and order.

pub(crate) mod events;
pub(crate) mod queue;

use std::fs::{self, File, TryLockError};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use isopod_app::Author;
use isopod_app_api::{Caller, Code, Problem, Request, Scope};
use isopod_base::files::FileError;
use isopod_base::{files, stored};
use serde::{Deserialize, Serialize};

use crate::Machine;

const VERSION: u32 = 1;
const HEADER_FILE: &str = "operation.json";
/// It may hold secrets, and exists until the operation has ended.
const REQUEST_FILE: &str = "request.json";
const EVENTS_FILE: &str = "events";
const CANCEL_FILE: &str = "cancel";
const COMMIT_FILE: &str = "commit";
const READERS_FILE: &str = "readers";

/// The facts about an operation that outlast its request.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Header {
    version: u32,
    pub(crate) application: String,
    /// Another namespace may hold a namesake, which a role does not cover.
    #[serde(default)]
    pub(crate) scope: Scope,
    pub(crate) author: Author,
    pub(crate) caller: Caller,
    pub(crate) machine: Machine,
    /// The digest of the request, which tells a retry from another request with the same ID.
    request_digest: String,
    /// Whether it waits for earlier operations, and later ones for it.
    is_queued: bool,
    is_release: bool,
    #[serde(default)]
    pub(crate) is_dry_run: bool,
    /// The operations that it waits for, the oldest first.
    pub(crate) after: Vec<String>,
}

/// The directory of one operation.
#[derive(Clone, Debug)]
pub(crate) struct Stored {
    pub(crate) id: String,
    path: PathBuf,
}

impl Stored {
    /// Returns the place of an operation, which need not exist.
    pub(crate) fn at(root: &Path, id: &str) -> Result<Self, Problem> {
        // The ID becomes a file's name, and on a cluster a Secret's. A short one would be chosen twice.
        let is_allowed =
            |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        let is_valid = (16..=64).contains(&id.len()) && id.bytes().all(is_allowed);
        if !is_valid || id.starts_with('-') || id.ends_with('-') {
            let message =
                "an operation's ID has 16 to 64 random lower-case letters, digits and hyphens";
            return Err(Problem::new(Code::Invalid, message));
        }
        Ok(Self { id: id.to_owned(), path: root.join(id) })
    }

    /// Stores the operation, as a whole or not at all.
    fn create(&self, header: &Header, request: &[u8]) -> io::Result<()> {
        let stage = self.path.with_extension("new");
        let write = || {
            fs::create_dir_all(&stage)?;
            fs::write(stage.join(HEADER_FILE), serde_json::to_vec(header)?)?;
            fs::write(stage.join(REQUEST_FILE), request)?;
            File::create(stage.join(EVENTS_FILE))?;
            fs::rename(&stage, &self.path)
        };
        // The next server deletes a stage that stays.
        write().inspect_err(|_| drop(fs::remove_dir_all(&stage)))
    }

    /// Returns the header, if the operation exists.
    pub(crate) fn header(&self) -> io::Result<Option<Header>> {
        Ok(stored::read(&self.path.join(HEADER_FILE), VERSION)?)
    }

    pub(crate) fn request(&self) -> io::Result<Request> {
        // The parser's message may quote a secret.
        let parsed = serde_json::from_slice(&fs::read(self.path.join(REQUEST_FILE))?);
        parsed.map_err(|_| io::Error::other("another version of isopod has stored it"))
    }

    /// Reports whether it has ended. If that cannot be found out, it still holds later ones back.
    pub(crate) fn has_ended(&self) -> bool {
        matches!(self.path.join(REQUEST_FILE).try_exists(), Ok(false))
    }

    /// Lets later operations begin.
    pub(crate) fn end(&self) -> io::Result<()> {
        Ok(files::remove(&self.path.join(REQUEST_FILE))?)
    }

    /// Returns the commit that an earlier worker has fetched.
    pub(crate) fn commit(&self) -> Result<Option<String>, FileError> {
        files::read_text(&self.path.join(COMMIT_FILE))
    }

    pub(crate) fn set_commit(&self, commit: &str) -> Result<(), FileError> {
        files::replace_volatile(&self.path.join(COMMIT_FILE), commit.as_bytes(), 0o600)
    }

    pub(crate) fn cancel(&self) -> io::Result<()> {
        File::create(self.path.join(CANCEL_FILE)).map(drop)
    }

    pub(crate) fn is_canceled(&self) -> bool {
        self.path.join(CANCEL_FILE).exists()
    }

    /// Counts as a reader of the events for as long as the returned file is open.
    fn attach(&self) -> io::Result<File> {
        let mut file = File::options()
            .create(true)
            .write(true)
            .truncate(false)
            .open(self.path.join(READERS_FILE))?;
        file.lock_shared()?;
        // The content says that there has been a reader. It is written under the lock, so that a
        // reader who has just arrived is not taken for one who has left.
        file.write_all(b"1")?;
        Ok(file)
    }

    /// Reports whether the events have had a reader, and have none now.
    pub(crate) fn has_lost_readers(&self) -> bool {
        let Ok(file) = File::open(self.path.join(READERS_FILE)) else { return false };
        let had_reader = file.metadata().is_ok_and(|it| it.len() > 0);
        had_reader
            && !matches!(file.try_lock(), Err(TryLockError::WouldBlock | TryLockError::Error(_)))
    }
}
