//! Lists and reads the files of a volume or a claim on this machine.
//!
//! The page names a volume, never a directory of the host. A container controls the volume's
//! contents, so its links are resolved within the volume, and only regular files are opened.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use http::{HeaderMap, Method};
use isopod_http::encode;
use isopod_sys::rooted::openat2;
use rustix::fs::{Mode, OFlags, ResolveFlags};
use serde::{Deserialize, Serialize};

use crate::reply::{self, Failure, Response};
use crate::server::Dashboard;

const ENTRIES_MAX: usize = 10_000;
/// The size of one piece of a download. A shorter piece is the last.
const PIECE_BYTES: u64 = 8 << 20;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Query {
    volume: Volume,
    path: String,
    /// The start of a piece of a file. Without it, a directory is listed.
    offset: Option<u64>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
enum Volume {
    Engine(String),
    /// A PersistentVolume.
    Cluster(String),
}

#[derive(Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum Kind {
    Directory,
    File,
    Link,
    Special,
}

#[derive(Debug, Serialize)]
struct Entry {
    name: String,
    kind: Kind,
    size: u64,
    /// Seconds since the epoch.
    modified: i64,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Listing {
    entries: Vec<Entry>,
    is_truncated: bool,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct PersistentVolume {
    spec: Sources,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Sources {
    host_path: Option<Source>,
    local: Option<Source>,
}

#[derive(Deserialize)]
struct Source {
    path: PathBuf,
}

pub(crate) async fn read(dashboard: &Dashboard, query: Query) -> Result<Response, Failure> {
    let root = match &query.volume {
        Volume::Engine(name) => engine_directory(dashboard, name).await?,
        Volume::Cluster(name) => cluster_directory(dashboard, name).await?,
    };
    let Query { path, offset, .. } = query;
    let reading = tokio::task::spawn_blocking(move || {
        let result = match offset {
            Some(offset) => piece(&root, &path, offset).map(|bytes| reply::opaque(bytes.into())),
            None => list(&root, &path).map(|listing| reply::json(&listing)),
        };
        result.map_err(|error| Failure::refused(format!("cannot read /{path}: {error}")))
    });
    reading.await.map_err(|error| Failure::unavailable(&error))?
}

async fn engine_directory(dashboard: &Dashboard, name: &str) -> Result<PathBuf, Failure> {
    let info = dashboard.engine.0.info().await?;
    if !is_this_machine(&info.id, &info.name, Path::new(&info.docker_root_dir)) {
        return Err(Failure::refused(format!(
            "the files of {name} are on the engine's machine, {}: run the dashboard there",
            info.name
        )));
    }

    let volume = dashboard.engine.0.volumes().inspect(name).await?;
    let directory = PathBuf::from(volume.mountpoint);

    // A volume with these options is mounted only while a container uses it. At other times its
    // empty mount point would look like lost data.
    let needs_mount = ["type", "device"].iter().any(|option| volume.options.contains_key(*option));
    if needs_mount && is_empty_and_unmounted(&directory) {
        return Err(Failure::refused(format!(
            "{name} is empty, or mounted only while a container uses it"
        )));
    }
    Ok(directory)
}

/// Returns whether a directory is empty and on its parent's device. An unreadable one gives
/// `false`, and the listing that follows reports the error.
fn is_empty_and_unmounted(directory: &Path) -> bool {
    let device = |path: Option<&Path>| path?.metadata().ok().map(|metadata| metadata.dev());
    let is_empty = fs::read_dir(directory).is_ok_and(|mut entries| entries.next().is_none());
    is_empty && device(Some(directory)) == device(directory.parent())
}

/// Returns whether the engine runs on this machine. Its socket may be forwarded from elsewhere.
fn is_this_machine(engine_id: &str, host_name: &str, data_root: &Path) -> bool {
    match fs::read_to_string(data_root.join("engine-id")) {
        Ok(id) => id.trim() == engine_id,
        // Only root may read the file, and dockerd has it since version 23.
        Err(_) => rustix::system::uname().nodename().to_string_lossy() == host_name,
    }
}

async fn cluster_directory(dashboard: &Dashboard, name: &str) -> Result<PathBuf, Failure> {
    let path = format!("/api/v1/persistentvolumes/{}", encode(name));
    let response =
        dashboard.cluster.send(Method::GET, &path, HeaderMap::new(), Bytes::new()).await?;
    let volume: PersistentVolume = serde_json::from_slice(&response.into_body().bytes().await?)
        .map_err(Failure::bad_request)?;

    // A provisioned directory bears the volume's unique name. Any other path may exist here too,
    // with other contents than on the volume's node. The refusal below covers both a missing
    // directory and a forbidden one, so `exists` need not tell them apart.
    let is_provisioned_here = |path: &PathBuf| {
        let is_plain = path.components().all(|part| part != std::path::Component::ParentDir);
        is_plain
            && name.starts_with("pvc-")
            && path.to_string_lossy().contains(name)
            && path.exists()
    };
    let directory = volume.spec.local.or(volume.spec.host_path).map(|source| source.path);
    directory.filter(is_provisioned_here).ok_or_else(|| {
        Failure::refused(format!(
            "{name} is not a provisioned volume that you may read on this machine: use `isopod kubectl cp`"
        ))
    })
}

/// Resolves `path` within `root` to an `O_PATH` handle. Also returns the handle's path in `/proc`,
/// which names the same file while the handle is open, whatever the container renames.
fn locate(root: &Path, path: &str) -> io::Result<(OwnedFd, PathBuf)> {
    let flags = OFlags::PATH | OFlags::CLOEXEC;
    let root = rustix::fs::open(root, flags, Mode::empty())?;
    let resolve = ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS;
    let handle = openat2(root, format!("/{path}"), flags, Mode::empty(), resolve)?;
    let pinned = PathBuf::from(format!("/proc/self/fd/{}", handle.as_raw_fd()));
    Ok((handle, pinned))
}

fn list(root: &Path, path: &str) -> io::Result<Listing> {
    let (_handle, directory) = locate(root, path)?;
    let mut all = fs::read_dir(directory)?;
    let mut listing = Listing { entries: Vec::new(), is_truncated: false };
    for entry in all.by_ref().take(ENTRIES_MAX) {
        match entry.and_then(|entry| describe(&entry)) {
            Ok(entry) => listing.entries.push(entry),
            // The container has deleted it meanwhile.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            // The other entries are still useful, but the page must know that some are missing.
            Err(_) => listing.is_truncated = true,
        }
    }
    listing.is_truncated |= all.next().is_some();
    Ok(listing)
}

fn describe(entry: &fs::DirEntry) -> io::Result<Entry> {
    let metadata = entry.metadata()?;
    let kind = match metadata.file_type() {
        kind if kind.is_dir() => Kind::Directory,
        kind if kind.is_file() => Kind::File,
        kind if kind.is_symlink() => Kind::Link,
        _ => Kind::Special,
    };
    let name = entry.file_name().to_string_lossy().into_owned();
    Ok(Entry { name, kind, size: metadata.len(), modified: metadata.mtime() })
}

fn piece(root: &Path, path: &str, offset: u64) -> io::Result<Vec<u8>> {
    let (_handle, pinned) = locate(root, path)?;
    if !pinned.metadata()?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    let mut file = File::open(pinned)?;
    file.seek(SeekFrom::Start(offset))?;
    let mut bytes = Vec::new();
    file.take(PIECE_BYTES).read_to_end(&mut bytes)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn the_volumes_of_a_forwarded_engine_are_not_read_here() -> io::Result<()> {
        let root = tempfile::tempdir()?;
        let own = rustix::system::uname().nodename().to_string_lossy().into_owned();
        assert!(is_this_machine("a", &own, root.path()));
        assert!(!is_this_machine("a", "elsewhere.test", root.path()));

        fs::write(root.path().join("engine-id"), "a")?;
        assert!(is_this_machine("a", "renamed.test", root.path()));
        assert!(!is_this_machine("b", &own, root.path()));
        Ok(())
    }

    #[test]
    fn nothing_leads_out_of_a_volume() -> io::Result<()> {
        let top = tempfile::tempdir()?;
        let root = top.path().join("volume");
        fs::create_dir(&root)?;
        fs::write(top.path().join("outside"), "host")?;
        fs::write(root.join("inside"), "data")?;
        symlink(top.path().join("outside"), root.join("absolute"))?;
        symlink("../outside", root.join("relative"))?;
        symlink("/inside", root.join("own"))?;
        rustix::fs::mkfifoat(rustix::fs::CWD, root.join("pipe"), Mode::RUSR)?;

        assert_eq!(piece(&root, "own", 1)?, b"ata");
        for path in ["absolute", "relative", "../outside", "pipe", ""] {
            assert!(piece(&root, path, 0).is_err(), "{path}");
        }
        assert_eq!(list(&root, "..")?.entries.len(), 5);
        assert!(list(&root, "pipe").is_err());
        Ok(())
    }
}
