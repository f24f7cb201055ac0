//! Autolock: a manager's keys are on disk only in a file that the unlock key encrypts.
//!
//! While the manager is unlocked, they are in a tmpfs, and symbolic links take their places.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::{DirBuilderExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use isopod_base::files::{replace, sync_directory};
use isopod_base::id::random_bytes;
use isopod_kube_client::Informer;
use isopod_swarm_model::document::UNLOCK_KEY;
use isopod_swarm_model::json::parse;
use isopod_swarm_model::spec::{SwarmSpec, UnlockRequest};
use isopod_swarm_model::{Error, Kind, Record, Result};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::mount::MountFlags;
use tokio::sync::Notify;

use crate::cleanup::remove_tree;
use crate::daemon::{Daemon, Session, State};
use crate::http::{Call, Response, empty};
use crate::member::Paths;
use crate::store;

const KEY_PREFIX: &str = "SWMKEY-1-";
/// The start of the sealed file, with the version of its format.
const MAGIC: &[u8] = b"isopod sealed keys 1\n";
/// The entries of the server's directory that hold keys and tokens.
const PROTECTED: [&str; 4] = ["pki", "cred", "token", "agent-token"];
const TMPFS_MAGIC: i64 = 0x0102_1994;
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// File contents by their paths below the server's directory.
type Files = BTreeMap<PathBuf, Vec<u8>>;

pub(crate) fn is_sealed(paths: &Paths) -> bool {
    sealed_path(paths).exists()
}

/// Removes the keys from memory.
pub(crate) fn forget_keys(paths: &Paths) {
    if let Err(error) = remove_tree(&memory_path(paths)) {
        tracing::warn!(%error, "cannot remove the unlocked keys");
    }
}

/// Gives the swarm's record an unlock key or removes it, as its spec says.
pub(crate) fn update_key(swarm: &mut Record, rotate: bool) -> Result<()> {
    if !parse::<SwarmSpec>(swarm.spec())?.encryption_config.auto_lock_managers {
        UNLOCK_KEY.set(&mut swarm.document, "");
    } else if rotate || stored_key(swarm).is_empty() {
        let key = STANDARD_NO_PAD.encode(random_bytes::<32>());
        UNLOCK_KEY.set(&mut swarm.document, format!("{KEY_PREFIX}{key}"));
    }
    Ok(())
}

/// Returns the swarm's unlock key, or an empty string.
pub(crate) fn stored_key(swarm: &Record) -> String {
    UNLOCK_KEY.get(&swarm.document).unwrap_or_default()
}

/// `POST /swarm/unlock`
pub(crate) async fn unlock(call: &Call) -> Result<Response> {
    let daemon = &call.daemon;
    let UnlockRequest { unlock_key } = call.read("UnlockRequest")?;
    let _transition = daemon.transition.lock().await;
    let State::Locked(member) = daemon.state() else {
        daemon.manager().await?;
        return Err(Error::new(409, "swarm is not locked"));
    };

    let key = parse_key(&unlock_key).ok_or_else(|| Error::new(400, "invalid key string"))?;
    let failed = |error| Error::internal("unlock the keys", &error as &io::Error);
    let files = open(&daemon.paths, &key).map_err(failed)?;
    let files = files
        .ok_or_else(|| Error::new(400, "swarm could not be unlocked: invalid key provided"))?;
    write_to_memory(&daemon.paths, &files).map_err(failed)?;
    daemon.activate(member);
    empty(200)
}

/// Follows the swarm's key, which another manager may change, and the server's renewed files.
pub(crate) async fn follow(daemon: Arc<Daemon>, session: Arc<Session>) {
    let store = session.store().await;

    // A manager that restarts right after a rotation must not need the key that was discarded.
    let resource = store::resource(Kind::Cluster);
    let records = Informer::start(&store.client, &resource, store::of_kind(Kind::Cluster));
    let changed = Arc::new(Notify::new());
    let notifier = Arc::clone(&changed);
    records.on_change(move |_| notifier.notify_one());

    loop {
        // A change and the timeout both begin the next round.
        let _ = tokio::time::timeout(CHECK_INTERVAL, changed.notified()).await;
        let Ok(swarm) = store.cluster().await else { continue };
        let Ok(_transition) = daemon.transition.try_lock() else { continue };
        if let Err(error) = settle(&daemon.paths, &swarm) {
            tracing::error!("{error}");
        }
    }
}

/// Seals the keys with the swarm's unlock key or, if it has none, puts them back on the disk.
pub(crate) fn settle(paths: &Paths, swarm: &Record) -> Result<()> {
    let outcome = match parse_key(&stored_key(swarm)) {
        Some(key) => seal(paths, &key),
        None if is_sealed(paths) => unseal(paths),
        None => Ok(()),
    };
    outcome.map_err(|error| Error::internal("apply the autolock setting", &error))
}

fn seal(paths: &Paths, key: &LessSafeKey) -> io::Result<()> {
    let server = paths.cluster().join("server");
    let files = read(&server, &PROTECTED)?;
    if !is_sealed(paths) || open(paths, key)?.as_ref() != Some(&files) {
        let nonce = random_bytes::<NONCE_LEN>();
        let mut content = serde_json::to_vec(&files)?;
        key.seal_in_place_append_tag(
            Nonce::assume_unique_for_key(nonce),
            Aad::from(MAGIC),
            &mut content,
        )
        .map_err(|_| io::ErrorKind::InvalidInput)?;
        let content = [MAGIC, &nonce, &content].concat();
        replace(&sealed_path(paths), &content, 0o600).map_err(io::Error::other)?;
    }
    let is_on_disk = |name: &&str| server.join(name).exists() && !server.join(name).is_symlink();
    for name in PROTECTED.into_iter().filter(is_on_disk) {
        write_to_memory(paths, &read(&server, &[name])?)?;
        exchange(&server.join(name), |staged| symlink(memory_path(paths).join(name), staged))?;
    }
    Ok(())
}

fn unseal(paths: &Paths) -> io::Result<()> {
    let server = paths.cluster().join("server");
    for name in PROTECTED.into_iter().filter(|name| server.join(name).is_symlink()) {
        let staging = server.join(".unsealed");
        write(&staging, &read(&server, &[name])?)?;
        exchange(&server.join(name), |staged| fs::rename(staging.join(name), staged))?;
        remove_tree(&staging)?;
    }
    fs::remove_file(sealed_path(paths))?;
    forget_keys(paths);
    Ok(())
}

/// Replaces a file or directory in one step, since the server may read it at any time.
fn exchange(path: &Path, create: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
    let staged = path.with_extension("staged");
    remove_tree(&staged)?;
    create(&staged)?;
    renameat_with(CWD, &staged, CWD, path, RenameFlags::EXCHANGE)?;
    remove_tree(&staged)?;
    sync_directory(path.parent().unwrap_or(path)).map_err(io::Error::other)
}

/// Decrypts the sealed file. Returns `None` if the key is wrong.
fn open(paths: &Paths, key: &LessSafeKey) -> io::Result<Option<Files>> {
    let sealed = fs::read(sealed_path(paths))?;
    let parts = sealed.strip_prefix(MAGIC).and_then(<[u8]>::split_first_chunk::<NONCE_LEN>);
    let (nonce, content) =
        parts.ok_or_else(|| io::Error::other("the sealed file needs a newer isopod"))?;
    let mut content = content.to_vec();
    let plain =
        key.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(MAGIC), &mut content);
    Ok(plain.ok().map(|plain| serde_json::from_slice(plain)).transpose()?)
}

fn read(root: &Path, names: &[&str]) -> io::Result<Files> {
    let mut files = Files::new();
    let mut pending = Vec::from_iter(names.iter().map(PathBuf::from));
    while let Some(name) = pending.pop() {
        let path = root.join(&name);
        if path.is_dir() {
            pending.extend(fs::read_dir(path)?.flatten().map(|entry| name.join(entry.file_name())));
        } else if path.exists() {
            files.insert(name, fs::read(path)?);
        }
    }
    Ok(files)
}

fn write(root: &Path, files: &Files) -> io::Result<()> {
    for (name, content) in files {
        let path = root.join(name);
        fs::DirBuilder::new().recursive(true).mode(0o700).create(path.parent().unwrap_or(root))?;
        replace(&path, content, 0o600).map_err(io::Error::other)?;
    }
    Ok(())
}

fn write_to_memory(paths: &Paths, files: &Files) -> io::Result<()> {
    let directory = memory_path(paths);
    fs::create_dir_all(&directory)?;
    if rustix::fs::statfs(&directory)?.f_type != TMPFS_MAGIC as rustix::fs::FsWord {
        rustix::mount::mount("tmpfs", &directory, "tmpfs", MountFlags::NODEV, c"mode=700")?;
    }
    write(&directory, files)
}

fn parse_key(text: &str) -> Option<LessSafeKey> {
    let bytes = STANDARD_NO_PAD.decode(text.trim().strip_prefix(KEY_PREFIX)?).ok()?;
    UnboundKey::new(&AES_256_GCM, &bytes).ok().map(LessSafeKey::new)
}

fn sealed_path(paths: &Paths) -> PathBuf {
    paths.state().join("sealed-keys")
}

fn memory_path(paths: &Paths) -> PathBuf {
    paths.runtime().join("keys")
}
