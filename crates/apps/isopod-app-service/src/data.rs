//! The rules of `up --backup` and `rollback --data`. On each runtime a process of its own,
//! `isopod backup for-release`, moves the data while the application is locked.

use isopod_app::{Application, Outcome};

use crate::site::Store;

/// The line that follows the failure of `up --backup`'s backup.
pub const NOT_BEGUN: &str = "Without a backup, the release has not begun.";
/// The exit code after a failure that has left the application running on its data.
pub const UNCHANGED_CODE: i32 = 4;
/// The number of times that a restore may begin.
pub(crate) const ATTEMPTS_MAX: u32 = 3;
pub(crate) const INTERRUPTED: &str = "the restore was interrupted three times";
const CAUSE_BYTES_MAX: usize = 16 << 10;

/// A failure of `isopod backup for-release`.
#[derive(Debug, Default)]
pub struct Failure {
    /// Its error message.
    pub cause: String,
    /// Whether it may have stopped a service or replaced data.
    pub may_have_changed: bool,
}

impl Failure {
    /// Takes a line of the process's standard error. A line of progress is returned. The error
    /// message, from the first line that starts with `isopod: ` onwards, goes into `cause`.
    pub fn take_line<'a>(&mut self, line: &'a str) -> Option<&'a str> {
        if self.cause.is_empty() {
            let Some(start) = line.strip_prefix("isopod: ") else { return Some(line) };
            start.clone_into(&mut self.cause);
        } else if self.cause.len() < CAUSE_BYTES_MAX {
            self.cause.extend(["\n", line]);
        }
        None
    }

    /// Completes the failure with the process's exit code, which is `None` if it was killed.
    #[must_use]
    pub fn with_code(mut self, code: Option<i32>) -> Self {
        if self.cause.is_empty() {
            "`isopod backup` was interrupted".clone_into(&mut self.cause);
        }
        Self { may_have_changed: code != Some(UNCHANGED_CODE), ..self }
    }
}

/// Restores the data of the open transaction through `attempt`, which leaves the services stopped.
///
/// After a success the caller must remove the backup from the transaction's work. Once services run
/// on the data, a second restore would undo their writes. A failure closes the transaction, and is returned as
/// the text for the user.
///
/// # Errors
/// The site was lost. The transaction then stays open.
pub async fn restore<S: Store>(
    store: &mut S,
    application: &mut Application,
    backup_id: &str,
    attempt: impl AsyncFn() -> Result<Result<(), Failure>, S::Error>,
) -> Result<Result<(), String>, S::Error> {
    if let Some(release) = application.releases.last_mut() {
        release.data_from = Some(backup_id.to_owned());
    }
    let mut cause = INTERRUPTED.to_owned();
    while let Some(open) = application.transaction.as_mut().filter(|it| it.attempts < ATTEMPTS_MAX)
    {
        open.attempts += 1;
        let is_first = open.attempts == 1;
        // The later release must not start on the earlier data.
        open.fallback = None;
        store.save(application).await?;

        match attempt().await? {
            Ok(()) => {
                tracing::info!(backup = backup_id, "restored the application's data");
                return complete_restore(store, application).await.map(Ok);
            }
            Err(Failure { cause, may_have_changed: false }) if is_first => {
                application.transaction = None;
                application.releases.pop();
                store.save(application).await?;
                return Ok(Err(format!("{cause}\nNothing was rolled back.")));
            }
            Err(failure) => cause = failure.cause,
        }
    }

    tracing::warn!(backup = backup_id, "the restore has failed");
    application.transaction = None;
    if let Some(release) = application.releases.last_mut() {
        release.outcome = Outcome::Failed;
        release.cause = format!("cannot restore backup {backup_id:.8}");
        application.current = Some(release.number);
    }
    store.save(application).await?;
    Ok(Err(format!(
        "{cause}\nThe data may be half restored. Fix this, and repeat `isopod rollback --data`."
    )))
}

/// Stores the passwords that belong to the restored data, whether or not its release then works.
pub(crate) async fn complete_restore<S: Store>(
    store: &mut S,
    application: &mut Application,
) -> Result<(), S::Error> {
    let request_id = application.releases.last().map(|release| &release.request_id);
    if let Some(pending) = store.pending().await?.filter(|it| Some(&it.request_id) == request_id) {
        store.change_variables(&pending.changes).await?;
    }

    // The first phase gets attempts of its own.
    if let Some(open) = &mut application.transaction {
        open.attempts = 0;
    }
    Ok(())
}
