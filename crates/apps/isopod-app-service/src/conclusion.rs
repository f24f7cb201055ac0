//! The end of a transaction, and the message that says what runs now.

use std::collections::BTreeSet;

use isopod_app::{Application, Origin, Outcome, Release};
use isopod_transaction::machine::{Return, Verdict};

const CHOICES: &str = "Wait and run `isopod up` again, deploy a fix, or return with `isopod rollback`.\n\
    `deploy.update_config.failure_action: rollback` lets a service return by itself.";

/// A transaction that has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conclusion {
    /// The number under which the release began.
    pub number: u64,
    /// Its end.
    pub verdict: Verdict,
    /// The copies of files that no kept release uses any more.
    pub unused_copies: BTreeSet<String>,
    pub(crate) cause: String,
    pub(crate) return_cause: String,
    /// The services that were left running on their data.
    pub(crate) spared: BTreeSet<String>,
    /// Whether it was to store variables.
    pub(crate) changes_variables: bool,
    origin: Origin,
}

/// Returns the result of a release by its entry in the record, for a client that has missed its end.
///
/// # Errors
/// It has failed, or has not ended.
pub fn recorded_result(releases: &[Release], request_id: &str) -> Result<(), String> {
    let release = releases.iter().find(|release| release.request_id == request_id);
    let release = release
        .ok_or("the record has no release of this command: see `isopod releases`, and try again")?;
    let Release { number, cause, .. } = release;
    match release.outcome {
        Outcome::Good | Outcome::Unchecked => Ok(()),
        Outcome::Failed => Err(format!("release {number} has failed: {cause}")),
        Outcome::Pending => Err(format!("release {number} is unfinished: see `isopod releases`")),
    }
}

/// Returns the release that `rollback --cancel` ends.
///
/// # Errors
/// None is under way.
pub fn open_release(application: &Application) -> Result<&Release, String> {
    match application.releases.last() {
        Some(release) if application.transaction.is_some() => Ok(release),
        _ => Err(format!("no release of {} is under way", application.name)),
    }
}

/// Returns the last line of `rollback --cancel`, from the record after its release has ended.
///
/// # Errors
/// The release has succeeded.
pub fn recorded_cancellation(application: &Application, number: u64) -> Result<String, String> {
    match application.release(number).map(|release| release.outcome) {
        Some(Outcome::Failed) => Ok(format!("Release {number}  Canceled")),
        _ => Err(format!("release {number} was done before it was canceled")),
    }
}

impl Conclusion {
    pub(crate) fn new(release: &Release) -> Self {
        Self {
            number: release.number,
            verdict: Verdict::Failed,
            unused_copies: BTreeSet::new(),
            cause: release.cause.clone(),
            return_cause: String::new(),
            spared: BTreeSet::new(),
            changes_variables: false,
            origin: release.origin,
        }
    }

    /// Returns the line that reports a success.
    ///
    /// # Errors
    /// The release has failed. The message has the cause, and says what runs now.
    pub fn message(&self) -> Result<String, String> {
        let Self { number, cause, .. } = self;
        let ending = match (&self.verdict, self.origin) {
            (Verdict::Committed(same), _) if same != number => {
                return Ok(format!("Release {same}  Unchanged"));
            }
            (Verdict::Committed(_), Origin::Rollback(to)) => {
                return Ok(format!("Release {number}  Returned to {to}"));
            }
            (Verdict::Committed(_), _) => return Ok(format!("Release {number}  Deployed")),
            (Verdict::Failed, _) => ", and there is none to return to.".to_owned(),
            (Verdict::Stayed, _) if self.spared.is_empty() => {
                ", and is left running: what fails now was failing before it too.".to_owned()
            }
            (Verdict::Stayed, _) => {
                format!(", and is left running: {}.\n{CHOICES}", self.reason_to_spare(&self.spared))
            }
            (Verdict::Returned { to, result, spared }, _) => {
                self.after_return(*to, *result, spared)
            }
        };
        // The passwords of a rollback are stored with their data, whatever follows.
        let variables = if self.changes_variables && self.origin == Origin::Up {
            "\nThe change of variables is not stored."
        } else {
            ""
        };
        Err(format!("{cause}\nRelease {number} has failed{ending}{variables}"))
    }

    fn after_return(&self, to: u64, result: Return, spared: &BTreeSet<String>) -> String {
        let cause = &self.return_cause;
        let mut text = match (result, spared.is_empty()) {
            (Return::Works, true) => {
                format!(", and the services run release {to}. Data is not rolled back.")
            }
            (Return::Works, false) => format!(", and has returned to release {to} in part."),
            (Return::Broken, _) => format!(
                ", and so has the return to release {to}: {cause}\n\
                 Release {to} may not fit the data any more. Deploy a fix, or restore the data."
            ),
            (Return::Incomplete, _) => format!(
                ", and so has the return to release {to}: {cause}\n`isopod rollback` tries that again."
            ),
        };
        if !spared.is_empty() {
            text += &format!(
                "\nThe rest is left running: {}.\n{CHOICES}",
                self.reason_to_spare(spared)
            );
        }
        text
    }

    fn reason_to_spare(&self, services: &BTreeSet<String>) -> String {
        let groups = [
            (services & &self.spared, "may have changed the data already"),
            (services - &self.spared, "may work only on the new release"),
        ];
        let groups = groups.into_iter().filter(|(names, _)| !names.is_empty());
        let reasons =
            groups.map(|(names, why)| format!("{} {why}", Vec::from_iter(names).join(", ")));
        Vec::from_iter(reasons).join(", and ")
    }
}
