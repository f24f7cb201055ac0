//! restic's locks: encrypted files in `locks/`, which keep a prune from running beside a backup.
//!
//! The protocol is in restic's `doc/design.rst`: look for conflicts, write a lock, wait, and look
//! again. Every change to a repository goes through a lock's [`Guard`].

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use bytes::Bytes;
use isopod_base::Digest;
use isopod_base::lock;
use isopod_base::times::Timestamp;
use rustic_core::{FileType, Id};
use rustix::process::{Pid, test_kill_process};
use serde::{Deserialize, Serialize};

use crate::backend::{id_of, path_of};
use crate::files::Files;
use crate::format::hash;
use crate::lock_notes::LockNotes;
use crate::{Error, Result};

/// The age at which other processes ignore a lock.
const STALE_SECONDS: i64 = 30 * 60;
/// The age at which a holder stops trusting its own lock. The margin allows for clock skew.
const TRUSTED_SECONDS: i64 = 20 * 60;
const REFRESH_INTERVAL: Duration = Duration::from_secs(5 * 60);
/// The time for a rival's lock to show in a listing.
const SETTLE_TIME: Duration = Duration::from_millis(if cfg!(test) { 0 } else { 200 });
/// The number of listings after which a search for conflicts gives up, if locks keep vanishing
/// or our own does not show.
const MAX_LISTINGS: u32 = 100;
const BOOT_ID_FILE: &str = "/proc/sys/kernel/random/boot_id";

/// The kind of a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// For reading and adding, beside others who do so.
    Shared,
    /// For removing, alone.
    Exclusive,
}

/// A lock on a repository. It is refreshed in the background, and released when dropped.
pub struct Lock {
    holder: Arc<Holder>,
    refresher: Option<(Sender<()>, JoinHandle<()>)>,
}

/// The right to change a repository, for as long as its lock holds.
#[derive(Clone)]
pub(crate) struct Guard(Arc<Holder>);

struct Holder {
    files: Files,
    access: Access,
    /// The path of the current lock file. It is empty until the first one is written.
    path: Mutex<String>,
    notes: Option<LockNotes>,
    /// The local file whose `flock` shows that the lock at `path` is held: see [`LockNotes`].
    note: Mutex<Option<File>>,
    /// The second until which the lock can be trusted, by the wall clock, which counts a suspend.
    trusted_until: AtomicI64,
    /// The error of the last refresh, if that failed.
    refresh_error: Mutex<Option<Error>>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Record {
    time: String,
    exclusive: bool,
    hostname: String,
    username: String,
    pid: i32,
    uid: u32,
    gid: u32,
    /// Not in restic's locks. A process ID means something only in one namespace of one kernel.
    pid_namespace: Option<u64>,
    boot_id: Option<String>,
}

impl Lock {
    pub(crate) fn acquire(files: Files, access: Access, notes: Option<LockNotes>) -> Result<Self> {
        let holder = Holder {
            files,
            access,
            path: Mutex::default(),
            notes,
            note: Mutex::default(),
            trusted_until: 0.into(),
            refresh_error: Mutex::default(),
        };

        holder.refuse_conflicts()?;
        holder.write()?;
        let mut lock = Self { holder: Arc::new(holder), refresher: None };
        std::thread::sleep(SETTLE_TIME);
        lock.holder.refuse_conflicts()?;

        let (stop, stopped) = mpsc::channel();
        let holder = lock.holder.clone();
        let refresher = std::thread::spawn(move || {
            while stopped.recv_timeout(REFRESH_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                holder.refresh();
            }
        });
        lock.refresher = Some((stop, refresher));
        Ok(lock)
    }

    pub(crate) fn access(&self) -> Access {
        self.holder.access
    }

    pub(crate) fn guard(&self) -> Guard {
        Guard(self.holder.clone())
    }
}

impl Guard {
    pub(crate) fn files(&self) -> &Files {
        &self.0.files
    }

    /// Fails unless the lock has been held without a break.
    pub(crate) fn verify(&self) -> Result<()> {
        self.0.verify()
    }

    pub(crate) fn write(&self, kind: FileType, id: &Id, content: Bytes) -> Result<()> {
        self.0.check_trust()?;
        let path = path_of(kind, id);
        self.files().store.write(&path, &[content]).map_err(self.files().error("write", &path))
    }

    /// Writes an index or a snapshot. Those name other files, which a prune may have deleted if the
    /// lock was lost, so the lock is read back first.
    pub(crate) fn write_json(&self, kind: FileType, value: &impl Serialize) -> Result<Id> {
        let content = Bytes::from(self.files().codec.encode_json(value));
        let id = hash(&content);
        self.verify()?;
        self.write(kind, &id, content.clone())?;

        if let Some(cache) = &self.files().cache {
            cache.write(kind, &id, &content);
        }
        Ok(id)
    }

    pub(crate) fn remove(&self, kind: FileType, id: &Id) -> Result<()> {
        self.0.check_trust()?;
        let path = path_of(kind, id);
        self.files().store.remove(&path).map_err(self.files().error("remove", &path))
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        if let Some((stop, refresher)) = self.refresher.take() {
            drop(stop);
            // The lock is removed even if the refresher has panicked.
            refresher.join().ok();
        }
        // A lock that cannot be removed becomes stale.
        self.holder.remove(&lock(&self.holder.path));
        lock(&self.holder.note).take();
    }
}

impl Holder {
    /// Renews the lock. A failed refresh is tried again, and if none succeeds before `trusted_until`,
    /// the next change to the repository fails with its error.
    fn refresh(&self) {
        let refreshed = self.verify().and_then(|()| self.write());
        *lock(&self.refresh_error) = refreshed.err();
    }

    /// Writes a lock with the current time, and then removes the previous one.
    fn write(&self) -> Result<()> {
        let now = Timestamp::now();
        let record = Record::own(now, self.access);
        let content = self.files.codec.encode_json(&record);

        let path = format!("locks/{}", Digest::sha256(&content).hex());
        let mut current = lock(&self.path);
        let note = self.notes.as_ref().and_then(|notes| notes.add(&path));
        let written = self.files.store.write(&path, &[content.into()]);
        written.map_err(self.files.error("write", &path))?;
        self.trusted_until.store(now.seconds() + TRUSTED_SECONDS, Ordering::Relaxed);

        let previous = std::mem::replace(&mut *current, path);
        if !previous.is_empty() {
            // The new lock is in place, and an old one that stays becomes stale.
            self.remove(&previous);
        }
        *lock(&self.note) = note;
        Ok(())
    }

    /// Removes a lock and its note. If the removal fails, the note stays, so that the next process
    /// on this machine recognizes the lock as abandoned.
    fn remove(&self, path: &str) {
        let is_removed = self.files.store.remove(path).is_ok();
        if is_removed && let Some(notes) = &self.notes {
            notes.remove(path);
        }
    }

    /// Reads the lock back, and fails if it has been removed or is too old to trust.
    fn verify(&self) -> Result<()> {
        let path = lock(&self.path);
        if self.read(&path)?.is_none() {
            self.trusted_until.store(0, Ordering::Relaxed);
        }
        self.check_trust()
    }

    fn check_trust(&self) -> Result<()> {
        let is_trusted = Timestamp::now().seconds() < self.trusted_until.load(Ordering::Relaxed);
        if is_trusted {
            return Ok(());
        }
        Err(lock(&self.refresh_error).take().unwrap_or(Error::LockLost))
    }

    /// Fails if a live lock conflicts with this one. Stale locks are removed.
    fn refuse_conflicts(&self) -> Result<()> {
        let own = Record::own(Timestamp::now(), self.access);
        let own_path = lock(&self.path).clone();

        'listing: for _ in 0..MAX_LISTINGS {
            let files = self.list_including(&own_path)?;
            // restic ignores an empty file too, which an interrupted upload can leave.
            let is_other = |(path, size): &(String, u64)| {
                *path != own_path && *size > 0 && id_of(path).is_some()
            };
            for (path, _) in files.into_iter().filter(is_other) {
                // A lock that has vanished may have been refreshed under a name that this listing
                // lacks, so the search starts again.
                let Some(other) = self.read(&path)? else { continue 'listing };

                let is_abandoned = self.notes.as_ref().is_some_and(|it| it.is_abandoned(&path));
                if is_abandoned || other.is_stale(&own) {
                    // A stale lock is ignored whether or not it can be removed.
                    self.remove(&path);
                } else if other.exclusive || own.exclusive {
                    let Record { pid, hostname, time, .. } = other;
                    return Err(Error::Locked(format!("process {pid} on {hostname} ({time})")));
                }
            }
            return Ok(());
        }
        Err(Error::Locked("processes whose locks keep changing".into()))
    }

    /// Lists the locks. A listing that lacks our own, once that is written, may lack a rival's too.
    fn list_including(&self, own_path: &str) -> Result<Vec<(String, u64)>> {
        let failed = || self.files.error("list", "locks");
        for _ in 0..MAX_LISTINGS {
            let files = self.files.store.list("locks").map_err(failed())?;
            if own_path.is_empty() || files.iter().any(|(path, _)| path == own_path) {
                return Ok(files);
            }
            std::thread::sleep(SETTLE_TIME);
        }
        Err(failed()(io::Error::other("the storage does not list the lock that was just written")))
    }

    fn read(&self, path: &str) -> Result<Option<Record>> {
        let content = match self.files.store.read(path, None) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            content => content.map_err(self.files.error("read", path))?,
        };
        let decode = || serde_json::from_slice(&self.files.codec.decode_json(&content)?).ok();
        decode().map(Some).ok_or_else(|| {
            Error::Format(format!(
                "the repository's {path} is damaged; delete it if nothing else uses the repository"
            ))
        })
    }
}

impl Record {
    fn own(now: Timestamp, access: Access) -> Self {
        Self {
            time: now.rfc3339(),
            exclusive: access == Access::Exclusive,
            hostname: rustix::system::uname().nodename().to_string_lossy().into_owned(),
            username: std::env::var("USER").unwrap_or_default(),
            pid: std::process::id().cast_signed(),
            uid: rustix::process::getuid().as_raw(),
            gid: rustix::process::getgid().as_raw(),
            // Without these two, the lock becomes stale only with age.
            pid_namespace: std::fs::metadata("/proc/self/ns/pid").ok().map(|file| file.ino()),
            boot_id: std::fs::read_to_string(BOOT_ID_FILE).ok().map(|id| id.trim().to_owned()),
        }
    }

    /// Returns whether the holder is gone, as seen by the process that has the record `own`.
    fn is_stale(&self, own: &Self) -> bool {
        // A time that cannot be parsed proves no age, so such a lock is respected.
        let seconds = |record: &Self| Timestamp::parse(&record.time).map(Timestamp::seconds).ok();
        if let (Some(then), Some(now)) = (seconds(self), seconds(own))
            && now - then > STALE_SECONDS
        {
            return true;
        }

        // A host's name proves nothing: containers and other machines may share it.
        let is_neighbour = self.hostname == own.hostname
            && own.boot_id.is_some()
            && self.boot_id == own.boot_id
            && own.pid_namespace.is_some()
            && self.pid_namespace == own.pid_namespace;
        let has_ended = |pid: Pid| test_kill_process(pid) == Err(rustix::io::Errno::SRCH);
        is_neighbour && Pid::from_raw(self.pid.max(0)).is_some_and(has_ended)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stale_locks() {
        let at = |minutes: i128| Timestamp::from_nanos(minutes * 60_000_000_000);
        let own = Record::own(at(100), Access::Shared);
        let other = |minutes| Record::own(at(minutes), Access::Exclusive);
        // No process has this ID: the kernel's limit is 2^22.
        let dead = || Record { pid: i32::MAX, ..other(99) };

        for (record, is_stale) in [
            (other(71), false),
            (other(69), true),
            (other(200), false),
            (dead(), true),
            (Record { pid_namespace: None, boot_id: None, ..dead() }, false),
            (Record { boot_id: None, ..dead() }, false),
            (Record { boot_id: Some("another machine".into()), ..dead() }, false),
            (Record { pid_namespace: Some(1), ..dead() }, false),
            (Record { hostname: "elsewhere.invalid".into(), ..dead() }, false),
            (Record { time: "unreadable".into(), ..other(0) }, false),
            (Record { pid: -1, ..other(99) }, false),
        ] {
            assert_eq!(record.is_stale(&own), is_stale, "{record:?}");
        }
    }
}
