//! The release transaction as a state machine.
//!
//! ```text
//! begin ─▶ Apply ─▶ Verify ─▶ committed
//!            └────────┴─┬─▶ Revert ─▶ returned, wholly or in part
//!                       └─▶ left running
//! ```
//!
//! A driver saves the record after each call, and before it performs the phase that [`start`]
//! returns. Every phase may be performed again from its beginning, so a driver that finds a
//! transaction in the record simply goes on.

use std::collections::BTreeSet;

use isopod_app::{Application, Baseline, Outcome, Phase, Release, Transaction};

use crate::history;

/// The number of times that a phase may begin. The limit ends the retries of a phase that
/// crashes its machine.
const ATTEMPTS_MAX: u32 = 3;

/// The next thing for a driver to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Performs the phase, and reports its result to [`succeed`], [`fail`] or [`end_return`].
    Perform(Phase),
    /// Reports the phase as failed without performing it, since its attempts are used up.
    GiveUp(Phase),
}

/// The part of a failed release that is left running. The rest returns to the fallback release.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Remains {
    /// These services, which are usually none.
    Services(BTreeSet<String>),
    /// The whole release: a return would repair none of the services that have failed.
    Whole,
}

/// The result of a return.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Return {
    /// The services have the fallback's definitions, and work.
    Works,
    /// They have its definitions, and do not work.
    Broken,
    /// Some do not have its definitions.
    Incomplete,
}

/// The end of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The application runs the release with this number.
    Committed(u64),
    /// The release has failed, and its services have returned.
    Returned {
        /// The release that they have returned to.
        to: u64,
        /// The state that they are in.
        result: Return,
        /// The services that were left on the failed release.
        spared: BTreeSet<String>,
    },
    /// The release has failed, and is left running although there was one to return to.
    Stayed,
    /// The release has failed, and there was none to return to.
    Failed,
}

/// Adds a release to the history, and opens its transaction.
pub fn begin(
    application: &mut Application,
    release: Release,
    fallback: Option<u64>,
    baseline: Baseline,
) {
    history::push(application, Release { outcome: Outcome::Pending, ..release });
    let baseline = Some(baseline);
    application.transaction = Some(Transaction { fallback, baseline, ..Transaction::default() });
}

/// Returns the part of a failure's text that may be stored or logged. Later lines are a container's
/// output, which may hold secrets. The phrase that introduces that output is dropped with them.
#[must_use]
pub fn summary(cause: &str) -> &str {
    cause.lines().next().unwrap_or_default().trim_end_matches(". Its last output:")
}

/// Counts an attempt at the open transaction's phase. Returns `None` if none is open.
pub fn start(application: &mut Application) -> Option<Next> {
    let transaction = application.transaction.as_mut()?;
    transaction.attempts += 1;

    let phase = transaction.phase;
    let is_exhausted = transaction.attempts > ATTEMPTS_MAX;
    Some(if is_exhausted { Next::GiveUp(phase) } else { Next::Perform(phase) })
}

/// Takes the success of `Apply` or `Verify`, and returns the verdict if the transaction has ended.
///
/// `is_verified` says whether this release is subject to verification. If it is not, `Verify` is
/// skipped and the release is committed as unchecked.
pub fn succeed(application: &mut Application, is_verified: bool) -> Option<Verdict> {
    let open = application.transaction.take()?;
    if open.phase == Phase::Apply && is_verified {
        application.transaction = Some(Transaction { phase: Phase::Verify, attempts: 0, ..open });
        return None;
    }

    let release = application.releases.last_mut()?;
    release.outcome = if is_verified { Outcome::Good } else { Outcome::Unchecked };
    Some(Verdict::Committed(history::commit(application)))
}

/// Takes the failure of `Apply` or `Verify`, and returns the verdict if no return follows.
pub fn fail(application: &mut Application, cause: &str, remains: Remains) -> Option<Verdict> {
    let open = application.transaction.take()?;
    let release = application.releases.last_mut()?;
    release.outcome = Outcome::Failed;
    summary(cause).clone_into(&mut release.cause);
    application.current = Some(release.number);

    match (open.fallback, remains) {
        (None, _) => Some(Verdict::Failed),
        (Some(_), Remains::Whole) => {
            release.has_stayed = true;
            Some(Verdict::Stayed)
        }
        (Some(_), Remains::Services(spared)) => {
            let phase = Phase::Revert;
            application.transaction = Some(Transaction { phase, attempts: 0, spared, ..open });
            None
        }
    }
}

/// Takes the result of `Revert`, which ends the transaction.
///
/// If services were spared, no earlier release describes what runs. The failed one then stays the
/// current one, with the fallback's other services in place of its own.
pub fn end_return(application: &mut Application, result: Return) -> Option<Verdict> {
    let Transaction { fallback, spared, .. } = application.transaction.take()?;
    let earlier = application.release(fallback?)?.clone();
    let release = application.releases.last_mut()?;

    if !spared.is_empty() {
        release.has_stayed = true;
        release.services.retain(|name, _| spared.contains(name));
        let others = earlier.services.into_iter().filter(|(name, _)| !spared.contains(name));
        release.services.extend(others);
        release.copies.extend(earlier.copies);
    } else if result != Return::Incomplete {
        application.current = Some(earlier.number);
    }
    if result != Return::Works {
        release.cause += "; the return has failed too";
    }
    Some(Verdict::Returned { to: earlier.number, result, spared })
}
