//! The state of one workspace: locking, loading with recovery, saving, and history.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use isopod_base::Digest;
use isopod_infra_language::{Diagnostic, Result};
use isopod_infra_model::{Diagnostics, ObjectId, State, random_uuid};
use serde_json::json;

use crate::history::History;
use crate::journal::{self, ApplyJournal, Recovered};
use crate::recovery::{FINGERPRINT_LENGTH, JournalFiles, conflicts_warning, in_flight_warning};
use crate::{BackendError, DEFAULT_WORKSPACE, Encryption, LockInfo, Storage, local};

const INTERRUPT_POLL: Duration = Duration::from_millis(100);
const LOCK_RETRY: Duration = Duration::from_millis(250);
const LOCAL_CHECKPOINT: Duration = Duration::from_secs(1);
const REMOTE_CHECKPOINT: Duration = Duration::from_secs(20);

/// The state of one workspace. Dropping it releases its lock.
pub struct Store {
    /// The backend.
    pub backend: Box<dyn Storage>,
    /// The file that receives the previous state before the first write.
    pub backup: Option<PathBuf>,
    workspace: String,
    encryption: Encryption,
    fingerprint: String,
    journals: JournalFiles,
    history: History,
    /// The place that the state is read from until it is first written, if that is not `backend`.
    source: Option<Box<dyn Storage>>,
    /// Set when the user interrupts the run.
    interrupted: Option<&'static AtomicBool>,
    /// The file that receives the results of an apply if the backend does not take them.
    fallback: Option<PathBuf>,
    /// The remains of an earlier journal, whose results are loaded but not yet saved.
    unsaved: Option<Unsaved>,
    /// Loading has found the journal of an apply that did not save its results.
    has_recovered: bool,
    lock: Option<LockInfo>,
    /// The state as the backend has it.
    stored: State,
    /// The bytes that were loaded, until they are backed up before the first write.
    original: Option<Vec<u8>>,
    /// The stored state must be written again, with the current encryption method.
    outdated: bool,
}

struct Unsaved {
    in_flight: BTreeMap<ObjectId, String>,
    /// The file that keeps the journal, if some of its results were left out.
    keep_at: Option<PathBuf>,
}

/// Returns a short hash of a state's location, which may itself contain secrets.
fn fingerprint(backend: &dyn Storage, workspace: &str) -> String {
    let location = backend.location(workspace).unwrap_or_default();
    Digest::sha256(location.as_bytes()).hex()[..FINGERPRINT_LENGTH].into()
}

fn failed(summary: &'static str) -> impl Fn(BackendError) -> Diagnostic {
    move |why| Diagnostic::error(summary, isopod_base::chain(&why).to_string())
}

impl Store {
    /// Prepares access to a workspace. The journal and history of a remote state go below `data_directory`.
    pub fn new(
        backend: Box<dyn Storage>,
        workspace: &str,
        data_directory: &Path,
        encryption: Encryption,
    ) -> Self {
        let fingerprint = fingerprint(&*backend, workspace);
        let journals = match backend.local_path(workspace) {
            Some(path) => JournalFiles::local(&path),
            None => JournalFiles::remote(data_directory, workspace, &fingerprint),
        };
        Self {
            backup: backend
                .local_path(workspace)
                .map(|path| Path::new(".").join(path).with_added_extension("backup")),
            backend,
            workspace: workspace.into(),
            encryption,
            history: History::new(data_directory, workspace, &fingerprint),
            fingerprint,
            journals,
            source: None,
            interrupted: None,
            fallback: None,
            unsaved: None,
            has_recovered: false,
            lock: None,
            stored: State::default(),
            original: None,
            outdated: false,
        }
    }

    /// Identifies the backend and workspace that the state is read from.
    pub fn fingerprint(&self) -> &str {
        &self.fingerprint
    }

    /// Reads the state from the default workspace of `source`, which is left unchanged.
    pub fn read_from(&mut self, source: Box<dyn Storage>) {
        self.fingerprint = fingerprint(&*source, DEFAULT_WORKSPACE);
        self.source = Some(source);
    }

    /// Makes an apply write each result to the backend at once after `interrupted` is set.
    pub fn save_promptly_after(&mut self, interrupted: &'static AtomicBool) {
        self.interrupted = Some(interrupted);
    }

    /// Makes an apply write its state to `path` if the backend does not take it.
    pub fn fall_back_to(&mut self, path: PathBuf) {
        self.fallback = Some(path);
    }

    /// Tells whether the loaded state includes results that an earlier apply could not save.
    pub fn has_recovered(&self) -> bool {
        self.has_recovered
    }

    /// Binds a journal of an earlier release to this backend, before the directory moves to another.
    pub fn bind_journal(&self) -> Result<()> {
        self.journals
            .bind()
            .map_err(|error| failed("Failed to use the apply journal")(error.into()))
    }

    /// Takes the lock, trying again while `keep_waiting` says so.
    pub fn lock(&mut self, operation: &str, keep_waiting: &dyn Fn() -> bool) -> Result<()> {
        let info = LockInfo::of_this_run(operation);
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

    /// Releases the lock that another run took. Fails if there is none.
    pub fn force_unlock(&self, id: &str) -> Result<()> {
        let failed = failed("Failed to unlock state");

        // Most servers report success for a lock that is not there. The user would then not notice
        // that the locked state is in another workspace or backend.
        let probe = LockInfo::of_this_run("force-unlock");
        if matches!(self.backend.lock(&self.workspace, &probe), Ok(None)) {
            self.backend.unlock(&self.workspace, &probe).map_err(&failed)?;
            let workspace = &self.workspace;
            return Err(failed(BackendError::NotLocked(workspace.clone())));
        }

        let info = LockInfo { id: id.into(), ..LockInfo::default() };
        self.backend.unlock(&self.workspace, &info).map_err(failed)
    }

    /// Loads the state with the results of an interrupted apply, which are saved if the lock is held.
    pub fn load(&mut self) -> Result<(State, Diagnostics)> {
        // Journals are read first: an apply that ends in between removes its own only after it has saved.
        let own = journal::recover(&self.journals.own, &self.encryption)?;
        let unbound = match &self.journals.unbound {
            Some(path) if own.is_none() => journal::recover(path, &self.encryption)?,
            _ => None,
        };
        self.read_stored()?;

        // Only its lineage tells which backend an unbound journal was written for.
        let unbound = unbound.filter(|journal| journal.has_lineage_of(&self.stored));
        let used = self.journals.unbound.as_ref().filter(|_| unbound.is_some());
        let used = used.unwrap_or(&self.journals.own);
        let mut warnings = Vec::from_iter(self.journals.others_warning(&self.workspace, used));

        let mut state = self.stored.clone();
        // The source's journal is only read, as the source itself is.
        if let Some(path) = self.source.as_ref().and_then(|file| file.local_path(DEFAULT_WORKSPACE))
            && let Some(recovered) =
                journal::recover(&JournalFiles::local(&path).own, &self.encryption)?
        {
            recovered.replay(&mut state);
            warnings.extend(in_flight_warning(&recovered.in_flight));
        }
        if let Some(recovered) = own.or(unbound) {
            warnings.extend(self.recover(recovered, &mut state)?);
        }
        Ok((state, warnings))
    }

    fn read_stored(&mut self) -> Result<()> {
        let bytes = match &self.source {
            Some(source) => source.get(DEFAULT_WORKSPACE),
            None => self.backend.get(&self.workspace),
        };
        self.original = bytes.map_err(failed("Failed to load state"))?;
        let (stored, current) = match self.original.clone() {
            Some(bytes) => self.decode(bytes)?,
            None => (State::default(), true),
        };
        self.stored = stored;
        self.outdated = !current;
        Ok(())
    }

    fn recover(&mut self, recovered: Recovered, state: &mut State) -> Result<Diagnostics> {
        let left_out = recovered.replay(state);
        if recovered.live {
            return Ok(Vec::new());
        }

        let keep_at = (!left_out.is_empty()).then(|| self.journals.conflicts_path());
        let mut warnings =
            Vec::from_iter(keep_at.as_ref().map(|path| conflicts_warning(&left_out, path)));
        warnings.extend(in_flight_warning(&recovered.in_flight));
        self.has_recovered = true;
        self.unsaved = Some(Unsaved { in_flight: recovered.in_flight, keep_at });
        if self.lock.is_some() {
            self.save(state)?;
        }
        Ok(warnings)
    }

    /// Retires an earlier journal once the state is saved. Replayed again, it would undo later edits.
    fn retire_journal(&mut self) -> Result<()> {
        let Some(Unsaved { in_flight, keep_at }) = self.unsaved.take() else { return Ok(()) };
        self.bind_journal()?;
        if let Some(path) = keep_at {
            fs::copy(&self.journals.own, path)
                .map_err(|error| failed("Failed to keep the journal")(error.into()))?;
        }
        self.reset_journal(&in_flight)
    }

    /// Parses a state file, which may be encrypted. Also tells whether its encryption is the current one.
    pub fn decode(&self, bytes: Vec<u8>) -> Result<(State, bool)> {
        let (plain, current) = self.encryption.open(bytes)?;
        let text = isopod_base::text::decode(&plain)
            .map_err(|error| Diagnostic::error("Failed to load state", error.to_string()))?;
        Ok((State::parse(&text)?, current))
    }

    /// Saves a state under the next serial, unless it equals the stored one.
    pub fn save(&mut self, state: &mut State) -> Result<()> {
        let is_current = !self.outdated && self.source.is_none() && self.stored.serial > 0;
        if is_current && state.same_contents(&self.stored) {
            (state.serial, state.lineage) = (self.stored.serial, self.stored.lineage.clone());
            return self.retire_journal();
        }
        self.advance(state);
        self.overwrite(state)
    }

    /// Saves a state with the serial and lineage that it has.
    pub fn overwrite(&mut self, state: &State) -> Result<()> {
        let bytes = self.write(state)?;
        self.remember(state.serial, &bytes);
        self.retire_journal()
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
                self.history.clear();
                self.encode(&self.stored)?
            } else {
                original
            };
            self.remember(self.stored.serial, &original);
            if let Some(backup) = &self.backup {
                local::write_backup(backup, &original)
                    .map_err(failed("Failed to back up state"))?;
            }
        }
        self.backend.put(&self.workspace, &bytes).map_err(failed("Failed to save state"))?;
        (self.stored, self.outdated) = (state.clone(), false);
        self.source = None;
        Ok(bytes)
    }

    /// Runs an apply with a journal, writes the state now and then meanwhile, and saves the result.
    pub fn journaled(
        &mut self,
        prior: &State,
        apply: impl FnOnce(&ApplyJournal) -> (State, Diagnostics),
    ) -> Result<(State, Diagnostics)> {
        // Without the lock, loading has not saved the results in an earlier journal.
        if self.unsaved.is_some() {
            self.save(&mut prior.clone())?;
        }
        let journal = ApplyJournal::create(
            &self.journals.own,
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
        let first_serial = self.stored.serial;
        let (running, finished) = mpsc::channel::<()>();
        let (mut state, mut diagnostics) = std::thread::scope(|scope| {
            let (store, journal) = (&mut *self, &journal);
            scope.spawn(move || store.checkpoints(journal, &finished));
            let _running = running;
            apply(journal)
        });
        let checkpoint_serial = self.stored.serial;
        if let Err(error) = self.save(&mut state) {
            let detail = format!(
                "{}\n\n{}The results are safe in {}. The next plan or apply in this directory \
                 saves them.",
                error.detail,
                self.write_fallback(&state),
                self.journals.own.display()
            );
            diagnostics.push(Diagnostic::error(error.summary.clone(), detail));
            return Ok((state, diagnostics));
        }
        // Checkpoints stay out of the history, unless the last one is already the result.
        if checkpoint_serial != first_serial && state.serial == checkpoint_serial {
            self.remember(state.serial, &self.encode(&self.stored)?);
        }
        diagnostics.extend(in_flight_warning(&journal.in_flight()));
        self.reset_journal(&journal.in_flight())?;
        Ok((state, diagnostics))
    }

    /// Writes a state that could not be saved as an ordinary state file, since a pipeline discards
    /// the journal with its directory. Returns a paragraph for the error.
    fn write_fallback(&self, state: &State) -> String {
        let Some(path) = &self.fallback else { return String::new() };
        let written = self.encode(state).map_err(|error| error.detail.clone()).and_then(|bytes| {
            let written = isopod_base::files::replace(&Path::new(".").join(path), &bytes, 0o600);
            written.map_err(|error| isopod_base::chain(&error).to_string())
        });

        let path = path.display();
        match written {
            Ok(()) => format!(
                "The state has been written to the file \"{path}\". To save it from another \
                 directory, run \"state push {path}\" there before any apply.\n\n"
            ),
            Err(why) => format!("The state could not be written to \"{path}\" either: {why}.\n\n"),
        }
    }

    /// Keeps the stored state close behind the journal, for other machines and for OpenTofu. It uses
    /// at most a twentieth of the time, so a large state does not make an apply quadratic.
    fn checkpoints(&mut self, journal: &ApplyJournal, finished: &mpsc::Receiver<()>) {
        let is_local = self.backend.local_path(&self.workspace).is_some();
        let shortest = if is_local { LOCAL_CHECKPOINT } else { REMOTE_CHECKPOINT };
        let mut due = Instant::now() + shortest;
        let mut unwritten = None;

        while finished.recv_timeout(INTERRUPT_POLL) == Err(RecvTimeoutError::Timeout) {
            // A CI runner kills the job soon after its signal, and discards the disk with the journal.
            let interrupted = self.interrupted.is_some_and(|flag| flag.load(Ordering::Relaxed));
            let started = Instant::now();
            if started < due && !interrupted {
                continue;
            }
            let Some(mut state) = journal.take_changes().or(unwritten.take()) else { continue };

            self.advance(&mut state);
            let written =
                journal.announce(&state.lineage, state.serial).and_then(|()| self.write(&state));
            due = Instant::now() + shortest.max(started.elapsed() * 20);
            // A failure loses nothing, and the final save reports it if it lasts.
            if written.is_err() {
                unwritten = Some(state);
                finished.recv_timeout(LOCAL_CHECKPOINT).ok();
            }
        }
    }

    fn reset_journal(&self, in_flight: &BTreeMap<ObjectId, String>) -> Result<()> {
        if !in_flight.is_empty() {
            return ApplyJournal::create(
                &self.journals.own,
                &self.encryption,
                &State::default(),
                (&self.stored.lineage, self.stored.serial),
                in_flight,
            )
            .map(drop);
        }
        let removed = fs::remove_file(&self.journals.own)
            .and_then(|()| fs::File::open(local::directory_of(&self.journals.own))?.sync_all());
        removed.map_err(|error| failed("Failed to remove the apply journal")(error.into()))
    }

    /// Adds a version to the history. A remote state is copied to this machine only if it is encrypted.
    fn remember(&self, serial: u64, bytes: &[u8]) {
        if self.encryption.is_active() || self.backend.local_path(&self.workspace).is_some() {
            self.history.add(serial, bytes);
        }
    }

    /// Lists the kept versions by serial, each with its file.
    pub fn history(&self) -> Vec<(u64, PathBuf)> {
        self.history.versions()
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
        // A destructor cannot report an error. Callers that need it call `unlock` themselves.
        self.unlock().ok();
    }
}
