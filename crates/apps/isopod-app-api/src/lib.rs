//! The documents of the site's API, `/v1`. The crate does no IO.
//!
//! A server refuses a request with a field that it does not know. A client ignores such fields of an
//! answer, and prints the text of an event whose kind it does not know.
//!
//! ```
//! use isopod_app_api::{Change, Request};
//!
//! let request: Request =
//!     serde_json::from_str(r#"{"application": "shop", "change": {"rollback": {"to": 7}}}"#)?;
//! assert!(matches!(request.change, Change::Rollback(_)));
//! # Ok::<(), serde_json::Error>(())
//! ```

mod access;
mod audit;
mod backup;
mod caller;
mod change;
mod checkpoint;
mod event;
mod fork;
mod git;
mod health;
mod overview;
mod people;
mod problem;
mod promotion;
mod reads;
pub mod sign_in;
pub mod timeline;
pub mod upload;

pub use access::{Exposure, Key, NewToken, SiteDomain, Token, TokenKind, TokenSecret};
pub use audit::{AuditEntry, AuditLog, AuditQuery};
pub use backup::{BackupSummary, Restore};
pub use caller::{AppRole, CALLER_HEADER, Caller, KeyTerms, Role};
pub use change::{
    Change, Checkout, Deploy, Down, Images, ReleaseCommit, Request, Restart, Rollback, RunJob,
    Scale, Scope, SetVariables, Start, Stop, TrashId, is_variable_name,
};
pub use checkpoint::{CheckpointId, CheckpointList, TakeCheckpoint};
pub use event::{Event, EventKind, Operation, Verdict};
pub use fork::CreateFork;
pub use git::{Fetch, GitHost, GitLink, NewGitLink, Occasion, Webhook};
pub use health::{
    AppHealth, CertificateHealth, CurrentRelease, DomainHealth, HealthFault, HealthState,
    InstanceHealth, ReplicaGroup, ServiceHealth, ServiceState, Traffic,
};
pub use overview::{AppOverview, Finding, InstanceQuery, VolumeKind, VolumeSummary};
pub use people::{
    ACCOUNT_NAME_RULE, Invitation, Invite, Person, PersonRole, Removal, is_account_name,
};
pub use problem::{Code, Problem};
pub use promotion::{Image, ImageList, Promotion};
pub use reads::{
    App, AppList, AppSource, AppSummary, ComposeFile, Info, Limits, Output, TrashEntry, TrashList,
    VariableSummary,
};

/// The header of every answer, with the server's version. An engine without the API lacks it.
pub const VERSION_HEADER: &str = "isopod-version";
/// A header for each problem that did not keep a read from being answered.
pub const WARNING_HEADER: &str = "isopod-warning";
