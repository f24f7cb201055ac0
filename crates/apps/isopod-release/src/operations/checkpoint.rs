//! Takes a checkpoint: reads the data while the application runs, and the rest during a short pause.

use std::time::{Duration, Instant};

use isopod_app::{Application, Author, Checkpoint, CheckpointReason, Place};
use isopod_app_service::checkpoint::{Capture, Order, State, announce};
use isopod_base::times::Timestamp;
use isopod_checkpoint::{Checkpoints, Draft, Item};
use isopod_compose_executor::data::has_data;
use isopod_compose_executor::{Model, all_containers};
use isopod_transaction::checkpoints::{is_covered, is_fresh};

use super::Worker;
use super::scrub::Marked;
use crate::engine::Data;
use crate::error::{Error, Result};
use crate::site::EngineSite;

/// The longest pause. Nobody has asked for an hourly checkpoint, so that gives up sooner.
const PAUSE_MAX: Duration = Duration::from_secs(10);
const HOURLY_PAUSE_MAX: Duration = Duration::from_secs(1);
/// The longest that a release waits for the data to be read. The hourly checkpoint has no such limit,
/// and leaves the next release only the changes.
const RELEASE_WAIT_MAX: Duration = Duration::from_secs(300);
/// The passes before a pause, each of which reads what has changed during the last.
const ROUNDS_MAX: u32 = 3;
/// The pauses that a container which keeps restarting may spoil.
const PAUSES_MAX: u32 = 3;
/// A copy of this size is kept even if its pause fails, so that the next attempt does not repeat it.
const KEPT_PROGRESS_BYTES_MIN: u64 = 64 << 20;

impl Worker<'_> {
    /// Takes a checkpoint on request or by the clock. Returns its ID, unless an hourly one is needless.
    pub(super) async fn checkpoint(
        &self,
        author: &Author,
        reason: CheckpointReason,
    ) -> Result<Option<String>> {
        self.end_abandoned_pause().await?;
        let order = Order { reason, author, covering: None };
        let application = self.covered_record()?;

        // A first copy may take an hour, and a fix must not wait for that.
        let taken = async {
            let mut draft = self.checkpoints().begin(self.engine.name)?;
            let data = self.engine.data_of(&application).await?;
            draft.catch_up(&data.items, ROUNDS_MAX)?;
            if is_needless(&application, &order, &data, &draft) {
                return Ok(Capture::Needless);
            }

            let draft = draft.keep_progress(KEPT_PROGRESS_BYTES_MIN)?;
            let _lock = self.lock_in_place(author).await?;
            self.capture(&self.covered_record()?, &order, Some(draft)).await
        };
        match self.judge_capture(taken.await).await? {
            Capture::Taken(checkpoint) => {
                announce(&EngineSite::new(self), &checkpoint);
                Ok(Some(checkpoint.id))
            }
            Capture::Needless if reason == CheckpointReason::Hourly => Ok(None),
            Capture::Needless => Err(Error::Failed(format!("{} has no data", self.engine.name))),
            Capture::Missed(cause) => {
                Err(Error::Failed(format!("no checkpoint was taken: {cause}")))
            }
            Capture::Unsupported(text) => Err(Error::Failed(text.to_owned())),
        }
    }

    /// Takes a checkpoint for the holder of the application's lock.
    pub(crate) async fn take_checkpoint(
        &self,
        application: &Application,
        order: &Order<'_>,
    ) -> Result<Capture> {
        self.judge_capture(self.capture(application, order, None).await).await
    }

    /// Erases the checkpoints that have some of these volumes, for `down --volumes --now`.
    pub(super) fn erase_checkpoints_of(&self, is_deleted: impl Fn(&String) -> bool) -> Result<()> {
        // An hourly checkpoint under way holds the newest, and then none is erased in vain.
        for checkpoint in self.checkpoints().of_application(self.engine.name)?.into_iter().rev() {
            if checkpoint.data.iter().any(&is_deleted) {
                self.checkpoints().erase(self.engine.name, &checkpoint.id)?;
            }
        }
        Ok(self.checkpoints().erase_bases(self.engine.name, None)?)
    }

    pub(super) fn checkpoints(&self) -> Checkpoints {
        Checkpoints::of(self.engine.data_root)
    }

    pub(super) async fn end_abandoned_pause(&self) -> Result<()> {
        crate::engine::end_abandoned_pause(self.engine.client, &self.locks.pause).await
    }

    /// Stops all of the application's containers, those of `compose run` included. They stay stopped
    /// across a reboot, until a transaction ends.
    pub(super) async fn stop_writers(&self) -> Result<()> {
        // A restore must work on a full disk too.
        if let Err(error) = self.store.halt() {
            tracing::warn!("a reboot may start the services too early: {}", error.summary());
        }
        self.stop_all().await?;
        let client = self.engine.client;
        for container in all_containers(client, self.engine.name).await? {
            if matches!(container.state.as_str(), "running" | "paused" | "restarting") {
                isopod_client::api::optional(client.containers().stop(&container.id, None).await)?;
            }
        }
        Ok(())
    }

    fn covered_record(&self) -> Result<Application> {
        let (application, name) = (self.store.load()?, self.engine.name);
        if application.place != Place::Engine {
            return Err(Error::Failed(format!("{name} has moved away")));
        }
        if !is_covered(&application) {
            return Err(Error::Failed(format!(
                "{name} gets no checkpoints: only an application that was deployed from another machine \
                 or by a push does, and no preview"
            )));
        }
        Ok(application)
    }

    /// `draft` is one that has caught up already.
    async fn capture(
        &self,
        application: &Application,
        order: &Order<'_>,
        draft: Option<Draft>,
    ) -> Result<Capture> {
        let mut data = self.engine.data_of(application).await?;
        let growth_bytes = match order.covering {
            Some(id) => self.add_targets(id, &mut data).await?,
            None => 0,
        };
        let (mut draft, rounds) = match draft {
            Some(draft) => (draft, 1),
            None => (self.checkpoints().begin(self.engine.name)?, ROUNDS_MAX),
        };
        let began = Instant::now();
        if order.reason == CheckpointReason::Release {
            draft.deadline = Some(began + RELEASE_WAIT_MAX);
            if draft.is_first() && !data.names().is_empty() {
                self.peer.note("Checkpoint  Copying the data");
            }
        }
        draft.catch_up(&data.items, rounds)?;
        if is_needless(application, order, &data, &draft) {
            return Ok(Capture::Needless);
        }
        if data.names().is_empty() {
            return Ok(Capture::Missed(Vec::from_iter(data.gaps).join("; ")));
        }

        let state = State::<Model>::read(&EngineSite::new(self), application).await?;
        let draft = match order.reason {
            CheckpointReason::SetAside => {
                draft.check_lasting(growth_bytes)?;
                self.stop_writers().await?;
                draft.freeze(&data.items, None).map(|()| draft)?
            }
            // The pause would be in vain.
            CheckpointReason::Hourly if began.elapsed() > PAUSE_MAX => {
                return Err(isopod_checkpoint::Error::TooSlow.into());
            }
            CheckpointReason::Hourly => self.freeze(draft, &data.items, HOURLY_PAUSE_MAX).await?,
            CheckpointReason::Release
            | CheckpointReason::Fork
            | CheckpointReason::Manual
            | CheckpointReason::Replayed => self.freeze(draft, &data.items, PAUSE_MAX).await?,
        };

        let description = Checkpoint {
            reason: order.reason,
            author: Author { time: Timestamp::now().rfc3339(), ..order.author.clone() },
            release: state.release.as_ref().map(|(release, _)| release.number),
            data: data.names(),
            gaps: data.gaps.into_iter().collect(),
            ..Checkpoint::default()
        };
        let marked = Marked { state: &state, copied_from: self.store.data_source()? };
        let checkpoint = draft.commit(description, &marked, state.images())?;
        tracing::info!(checkpoint.id, ?checkpoint.reason, checkpoint.size_bytes, "took a checkpoint");
        Ok(Capture::Taken(checkpoint))
    }

    /// Completes a draft during a pause, which ends at the `limit` even if the disk hangs.
    async fn freeze(&self, mut draft: Draft, items: &[Item], limit: Duration) -> Result<Draft> {
        for _ in 0..PAUSES_MAX {
            let (began, items) = (Instant::now(), items.to_vec());
            let mut returned = None;
            let work = async || {
                let pass = tokio::task::spawn_blocking(move || {
                    (draft.freeze(&items, Some(began + limit)), draft)
                });
                let Ok(ended) = tokio::time::timeout_at((began + limit).into(), pass).await else {
                    return Err(isopod_checkpoint::Error::TooSlow);
                };
                let (result, draft) = ended.expect("a pass does not panic");
                returned = Some(draft);
                result
            };
            let result = self.engine.while_paused(&self.locks.pause, work).await?;
            tracing::debug!(pause = ?began.elapsed(), "paused the application");

            draft = returned.ok_or(isopod_checkpoint::Error::TooSlow)?;
            if let Some(result) = result {
                return Ok(result.map(|()| draft)?);
            }
        }
        Err(Error::Failed("a container has started during each pause".to_owned()))
    }

    /// Turns a failure into a missed checkpoint, unless the engine was lost. Leaves a note of that for
    /// `isopod checkpoints` and `status`.
    async fn judge_capture(&self, result: Result<Capture>) -> Result<Capture> {
        let capture = match result {
            Ok(capture) => capture,
            Err(error @ (Error::Interrupted | Error::Abandoned)) => return Err(error),
            Err(error) if self.engine.was_lost(&error).await => return Err(Error::Interrupted),
            Err(error) => Capture::Missed(error.summary()),
        };

        // The note is a courtesy, and the log has the same.
        if let Capture::Missed(cause) = &capture {
            tracing::warn!("no checkpoint was taken: {cause}");
            let text =
                format!("the last attempt, at {}, has failed: {cause}", Timestamp::now().rfc3339());
            std::fs::write(self.store.missed_path(), text).ok();
        } else {
            std::fs::remove_file(self.store.missed_path()).ok();
        }
        Ok(capture)
    }
}

/// Reports whether there is nothing to keep, or for an hourly checkpoint nothing new.
fn is_needless(application: &Application, order: &Order<'_>, data: &Data, draft: &Draft) -> bool {
    let is_hourly = order.reason == CheckpointReason::Hourly;
    if data.names().is_empty() {
        // Data that cannot be kept is worth a warning, unless no rollback would touch it.
        return data.gaps.is_empty() || order.reason == CheckpointReason::SetAside;
    }
    // An empty volume of a release that runs is a state to return to.
    let is_unused =
        application.current.is_none() && !data.items.iter().any(|it| has_data(&it.path));
    let is_current =
        |base: &Checkpoint| base.release == application.current && is_fresh(base, Timestamp::now());
    is_unused || (is_hourly && draft.equal_base().is_some_and(is_current))
}
