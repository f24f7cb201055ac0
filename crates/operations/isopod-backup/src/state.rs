//! This machine's record of its backups, in `DATA-ROOT/backup`. `isopod status` reads it.
//!
//! The directory has two locks. A backup or restore command holds the *command lock* for as long as
//! it runs. The *turn* is the right to pause containers, replace data or run a trial restore. A
//! command gives up its turn while it waits for a release, which may need the turn for its own backup.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::ErrorKind;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use isopod_base::times::Timestamp;
use isopod_base::{files, user_places};
use isopod_client::Endpoint;
use serde::{Deserialize, Serialize};

use crate::output::{note, warn};
use crate::settings::variable;

const VERSION: u32 = 1;
const PREDECESSOR_FILE: &str = "restored-from";
const COMMAND_LOCK_FILE: &str = "command";
const TURN_LOCK_FILE: &str = "lock";
const RESTORE_MARK: &str = "restoring";
/// The part that stands for a whole backup.
pub(crate) const EVERYTHING: &str = "everything";
const BUSY: &str = "another backup or restore is running on this machine";
const SYSTEM_SOCKET: &str = "/run/isopod.sock";
/// The mode that the engine gives a data root, and does not correct in one that exists.
const DATA_ROOT_MODE: u32 = 0o710;
const TURN_LIMIT: Duration = Duration::from_secs(120);
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The state directory, locked against other backups and restores on this machine.
pub(crate) struct State {
    directory: PathBuf,
    /// The command lock. A backup or restore that is part of a release takes only the turn.
    _lock: Option<File>,
    /// The locked file that gives this process the turn.
    turn: File,
}

/// `status.json`.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Status {
    version: u32,
    repository: String,
    last_success: Option<Success>,
    /// The latest attempt, if it failed.
    last_failure: Option<Failure>,
    /// The attempt that is running, or that was killed.
    running: Option<Running>,
    last_verification: Option<Verification>,
    /// The age at which the last success is late, or 0 for never.
    max_age_seconds: Option<u64>,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    unsaved: BTreeSet<Unsaved>,
}

/// The data that the last backup has found outside the volumes of a service.
#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Unsaved {
    pub(crate) project: String,
    pub(crate) service: String,
    pub(crate) message: String,
}

#[derive(Serialize, Deserialize)]
struct Verification {
    time: Timestamp,
    passed: bool,
    /// The projects that have passed, or the cause of the failure.
    message: String,
}

#[derive(Serialize, Deserialize)]
struct Success {
    time: Timestamp,
    id: String,
}

#[derive(Serialize, Deserialize)]
struct Failure {
    time: Timestamp,
    message: String,
}

#[derive(Serialize, Deserialize)]
struct Running {
    time: Timestamp,
    pid: u32,
}

/// Returns the engine's default data root, which is known even while the engine fails to start.
pub(crate) fn data_root() -> PathBuf {
    let is_root = rustix::process::geteuid().is_root();
    let own = if is_root { None } else { user_places::data_directory() };
    let default = || own.unwrap_or_else(|| "/var/lib".into()).join("isopod");
    variable("ISOPOD_DATA_ROOT").map_or_else(default, PathBuf::from)
}

/// Returns the engine ID of the lost machine that this one was restored from.
pub(crate) fn predecessor() -> Option<String> {
    // If the file cannot be read, the lost machine's backups count as any other machine's.
    fs::read_to_string(data_root().join("backup").join(PREDECESSOR_FILE)).ok()
}

/// Returns the directory for the notes of this machine's locks on repositories, unless it has never
/// made or restored a backup.
pub(crate) fn lock_notes() -> Option<PathBuf> {
    let directory = data_root().join("backup");
    // No notes could be written in a directory that cannot be examined.
    directory.is_dir().then(|| directory.join("repository-locks"))
}

impl State {
    /// Returns `None` while a backup or a restore runs.
    pub(crate) fn try_lock() -> Result<Option<Self>> {
        let Some(lock) = Self::try_lock_file(COMMAND_LOCK_FILE)? else { return Ok(None) };
        Ok(Self::try_take_turn()?.map(|state| Self { _lock: Some(lock), ..state }))
    }

    /// Returns `None` while another process may pause containers, replace data or have a trial.
    pub(crate) fn try_take_turn() -> Result<Option<Self>> {
        let directory = data_root().join("backup");
        Ok(Self::try_lock_file(TURN_LOCK_FILE)?.map(|turn| Self { directory, _lock: None, turn }))
    }

    fn try_lock_file(name: &str) -> Result<Option<File>> {
        // Creating a data root for this user would switch all the user's commands to a new, empty engine.
        let uses_roots_engine = !rustix::process::geteuid().is_root()
            && matches!(Endpoint::default_socket(), Endpoint::Unix(it) if it == Path::new(SYSTEM_SOCKET));
        ensure!(!uses_roots_engine, "this machine's engine belongs to root: use sudo");

        let root = data_root();
        let directory = root.join("backup");
        let open = || {
            DirBuilder::new().recursive(true).mode(DATA_ROOT_MODE).create(&root)?;
            fs::create_dir_all(&directory)?;
            File::options().append(true).create(true).mode(0o600).open(directory.join(name))
        };
        let lock = open().with_context(|| format!("cannot use {}", directory.display()))?;

        match lock.try_lock() {
            Ok(()) => Ok(Some(lock)),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(error).context("cannot lock the backup's state"),
        }
    }

    /// Takes both locks. Fails while a backup or a restore runs, but waits if a release or a trial's
    /// guard has the turn.
    pub(crate) fn lock() -> Result<Self> {
        let lock = Self::try_lock_file(COMMAND_LOCK_FILE)?.context(BUSY)?;
        Ok(Self { _lock: Some(lock), ..Self::wait_for_turn(TURN_LIMIT)? })
    }

    /// Takes only the turn, and waits up to `limit` for it.
    pub(crate) fn wait_for_turn(limit: Duration) -> Result<Self> {
        let began = Instant::now();
        let mut is_announced = false;
        while began.elapsed() < limit {
            if let Some(state) = Self::try_take_turn()? {
                return Ok(state);
            }
            if !is_announced {
                note("Waiting for another backup or restore on this machine");
                is_announced = true;
            }
            std::thread::sleep(LOCK_POLL_INTERVAL);
        }
        Self::try_take_turn()?.context(BUSY)
    }

    /// Lets releases have their turn while `wait` waits for an application's lock. Otherwise a release
    /// that holds that lock and waits for the turn would deadlock with this process.
    pub(crate) fn yield_to_releases<T>(&self, wait: impl FnOnce() -> T) -> Result<T> {
        self.turn.unlock().context("cannot unlock the backup's state")?;
        let outcome = wait();
        self.turn.lock().context("cannot lock the backup's state")?;
        Ok(outcome)
    }

    /// Notes the machine that this one was restored from. Commands use that machine's backups until
    /// this one has its own.
    pub(crate) fn record_predecessor(&self, engine_id: &str) {
        let path = self.directory.join(PREDECESSOR_FILE);
        if let Err(error) = files::replace(&path, engine_id.as_bytes(), 0o644) {
            warn(isopod_base::chain(&error).to_string());
        }
    }

    /// Returns the file that lists the containers that a backup has paused.
    pub(crate) fn pause_journal(&self) -> PathBuf {
        self.directory.join("paused.json")
    }

    pub(crate) fn cache_directory(&self) -> PathBuf {
        self.directory.join("cache")
    }

    /// Marks parts of the machine as half restored, so that its backups count as incomplete.
    pub(crate) fn begin_restore(&self, parts: &BTreeSet<String>) {
        self.mark_unfinished(&self.unfinished_parts() | parts);
    }

    /// Clears the mark of these parts. That of an earlier restore of other parts stays.
    pub(crate) fn end_restore(&self, parts: &BTreeSet<String>) {
        let mut left = self.unfinished_parts();
        left.retain(|part| !parts.contains(part) && !parts.contains(EVERYTHING));
        self.mark_unfinished(left);
    }

    /// Returns the gap that an unfinished restore leaves in a backup.
    pub(crate) fn unfinished_restore(&self) -> Option<String> {
        let parts = Vec::from_iter(self.unfinished_parts()).join(", ");
        let mark = self.directory.join(RESTORE_MARK);
        (!parts.is_empty()).then(|| {
            format!("a restore is unfinished ({parts}): run it again, or delete {}", mark.display())
        })
    }

    /// Reads the mark. One that is empty or unreadable stands for everything.
    pub(crate) fn unfinished_parts(&self) -> BTreeSet<String> {
        match fs::read_to_string(self.directory.join(RESTORE_MARK)) {
            Ok(text) if !text.trim().is_empty() => text.lines().map(str::to_owned).collect(),
            Err(error) if error.kind() == ErrorKind::NotFound => BTreeSet::new(),
            Ok(_) | Err(_) => BTreeSet::from([EVERYTHING.to_owned()]),
        }
    }

    fn mark_unfinished(&self, parts: BTreeSet<String>) {
        let mark = self.directory.join(RESTORE_MARK);
        let text = Vec::from_iter(parts).join("\n");
        if text.is_empty() {
            if let Err(error) = fs::remove_file(&mark)
                && error.kind() != ErrorKind::NotFound
            {
                warn(format!("cannot remove {}: {error}", mark.display()));
            }
        } else if let Err(error) = files::replace(&mark, text.as_bytes(), 0o644) {
            warn(isopod_base::chain(&error).to_string());
        }
    }

    pub(crate) fn record_start(&self) {
        let running = Running { time: Timestamp::now(), pid: std::process::id() };
        self.update(|status| status.running = Some(running));
    }

    pub(crate) fn record_unsaved(&self, unsaved: BTreeSet<Unsaved>) {
        self.update(|status| status.unsaved = unsaved);
    }

    pub(crate) fn record_success(
        &self,
        repository: String,
        time: Timestamp,
        id: String,
        max_age: Duration,
    ) {
        let last_success = Some(Success { time, id });
        self.update(|status| {
            let last_verification = status.last_verification.take();
            let max_age_seconds = Some(max_age.as_secs());
            *status = Status {
                repository,
                last_success,
                last_verification,
                max_age_seconds,
                unsaved: std::mem::take(&mut status.unsaved),
                ..Status::default()
            };
        });
    }

    pub(crate) fn record_verification(&self, result: &Result<Vec<String>>) {
        let message = result.as_ref().map_or_else(one_line, |projects| projects.join(", "));
        let verification = Verification { time: Timestamp::now(), passed: result.is_ok(), message };
        self.update(|status| status.last_verification = Some(verification));
    }

    pub(crate) fn forget_verification(&self) {
        self.update(|status| status.last_verification = None);
    }

    pub(crate) fn record_failure(&self, error: &anyhow::Error) {
        let message = one_line(error);
        self.update(|status| {
            status.running = None;
            status.last_failure = Some(Failure { time: Timestamp::now(), message });
        });
    }

    /// A machine whose own disk is full can still be backed up, so a failure is only a warning.
    fn update(&self, change: impl FnOnce(&mut Status)) {
        let path = self.directory.join("status.json");
        // The status is only informational, so a missing or damaged file is started afresh.
        let stored = fs::read(&path).ok().and_then(|json| serde_json::from_slice(&json).ok());
        let mut status: Status = stored.unwrap_or_default();
        change(&mut status);
        status.version = VERSION;

        let json = serde_json::to_vec(&status).expect("the status has only plain fields");
        if let Err(error) = files::replace(&path, &json, 0o644) {
            warn(format!("`isopod status` will be out of date: {}", isopod_base::chain(&error)));
        }
    }
}

/// Joins the lines of a message. One that ends without punctuation, as in a list, gets a full stop.
fn one_line(error: &anyhow::Error) -> String {
    let message = isopod_base::chain(error.as_ref()).to_string();
    let mut joined = String::new();
    for line in message.lines().filter(|line| !line.trim().is_empty()) {
        if joined.ends_with(['.', ':', ';', ',']) {
            joined += " ";
        } else if !joined.is_empty() {
            joined += ". ";
        }
        joined += &Vec::from_iter(line.split_whitespace()).join(" ");
    }
    joined
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_items_of_a_failure_stay_apart() {
        let error = anyhow::anyhow!("it is incomplete:\n  a is  missing\n\n  b too\nFix that.");
        assert_eq!(one_line(&error), "it is incomplete: a is missing. b too. Fix that.");
    }

    #[test]
    fn a_restore_clears_only_its_own_mark() -> Result<()> {
        let directory = tempfile::tempdir()?;
        let state = State {
            directory: directory.path().to_owned(),
            _lock: None,
            turn: tempfile::tempfile()?,
        };
        let one = |part: &str| BTreeSet::from([part.to_owned()]);
        let restore = |part: &str| {
            state.begin_restore(&one(part));
            state.end_restore(&one(part));
        };

        state.begin_restore(&one("volume/a"));
        restore("volume/b");
        assert!(state.unfinished_restore().is_some_and(|gap| gap.contains("(volume/a)")));
        restore("volume/a");
        assert_eq!(state.unfinished_restore(), None);

        fs::write(directory.path().join(RESTORE_MARK), "")?;
        restore("volume/a");
        assert_eq!(state.unfinished_parts(), one(EVERYTHING));
        state.begin_restore(&one("volume/b"));
        restore(EVERYTHING);
        assert_eq!(state.unfinished_restore(), None);

        // A mark that cannot even be looked at is not absent.
        std::os::unix::fs::symlink(RESTORE_MARK, directory.path().join(RESTORE_MARK))?;
        assert_eq!(state.unfinished_parts(), one(EVERYTHING));
        Ok(())
    }
}
