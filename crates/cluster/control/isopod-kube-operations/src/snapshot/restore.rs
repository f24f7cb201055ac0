//! Replaces the store of a stopped server: with a snapshot, or with itself as the only member.
//!
//! The new store is built beside the old one and swapped in by one rename. The old one is kept.

use std::fs::{self, File};
use std::io::{BufReader, Read};
use std::path::{Component, Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use isopod_base::files::{self, FileError};
use isopod_base::times::Timestamp;
use isopod_kube_replicas::{RECORDS_NAMESPACE, restored_record};
use isopod_kube_storage::{Embedded, edit_stored, write_time_s};
use isopod_mvcc::{
    Auth, Command, DeleteRequest, EventKind, Import, KeyRange, KeyValue, RangeRequest, Request,
    State, Version,
};
use isopod_store::disk::{Disk, RealDisk};
use isopod_store::{Status, Store, StoreConfig, checkpoint};
use rustix::fs::{CWD, RenameFlags, renameat_with};

use super::format::{self, Content, FormatError, Header};
use super::{Error, OBJECTS_PREFIX, create_private_directory};
use crate::rotation::key_file;

const STORE: &str = "store";
/// The keys of the Leases by which agents find servers. Each server writes its own at start.
const SERVER_LEASES: &str = "/isopod/objects/leases.coordination.k8s.io/kube-system/isopod-server-";
/// The key of the site's tokens and sessions. A snapshot may have some that were revoked since.
const SITE_TOKENS: &str = "/isopod/objects/secrets/kube-system/isopod-tokens";
/// No cluster sustains this many writes, so revisions never catch up with the clock.
const REVISIONS_PER_SECOND: i64 = 100_000;
const LEAP_MIN: i64 = 1_000_000_000;

/// A verified snapshot that is ready to replace a server's state.
pub struct Restore {
    /// The snapshot's header.
    pub header: Header,
    content: Content,
    staging: Staging,
}

impl Restore {
    /// Reads a snapshot for the server in `server_directory`, which need not exist yet.
    pub fn prepare(path: &Path, token: &str, server_directory: &Path) -> Result<Self, Error> {
        let file = File::open(path).map_err(FileError::at("open", path))?;
        Self::prepare_from(&mut BufReader::new(file), path, token, server_directory)
    }

    /// Like [`Self::prepare`], from a stream. `path` names it in errors.
    pub fn prepare_from(
        input: &mut dyn Read,
        path: &Path,
        token: &str,
        server_directory: &Path,
    ) -> Result<Self, Error> {
        let unreadable = |source| Error::Format { path: path.to_owned(), source };
        let (header, content) = format::read(input, token).map_err(unreadable)?;
        let is_below =
            |name: &str| Path::new(name).components().all(|c| matches!(c, Component::Normal(_)));
        if !content.files.iter().all(|(name, _)| is_below(name)) {
            return Err(unreadable(FormatError::Damaged));
        }
        Ok(Self { header, content, staging: Staging::new(server_directory)? })
    }

    /// Returns whether the server has a store, which the restore would replace.
    pub fn replaces_store(&self) -> bool {
        self.staging.has_store
    }

    /// Makes the server the only member of a cluster with the snapshot's state. Returns the
    /// directory with the files that were replaced, if there were any.
    pub fn commit(self) -> Result<Option<PathBuf>, Error> {
        let Self { header, mut content, mut staging } = self;
        content.keys.retain(|(key, _)| !key.starts_with(SERVER_LEASES.as_bytes()));
        content.keys.retain(|(key, _)| key[..] != *SITE_TOKENS.as_bytes());
        doubt_replica_records(&mut content)?;
        let mut config = Embedded::config(&staging.new_store());
        // A new cluster ID keeps the old members out.
        config.cluster_token = isopod_base::id::full();
        let state = import(content.keys, unused_revision(header.revision))?;
        isopod_store::begin(&config, state).map_err(store_error)?;
        for (name, value) in &content.files {
            staging.replace_file(name, value)?;
        }
        staging.commit()
    }
}

/// Makes each record of replicated volumes wait for its members, since it may call a stale copy current.
fn doubt_replica_records(content: &mut Content) -> Result<(), Error> {
    let file = content.files.iter().find(|(name, _)| name == key_file::PATH);
    let keys = file.map(|(name, bytes)| key_file::decode(bytes, name.as_ref())).transpose();
    let ciphers = key_file::ciphers(&keys.map_err(store_error)?.unwrap_or_default());

    let doubt = |payload: &[u8]| {
        let secret = restored_record(serde_json::from_slice(payload).ok()?)?;
        Some(secret.to_string().into_bytes())
    };
    let prefix = format!("{OBJECTS_PREFIX}secrets/{RECORDS_NAMESPACE}/");
    for (key, value) in content.keys.iter_mut().filter(|it| it.0.starts_with(prefix.as_bytes())) {
        *value = edit_stored(key, value, &ciphers, doubt)?;
    }
    Ok(())
}

/// A copy of a member's store in which it is the only member.
pub struct Recovery {
    /// The members that would be removed.
    pub lost_members: Vec<String>,
    /// The number of objects that this member holds.
    pub objects: usize,
    /// The newest revision that it holds.
    pub revision: i64,
    /// The time of the newest write that it holds.
    pub last_write: Option<Timestamp>,
    staging: Staging,
}

impl Recovery {
    /// Builds the copy. The server's own store does not change.
    pub async fn prepare(server_directory: &Path) -> Result<Self, Error> {
        let old = server_directory.join(STORE);
        if !Embedded::config(&old).has_begun() {
            return Err(Error::NoStore(server_directory.to_owned()));
        }
        let staging = Staging::new(server_directory)?;
        let copy = staging.new_store();
        copy_files(&old, &copy)?;
        let lost_members = other_members(&copy).await?;

        let config = StoreConfig { force_new_cluster: true, ..Embedded::config(&copy) };
        let store = Store::open(config).map_err(store_error)?;
        store.wait_ready().await.map_err(store_error)?;
        let revision = store.with_state(State::revision);
        let all = RangeRequest::new(KeyRange::prefix(OBJECTS_PREFIX));
        let objects = store.with_state(|state| state.range(&all)).map_err(store_error)?.kvs;
        let leases = DeleteRequest { range: KeyRange::prefix(SERVER_LEASES), prev_kv: false };
        store.propose(Command::internal(Request::Delete(leases))).await.map_err(store_error)?;
        store.shutdown();
        drop(store);
        leap(&copy)?;

        let newest = objects.iter().filter_map(|kv| write_time_s(&kv.value)).max();
        let last_write = newest.map(|s| Timestamp::from_nanos(i128::from(s) * 1_000_000_000));
        Ok(Self { lost_members, objects: objects.len(), revision, last_write, staging })
    }

    /// Puts the copy in place, and returns the directory with the old store.
    pub fn commit(self) -> Result<Option<PathBuf>, Error> {
        self.staging.commit()
    }
}

/// Returns the names of the other members, once the member has applied its log.
async fn other_members(directory: &Path) -> Result<Vec<String>, Error> {
    let store = Store::open(Embedded::config(directory)).map_err(store_error)?;
    let is_behind = |status: Status| status.applied < status.committed && status.failure.is_none();
    while is_behind(store.status()) {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let others = store.members().into_iter().filter(|member| member.id != store.member_id());
    Ok(others.map(|member| crate::status::member_name(&member)).collect())
}

/// Moves the revisions of a closed store past those that the lost members may have served.
fn leap(directory: &Path) -> Result<(), Error> {
    let newest = checkpoint::read_newest(&RealDisk, directory).map_err(store_error)?;
    let (metadata, mut state) = newest.ok_or_else(|| Error::NoStore(directory.to_owned()))?;
    state.leap(unused_revision(state.revision()) - state.revision());
    checkpoint::write(&RealDisk, directory, &metadata, &state.snapshot()).map_err(store_error)
}

/// Returns a revision above any that a client can have seen, also after earlier restores that this
/// machine knows nothing of. Watchers then get "410 Gone" and list again.
fn unused_revision(known: i64) -> i64 {
    (known + LEAP_MIN).max(Timestamp::now().seconds() * REVISIONS_PER_SECOND)
}

/// Builds a state without history, in which every key was written after `revision`.
fn import(keys: Vec<(Bytes, Bytes)>, mut revision: i64) -> Result<State, Error> {
    let mut import = Import::default();
    for (key, value) in keys {
        revision += 1;
        let create_revision = revision;
        let mod_revision = revision;
        let kv = KeyValue { key, value, create_revision, mod_revision, version: 1, lease: 0 };
        import.push(&Version { kind: EventKind::Put, sub: 0, kv }).map_err(store_error)?;
    }
    Ok(import.finish(revision, revision, Auth::default()))
}

/// The work directory of a replacement. It locks the old store, and is removed unless committed.
struct Staging {
    server: PathBuf,
    directory: PathBuf,
    has_store: bool,
    /// Whether the directory holds the only copy of a replaced file.
    has_backup: bool,
    _lock: Box<dyn Send + Sync>,
}

impl Staging {
    fn new(server: &Path) -> Result<Self, Error> {
        let store = server.join(STORE);
        create_private_directory(&store)?;
        let lock = RealDisk.lock(&store).map_err(|error| match error.kind() {
            std::io::ErrorKind::WouldBlock => Error::Running(server.to_owned()),
            _ => FileError::at("lock", &store)(error).into(),
        })?;
        let directory = (Timestamp::now().seconds()..)
            .map(|seconds| server.join(format!("replaced-{seconds}")))
            .find(|path| !path.exists())
            .expect("the range has no end");
        create_private_directory(&directory)?;
        let has_store = Embedded::config(&store).has_begun();
        Ok(Self { server: server.to_owned(), directory, has_store, has_backup: false, _lock: lock })
    }

    fn new_store(&self) -> PathBuf {
        self.directory.join(STORE)
    }

    /// Writes one of the server's files, and keeps its old content if that differs.
    fn replace_file(&mut self, name: &str, value: &[u8]) -> Result<(), Error> {
        let write = |path: PathBuf, value: &[u8]| {
            create_private_directory(path.parent().unwrap_or(&path))?;
            files::replace(&path, value, 0o600)
        };
        match fs::read(self.server.join(name)) {
            Ok(old) if old == value => return Ok(()),
            Ok(old) => {
                self.has_backup = true;
                write(self.directory.join(name), &old)?;
            }
            Err(_) => {}
        }
        Ok(write(self.server.join(name), value)?)
    }

    fn commit(mut self) -> Result<Option<PathBuf>, Error> {
        let store = self.server.join(STORE);
        files::sync_directory(&self.directory)?;
        renameat_with(CWD, self.new_store(), CWD, &store, RenameFlags::EXCHANGE)
            .map_err(|error| FileError::at("replace", &store)(error.into()))?;
        self.has_backup |= self.has_store;
        files::sync_directory(&self.server)?;
        Ok(self.has_backup.then(|| self.directory.clone()))
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        if !self.has_backup {
            // The live store is not in this directory, so a leftover only takes space.
            fs::remove_dir_all(&self.directory).ok();
        }
    }
}

fn copy_files(from: &Path, to: &Path) -> Result<(), FileError> {
    create_private_directory(to)?;
    for entry in fs::read_dir(from).map_err(FileError::at("list", from))? {
        let entry = entry.map_err(FileError::at("list", from))?;
        let target = to.join(entry.file_name());
        let copied = fs::copy(entry.path(), &target).and_then(|_| File::open(&target)?.sync_all());
        copied.map_err(FileError::at("copy", &entry.path()))?;
    }
    files::sync_directory(to)
}

fn store_error(error: impl std::error::Error + Send + Sync + 'static) -> Error {
    Error::Store(error.into())
}
