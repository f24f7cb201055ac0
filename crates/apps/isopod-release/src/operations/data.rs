//! `up --backup` and `rollback --data`. A child process, `isopod backup for-release`, moves the
//! data while this worker holds the application's lock.

use std::process::Stdio;

use isopod_app::{Application, ReleaseBackup};
use isopod_app_service::StepResult;
use isopod_app_service::data::{self, Failure, NOT_BEGUN};
use tokio::io::{AsyncBufReadExt, AsyncRead, BufReader};
use tokio::process::Command;

use super::Worker;
use crate::error::{Error, Result};
use crate::site::EngineSite;
use crate::store::{Goal, Task};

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
                // Undo the save. The record would otherwise list bind mounts that were never
                // created, and later backups would report them as missing.
                let undone = match earlier {
                    Some(record) => self.store.save(&record),
                    None => self.store.forget(),
                };
                if let Err(error) = undone {
                    self.peer.warn(isopod_base::chain(&error).to_string());
                }
                return Err(Error::Failed(format!("{cause}\n{NOT_BEGUN}")));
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
    pub(crate) async fn restore(
        &self,
        application: &mut Application,
        task: &Task,
    ) -> Result<StepResult> {
        let Some(id) = &task.goal.options.restore_from else { return Ok(Ok(())) };

        let attempt = async || match self.run_child(&["restore", self.engine.name, id]).await {
            Err(_) if self.engine.client.version().await.is_err() => Err(Error::Interrupted),
            ended => Ok(ended.map(drop)),
        };
        let restored = data::restore(&mut EngineSite::new(self), application, id, attempt).await?;
        if restored.is_err() {
            return Ok(restored);
        }

        self.store.mark_complete()?;
        // A worker that resumes the transaction must not restore the data again.
        let mut task = task.clone();
        task.goal.options.restore_from = None;
        self.store.save_task(&task)?;

        self.peer.note(format_args!("Backup {id:.8}  Restored"));
        Ok(Ok(()))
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
        // The child ends when its standard input closes, so it never outlives the application's lock.
        let _lifeline = child.stdin.take();

        let mut failure = Failure::default();
        let follow = for_each_line(child.stderr.take().expect("it is piped"), |line| {
            let Some(line) = failure.take_line(line) else { return };
            match line.strip_prefix("warning: ") {
                Some(warning) => self.peer.warn(warning),
                None => self.peer.note(line),
            }
        });
        let (output, ()) = tokio::join!(child.wait_with_output(), follow);

        let output = output.map_err(failed)?;
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }
        Err(failure.with_code(output.status.code()))
    }
}

/// Reads a pipe to its end, also past a line that is not UTF-8: its writer would otherwise fail.
async fn for_each_line(pipe: impl AsyncRead + Unpin, mut take: impl FnMut(&str)) {
    let mut lines = BufReader::new(pipe).split(b'\n');
    // The child's exit status decides, so a pipe that fails loses only messages.
    while let Ok(Some(line)) = lines.next_segment().await {
        take(String::from_utf8_lossy(&line).trim_end_matches('\r'));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_cause_is_read_after_a_line_that_is_no_text() {
        let mut lines = Vec::new();
        let output = b"caf\xe9\nisopod: the disk is full\n";
        for_each_line(&output[..], |line| lines.push(line.to_owned())).await;
        assert_eq!(lines, ["caf\u{fffd}", "isopod: the disk is full"]);
    }
}
