//! The decisions of a release: its state machine, its verdict, and the rules of the history.
//!
//! The crate does no IO. `isopod-app-service` drives it, on the engine and on the cluster alike. Its
//! items are plumbing between isopod's crates.
//!
//! ```
//! use isopod_app::{Application, Baseline, Phase, Release};
//!
//! let mut application = Application::new("shop");
//! let release = Release::default();
//! isopod_transaction::machine::begin(&mut application, release, None, Baseline::default());
//! assert_eq!(application.transaction.map(|open| open.phase), Some(Phase::Apply));
//! ```

pub mod baseline;
pub mod checkpoints;
pub mod history;
pub mod machine;
pub mod plan;
pub mod review;

pub use machine::summary;
