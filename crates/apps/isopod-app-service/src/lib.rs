//! The application service: every change to an application, written once for all runtimes.
//!
//! A [`Runtime`] only observes, applies and probes, and its [`Store`] only keeps documents. The
//! engine (`isopod-release`), the cluster and the tests' fake implement both. With the application's
//! lock held, an operation takes these steps:
//!
//! ```text
//! assess ─ plan ─ begin ─ conclude:  apply ─ verify ─ commit
//!                                      └───────┴─▶ return ─ verify
//! ```
//!
//! `up` and `rollback` are planned by the runtime, and a change of variables by [`plan_variables`].
//! The crate's items are plumbing between isopod's crates.
//!
//! ```
//! use isopod_app_service::{Mount, check_mounts};
//!
//! let mount = |source: &str, has_data| Mount {
//!     service: "db".to_owned(),
//!     target: "/data".into(),
//!     source: source.to_owned(),
//!     has_data,
//! };
//! assert!(check_mounts("shop", &[mount("orders", true)], &[mount("scratch", false)]).is_err());
//! ```

mod begin;
mod conclude;
mod conclusion;
mod error;
mod mounts;
mod policy;
mod revision;
mod site;
mod variables;
mod verify;

#[doc(hidden)]
pub use begin::{Deployment, Proposal, assess, begin, describe};
#[doc(hidden)]
pub use conclude::{conclude, without_checks};
#[doc(hidden)]
pub use conclusion::Conclusion;
#[doc(hidden)]
pub use error::Error;
#[doc(hidden)]
pub use mounts::{Mount, check_mounts, is_data_path};
#[doc(hidden)]
pub use revision::Revision;
#[doc(hidden)]
pub use site::{Event, Guidance, Probe, Runtime, StepResult, Store};
#[doc(hidden)]
pub use variables::{NOT_STORED, VariablePlan, plan_variables, settle_variables};
