//! A build's progress events.

use crate::plan::Plan;
use isopod_base::Digest;
use std::sync::Arc;

/// Something that happened. Steps are named by their number in the plan.
#[derive(Debug, Clone)]
pub enum Event {
    /// The plan is made.
    Planned(Arc<Plan>),
    /// A step begins.
    Started(usize),
    /// A step's result is there from before.
    Cached(usize),
    /// A command printed something.
    Output(usize, Stream, Vec<u8>),
    /// A step is done; the digest is that of the configuration after it, if [`Request::step_ids`]
    /// asks for it.
    ///
    /// [`Request::step_ids`]: crate::Request::step_ids
    Done(usize, Option<Digest>),
    /// A step failed.
    Failed(usize, String),
    /// Something that the user should know.
    Warning(String),
}

/// The output stream of a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stream {
    /// Standard output.
    Stdout,
    /// Standard error.
    Stderr,
}

/// The receiver of events. Several threads call it, and it may block them.
pub type Teller = Arc<dyn Fn(Event) + Send + Sync>;
