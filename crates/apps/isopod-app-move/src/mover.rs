//! Takes the steps of a move, records each outcome, and decides between another try and the way back.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Error, Result};
use serde::{Deserialize, Serialize};

use crate::{Kind, Phase};

/// The pause before a failed step is tried again.
pub const RETRY_DELAY: Duration = Duration::from_secs(2);

/// The fields that the record of every move has.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Progress {
    /// The step that is due.
    pub phase: Phase,
    /// The reason why the move is being undone.
    pub failure: Option<String>,
    /// The last error of a step that is being tried again.
    pub obstacle: Option<String>,
    /// Lines for the user.
    pub notes: BTreeSet<String>,
}

impl Progress {
    /// Returns the progress of a move that has not begun.
    pub fn new(kind: Kind) -> Self {
        Self { phase: Phase::first(kind), failure: None, obstacle: None, notes: BTreeSet::new() }
    }
}

/// The outcome of a step that has not failed.
#[derive(Clone, Copy, Debug)]
pub enum Step {
    /// The next phase is due.
    Complete,
    /// The same phase goes on after a pause.
    Partial(Duration),
}

/// The source and the target of one move, with its record.
pub trait Sides {
    /// Returns the kind, which selects the phases.
    fn kind(&self) -> Kind;

    /// Returns the project or the node, for the log.
    fn subject(&self) -> &str;

    /// Returns the mover's part of the record.
    fn progress(&mut self) -> &mut Progress;

    /// Does the work of a phase. It must be safe to repeat after a kill at any point.
    fn step(&mut self, phase: Phase) -> impl Future<Output = Result<Step>>;

    /// Reports whether a failed step gets another try, although it could be undone.
    fn tries_again(&mut self, _error: &Error) -> bool {
        false
    }

    /// Makes the record durable.
    fn save(&mut self) -> impl Future<Output = Result<()>>;
}

/// Takes a move to its end.
///
/// Fails only if the record cannot be saved. The caller must then read the stored record again.
pub async fn run(sides: &mut impl Sides) -> Result<()> {
    while !sides.progress().phase.is_final() {
        let pause = advance(sides).await?;
        tokio::time::sleep(pause).await;
    }
    Ok(())
}

/// Takes one step and records its outcome. Returns the pause before the next.
pub(crate) async fn advance(sides: &mut impl Sides) -> Result<Duration> {
    let kind = sides.kind();
    let phase = sides.progress().phase;
    let had_obstacle = sides.progress().obstacle.take().is_some();

    let pause = match Box::pin(sides.step(phase)).await {
        Ok(Step::Complete) => {
            sides.progress().phase = phase.after_success(kind);
            Duration::ZERO
        }
        // A partial step changes the record only if it has cleared an obstacle.
        Ok(Step::Partial(pause)) if had_obstacle => pause,
        Ok(Step::Partial(pause)) => return Ok(pause),
        Err(error) => note_failure(sides, phase, &error),
    };
    sides.save().await?;

    let next = sides.progress().phase;
    if next != phase {
        tracing::info!(subject = sides.subject(), ?kind, phase = ?next, "moving");
    }
    Ok(pause)
}

/// Records a failed step, which is either undone or retried. Returns the pause before the next.
fn note_failure(sides: &mut impl Sides, phase: Phase, error: &Error) -> Duration {
    let cause = format!("{error:#}");
    tracing::warn!(subject = sides.subject(), ?phase, "a step of the move has failed: {cause}");

    if let Some(way_back) = phase.after_failure(sides.kind())
        && !sides.tries_again(error)
    {
        let progress = sides.progress();
        progress.phase = way_back;
        progress.failure = Some(cause);
        return Duration::ZERO;
    }
    sides.progress().obstacle = Some(cause);
    RETRY_DELAY
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    /// Sides on which one step fails once.
    struct Fake {
        kind: Kind,
        progress: Progress,
        failing: Option<Phase>,
        is_patient: bool,
        saved: Vec<Phase>,
    }

    impl Sides for Fake {
        fn kind(&self) -> Kind {
            self.kind
        }

        fn subject(&self) -> &str {
            "shop"
        }

        fn progress(&mut self) -> &mut Progress {
            &mut self.progress
        }

        async fn step(&mut self, phase: Phase) -> Result<Step> {
            assert_eq!(self.saved.last(), Some(&phase), "a step runs before it is recorded");
            anyhow::ensure!(self.failing.take_if(|it| *it == phase).is_none(), "broken");
            Ok(Step::Complete)
        }

        fn tries_again(&mut self, _: &Error) -> bool {
            self.is_patient
        }

        async fn save(&mut self) -> Result<()> {
            self.saved.push(self.progress.phase);
            Ok(())
        }
    }

    #[test]
    fn a_failed_stop_is_undone_or_tried_again() {
        use Phase::*;
        for (kind, is_patient, expected) in [
            (Kind::Move, false, [Stopping, Restarting, Discarding, Failed]),
            (Kind::Drain, false, [Stopping, Returning, Discarding, Failed]),
            (Kind::Drain, true, [Stopping, Finishing, Attaching, Done]),
            (Kind::Replace, false, [Stopping, Stopping, Attaching, Done]),
        ] {
            let progress = Progress::new(kind);
            let saved = vec![progress.phase];
            let mut fake = Fake { kind, progress, failing: Some(Stopping), is_patient, saved };
            while !fake.progress.phase.is_final() {
                advance(&mut fake).now_or_never().unwrap().unwrap();
            }

            assert!(fake.saved.ends_with(&expected), "{:?}", fake.saved);
            assert_eq!(fake.progress.failure.is_some(), fake.progress.phase == Failed);
            assert_eq!(fake.progress.obstacle, None);
        }
    }
}
