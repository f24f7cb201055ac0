//! Accepts operations in order, and keeps a worker on each until it has a verdict.

use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use isopod_app::{Author, Operation, Place, REVIEW_TIMES};
use isopod_app_api::{Caller, Change, Code, Problem, Request, Verdict};
use isopod_base::times::Timestamp;
use isopod_base::{Digest, lock};
use isopod_client::api::apps::Lookup;
use isopod_release::Directories;

use super::events::{self, Writer};
use super::{Header, Stored, VERSION};
use crate::backups::Journal;
use crate::people::Registry;
use crate::{LIMITS, Machine};

/// The workers that one server starts for an operation. A release gives a phase up after three.
const WORKERS_MAX: u32 = 10;
const WORKER_PAUSE: Duration = Duration::from_millis(200);

/// The operations of a site.
pub(crate) struct Queue {
    pub(crate) root: PathBuf,
    pub(crate) machine: Machine,
    pub(crate) collector: crate::collector::Collector,
    pub(crate) registry: Arc<Registry>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The unfinished operations, in the order of their acceptance.
    open: Vec<(Stored, Header)>,
    /// The finished ones, the oldest first.
    finished: VecDeque<Stored>,
}

/// Reports whether a read has failed in the system, and not for the file's content.
fn is_outage(error: &io::Error) -> bool {
    error.kind() != io::ErrorKind::InvalidData
}

impl Queue {
    /// Reads the operations that an earlier server has left.
    pub(crate) fn open(root: PathBuf, machine: Machine) -> io::Result<Self> {
        std::fs::create_dir_all(&root)?;
        let mut all = Vec::new();
        for entry in root.read_dir()? {
            let entry = entry?;
            let stored = Stored::at(&root, &entry.file_name().to_string_lossy()).ok();
            match stored.map(|stored| (stored.header(), stored)) {
                Some((Ok(Some(header)), stored)) => all.push((stored, header)),
                // The operation may be running, and must not be deleted for a failed read.
                Some((Err(error), _)) if is_outage(&error) => {
                    return Err(io::Error::other(format!("{}: {error}", entry.path().display())));
                }
                // A stage, or another version's operation. Deleting it lets later ones begin.
                _ => std::fs::remove_dir_all(entry.path())?,
            }
        }

        all.sort_by_key(|(_, header)| header.author.time.clone());
        let (finished, open): (Vec<_>, _) = all.into_iter().partition(|(it, _)| it.has_ended());
        let finished = finished.into_iter().map(|(stored, _)| stored).collect();
        let state = Mutex::new(State { open, finished });
        let registry = Arc::new(Registry::of(&machine));
        Ok(Self { root, machine, collector: Default::default(), registry, state })
    }

    /// Returns the unfinished operations.
    pub(crate) fn unfinished(&self) -> Vec<(Stored, Header)> {
        lock(&self.state).open.clone()
    }

    /// Returns all operations that are kept.
    pub(crate) fn all(&self) -> Vec<Stored> {
        let state = lock(&self.state);
        state.finished.iter().chain(state.open.iter().map(|(stored, _)| stored)).cloned().collect()
    }

    /// Stores an operation behind the unfinished ones of its application. Returns `None` if the same
    /// request is stored already.
    pub(crate) fn accept(
        &self,
        stored: &Stored,
        request: &Request,
        body: &[u8],
        caller: Caller,
    ) -> Result<Option<Header>> {
        let request_digest = Digest::sha256(body).to_string();
        let mut state = lock(&self.state);
        match stored.header().context("cannot read the operation")? {
            Some(known) if known.request_digest == request_digest => return Ok(None),
            Some(_) => bail!(Problem::new(Code::Conflict, "another request has this ID")),
            None => {}
        }

        let name = &request.application;
        let open = Vec::from_iter(state.open.iter().filter(|(stored, _)| !stored.has_ended()));
        let earlier = Vec::from_iter(open.iter().filter(|(_, it)| it.application == *name));
        // The end of a release must never be refused because others wait for that release.
        let spare = usize::from(matches!(request.change, Change::Cancel));
        if earlier.len() >= LIMITS.queued_per_application + spare
            || open.len() >= LIMITS.queued + spare
        {
            let message = format!(
                "too many operations are unfinished: the limits are {} for an application and {} for \
                 the server. Try again later; `isopod rollback --cancel` ends a release",
                LIMITS.queued_per_application, LIMITS.queued
            );
            bail!(Problem::new(Code::Busy, message));
        }

        // Each holds the machine's turn, which its scheduled backup and a restore need too.
        let is_backup = |command: &str| command == Change::Backup.command();
        if is_backup(request.change.command())
            && earlier.iter().any(|(_, it)| is_backup(&it.author.command))
        {
            bail!(Problem::new(Code::Busy, format!("a backup of {name} is under way already")));
        }

        let is_queued = is_queued(request);
        let after = earlier.iter().filter(|(_, it)| is_queued && it.is_queued);
        let header = Header {
            version: VERSION,
            application: name.clone(),
            scope: request.scope.clone(),
            author: Author {
                name: author_of(&caller, &request.author),
                command: request.change.describe(),
                time: Timestamp::now().rfc3339(),
            },
            caller,
            machine: self.machine.clone(),
            request_digest,
            is_queued,
            is_release: request.change.is_release() && !request.is_dry_run,
            is_dry_run: request.is_dry_run,
            after: after.map(|(stored, _)| stored.id.clone()).collect(),
        };
        stored.create(&header, body).context("cannot store the operation")?;
        state.open.push((stored.clone(), header.clone()));
        Ok(Some(header))
    }

    /// Runs workers for an operation until it has ended, and then watches its release.
    pub(crate) async fn attend(self: Arc<Self>, stored: Stored, header: Header) {
        for attempt in 0..WORKERS_MAX {
            if let Err(error) = run_worker(&stored).await {
                tracing::warn!(operation = stored.id, %error, "cannot run a worker");
            }
            if stored.has_ended() {
                break;
            }
            tokio::time::sleep(WORKER_PAUSE * attempt).await;
        }

        let (closing, machine) = (stored.clone(), header.machine.clone());
        let closed = tokio::task::spawn_blocking(move || close(&closing, &machine)).await;
        let verdict = closed.map_err(io::Error::other).flatten().unwrap_or_else(|error| {
            tracing::error!(operation = stored.id, %error, "cannot end an operation");
            Verdict::default()
        });
        self.retire(&stored);

        if header.is_release && verdict.problem.is_none() && verdict.place == Some(Place::Engine) {
            review(&header.application, &stored.id).await;
        }
    }

    /// Moves an operation to the finished ones, and deletes the oldest of those.
    pub(crate) fn retire(&self, stored: &Stored) {
        let mut state = lock(&self.state);
        state.open.retain(|(other, _)| other.id != stored.id);
        state.finished.push_back(stored.clone());

        let excess = state.finished.len().saturating_sub(LIMITS.finished);
        for old in state.finished.drain(..excess) {
            if let Err(error) = std::fs::remove_dir_all(&old.path) {
                tracing::warn!(operation = old.id, %error, "cannot delete an old operation");
            }
        }
    }
}

/// Returns the name under which a request is recorded: the one that is known, and the one that it claims.
pub(crate) fn author_of(caller: &Caller, claimed: &str) -> String {
    let claimed = if claimed.is_empty() { "the API" } else { claimed };
    caller.name.as_ref().map_or(claimed.to_owned(), |known| format!("{known} as {claimed}"))
}

/// Reports whether a request waits for the application's earlier ones.
fn is_queued(request: &Request) -> bool {
    match request.change {
        // A job's run may last for hours, and the runtime keeps it apart from releases.
        Change::Cancel | Change::RunJob(_) => false,
        // Its copying may take an hour, and a fix must not wait for that.
        Change::Fork(_) => false,
        // An hourly one takes the application's lock only for its pause, and one of the past never.
        Change::TakeCheckpoint(ref terms) => !terms.hourly && terms.at.is_none(),
        // Its plan starts from the state that the earlier ones leave.
        Change::Rollback(_) => true,
        // It lays out its files in the application's one directory, even for a dry run.
        Change::Up(_) | Change::Fetch(_) => true,
        Change::Deploy(_)
        | Change::Backup
        | Change::Restore(_)
        | Change::SetVariables(_)
        | Change::Scale(_)
        | Change::Start(_)
        | Change::Stop(_)
        | Change::Restart(_)
        | Change::Undelete(_)
        | Change::Erase(_)
        | Change::EraseCheckpoint(_)
        | Change::ImportCommits(_)
        | Change::Down(_) => !request.is_dry_run,
    }
}

/// Runs a worker. It outlives this server, and first waits for one that an earlier server has started.
async fn run_worker(stored: &Stored) -> io::Result<()> {
    let mut command = std::process::Command::new("/proc/self/exe");
    std::os::unix::process::CommandExt::arg0(&mut command, "isopod");
    command.args(["site-worker", &stored.id]).stdin(Stdio::null()).stdout(Stdio::null());
    isopod_daemon::log::pass_level_to(&mut command);
    isopod_sys::session::detached(&mut command);
    tokio::process::Command::from(command).status().await.map(drop)
}

/// Returns an operation's verdict, and gives it one if no worker has. Blocks.
fn close(stored: &Stored, machine: &Machine) -> io::Result<Verdict> {
    if let Some(verdict) = events::verdict(stored)? {
        return stored.end().map(|()| verdict);
    }
    let message = "the outcome is unknown, since the server's workers keep being interrupted: see \
                   `isopod releases` and the engine's log";
    let verdict = Problem::new(Code::Failed, message).into();
    let mut events = Writer::lock(stored)?;
    Journal::remove(machine, &stored.id)?;
    events.finish(stored, &verdict).map(|()| verdict)
}

/// Has a release on the engine checked again at each of the [`REVIEW_TIMES`], for as long as it is
/// current and good. A cluster's servers do that by themselves.
async fn review(name: &str, request_id: &str) {
    let committed = tokio::time::Instant::now();
    let engine = Directories::engine();
    for elapsed in REVIEW_TIMES {
        tokio::time::sleep_until(committed + elapsed).await;
        // An unreadable record ends the reviews. The next command that needs it reports the error.
        let found = engine.apps().find(name).await;
        if !matches!(found, Ok(Lookup::Known(it)) if it.release_to_review(request_id).is_some()) {
            return;
        }

        let command = "a look at the last release".to_owned();
        let author = Author { name: "the server".to_owned(), command, time: String::new() };
        let operation = Operation::Review { request_id: request_id.to_owned(), elapsed };
        if let Err(error) =
            engine.apps().run(name, &isopod_app::Request { author, operation }).await
        {
            tracing::warn!(application = name, %error, "cannot look at a release again");
        }
    }
}
