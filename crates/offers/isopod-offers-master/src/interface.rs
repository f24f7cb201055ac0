//! The types that cross the border between the master and its driver.

use std::net::IpAddr;

use isopod_kube_types::Key;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The user of calls without credentials on a loopback listener.
pub const LOCAL_USER: &str = "system:offers:local";
/// The Node annotation with the URL at which the leading master serves the nodes.
pub const MASTER_ANNOTATION: &str = "offers.isopod.io/master";
/// The Node annotation in which a node publishes its [`Runtime`], as JSON.
pub const RUNTIME_ANNOTATION: &str = "offers.isopod.io/runtime";

/// The master's configuration.
#[derive(Debug, Clone, Default)]
pub struct Settings {
    /// The host name or address under which schedulers reach this master.
    pub host: String,
    /// Its port.
    pub port: u16,
    /// The value of [`MASTER_ANNOTATION`].
    pub relay_url: String,
    /// The image of tasks that name none. Without it, they get their node's task image.
    pub default_image: Option<String>,
    /// The host's directories that tasks on a node's task image see: read-only, unless
    /// `:rw` follows the path.
    pub host_paths: Vec<String>,
}

/// The services that a node provides to tasks.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Runtime {
    /// The `host:port` of the executor API, unless the node cannot listen.
    pub endpoint: Option<String>,
    /// The local image with the toolbox, if the node's runtime could import it.
    pub image: Option<String>,
    /// Whether the host's `/usr` is a complete system, with a shell.
    pub has_merged_usr: bool,
}

/// Further fields of [`RUNTIME_ANNOTATION`]. The nodes of older releases publish none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeFeatures {
    /// Whether isopod's engine runs the pods, and so honours the `isopod.io` annotations.
    pub honours_annotations: bool,
    /// Whether the task image has the toolbox.
    pub has_toolbox: bool,
    /// Whether the pods of a pod group share their network and a volume.
    pub has_pod_groups: bool,
}

/// An authenticated Kubernetes user.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct User {
    /// The name.
    pub name: String,
    /// The groups.
    pub groups: Vec<String>,
}

/// The origin of an executor's call, as its node reports it.
#[derive(Debug, Clone)]
pub struct Peer {
    /// The node's name.
    pub node: String,
    /// The source address of the executor's connection.
    pub address: IpAddr,
}

/// The answer to a call. Send it once the next [`Batch`] is durable.
#[derive(Debug, Clone, PartialEq)]
pub enum Reply {
    /// 202, without a body.
    Accepted,
    /// 200, with an operator response unless it is null.
    Response(Value),
    /// 200, with the events of the stream that has this ID.
    Stream(String),
}

/// A call that had no effect.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The call is malformed.
    #[error("{0}")]
    Invalid(String),
    /// The caller may not make it.
    #[error("{0}")]
    Forbidden(String),
    /// It does not fit the current state.
    #[error("{0}")]
    Conflict(String),
    /// This master does not implement it.
    #[error("{0}")]
    Unsupported(String),
    /// It may succeed if it is repeated.
    #[error("{0}")]
    Unavailable(String),
}

/// The master's output. Store `puts`, then remove `deletes`, and only then carry out `effects`.
#[derive(Debug, Default)]
pub struct Batch {
    /// Records to store, by name, in any order.
    pub puts: Vec<(String, Vec<u8>)>,
    /// The names of records to remove.
    pub deletes: Vec<String>,
    /// Things to do, in order.
    pub effects: Vec<Effect>,
}

/// Something that others can observe.
#[derive(Debug, Clone, PartialEq)]
pub enum Effect {
    /// Send an event on the stream with this ID.
    Send(String, Value),
    /// The same for an event that is already encoded as JSON.
    SendJson(String, String),
    /// End the stream with this ID.
    Close(String),
    /// Make a request of the Kubernetes API. The master repeats those that have no result.
    Request(Request),
}

/// A request to the Kubernetes API.
#[derive(Debug, Clone, PartialEq)]
pub enum Request {
    /// Create the claims and then the pod as a user, and report to [`crate::Master::created`].
    CreatePod {
        /// The user to impersonate.
        user: User,
        /// The Pod.
        pod: Value,
        /// The PersistentVolumeClaims, which may exist already.
        claims: Vec<Value>,
    },
    /// Delete a pod with these DeleteOptions.
    DeletePod(Key, Value),
    /// Apply a merge patch to a pod.
    PatchPod(Key, Value),
    /// Apply a strategic merge patch to a pod's `resize` subresource.
    ResizePod(Key, Value),
    /// Apply a merge patch to a node.
    PatchNode(Key, Value),
    /// Apply a merge patch to a namespace.
    PatchNamespace(Key, Value),
    /// Delete a PersistentVolumeClaim.
    DeleteClaim(Key),
}

/// The result of [`Request::CreatePod`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Creation {
    /// The pod exists.
    Done,
    /// Authorization or admission refused it, with this message.
    Forbidden(String),
    /// It is invalid, with this message.
    Invalid(String),
    /// The request may or may not have taken effect.
    Unknown,
}
