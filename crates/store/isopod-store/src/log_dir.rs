//! A write-ahead log in a directory of its own (`--wal-dir`).
//!
//! A member that started with an empty or a foreign log would lose acknowledged writes and forget
//! its votes. So both directories hold the same random id, and a member opens only with its own log:
//!
//! ```text
//! DATA/wal-dir     "isowald1\n" ID "\n" PATH
//! WAL/wal-owner    "isowald1\n" ID "\n"
//! ```
//!
//! The owner file is durable first, then the pointer, and only then is the log written.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use crate::config::StoreConfig;
use crate::disk::Disk;
use crate::error::OpenError;
use crate::format::refuse_newer;

const MAGIC: &[u8; 8] = b"isowald1";
const POINTER: &str = "wal-dir";
const OWNER: &str = "wal-owner";
const MAX_FILE_BYTES: u64 = 8 << 10;

/// The content of either file.
struct Record {
    id: Vec<u8>,
    path: PathBuf,
}

/// Returns whether the data directory points to a log elsewhere.
pub(crate) fn is_separate(config: &StoreConfig) -> bool {
    config.disk.open(&config.data_dir.join(POINTER)).is_ok()
}

/// Returns whether the directory that the data directory points to holds segments.
pub(crate) fn has_log(config: &StoreConfig) -> bool {
    let pointer = read(config.disk.as_ref(), &config.data_dir, POINTER).ok().flatten();
    pointer
        .and_then(|pointer| config.disk.list(&pointer.path).ok())
        .is_some_and(|names| has_segments(&names))
}

fn has_segments(names: &[String]) -> bool {
    names.iter().any(|name| name.starts_with("log-"))
}

/// Returns the directory of the log: `wanted`, else the recorded one, else the data directory.
pub(crate) fn resolve(config: &StoreConfig, wanted: Option<&Path>) -> Result<PathBuf, OpenError> {
    let disk = config.disk.as_ref();
    let data_dir = &config.data_dir;
    let Some(pointer) = read(disk, data_dir, POINTER)? else {
        return match wanted {
            Some(dir) if !is_same(dir, data_dir) => claim(config, dir).map(|()| dir.to_owned()),
            _ => Ok(data_dir.clone()),
        };
    };

    let dir = wanted.unwrap_or(&pointer.path);
    if read(disk, dir, OWNER)?.is_none_or(|owner| owner.id != pointer.id) {
        return Err(refuse(format!(
            "{} does not hold this member's write-ahead log, which was last in {}: mount its disk, \
             or name the directory that it was moved to",
            dir.display(),
            pointer.path.display()
        )));
    }
    // The operator has moved the directory.
    if absolute(dir) != pointer.path {
        write(disk, data_dir, POINTER, &Record { id: pointer.id, path: absolute(dir) })?;
    }
    Ok(dir.to_owned())
}

/// Makes `dir` the member's log directory. A log that the operator moved there is adopted.
fn claim(config: &StoreConfig, dir: &Path) -> Result<(), OpenError> {
    let disk = config.disk.as_ref();
    let data_dir = &config.data_dir;
    let to = dir.display();
    let from = data_dir.display();
    if has_segments(&disk.list(data_dir).map_err(failed(data_dir))?) {
        return Err(refuse(format!(
            "this member's write-ahead log is in {from}: with the member stopped, move the files \
             log-* (and unsynced, if it exists) from there to {to}, or leave the flag out"
        )));
    }

    disk.create_dir(dir).map_err(failed(dir))?;
    let names = disk.list(dir).map_err(failed(dir))?;
    let is_owned = names.iter().any(|name| name == OWNER);
    let is_etcds = names.iter().any(|name| name.ends_with(".wal"));
    if is_etcds || (has_segments(&names) && (is_owned || !config.has_begun())) {
        return Err(refuse(format!(
            "{to} holds the write-ahead log of another member or of etcd: use an empty directory"
        )));
    }

    let id = isopod_base::hex::encode(isopod_base::id::random_bytes::<16>());
    write(disk, dir, OWNER, &Record { id: id.clone().into(), path: PathBuf::new() })?;
    write(disk, data_dir, POINTER, &Record { id: id.into(), path: absolute(dir) })
}

fn read(disk: &dyn Disk, dir: &Path, name: &str) -> Result<Option<Record>, OpenError> {
    let path = dir.join(name);
    let file = match disk.open(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        file => file.map_err(failed(&path))?,
    };
    let mut bytes = vec![0; file.size_bytes().map_err(failed(&path))?.min(MAX_FILE_BYTES) as usize];
    file.read_at(&mut bytes, 0)
        .and_then(|()| refuse_newer(&bytes, MAGIC))
        .map_err(failed(&path))?;

    match bytes.splitn(3, |byte| *byte == b'\n').collect::<Vec<_>>()[..] {
        [magic, id, target] if magic == MAGIC => {
            Ok(Some(Record { id: id.to_vec(), path: OsStr::from_bytes(target).into() }))
        }
        _ => Err(refuse(format!("{} is damaged", path.display()))),
    }
}

fn write(disk: &dyn Disk, dir: &Path, name: &str, record: &Record) -> Result<(), OpenError> {
    let bytes = [&MAGIC[..], &record.id, record.path.as_os_str().as_bytes()].join(&b'\n');
    let unfinished = dir.join(format!("{name}.new"));
    let replace = || {
        let file = disk.create(&unfinished)?;
        file.write_at(&bytes, 0)?;
        file.sync()?;
        disk.rename(&unfinished, &dir.join(name))?;
        disk.sync_dir(dir)
    };
    replace().map_err(failed(dir))
}

fn absolute(dir: &Path) -> PathBuf {
    std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned())
}

fn is_same(one: &Path, other: &Path) -> bool {
    one == other || matches!((one.canonicalize(), other.canonicalize()), (Ok(a), Ok(b)) if a == b)
}

fn failed(dir: &Path) -> impl Fn(io::Error) -> OpenError {
    move |source| OpenError::Folder { dir: dir.to_owned(), source }
}

fn refuse(reason: String) -> OpenError {
    OpenError::Setting { name: "wal-dir", reason }
}
