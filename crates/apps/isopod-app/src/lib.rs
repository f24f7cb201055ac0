//! The record of an application, and the operations that clients send to its server.
//!
//! An application is a compose project that a server owns. The crate is vocabulary: it does no IO,
//! and decides only whether a container works.
//!
//! ```
//! use isopod_app::{Application, Place};
//!
//! let application = Application::new("shop");
//! assert_eq!(application.place, Place::Engine);
//! assert!(application.current_release().is_none());
//! ```

mod checkpoint;
mod fork;
mod image_check;
mod journal;
mod loss;
mod operation;
mod output;
mod policy;
mod pull_request;
mod record;
mod source;
mod stamp;
mod variables;
pub mod verdict;

pub use checkpoint::{
    CHECKPOINT_DIRECTORY, CHECKPOINT_MISSED_FILE, Checkpoint, CheckpointReason, LogSpan,
    WAL_DIRECTORY, WAL_PROBLEMS_FILE,
};
pub use fork::{Fork, REHEARSAL_LABEL, Rehearsal, fork_name, is_fork};
pub use image_check::{ImageCheck, ImageUses};
pub use journal::{
    Action, Baseline, DataReturn, Phase, Plan, Scrutiny, ServiceBaseline, ServicePlan, Transaction,
};
pub use loss::{Loss, LossClass};
pub use operation::{
    ACCOUNTS_FILE, AUDIT_DIRECTORY, GIT_LINKS_FILE, Message, OPERATIONS_DIRECTORY, Operation,
    Options, PROTOCOL, PROTOCOL_HEADER, PUBLIC_SOCKET, RESTORES_DIRECTORY, REVIEW_TIMES, Request,
    SITE_DOMAIN_FILE, SITE_SERVICE, SITE_SOCKET, Submission, VariableUpdate,
};
pub use output::{Outputs, Transcript};
pub use policy::{OnFailure, Patience, Policy, ServiceKind};
pub use pull_request::{PullRequest, inherits_from};
pub use record::{
    Application, Author, Bind, Commit, DIRECTORY, FORWARD_LABEL, FirstRequest, Inventory,
    MOVE_FILE, NamedFiles, Origin, Outcome, Place, RECORD_FILE, Release, ReleaseBackup, Reverted,
    ServiceSummary, TRASH_DIRECTORY, VERSION, Volume,
};
pub use source::{DataPaths, Source};
pub use stamp::BuildStamp;
pub use variables::{
    Logins, PENDING_FILE, PREVIEW_INFIX, PendingVariables, StoredVariables, VARIABLES_FILE,
    Variable, VariableChanges, Variables, conceal_values, parent_of,
};
