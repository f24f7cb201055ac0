//! Containers that belong to a pod.
//!
//! They are ordinary records with a [`PodMember`], so they share creation, supervision and recovery
//! with Docker's containers. Docker's lists, events, prunes and log budgets leave them out. The
//! sandboxes themselves are not known here: see `isopod-pods`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use isopod_base::times::Timestamp;
use isopod_oci::runtime::{LinuxResources, Namespace, User};
use serde::{Deserialize, Serialize};

use crate::{ContainerState, Mount};

/// The settings of a pod's container that Docker's model has no place for.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PodMember {
    /// The sandbox that it runs in.
    pub sandbox_id: String,
    /// Its name in the pod.
    pub name: String,
    /// The number of earlier containers of this name.
    pub attempt: u32,
    /// The image as the client named it.
    pub image: String,
    /// The image as the pod's manifest names it.
    pub user_image: String,
    /// The image by repository and digest, or else its id.
    pub image_ref: String,
    /// The client's labels, without the image's.
    pub labels: BTreeMap<String, String>,
    /// The client's annotations.
    pub annotations: BTreeMap<String, String>,
    /// The client's mounts, without the sandbox's files.
    pub mounts: Vec<Mount>,
    /// The sandbox's namespaces, by path. They replace those of the same kind.
    pub namespaces: Vec<Namespace>,
    /// The log file, in CRI's format; empty for none.
    pub log_path: PathBuf,
    /// Limits, which replace those of the host configuration.
    pub resources: LinuxResources,
    /// Whether the groups that the image's `/etc/group` gives the user are left out.
    pub strict_groups: bool,
    /// Capabilities that a user other than root keeps across `execve`.
    pub ambient_capabilities: Vec<String>,
    /// The identity of its process, once it was started.
    pub user: Option<User>,
    /// Whether it runs a swarm task. Docker's lists and events include such a container.
    pub is_task: bool,
}

/// The settings of a swarm task's container beyond its [`PodMember`].
#[derive(Clone, Debug)]
pub struct TaskContainer {
    /// The full id that it gets, unless another container has it.
    pub id: String,
    /// Its networks as clients see them.
    pub overlay: crate::Overlay,
}

/// A pod's container and its state.
#[derive(Clone, Debug)]
pub struct PodContainer {
    /// Full id.
    pub id: String,
    /// Time of creation.
    pub created: Timestamp,
    /// Id of its image.
    pub image_id: String,
    /// Its stop signal by name or number; empty means `SIGTERM`.
    pub stop_signal: String,
    /// The OOM score adjustment of its processes.
    pub oom_score_adj: i32,
    /// Its state.
    pub state: ContainerState,
    /// Its settings.
    pub member: Arc<PodMember>,
}

/// A change of a pod's container.
#[derive(Clone, Debug)]
pub struct PodEvent {
    /// The container.
    pub container_id: String,
    /// Its sandbox.
    pub sandbox_id: String,
    /// The change.
    pub kind: PodEventKind,
}

/// The changes that are reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PodEventKind {
    /// It was created.
    Created,
    /// Its process started.
    Started,
    /// Its process exited.
    Stopped,
    /// It was removed.
    Deleted,
}
