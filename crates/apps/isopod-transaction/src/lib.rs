//! The release transaction of an application, and the rules of its history.
//!
//! The crate does no IO. The engine and the cluster each implement [`Target`], and [`drive`] runs
//! the same transaction on both. Its items are plumbing between isopod's crates.
//!
//! ```
//! use isopod_app::{Application, Phase, Release};
//!
//! let mut application = Application::new("shop");
//! isopod_transaction::begin(&mut application, Release::default(), None);
//! assert_eq!(application.transaction.map(|open| open.phase), Some(Phase::Apply));
//! ```

mod driver;
#[doc(hidden)]
pub mod history;
mod machine;
#[cfg(test)]
mod simulation;

#[doc(hidden)]
pub use driver::{Conclusion, PhaseOutcome, Target, drive};
#[doc(hidden)]
pub use machine::{Verdict, begin, summary};
