//! The changes `backup` and `restore`.
//!
//! ```text
//! plan ─ consent ─ journal ─ stage ─ stop ─ exchange ─ start
//!                                              └─────────┴─▶ put the earlier data and release back
//! ```

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use isopod_app::{Loss, LossClass, Place};
use isopod_app_api::{Change, Code, EventKind, Request, Restore, SetVariables, TrashId};
use isopod_app_service::{Error as Refusal, Requester};
use isopod_backup::service::{
    NeedsConsent, Operation, Progress, RestoreOrder, forget_restore, secure_replaced,
};
use isopod_base::lock;
use isopod_release::Directories;
use isopod_trash::Trash;

use super::Worker;
use crate::backups::{self, Journal};
use crate::checkpoints::directories;
use crate::problem_of;

/// The cluster's futures are large in an unoptimised build.
const STACK_BYTES: usize = 8 << 20;
/// The time in which a restore that has begun tries to reach its repository again. After a reboot the
/// network may come late, and a scheduled backup may hold the machine's lock.
const RESUME_PATIENCE: Duration = Duration::from_secs(15 * 60);
const RESUME_PAUSE: Duration = Duration::from_secs(5);

/// A restore's link to its worker.
struct Restoring {
    worker: Arc<Worker>,
    requester: Requester,
    journal: Mutex<Option<Journal>>,
}

impl Worker {
    pub(super) async fn back_up(self: &Arc<Self>, place: &Place) -> Result<()> {
        let namespace = match place {
            Place::Cluster { namespace } => Some(namespace.clone()),
            Place::Engine | Place::Elsewhere { .. } => None,
        };
        let worker = Arc::clone(self);
        self.blocking(move || {
            backups::open(&worker.header.machine)?.save(&worker.request.application, namespace)
        })
        .await
    }

    /// Restores the application, or goes on with the journal of an interrupted worker.
    pub(super) async fn restore(
        self: &Arc<Self>,
        terms: &Restore,
        requester: Requester,
    ) -> Result<()> {
        let machine = &self.header.machine;
        let journal = Journal::find(machine, &self.stored.id)?;
        let earlier_failure = journal.as_ref().and_then(|it| it.failure.clone());
        let restoring =
            Arc::new(Restoring { worker: Arc::clone(self), requester, journal: journal.into() });

        let result = match earlier_failure {
            Some(cause) => Err(anyhow!(cause)),
            None => restoring.persist(terms).await,
        };
        let result = match result {
            Err(error) => Err(restoring.undo(error).await),
            Ok(()) => Ok(()),
        };

        // The next engine goes on from the journal.
        if result.is_err() {
            ensure!(
                Directories::engine().version().await.is_ok(),
                isopod_release::Error::Interrupted
            );
        }
        Journal::remove(machine, &self.stored.id).context("cannot remove the restore's journal")?;
        result
    }

    /// Runs `work` on a thread without a runtime, and stores what it prints as events.
    async fn blocking(
        self: &Arc<Self>,
        work: impl FnOnce() -> Result<()> + Send + 'static,
    ) -> Result<()> {
        let run = async {
            let (sender, receiver) = tokio::sync::oneshot::channel();
            let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
            // Sending fails only if this worker is ending.
            thread.spawn(move || sender.send(work()).ok())?;
            receiver.await.context("the work has crashed")?
        };
        self.capturing(None, run).await?.0
    }
}

impl Restoring {
    /// Makes an attempt. One that goes on with an interrupted restore is repeated until it gets to its plan.
    async fn persist(self: &Arc<Self>, terms: &Restore) -> Result<()> {
        let is_resumed = self.progress().is_some();
        let deadline = Instant::now() + RESUME_PATIENCE;
        let mut last_cause = String::new();
        loop {
            let (own, terms) = (Arc::clone(self), terms.clone());
            let Err(error) = self.worker.blocking(move || own.attempt(&terms)).await else {
                return Ok(());
            };
            let has_planned = self.worker.is_committed.load(Ordering::Relaxed);
            let has_engine = Directories::engine().version().await.is_ok();
            if !is_resumed || has_planned || !has_engine || Instant::now() > deadline {
                return Err(error);
            }

            let cause = format!("the restore cannot go on yet: {error:#}");
            if cause != last_cause {
                self.worker.push(EventKind::Warning, &cause);
                last_cause = cause;
            }
            tokio::time::sleep(RESUME_PAUSE).await;
        }
    }

    /// Completes the entry of the trash. Returns it if it has all that the restore has replaced.
    fn secure(&self) -> Result<Option<String>> {
        let Some(mut progress) = self.progress() else { return Ok(None) };
        let Worker { header, request, .. } = &*self.worker;
        if !secure_replaced(&header.machine.data_root, &request.application, &progress)? {
            progress.is_irreversible = true;
            self.update(|journal| journal.progress = progress.clone())?;
        }
        Ok(progress.trash_entry.filter(|_| !progress.is_irreversible))
    }

    fn attempt(self: Arc<Self>, terms: &Restore) -> Result<()> {
        // Planning deletes what an interrupted attempt has left beside the targets.
        if self.progress().is_some_and(|progress| !progress.has_data) {
            self.secure()?;
        }

        let worker = Arc::clone(&self.worker);
        let Request { application, scope, is_dry_run, accepted_losses, .. } = &worker.request;
        let text = format!(
            "backup {:.8} replaces what the plan marks REPLACE or REMOVE, with the writes since",
            terms.backup
        );
        let loss = Loss::new(LossClass::Delete, application, text);

        let order = RestoreOrder {
            application,
            terms,
            is_for_cluster: scope.cluster == Some(true),
            is_dry_run: *is_dry_run,
            // The plan of a second attempt replaces what the first has left.
            is_confirmed: loss.is_accepted(accepted_losses) || self.progress().is_some(),
        };
        match backups::open(&worker.header.machine)?.restore(&order, self) {
            Err(error) if error.is::<NeedsConsent>() => bail!(Refusal::Losses(vec![loss])),
            result => result,
        }
    }

    /// Puts back what a failed restore has replaced, if the trash has all of it. Returns the error to report.
    async fn undo(&self, error: anyhow::Error) -> anyhow::Error {
        if Directories::engine().version().await.is_err() {
            return error;
        }
        // An undoing that was interrupted has taken some of the trees out again.
        let is_repeated = lock(&self.journal).as_ref().is_some_and(|it| it.failure.is_some());
        let entry = match is_repeated {
            true => Ok(self.progress().and_then(|progress| progress.trash_entry)),
            false => self.secure(),
        };
        let entry = match entry {
            Ok(Some(entry)) => entry,
            Ok(None) => return error,
            Err(later) => return anyhow!("{error:#}\nThe restore cannot be undone: {later:#}"),
        };

        let cause = isopod_base::chain(error.as_ref()).to_string();
        self.worker.push(EventKind::Warning, "the restore has failed, and is undone");
        match self.put_back(&entry, &cause, is_repeated).await {
            Ok(()) => {
                anyhow!("{cause}\nThe restore was undone: the earlier data and release are back.")
            }
            Err(later)
                if matches!(later.downcast_ref(), Some(isopod_release::Error::Interrupted)) =>
            {
                later
            }
            Err(later) => anyhow!("{cause}\nUndoing the restore has failed too: {later:#}"),
        }
    }

    async fn put_back(&self, entry: &str, cause: &str, is_repeated: bool) -> Result<()> {
        self.update(|journal| journal.failure = Some(cause.to_owned()))?;

        // An entry is erased once it is back, which an interrupted worker may have achieved.
        let Worker { header, request: Request { application, .. }, .. } = &*self.worker;
        let found = Trash::of(&header.machine.data_root).open(application, entry).map(drop);
        if !(is_repeated && matches!(found, Err(isopod_trash::Error::Unknown(_)))) {
            let change = Change::Undelete(TrashId { id: entry.to_owned() });
            let mut request = Request::new(application, change);
            let id = format!("{}-undo", self.requester.id);
            let requester = Requester { id, ..self.requester.clone() };

            // All that this replaces has come from the backup, and goes to the trash in turn.
            while let Err(error) = self.worker.on_engine(&request, requester.clone()).await {
                let problem = problem_of(&error);
                ensure!(problem.code == Code::Losses, error);
                request.accepted_losses.extend(problem.losses.into_iter().map(|loss| loss.id));
            }
        }

        if let Err(error) = forget_restore(application) {
            let text = format!("backups still count {application} as half restored: {error:#}");
            self.worker.push(EventKind::Warning, &text);
        }
        Ok(())
    }

    fn update(&self, change: impl FnOnce(&mut Journal)) -> Result<()> {
        let Worker { stored, header, request, .. } = &*self.worker;
        let mut journal = lock(&self.journal);
        let journal =
            journal.get_or_insert_with(|| Journal::new(&stored.id, &header.caller, request));
        change(journal);
        journal.write(&header.machine)
    }
}

impl Operation for Restoring {
    fn progress(&self) -> Option<Progress> {
        lock(&self.journal).as_ref().map(|journal| journal.progress.clone())
    }

    fn record(&self, progress: Progress) -> Result<()> {
        // The first call follows the plan, which must not be mixed with the steps on the other stream.
        self.worker.pass_output_on();
        self.worker.is_committed.store(true, Ordering::Relaxed);
        let has_data = progress.has_data;
        self.update(|journal| journal.progress = progress)?;

        if has_data {
            let Worker { header, request, .. } = &*self.worker;
            directories(&header.machine.data_root).mark_complete(&request.application)?;
        }
        Ok(())
    }

    fn set_variables(&self, terms: SetVariables) -> Result<()> {
        // A request with the ID of a release that has failed would only repeat that verdict.
        let id =
            format!("{}-{}", self.requester.id, if terms.no_release { "store" } else { "release" });
        let requester = Requester { id, ..self.requester.clone() };
        let change = Change::SetVariables(terms.into());
        let request = Request::new(&self.worker.request.application, change);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let work = Box::pin(self.worker.on_engine(&request, requester));
        tokio::task::LocalSet::new().block_on(&runtime, work).map(drop)
    }
}
