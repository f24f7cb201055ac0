//! restic's locks: encrypted files in `locks/`, which keep a prune from running beside a backup.
//!
//! `rustic_core` neither takes nor reads them. The protocol is in restic's `doc/design.rst`: look
//! for conflicts, write a lock, wait, and look again.

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use isopod_base::Digest;
use isopod_base::lock;
use isopod_base::times::Timestamp;
use rustic_core::repofile::MasterKey;
use rustix::process::{Pid, test_kill_process};
use serde::{Deserialize, Serialize};

use crate::backend::{Backend, id_of};
use crate::cipher::Cipher;
use crate::{Error, Result};

/// Others ignore a lock of this age.
const STALE_SECONDS: i64 = 30 * 60;
/// Its holder stops trusting it earlier, which leaves room for clocks that differ.
const TRUSTED_SECONDS: i64 = 20 * 60;
const REFRESH_INTERVAL: Duration = Duration::from_secs(5 * 60);
/// The time for a rival's lock to show in a listing.
const SETTLE_TIME: Duration = Duration::from_millis(if cfg!(test) { 0 } else { 200 });
/// The first byte of a file that is compressed with zstd.
const COMPRESSED: u8 = 2;
const MAX_RECORD_BYTES: usize = 1 << 20;

/// The kind of a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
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

/// The time until which a lock can be trusted. It follows the wall clock, which counts a suspend.
#[derive(Clone, Default)]
pub(crate) struct Lease(Arc<AtomicI64>);

struct Holder {
    backend: Arc<Backend>,
    cipher: Cipher,
    access: Access,
    path: Mutex<String>,
    lease: Lease,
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
    /// Not in restic's locks. A process ID means nothing in another namespace.
    pid_namespace: Option<u64>,
}

impl Lease {
    pub(crate) fn is_valid(&self) -> bool {
        Timestamp::now().seconds() < self.0.load(Ordering::Relaxed)
    }
}

impl Lock {
    pub(crate) fn acquire(backend: Arc<Backend>, key: &MasterKey, access: Access) -> Result<Self> {
        let cipher = Cipher::new(key);
        let holder =
            Holder { backend, cipher, access, path: Mutex::default(), lease: Lease::default() };

        holder.refuse_conflicts()?;
        holder.write()?;
        let mut lock = Self { holder: Arc::new(holder), refresher: None };
        std::thread::sleep(SETTLE_TIME);
        lock.holder.refuse_conflicts()?;

        let (stop, stopped) = mpsc::channel();
        let holder = lock.holder.clone();
        let refresher = std::thread::spawn(move || {
            while stopped.recv_timeout(REFRESH_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                // After a failure the lease runs on, until a later attempt works or it ends.
                holder.verify().and_then(|()| holder.write()).ok();
            }
        });
        lock.refresher = Some((stop, refresher));
        Ok(lock)
    }

    pub(crate) fn access(&self) -> Access {
        self.holder.access
    }

    pub(crate) fn lease(&self) -> Lease {
        self.holder.lease.clone()
    }

    /// Fails unless the lock has been held without a break.
    pub(crate) fn verify(&self) -> Result<()> {
        self.holder.verify()
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        if let Some((stop, refresher)) = self.refresher.take() {
            drop(stop);
            refresher.join().ok();
        }
        // A lock that cannot be removed becomes stale.
        self.holder.backend.store.remove(&lock(&self.holder.path)).ok();
    }
}

impl Holder {
    /// Writes a lock with the current time, and then removes the previous one.
    fn write(&self) -> Result<()> {
        let now = Timestamp::now();
        let record = Record::own(now, self.access);
        let json = serde_json::to_vec(&record).expect("a record has only plain fields");
        let content = self.cipher.encrypt(&json);

        let path = format!("locks/{}", Digest::sha256(&content).hex());
        let mut current = lock(&self.path);
        let written = self.backend.store.write(&path, &[content.into()]);
        written.map_err(self.backend.storage_error("write", &path))?;
        self.lease.0.store(now.seconds() + TRUSTED_SECONDS, Ordering::Relaxed);

        let previous = std::mem::replace(&mut *current, path);
        if !previous.is_empty() {
            self.backend.store.remove(&previous).ok();
        }
        Ok(())
    }

    fn verify(&self) -> Result<()> {
        let path = lock(&self.path);
        if self.read(&path)?.is_none() {
            self.lease.0.store(0, Ordering::Relaxed);
        }
        if self.lease.is_valid() { Ok(()) } else { Err(Error::LockLost) }
    }

    /// Fails if a live lock conflicts with this one. Stale locks are removed.
    fn refuse_conflicts(&self) -> Result<()> {
        let store = &self.backend.store;
        let own = Record::own(Timestamp::now(), self.access);
        let own_path = lock(&self.path).clone();

        // A lock that vanishes may have been refreshed under a name that the listing lacks.
        'listing: for _ in 0..100 {
            let files = store.list("locks").map_err(self.backend.storage_error("list", "locks"))?;
            // restic ignores an empty file too, which an interrupted upload can leave.
            let is_other = |(path, size): &(String, u64)| {
                *path != own_path && *size > 0 && id_of(path).is_some()
            };
            for (path, _) in files.into_iter().filter(is_other) {
                let Some(other) = self.read(&path)? else { continue 'listing };
                if other.is_stale(&own) {
                    store.remove(&path).ok();
                } else if other.exclusive || own.exclusive {
                    let Record { pid, hostname, time, .. } = other;
                    return Err(Error::Locked(format!("process {pid} on {hostname} ({time})")));
                }
            }
            return Ok(());
        }
        Err(Error::Locked("processes whose locks keep changing".into()))
    }

    fn read(&self, path: &str) -> Result<Option<Record>> {
        let content = match self.backend.store.read(path, None) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            content => content.map_err(self.backend.storage_error("read", path))?,
        };
        let decode = || {
            let plain = self.cipher.decrypt(&content)?;
            let json = match plain.split_first()? {
                (&COMPRESSED, packed) => zstd::bulk::decompress(packed, MAX_RECORD_BYTES).ok()?,
                _ => plain,
            };
            serde_json::from_slice(&json).ok()
        };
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
            pid_namespace: std::fs::metadata("/proc/self/ns/pid").ok().map(|file| file.ino()),
        }
    }

    /// Returns whether the holder is gone, as seen by the process that has the record `own`.
    fn is_stale(&self, own: &Self) -> bool {
        let seconds = |record: &Self| Timestamp::parse(&record.time).map(Timestamp::seconds).ok();
        if seconds(self).zip(seconds(own)).is_some_and(|(then, now)| now - then > STALE_SECONDS) {
            return true;
        }

        let is_neighbour = self.hostname == own.hostname
            && self.pid_namespace.is_none_or(|namespace| Some(namespace) == own.pid_namespace);
        let pid = Pid::from_raw(self.pid.max(0)).filter(|_| is_neighbour);
        pid.is_some_and(|pid| test_kill_process(pid) == Err(rustix::io::Errno::SRCH))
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
            (Record { pid_namespace: None, ..dead() }, true),
            (Record { pid_namespace: Some(1), ..dead() }, false),
            (Record { hostname: "elsewhere.invalid".into(), ..dead() }, false),
            (Record { time: "unreadable".into(), ..other(0) }, false),
            (Record { pid: -1, ..other(99) }, false),
        ] {
            assert_eq!(record.is_stale(&own), is_stale, "{record:?}");
        }
    }
}
