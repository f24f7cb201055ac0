//! The steps of a move, and their order. It does no IO.
//!
//! The *source* is the side that has the application, and the *target* the other. A phase names the
//! step that is due. It is stored before its step begins, and each step can be repeated, so a move
//! goes on after a kill or a reboot.
//!
//! ```text
//! Requested ─ Checking ─ Copying ─ Stopping ─ Finishing ─ Starting ─ Committing ─ Done
//!                │          │         └────┬─────┘           │
//!                │          │              │            Inspecting ─ Withdrawing ─ Comparing
//!                │          │              │                                           │
//!                │          │              ├───────────────────────────────────── CopyingBack
//!                │          │          Restarting
//!                └──────────┴──────────────┴─ Discarding ─ Failed
//! ```

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Phase {
    /// No server has taken it yet, so the client may still withdraw it.
    Requested,
    Checking,
    Copying,
    Stopping,
    Finishing,
    Starting,
    Committing,
    Done,
    /// Notes which services of the failed target are up.
    Inspecting,
    Withdrawing,
    /// The target may have acknowledged writes before it failed, or damaged its data.
    Comparing,
    CopyingBack,
    Restarting,
    Discarding,
    Failed,
}

impl Phase {
    pub(super) fn is_final(self) -> bool {
        matches!(self, Self::Done | Self::Failed)
    }

    pub(super) fn after_success(self) -> Self {
        match self {
            Self::Requested => Self::Checking,
            Self::Checking => Self::Copying,
            Self::Copying => Self::Stopping,
            Self::Stopping => Self::Finishing,
            Self::Finishing => Self::Starting,
            Self::Starting => Self::Committing,
            Self::Committing | Self::Done => Self::Done,
            Self::Inspecting => Self::Withdrawing,
            Self::Withdrawing => Self::Comparing,
            Self::Comparing => Self::CopyingBack,
            Self::CopyingBack => Self::Restarting,
            Self::Restarting => Self::Discarding,
            Self::Discarding | Self::Failed => Self::Failed,
        }
    }

    /// Returns the same phase for a step that cannot be undone, and so is tried until it succeeds.
    pub(super) fn after_failure(self) -> Self {
        match self {
            Self::Requested | Self::Checking | Self::Copying => Self::Discarding,
            Self::Stopping | Self::Finishing => Self::Restarting,
            Self::Starting => Self::Inspecting,
            Self::Committing
            | Self::Done
            | Self::Inspecting
            | Self::Withdrawing
            | Self::Comparing
            | Self::CopyingBack
            | Self::Restarting
            | Self::Discarding
            | Self::Failed => self,
        }
    }

    /// Returns the line that the user sees.
    pub(super) fn description(self) -> &'static str {
        match self {
            Self::Requested => "Waiting for the server",
            Self::Checking => "Checking",
            Self::Copying => "Copying the data while the application runs",
            Self::Stopping => "Stopping the application",
            Self::Finishing => "Copying the rest, and comparing both sides",
            Self::Starting => "Starting it in its new place",
            Self::Committing => "Removing it from its old place",
            Self::Inspecting => "It did not start",
            Self::Withdrawing => "Stopping it in its new place",
            Self::Comparing => "Looking for what it wrote there",
            Self::CopyingBack => "Bringing that back, and keeping the old data too",
            Self::Restarting => "Starting it again in its old place",
            Self::Discarding => "Removing the copy",
            Self::Done | Self::Failed => "",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One side: whether it runs, and the last write that it has, unless its data is torn.
    #[derive(Clone, Copy, Debug)]
    struct Side {
        runs: bool,
        data: Option<u32>,
    }

    #[derive(Clone, Copy, Debug)]
    struct World {
        source: Side,
        target: Side,
        acknowledged: u32,
    }

    impl World {
        /// Runs a step, or only a part of it. Whichever side runs then takes a write.
        fn step(mut self, phase: Phase, is_whole: bool) -> Self {
            match phase {
                Phase::Copying | Phase::Discarding => self.target.data = None,
                Phase::Stopping => self.source.runs &= !is_whole,
                Phase::Finishing => self.target.data = self.source.data.filter(|_| is_whole),
                Phase::Starting => self.target.runs = true,
                Phase::Withdrawing => self.target.runs &= !is_whole,
                Phase::CopyingBack => self.source.data = self.target.data.filter(|_| is_whole),
                Phase::Restarting => self.source.runs = true,
                _ => {}
            }

            assert!(!(self.source.runs && self.target.runs), "two writers in {phase:?}");
            for side in [&mut self.source, &mut self.target].into_iter().filter(|it| it.runs) {
                assert_eq!(side.data, Some(self.acknowledged), "a write is lost in {phase:?}");
                self.acknowledged += 1;
                side.data = Some(self.acknowledged);
            }
            self
        }
    }

    /// Follows every history with at most `faults` failures and kills, and returns their number.
    fn explore(phase: Phase, world: World, faults: u32) -> u32 {
        if phase.is_final() {
            let runs = (world.source.runs, world.target.runs);
            assert_eq!(runs, (phase == Phase::Failed, phase == Phase::Done));
            return 1;
        }

        let mut histories = explore(phase.after_success(), world.step(phase, true), faults);
        // A kill leaves the phase as it is, even if the step was complete.
        for next in [phase, phase.after_failure()].into_iter().filter(|_| faults > 0) {
            for is_whole in [false, true] {
                histories += explore(next, world.step(phase, is_whole), faults - 1);
            }
        }
        histories
    }

    #[test]
    fn no_history_has_two_writers_or_loses_a_write() {
        let source = Side { runs: true, data: Some(0) };
        let world = World { source, target: Side { runs: false, data: None }, acknowledged: 0 };
        assert!(explore(Phase::Requested, world, 4) > 1000);
    }
}
