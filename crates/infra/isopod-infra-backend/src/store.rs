//! The state of one workspace: locking, loading with recovery, saving, and history.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use isopod_base::files;
use isopod_base::times::Timestamp;
use isopod_infra_language::{Diagnostic, Result};
use isopod_infra_model::{Diagnostics, LANGUAGE_VERSION, ObjectId, State, random_uuid};
use serde_json::json;

use crate::journal::{self, ApplyJournal};
use crate::local::beside;
use crate::{Backend, Encryption, Failure, LockInfo};

const HISTORY_LENGTH: usize = 20;
const LOCK_RETRY: Duration = Duration::from_millis(250);
const LOCAL_CHECKPOINT: Duration = Duration::from_secs(1);
const REMOTE_CHECKPOINT: Duration = Duration::from_secs(20);

/// The state of one workspace. Dropping it releases its lock.
pub struct Store {
    /// The backend.
    pub backend: Box<dyn Backend>,
    /// The file that receives the previous state before the first write.
    pub backup: Option<PathBuf>,
    workspace: String,
    encryption: Encryption,
    journal_path: PathBuf,
    history_directory: PathBuf,
    lock: Option<LockInfo>,
    /// The state as the backend has it.
    stored: State,
    /// The bytes that were loaded, until they are backed up before the first write.
    original: Option<Vec<u8>>,
    /// The stored state must be written again, with the current encryption method.
    outdated: bool,
}

fn failed(summary: &'static str) -> impl Fn(Failure) -> Diagnostic {
    move |why| Diagnostic::error(summary, isopod_base::chain(&*why).to_string())
}

impl Store {
    /// Prepares access to a workspace. The journal and history of a remote state go below `data_directory`.
    pub fn new(
        backend: Box<dyn Backend>,
        workspace: &str,
        data_directory: &Path,
        encryption: Encryption,
    ) -> Self {
        let path = backend.local_path(workspace).unwrap_or_else(|| data_directory.join(workspace));
        let (journal_path, history_directory) =
            (beside(&path, "journal"), data_directory.join("history").join(workspace));
        Self {
            backup: backend
                .local_path(workspace)
                .map(|path| Path::new(".").join(path).with_added_extension("backup")),
            backend,
            workspace: workspace.into(),
            encryption,
            journal_path,
            history_directory,
            lock: None,
            stored: State::default(),
            original: None,
            outdated: false,
        }
    }

    /// Takes the lock, trying again while `keep_waiting` says so.
    pub fn lock(&mut self, operation: &str, keep_waiting: &dyn Fn() -> bool) -> Result<()> {
        let who = format!(
            "{}@{}",
            std::env::var("USER").unwrap_or_default(),
            rustix::system::uname().nodename().to_string_lossy()
        );
        let info = LockInfo {
            id: random_uuid(),
            operation: operation.into(),
            who,
            version: LANGUAGE_VERSION.into(),
            created: Timestamp::now().rfc3339(),
            ..LockInfo::default()
        };
        while let Some(LockInfo { id, path, operation, who, version, created, .. }) = self
            .backend
            .lock(&self.workspace, &info)
            .map_err(failed("Error acquiring the state lock"))?
        {
            if !keep_waiting() {
                return Err(Diagnostic::error(
                    "Error acquiring the state lock",
                    format!(
                        "Lock Info:\n  ID:        {id}\n  Path:      {path}\n  Operation: \
                         {operation}\n  Who:       {who}\n  Version:   {version}\n  Created:   \
                         {created}\n\nAnother run holds the lock. Wait for it with -lock-timeout, \
                         or, if that run has died, release the lock with force-unlock."
                    ),
                ));
            }
            std::thread::sleep(LOCK_RETRY);
        }
        self.lock = Some(info);
        Ok(())
    }

    /// Releases the lock that another run took.
    pub fn force_unlock(&self, id: &str) -> Result<()> {
        self.backend
            .unlock(&self.workspace, &LockInfo { id: id.into(), ..LockInfo::default() })
            .map_err(failed("Failed to unlock state"))
    }

    /// Loads the state with the results of an interrupted apply, which are saved if the lock is held.
    pub fn load(&mut self) -> Result<(State, Diagnostics)> {
        // The journal is read first: an apply that ends in between removes it only after it has saved.
        let recovered = journal::recover(&self.journal_path, &self.encryption)?;
        self.original =
            self.backend.get(&self.workspace).map_err(failed("Failed to load state"))?;
        let (stored, current) = self
            .original
            .clone()
            .map_or(Ok((State::default(), true)), |bytes| self.decode(bytes))?;
        (self.stored, self.outdated) = (stored, !current);
        let (mut state, mut warnings) = (self.stored.clone(), Vec::new());
        let Some(recovered) = recovered else { return Ok((state, warnings)) };
        let continues = recovered.bases.contains(&(state.lineage.clone(), state.serial));
        let (applied, conflicts): (Vec<_>, Vec<_>) = recovered
            .results
            .into_iter()
            .filter(|(id, object)| self.stored.objects.get(id) != object.as_ref())
            .partition(|(id, _)| continues || !self.stored.objects.contains_key(id));
        applied.into_iter().for_each(|(id, object)| state.set(id, object));
        if recovered.live {
            return Ok((state, warnings));
        }
        let conflicts: Vec<String> = conflicts
            .iter()
            .filter(|(_, object)| object.is_some())
            .map(|(id, _)| format!("\n  - {id}"))
            .collect();
        let kept = self.journal_path.with_extension("journal-conflicts");
        if !conflicts.is_empty() {
            warnings.push(Diagnostic::warning(
                "Results of an interrupted apply were superseded",
                format!(
                    "Another run changed the state after an apply was interrupted. For these \
                     instances the state is kept, and the interrupted apply's records go to {}:{}",
                    kept.display(),
                    conflicts.concat()
                ),
            ));
        }
        warnings.extend(in_flight_warning(&recovered.in_flight));
        if self.lock.is_some() {
            self.save(&mut state)?;
            if !conflicts.is_empty() {
                fs::copy(&self.journal_path, kept)
                    .map_err(|error| failed("Failed to keep the journal")(error.into()))?;
            }
            self.reset_journal(&recovered.in_flight)?;
        }
        Ok((state, warnings))
    }

    /// Parses a state file, which may be encrypted. Also tells whether its encryption is the current one.
    pub fn decode(&self, bytes: Vec<u8>) -> Result<(State, bool)> {
        let (plain, current) = self.encryption.open(bytes)?;
        Ok((
            State::parse(
                std::str::from_utf8(&plain)
                    .map_err(|error| failed("Failed to load state")(error.into()))?,
            )?,
            current,
        ))
    }

    /// Saves a state under the next serial, unless it equals the stored one.
    pub fn save(&mut self, state: &mut State) -> Result<()> {
        if state.same_contents(&self.stored) && !self.outdated && self.stored.serial > 0 {
            (state.serial, state.lineage) = (self.stored.serial, self.stored.lineage.clone());
            return Ok(());
        }
        self.advance(state);
        self.overwrite(state)
    }

    /// Saves a state with the serial and lineage that it has.
    pub fn overwrite(&mut self, state: &State) -> Result<()> {
        let bytes = self.write(state)?;
        self.remember(state.serial, &bytes);
        Ok(())
    }

    fn advance(&self, state: &mut State) {
        state.serial = self.stored.serial + 1;
        if !self.stored.lineage.is_empty() {
            state.lineage.clone_from(&self.stored.lineage);
        }
        if state.lineage.is_empty() {
            state.lineage = random_uuid();
        }
    }

    /// Returns the bytes of the state file.
    pub fn encode(&self, state: &State) -> Result<Vec<u8>> {
        self.encryption.seal(
            state.to_text().into_bytes(),
            json!({"serial": state.serial, "lineage": state.lineage}),
        )
    }

    fn write(&mut self, state: &State) -> Result<Vec<u8>> {
        let bytes = self.encode(state)?;
        if let Some(original) = self.original.take() {
            // A state that is only now being encrypted must not stay behind in the clear.
            let original = if self.outdated {
                fs::remove_dir_all(&self.history_directory).ok();
                self.encode(&self.stored)?
            } else {
                original
            };
            self.remember(self.stored.serial, &original);
            if let Some(backup) = &self.backup {
                files::replace_volatile(backup, &original, 0o600)
                    .map_err(|error| failed("Failed to back up state")(error.into()))?;
            }
        }
        self.backend.put(&self.workspace, &bytes).map_err(failed("Failed to save state"))?;
        (self.stored, self.outdated) = (state.clone(), false);
        Ok(bytes)
    }

    /// Runs an apply with a journal, writes the state now and then meanwhile, and saves the result.
    pub fn journaled(
        &mut self,
        prior: &State,
        apply: impl FnOnce(&ApplyJournal) -> (State, Diagnostics),
    ) -> Result<(State, Diagnostics)> {
        // Without the lock, loading has not saved the results in an earlier journal.
        if self.lock.is_none() && self.journal_path.exists() {
            self.save(&mut prior.clone())?;
        }
        let journal = ApplyJournal::create(
            &self.journal_path,
            &self.encryption,
            prior,
            (&self.stored.lineage, self.stored.serial),
            &BTreeMap::new(),
        )?;
        // Moves and imports are in the prior state only, and the results build on them.
        let differing = prior
            .objects
            .keys()
            .chain(self.stored.objects.keys())
            .filter(|id| prior.objects.get(id) != self.stored.objects.get(id));
        let differing: Vec<_> =
            differing.map(|id| (id.clone(), prior.objects.get(id).cloned())).collect();
        if !differing.is_empty() {
            isopod_infra_engine::Journal::record(&journal, &differing, false)?;
        }
        let (running, finished) = mpsc::channel::<()>();
        let (mut state, mut diagnostics) = std::thread::scope(|scope| {
            let (store, journal) = (&mut *self, &journal);
            scope.spawn(move || store.checkpoints(journal, &finished));
            let _running = running;
            apply(journal)
        });
        if let Err(error) = self.save(&mut state) {
            let detail = format!(
                "{}\n\nThe results are safe in {}. The next plan or apply in this directory saves \
                 them.",
                error.detail,
                self.journal_path.display()
            );
            diagnostics.push(Diagnostic::error(error.summary.clone(), detail));
            return Ok((state, diagnostics));
        }
        diagnostics.extend(in_flight_warning(&journal.in_flight()));
        self.reset_journal(&journal.in_flight())?;
        Ok((state, diagnostics))
    }

    /// Keeps the stored state close behind the journal, for other machines and for OpenTofu. It uses
    /// at most a twentieth of the time, so a large state does not make an apply quadratic.
    fn checkpoints(&mut self, journal: &ApplyJournal, finished: &mpsc::Receiver<()>) {
        let shortest = if self.backend.local_path(&self.workspace).is_some() {
            LOCAL_CHECKPOINT
        } else {
            REMOTE_CHECKPOINT
        };
        let mut interval = shortest;
        while finished.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
            let started = Instant::now();
            let Some(mut state) = journal.take_changes() else { continue };
            self.advance(&mut state);
            // A failure here loses nothing, and the final save reports it.
            journal.announce(&state.lineage, state.serial).and_then(|()| self.write(&state)).ok();
            interval = shortest.max(started.elapsed() * 20);
        }
    }

    fn reset_journal(&self, in_flight: &BTreeMap<ObjectId, String>) -> Result<()> {
        if !in_flight.is_empty() {
            return ApplyJournal::create(
                &self.journal_path,
                &self.encryption,
                &State::default(),
                (&self.stored.lineage, self.stored.serial),
                in_flight,
            )
            .map(drop);
        }
        let removed = fs::remove_file(&self.journal_path).and_then(|()| {
            fs::File::open(crate::local::directory_of(&self.journal_path))?.sync_all()
        });
        removed.map_err(|error| failed("Failed to remove the apply journal")(error.into()))
    }

    /// Adds a version to the history. A remote state is copied to this machine only if it is encrypted.
    fn remember(&self, serial: u64, bytes: &[u8]) {
        let path = self.history_directory.join(format!("{serial}.tfstate"));
        let wanted =
            self.encryption.is_active() || self.backend.local_path(&self.workspace).is_some();
        if !wanted || fs::read(&path).is_ok_and(|kept| kept == bytes) {
            return;
        }
        // The history is a convenience: failing to keep it must not fail a save.
        fs::create_dir_all(&self.history_directory).ok();
        files::replace_volatile(&path, bytes, 0o600).ok();
        let mut versions = self.history();
        versions.sort_by_key(|(serial, path)| {
            std::cmp::Reverse((
                path.metadata().and_then(|metadata| metadata.modified()).ok(),
                *serial,
            ))
        });
        versions.iter().skip(HISTORY_LENGTH).for_each(|(_, path)| drop(fs::remove_file(path)));
    }

    /// Lists the kept versions by serial, each with its file.
    pub fn history(&self) -> Vec<(u64, PathBuf)> {
        let files = fs::read_dir(&self.history_directory)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path());
        let mut versions: Vec<_> = files
            .filter_map(|path| Some((path.file_stem()?.to_str()?.parse().ok()?, path)))
            .collect();
        versions.sort();
        versions
    }

    /// Releases the lock, if it is held.
    pub fn unlock(&mut self) -> Result<()> {
        self.lock.take().map_or(Ok(()), |info| {
            self.backend
                .unlock(&self.workspace, &info)
                .map_err(failed("Error releasing the state lock"))
        })
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        self.unlock().ok();
    }
}

fn in_flight_warning(in_flight: &BTreeMap<ObjectId, String>) -> Option<Diagnostic> {
    let list: String =
        in_flight.iter().map(|(id, operation)| format!("\n  - {id} ({operation})")).collect();
    (!list.is_empty()).then(|| {
        Diagnostic::warning(
            "Operations were in flight when an apply was interrupted",
            format!(
                "The provider never confirmed these operations, which may or may not have taken \
                 effect:{list}\n\nIf an object was created, import it or delete it before you \
                 apply again."
            ),
        )
    })
}
