//! The record of an application, and the operations that clients send to its server.
//!
//! An application is a compose project that a server owns. The crate is vocabulary: it does no IO
//! and decides nothing. Its items are plumbing between isopod's crates.
//!
//! ```
//! use isopod_app::{Application, Place};
//!
//! let application = Application::new("shop");
//! assert_eq!(application.place, Place::Engine);
//! assert!(application.current_release().is_none());
//! ```

mod operation;
mod record;
mod variables;

#[doc(hidden)]
pub use operation::{Message, Operation, Options, Request, Submission};
#[doc(hidden)]
pub use record::{
    Application, Author, Bind, DIRECTORY, FORWARD_LABEL, Inventory, MOVE_FILE, Origin, Outcome,
    Phase, Place, RECORD_FILE, Release, ReleaseBackup, ServiceSummary, Transaction, VERSION,
    Volume,
};
#[doc(hidden)]
pub use variables::{PREVIEW_INFIX, VARIABLES_FILE, Variable, VariableChanges, Variables};
