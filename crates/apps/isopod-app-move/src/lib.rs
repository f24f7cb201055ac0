//! The mover behind `isopod move`, `cluster drain` and `cluster replace`.
//!
//! A move copies the data while the application runs, stops it, copies the rest, compares both
//! sides, and switches. `phase` has that order and the way back from each step, `mover` takes and
//! records the steps, and `mirror` copies and compares. A move differs only in its `Sides`: those
//! for two nodes are in `transfer`, and those for an engine in `isopod-app-cluster`.
//!
//! This crate reads no flags and prints nothing. Its items are plumbing between isopod's crates.
//!
//! ```
//! use isopod_app_move::{Kind, Phase};
//!
//! assert_eq!(Phase::Stopping.after_failure(Kind::Drain), Some(Phase::Returning));
//! assert_eq!(Phase::Stopping.after_failure(Kind::Replace), None);
//! ```

pub mod mover;
pub mod pair;
mod phase;
pub mod transfer;
pub mod verdict;

pub use isopod_mirror as mirror;
pub use phase::{Kind, Phase};
