//! The release transaction as a state machine. It does no IO.
//!
//! ```text
//! begin ─▶ Apply ─▶ Verify ─▶ committed
//!            └────────┴─▶ Revert ─▶ failed
//! ```
//!
//! A driver saves the record after each call, and before it performs the phase that [`start`]
//! returns. Every phase may be performed again from its beginning, so a driver that finds a
//! transaction in the record simply goes on.

use isopod_app::{Application, Outcome, Phase, Release, Transaction};

use crate::history;

/// The number of times that a phase may begin. One that kills its machine must not do so for ever.
const ATTEMPTS_MAX: u32 = 3;

/// The next thing for a driver to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// Performs the phase, and passes its result to [`finish`].
    Perform(Phase),
    /// Passes a failure to [`finish`] without trying.
    GiveUp(Phase),
}

/// The end of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The application runs the release with this number.
    Committed(u64),
    /// The release has failed, and the application runs the one with this number again.
    Reverted(u64),
    /// The release has failed, and so has the return to the one with this number.
    RevertFailed(u64),
    /// The release has failed, and there was none to return to.
    Failed,
}

/// Adds a release to the history, and opens its transaction. Its outcome after a success is
/// [`Outcome::Good`] if it is verified.
pub fn begin(application: &mut Application, release: Release, fallback: Option<u64>) {
    history::push(application, Release { outcome: Outcome::Pending, ..release });
    application.transaction = Some(Transaction { phase: Phase::Apply, fallback, attempts: 0 });
}

/// Returns the part of a failure's text that may be stored or logged. Later lines are a container's
/// output, which may hold secrets.
#[must_use]
pub fn summary(cause: &str) -> &str {
    cause.lines().next().unwrap_or_default().trim_end_matches(". Its last output:")
}

/// Counts an attempt at the open transaction's phase. Returns `None` if none is open.
pub(crate) fn start(application: &mut Application) -> Option<Next> {
    let transaction = application.transaction.as_mut()?;
    transaction.attempts += 1;

    let is_exhausted = transaction.attempts > ATTEMPTS_MAX;
    Some(if is_exhausted { Next::GiveUp } else { Next::Perform }(transaction.phase))
}

/// Takes the result of a phase, and returns the verdict if the transaction has ended.
pub(crate) fn finish(
    application: &mut Application,
    result: Result<(), &str>,
    is_verified: bool,
) -> Option<Verdict> {
    let Transaction { phase, fallback, .. } = application.transaction.take()?;
    let release = application.releases.last_mut()?;
    let number = release.number;
    let next = |phase| Some(Transaction { phase, fallback, attempts: 0 });

    match (phase, result) {
        (Phase::Apply, Ok(())) if is_verified => {
            application.transaction = next(Phase::Verify);
            None
        }
        (Phase::Apply | Phase::Verify, Ok(())) => {
            release.outcome = if is_verified { Outcome::Good } else { Outcome::Unchecked };
            Some(Verdict::Committed(history::commit(application)))
        }
        (Phase::Apply | Phase::Verify, Err(cause)) => {
            release.outcome = Outcome::Failed;
            summary(cause).clone_into(&mut release.cause);
            application.current = Some(number);
            application.transaction = fallback.and(next(Phase::Revert));
            fallback.is_none().then_some(Verdict::Failed)
        }
        (Phase::Revert, Ok(())) => {
            application.current = fallback;
            fallback.map(Verdict::Reverted)
        }
        (Phase::Revert, Err(_)) => fallback.map(Verdict::RevertFailed),
    }
}
