//! Replicated volumes: the storage class `replicated`, on the kernel's DRBD.
//!
//! `isopod-replication` makes the decisions, and its DESIGN.md has the promises and the formats.
//!
//! ```no_run
//! # async fn example(client: isopod_kube_client::Client) -> Result<(), isopod_kube_replicas::Error> {
//! for group in isopod_kube_replicas::Group::list(&client).await? {
//!     println!("{}: {}", group.title(), group.copies());
//! }
//! # Ok(()) }
//! ```

mod controller;
mod failover;
mod group;
mod node;
mod program;
mod report;
pub mod shutdown;
mod support;

use isopod_kube_types::{Kind, decode_lossy};

pub use {
    controller::{run as run_controller, storage_class},
    group::{
        Group, NAMESPACE as RECORDS_NAMESPACE, PORTS, query as records_query,
        restored as restored_record,
    },
    node::{NodeOptions, run as run_node},
    report::{check_nodes, lack},
    support::announce,
};

/// The name of the storage class.
pub const CLASS: &str = "replicated";
/// The label that names a claim's group within its namespace.
pub const GROUP_LABEL: &str = "isopod.io/replica-group";
/// The label of a claim that holds a deleted claim's volume in the trash.
pub const TRASH_LABEL: &str = "isopod.io/trash";
/// The annotation of a Node that has drbd-utils: `ready`, or what else it lacks.
const SUPPORT_ANNOTATION: &str = "isopod.io/replication";
/// The provisioner of [`CLASS`]. Claims are recognized by their provisioner, because a cluster may
/// have had another class of the same name.
pub const PROVISIONER: &str = "isopod.io/replicated";
const CLAIM_PROVISIONER: &str = "volume.kubernetes.io/storage-provisioner";

/// A failed operation on a replicated volume.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A request failed.
    #[error(transparent)]
    Api(#[from] isopod_kube_client::Error),
    /// A request got no answer. A write may still take effect.
    #[error("the API server did not answer in time")]
    Timeout,
    /// A system call failed.
    #[error(transparent)]
    File(#[from] isopod_base::files::FileError),
    /// A program failed.
    #[error("{command} failed: {output}")]
    Program {
        /// Its name and first argument.
        command: String,
        /// Its status and output.
        output: String,
    },
    /// The operation is not possible, for this reason.
    #[error("{0}")]
    Refused(String),
}

type Result<T> = std::result::Result<T, Error>;

/// For use with `map_err`: names the action and the path.
fn at<E: Into<std::io::Error>>(
    action: &'static str,
    path: &std::path::Path,
) -> impl FnOnce(E) -> Error {
    move |error| isopod_base::files::FileError::at(action, path)(error.into()).into()
}

/// Decodes an object. A value that does not fit its type is logged and left out, so that the object
/// does not count as missing.
fn decode<K: Kind>(json: serde_json::Value) -> K {
    let (object, errors) = decode_lossy::<K>(&json);
    for error in errors {
        tracing::warn!("ignoring a value of {} {}: {error}", K::KIND, object.name());
    }
    object
}

/// Returns whether a claim asks for a replicated volume, or has one.
pub fn is_replicated(claim: &impl isopod_kube_types::Meta) -> bool {
    claim.annotation(CLAIM_PROVISIONER) == Some(PROVISIONER)
}
