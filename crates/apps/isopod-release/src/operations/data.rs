//! `up --backup` and `rollback --data`. A child process, `isopod backup for-release`, moves the
//! data while this worker holds the application's lock.

use std::process::Stdio;

use isopod_app::{Application, Outcome, ReleaseBackup};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

use super::Worker;
use crate::error::{Error, Result};
use crate::store::{Goal, Task};

/// The child's exit code after a failure that has stopped no container and replaced no data.
const UNCHANGED_CODE: i32 = 4;
/// The number of times that a restore may begin.
const ATTEMPTS_MAX: u32 = 3;
const CAUSE_BYTES_MAX: usize = 16 << 10;

/// A failure of the child.
struct Failure {
    cause: String,
    may_have_changed: bool,
}

impl Worker<'_> {
    /// Saves the application, if the goal asks for that. Call it before the transaction begins.
    pub(super) async fn back_up(
        &self,
        application: &Application,
        goal: &Goal,
    ) -> Result<Option<ReleaseBackup>> {
        if !goal.options.backup {
            return Ok(None);
        }
        // The child takes its inventory from the record, with the data of the new release.
        let earlier = self.store.find()?;
        self.store.save(application)?;

        let output = match self.run_child(&["save", &application.name]).await {
            Ok(output) => output,
            Err(Failure { cause, .. }) => {
                // A bind mount that was never used must not make later backups incomplete.
                earlier.map_or_else(|| self.store.forget(), |record| self.store.save(&record))?;
                let ending = "Without a backup, the release has not begun.";
                return Err(Error::Failed(format!("{cause}\n{ending}")));
            }
        };
        let id = output.trim().to_owned();
        tracing::info!(backup = id, "saved the application");
        self.peer.note(format_args!("Backup {id:.8}  Saved"));
        Ok(Some(ReleaseBackup { id, release: application.current }))
    }

    /// Returns the steps to a goal, for people.
    pub(super) async fn plan(&self, goal: &Goal) -> Result<String> {
        let Some(id) = &goal.options.restore_from else { return self.engine.plan(goal).await };
        self.engine.check_goal(goal).await?;

        let planned = self.run_child(&["plan", self.engine.name, id]).await;
        planned.map_err(|failure| Error::Failed(failure.cause))
    }

    /// Restores the data that the open transaction still lacks, and leaves its containers stopped.
    /// A failure closes the transaction.
    pub(super) async fn restore(&self, application: &mut Application, task: &Task) -> Result<()> {
        let Some(id) = &task.goal.options.restore_from else { return Ok(()) };

        let mut cause = "the restore was interrupted three times".to_owned();
        while let Some(open) =
            application.transaction.as_mut().filter(|it| it.attempts < ATTEMPTS_MAX)
        {
            open.attempts += 1;
            let is_first = open.attempts == 1;
            // The later release must not start on the earlier data.
            open.fallback = None;
            self.store.save(application)?;

            match self.run_child(&["restore", &application.name, id]).await {
                Ok(_) => return self.finish_restore(application, task, id).await,
                Err(_) if self.engine.client.version().await.is_err() => {
                    return Err(Error::Interrupted);
                }
                Err(Failure { cause, may_have_changed: false }) if is_first => {
                    application.transaction = None;
                    application.releases.pop();
                    self.store.save(application)?;
                    return Err(Error::Failed(format!("{cause}\nNothing was rolled back.")));
                }
                Err(failure) => cause = failure.cause,
            }
        }

        tracing::warn!(backup = id, "the restore has failed");
        application.transaction = None;
        if let Some(release) = application.releases.last_mut() {
            release.outcome = Outcome::Failed;
            release.cause = format!("cannot restore backup {id:.8}");
            application.current = Some(release.number);
        }
        self.store.save(application)?;
        Err(Error::Failed(format!(
            "{cause}\nThe data may be half restored. Fix this, and repeat `isopod rollback --data`."
        )))
    }

    /// Journals the restore. Once containers run on the data, it must never be done again.
    async fn finish_restore(
        &self,
        application: &mut Application,
        task: &Task,
        id: &str,
    ) -> Result<()> {
        // Restored data has its passwords, whether or not its release then works.
        let request_id = application.releases.last().map(|release| &release.request_id);
        if let Some(pending) = self.store.pending()?.filter(|it| Some(&it.request_id) == request_id)
        {
            self.engine.client.apps().change_variables(&application.name, &pending.changes).await?;
        }

        let mut task = task.clone();
        task.goal.options.restore_from = None;
        self.store.save_task(&task)?;
        application.transaction.iter_mut().for_each(|open| open.attempts = 0);

        tracing::info!(backup = id, "restored the application's data");
        self.peer.note(format_args!("Backup {id:.8}  Restored"));
        Ok(())
    }

    /// Returns the child's standard output, and passes its progress on.
    async fn run_child(&self, words: &[&str]) -> std::result::Result<String, Failure> {
        let failed = |error: std::io::Error| Failure {
            cause: format!("cannot run `isopod backup`: {error}"),
            may_have_changed: true,
        };
        let mut command = Command::new("/proc/self/exe");
        command.arg0("isopod").args(["backup", "for-release"]).args(words);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().map_err(failed)?;
        // The child ends when this closes, so it never outlives the application's lock.
        let _lifeline = child.stdin.take();

        let mut lines = BufReader::new(child.stderr.take().expect("it is piped")).lines();
        let mut cause = String::new();
        let follow = async {
            while let Ok(Some(line)) = lines.next_line().await {
                // The error comes last, and may have several lines.
                if let Some(start) = line.strip_prefix("isopod: ").filter(|_| cause.is_empty()) {
                    start.clone_into(&mut cause);
                } else if !cause.is_empty() {
                    cause.extend((cause.len() < CAUSE_BYTES_MAX).then(|| format!("\n{line}")));
                } else if let Some(warning) = line.strip_prefix("warning: ") {
                    self.peer.warn(warning);
                } else {
                    self.peer.note(line);
                }
            }
        };
        let (output, ()) = tokio::join!(child.wait_with_output(), follow);

        let output = output.map_err(failed)?;
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }
        if cause.is_empty() {
            cause = format!("`isopod backup` ended with {}", output.status);
        }
        Err(Failure { cause, may_have_changed: output.status.code() != Some(UNCHANGED_CODE) })
    }
}
