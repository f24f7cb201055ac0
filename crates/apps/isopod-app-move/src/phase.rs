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
//!
//! Between nodes the controllers start the pods, so the volume objects make the switch:
//!
//! ```text
//! Preparing ─ Copying ─ Detaching ─ Stopping ─ Finishing ─ Attaching ─ Done
//!     │          │          └──────────┼───────────┘
//!     │          │                 Returning
//!     │          └──────────────── Discarding
//!     └───────────────────────────── Failed
//! ```
//!
//! A replacement skips `Finishing`, and cannot return once it is `Stopping`.

use serde::{Deserialize, Serialize};

/// The command that has asked for a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// An application leaves an engine, or goes to one. Its record does not store the kind.
    #[serde(skip)]
    Move,
    /// A node runs, and sends its volumes.
    Drain,
    /// A node is lost, so its volumes come from backups.
    Replace,
}

/// The step that is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// No server has taken the move yet, so the client may still withdraw it.
    Requested,
    /// Looks for everything that would make the move fail, and changes nothing.
    Checking,
    /// The target creates empty volumes.
    Preparing,
    /// The target gets the data, while the source may run.
    Copying,
    /// The volume objects are deleted.
    Detaching,
    /// The source stops. A lost node is removed from the cluster instead.
    Stopping,
    /// The target gets the rest, and both sides are compared.
    Finishing,
    /// The volume objects are created for the target.
    Attaching,
    /// The target starts, and must answer as the source did.
    Starting,
    /// The source gives the application up.
    Committing,
    /// The target has the data.
    Done,
    /// Notes which services of the failed target are up.
    Inspecting,
    /// The failed target stops.
    Withdrawing,
    /// Both sides are compared, because the target may have acknowledged writes before it failed,
    /// or damaged its data.
    Comparing,
    /// The source gets those writes.
    CopyingBack,
    /// The source starts again.
    Restarting,
    /// The volume objects are created for the source again.
    Returning,
    /// The target deletes its copies.
    Discarding,
    /// The source has the data.
    Failed,
}

impl Phase {
    /// Returns the phase in which a move is submitted.
    pub fn first(kind: Kind) -> Self {
        match kind {
            Kind::Move => Self::Requested,
            Kind::Drain | Kind::Replace => Self::Preparing,
        }
    }

    /// Reports whether the move has ended.
    pub fn is_final(self) -> bool {
        matches!(self, Self::Done | Self::Failed)
    }

    /// Returns the phase that follows a completed step.
    pub fn after_success(self, kind: Kind) -> Self {
        match (self, kind) {
            (Self::Requested, _) => Self::Checking,
            (Self::Checking | Self::Preparing, _) => Self::Copying,
            (Self::Copying, Kind::Drain | Kind::Replace) => Self::Detaching,
            (Self::Copying, Kind::Move) | (Self::Detaching, _) => Self::Stopping,
            (Self::Stopping, Kind::Move | Kind::Drain) => Self::Finishing,
            (Self::Finishing, Kind::Move) => Self::Starting,
            (Self::Finishing, _) | (Self::Stopping, Kind::Replace) => Self::Attaching,
            (Self::Starting, _) => Self::Committing,
            (Self::Attaching | Self::Committing | Self::Done, _) => Self::Done,

            (Self::Inspecting, _) => Self::Withdrawing,
            (Self::Withdrawing, _) => Self::Comparing,
            (Self::Comparing, _) => Self::CopyingBack,
            (Self::CopyingBack, _) => Self::Restarting,
            (Self::Restarting | Self::Returning, _) => Self::Discarding,
            (Self::Discarding | Self::Failed, _) => Self::Failed,
        }
    }

    /// Returns the phase that begins to undo this step, or `None` if the step is retried until it
    /// succeeds.
    pub fn after_failure(self, kind: Kind) -> Option<Self> {
        match (self, kind) {
            // `Discarding` is skipped: it could delete directories that the target had before the move.
            (Self::Preparing, _) => Some(Self::Failed),
            (Self::Requested | Self::Checking | Self::Copying, _) => Some(Self::Discarding),
            (Self::Stopping | Self::Finishing, Kind::Move) => Some(Self::Restarting),
            (Self::Stopping | Self::Finishing, Kind::Drain) | (Self::Detaching, _) => {
                Some(Self::Returning)
            }
            (Self::Starting, _) => Some(Self::Inspecting),
            _ => None,
        }
    }

    /// Returns the line that the user sees.
    pub fn description(self, kind: Kind) -> Option<&'static str> {
        Some(match (self, kind) {
            (Self::Checking, _) => "Checking",
            (Self::Preparing, _) => "Creating the new volumes",
            (Self::Copying, Kind::Move) => "Copying the data while the application runs",
            (Self::Copying, Kind::Drain) => "Copying the volumes while their pods run",
            (Self::Copying, Kind::Replace) => "Restoring the volumes",
            (Self::Detaching, _) => "Detaching the data from the old node",
            (Self::Stopping, Kind::Move) => "Stopping the application",
            (Self::Stopping, Kind::Drain) => "Stopping the pods that use them",
            (Self::Stopping, Kind::Replace) => "Removing the old node from the cluster",
            (Self::Finishing, _) => "Copying the rest, and comparing both sides",
            (Self::Attaching, _) => "Attaching the data to the new node",
            (Self::Starting, _) => "Starting it in its new place",
            (Self::Committing, _) => "Removing it from its old place",
            (Self::Inspecting, _) => "It did not start",
            (Self::Withdrawing, _) => "Stopping it in its new place",
            (Self::Comparing, _) => "Looking for what it wrote there",
            (Self::CopyingBack, _) => "Bringing that back, and keeping the old data too",
            (Self::Restarting, _) => "Starting it again in its old place",
            (Self::Returning, _) => "Attaching the data to the old node again",
            (Self::Discarding, _) => "Removing the copy",
            (Self::Requested | Self::Done | Self::Failed, _) => return None,
        })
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

        let mut histories =
            explore(phase.after_success(Kind::Move), world.step(phase, true), faults);
        if faults == 0 {
            return histories;
        }

        // A kill leaves the phase as it is, even if the step was complete.
        for next in [phase, phase.after_failure(Kind::Move).unwrap_or(phase)] {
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
