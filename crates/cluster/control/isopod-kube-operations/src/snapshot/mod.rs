//! Snapshots of a cluster: its objects, its CA and its keys, in one encrypted file.

pub mod format;
mod restore;
pub mod s3;

use std::fs::{self, File};
use std::io::{BufWriter, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use isopod_base::chain;
use isopod_base::files::{self, FileError};
use isopod_base::times::Timestamp;
use isopod_kube_storage::{Backend, Entry, Revision, StorageError};
use serde::{Deserialize, Serialize};

use self::format::{Content, FormatError, Header};
pub use self::restore::{Recovery, Restore};
use crate::upgrade;

/// The directory of snapshots, below the server's.
pub const DEFAULT_DIRECTORY: &str = "snapshots";
/// The file with the token that encrypts snapshots, below the server's directory.
pub const TOKEN_FILE: &str = "token";

const OBJECTS_PREFIX: &str = "/isopod/objects/";
/// The file that is being written. A crash leaves it, and the next snapshot overwrites it.
const UNFINISHED: &str = ".unfinished";
/// The difference between clocks, or the step of one, that does not count as a jump.
const CLOCK_SKEW_S: i64 = 300;
const READ_ATTEMPTS: usize = 5;

/// Contents by their paths below the server's directory.
type Files = Vec<(String, bytes::Bytes)>;

/// A failure to save, find or restore a snapshot.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file operation failed.
    #[error(transparent)]
    File(#[from] FileError),
    /// The snapshot cannot be read.
    #[error("cannot read {}", path.display())]
    Format {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: FormatError,
    },
    /// The name is not a plain file name.
    #[error("{0:?} is not a snapshot name: use up to 200 letters, digits, '-', '_' and '.'")]
    Name(String),
    /// No snapshot has the name.
    #[error("there is no snapshot {0}")]
    NotFound(String),
    /// The datastore failed.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// A server uses the data directory.
    #[error("a server is running on {}; stop it first", .0.display())]
    Running(PathBuf),
    /// The data directory has no member to recover.
    #[error("{} holds no embedded store", .0.display())]
    NoStore(PathBuf),
    /// The store's files cannot be read or written.
    #[error("cannot prepare the store")]
    Store(#[source] Box<dyn std::error::Error + Send + Sync>),
}

/// A snapshot in a directory.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Summary {
    /// Its file name.
    pub name: String,
    /// Its path on the server.
    pub path: PathBuf,
    /// Its size.
    pub size_bytes: u64,
    /// Its time, in RFC 3339.
    pub created: String,
    /// The server that took it.
    pub server: String,
    /// The number of objects in it.
    pub objects: usize,
}

/// The snapshots of one server.
#[derive(Debug)]
pub struct Snapshots {
    directory: PathBuf,
    server_directory: PathBuf,
    server: String,
    shared_files: &'static [&'static str],
    saving: tokio::sync::Mutex<()>,
}

impl Snapshots {
    /// Creates the handle. `shared_files` are the cluster's keys, below `server_directory`.
    pub fn new(
        directory: PathBuf,
        server_directory: PathBuf,
        server: String,
        shared_files: &'static [&'static str],
    ) -> Self {
        Self { directory, server_directory, server, shared_files, saving: Default::default() }
    }

    /// Returns the directory that holds the snapshots.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Saves a snapshot as `PREFIX-SERVER-SECONDS`. It holds every write acknowledged before.
    pub async fn save(&self, backend: &dyn Backend, prefix: &str) -> Result<Summary, Error> {
        check_name(prefix)?;
        let _saving = self.saving.lock().await;
        let (revision, mut entries, files) = self.read_state(backend).await?;
        entries.retain(|entry| !upgrade::is_own_key(&entry.key));
        // A restore assigns new revisions in the file's order, and so keeps the order of the
        // writes.
        entries.sort_by_key(|entry| entry.revision);

        let now = Timestamp::now();
        let header = Header {
            created: now.rfc3339(),
            server: self.server.clone(),
            version: isopod_base::version::current().into(),
            revision,
            objects: entries.len(),
            salt: isopod_base::id::full(),
        };
        let keys = entries.into_iter().map(|entry| (entry.key, entry.value)).collect();
        let content = Content { files, keys };
        let token = self.server_directory.join(TOKEN_FILE);
        let token = fs::read_to_string(&token).map_err(FileError::at("read", &token))?;

        // A name that is taken moves on to the next second. `exists` is also false if the directory
        // cannot be searched, but then the write fails and reports that.
        let path = (now.seconds()..)
            .map(|seconds| self.directory.join(format!("{prefix}-{}-{seconds}", self.server)))
            .find(|path| !path.exists())
            .expect("the range has no end");
        let write = move || write_file(&path, &header, &content, &token);
        tokio::task::spawn_blocking(write).await.map_err(|error| Error::Store(error.into()))?
    }

    /// Saves a snapshot at each time that `next` returns for the current one, in Unix seconds, and
    /// keeps the newest `retention` of these; all if that is 0.
    /// Each new snapshot is passed to `then`.
    pub async fn save_on_schedule<F: Future<Output = ()>>(
        &self,
        backend: &dyn Backend,
        prefix: &str,
        retention: usize,
        next: impl Fn(i64) -> Option<i64>,
        then: impl Fn(Summary) -> F,
    ) {
        loop {
            let planned_s = Timestamp::now().seconds();
            let Some(due_s) = next(planned_s) else { return };
            if !sleep_until(planned_s, due_s).await {
                continue;
            }

            let saved = match self.save(backend, prefix).await {
                Ok(saved) => saved,
                Err(error) => {
                    tracing::error!("the scheduled snapshot failed: {}", chain(&error));
                    continue;
                }
            };
            if let Err(error) = self.prune(prefix, retention) {
                tracing::error!("cannot delete earlier snapshots: {}", chain(&error));
            }
            tracing::info!("saved the snapshot {}", saved.path.display());
            then(saved).await;
        }
    }

    /// Deletes all but the newest `retention` of this server's snapshots with a prefix.
    pub fn prune(&self, prefix: &str, retention: usize) -> Result<(), Error> {
        let all = list(&self.directory)?;
        let surplus = surplus(&all, prefix, &self.server, retention);
        surplus.into_iter().try_for_each(|old| delete(&self.directory, &old.name))
    }

    /// Reads the objects at one revision, and the keys that belong to them. A rotation may change
    /// the keys meanwhile, and compacts the store.
    async fn read_state(
        &self,
        backend: &dyn Backend,
    ) -> Result<(Revision, Vec<Entry>, Files), Error> {
        for _ in 0..READ_ATTEMPTS {
            let files = self.read_shared_files()?;
            let revision = backend.revision().await?;
            let entries = match backend.range(OBJECTS_PREFIX.into(), revision).await {
                Err(StorageError::Compacted) => continue,
                entries => entries?,
            };
            if files == self.read_shared_files()? {
                return Ok((revision, entries, files));
            }
        }
        Err(StorageError::Unavailable("its keys keep changing; try again".into()).into())
    }

    fn read_shared_files(&self) -> Result<Files, Error> {
        let mut files = Vec::new();
        for name in self.shared_files {
            let path = self.server_directory.join(name);
            match fs::read(&path) {
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
                read => {
                    files.push(((*name).into(), read.map_err(FileError::at("read", &path))?.into()))
                }
            }
        }
        Ok(files)
    }
}

/// Returns the snapshots in a directory, the oldest first. Other files are left out.
pub fn list(directory: &Path) -> Result<Vec<Summary>, Error> {
    let mut all = Vec::new();
    for name in files::names(directory)? {
        match find(directory, &name) {
            Ok(summary) => all.push(summary),
            // The directory may hold files that are not snapshots.
            Err(
                Error::Name(_)
                | Error::NotFound(_)
                | Error::Format { source: FormatError::Foreign, .. },
            ) => {}
            // One unreadable or damaged file must not hide the other snapshots.
            Err(error) => tracing::warn!("{}", chain(&error)),
        }
    }
    sort(&mut all);
    Ok(all)
}

fn sort(all: &mut [Summary]) {
    all.sort_by(|a, b| (&a.created, &a.name).cmp(&(&b.created, &b.name)));
}

/// Returns all but the newest `retention` of a server's snapshots with a prefix; none if that is 0.
/// `all` has the oldest first.
///
/// Those from the future stay and do not count. After the clock has been ahead, they would
/// otherwise displace every new one.
pub fn surplus<'a>(
    all: &'a [Summary],
    prefix: &str,
    server: &str,
    retention: usize,
) -> Vec<&'a Summary> {
    if retention == 0 {
        return Vec::new();
    }

    let start = format!("{prefix}-{server}-");
    let latest_s = Timestamp::now().seconds() + CLOCK_SKEW_S;
    // A snapshot whose name or time does not parse is never deleted.
    let counts = |summary: &&Summary| {
        summary.name.strip_prefix(&start).is_some_and(|seconds| seconds.parse::<u64>().is_ok())
            && Timestamp::parse(&summary.created).is_ok_and(|time| time.seconds() <= latest_s)
    };
    all.iter().rev().filter(counts).skip(retention).collect()
}

/// Sleeps until `due_s`. Returns false as soon as the clock has gone back before `planned_s`.
async fn sleep_until(planned_s: i64, due_s: i64) -> bool {
    // Short sleeps follow the wall clock when it is set or the machine is suspended.
    loop {
        let now_s = Timestamp::now().seconds();
        if now_s >= due_s {
            return true;
        }
        if now_s < planned_s - CLOCK_SKEW_S {
            return false;
        }
        tokio::time::sleep(Duration::from_secs((due_s - now_s).min(60).unsigned_abs())).await;
    }
}

/// Returns the snapshot with a name.
pub fn find(directory: &Path, name: &str) -> Result<Summary, Error> {
    check_name(name)?;
    let path = directory.join(name);
    match fs::metadata(&path) {
        Ok(metadata) if metadata.is_file() => summarize(path),
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(FileError::at("read", &path)(error).into())
        }
        _ => Err(Error::NotFound(name.into())),
    }
}

/// Deletes the snapshot with a name.
pub fn delete(directory: &Path, name: &str) -> Result<(), Error> {
    let path = find(directory, name)?.path;
    Ok(fs::remove_file(&path).map_err(FileError::at("remove", &path))?)
}

fn summarize(path: PathBuf) -> Result<Summary, Error> {
    let mut file = File::open(&path).map_err(FileError::at("open", &path))?;
    let size_bytes = file.metadata().map_err(FileError::at("read", &path))?.len();
    let Header { created, server, objects, .. } = format::read_header(&mut file)
        .map_err(|source| Error::Format { path: path.clone(), source })?;
    let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    Ok(Summary { name, path, size_bytes, created, server, objects })
}

/// Refuses a name or prefix that is not a plain file name.
pub fn check_name(name: &str) -> Result<(), Error> {
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    let is_valid = is_plain && (1..=200).contains(&name.len()) && !name.starts_with('.');
    if is_valid { Ok(()) } else { Err(Error::Name(name.into())) }
}

fn write_file(
    path: &Path,
    header: &Header,
    content: &Content,
    token: &str,
) -> Result<Summary, Error> {
    let directory = path.parent().unwrap_or(path);
    let unfinished = path.with_file_name(UNFINISHED);
    create_private_directory(directory)?;
    let write = || {
        let file = File::options()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(&unfinished)?;
        let mut out = BufWriter::new(file);
        format::write(&mut out, header, content, token)?;
        out.flush()?;
        out.get_ref().sync_all()?;
        fs::rename(&unfinished, path)
    };
    // A failed write frees its space, since the disk may be full. If even that fails, the next
    // snapshot overwrites the file.
    write()
        .inspect_err(|_| drop(fs::remove_file(&unfinished)))
        .map_err(FileError::at("write", path))?;
    files::sync_directory(directory)?;
    summarize(path.to_owned())
}

pub(crate) fn create_private_directory(path: &Path) -> Result<(), FileError> {
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(path)
        .map_err(FileError::at("create", path))
}
