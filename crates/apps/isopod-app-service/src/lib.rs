//! The application service: every change to an application, written once for all runtimes.
//!
//! A [`Runtime`] only observes, applies and probes, and its [`Store`] only keeps documents. The
//! engine (`isopod-release`), the cluster and the tests' fake implement both. With the application's
//! lock held, an operation takes these steps:
//!
//! ```text
//! assess ─ plan ─ checkpoint ─ begin ─ conclude:  apply ─ verify ─ commit
//!                                                   └───────┴─▶ return ─ verify
//! ```
//!
//! `up` is planned by the runtime, a rollback by [`plan_rollback`], and a change of variables by
//! [`plan_variables`]. After a commit, [`review`] keeps watching.
//!
//! ```
//! use isopod_app_service::check_mounts;
//! use isopod_transaction::review::Mount;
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
pub mod checkpoint;
mod conclude;
mod conclusion;
pub mod data;
mod error;
mod faults;
mod finish;
pub mod fork;
mod images;
mod inputs;
pub mod logins;
mod mounts;
mod policy;
pub mod reach;
mod reverted;
mod review;
mod revision;
mod rollback;
mod secrets;
mod site;
mod variables;
mod verify;

pub use begin::{Deployment, Proposal, Requester, assess, begin, describe, ensure_same_variables};
pub use conclude::{CANCELED, conclude, without_checks};
pub use conclusion::{Conclusion, open_release, recorded_cancellation, recorded_result};
pub use error::Error;
pub use faults::faults;
pub use finish::{finish, recover};
pub use images::{can_keep_image, check_images, claimed_images, keeps_records, pulled_images};
pub use inputs::{compare_inputs, consent, is_named_by_folder, prevailing_source_id};
pub use mounts::{
    check_mounts, data_among_changes, data_in_layer, foreign_writers, idle_mounts, is_data_path,
    new_sources, predecessors, private_sources, sources_of,
};
pub use review::review;
pub use revision::Revision;
pub use rollback::target::{
    DATA_STAYS, DataSource, DataTarget, check_base, data_source, data_target,
};
pub use rollback::{RollbackPlan, RollbackRequest, kept_equivalent, plan_rollback};
pub use secrets::Secrets;
pub use site::{Event, Guidance, Probe, Runtime, StepResult, Store};
pub use variables::{StandIn, new_images, plan_variables, settle_variables};
