//! Containers that belong to a pod.
//!
//! They are ordinary records with a [`PodMember`], so they share creation, supervision and recovery
//! with Docker's containers. Docker's lists, events, prunes and log budgets leave them out. The
//! sandboxes themselves are not known here: see `isopod-pods`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use isopod_base::times::Timestamp;
use isopod_journal::Journal;
use isopod_oci::runtime::{LinuxResources, Namespace, User};
use isopod_supervisor::protocol::Request;
use serde::{Deserialize, Serialize};
use tokio::sync::broadcast;

use crate::containers::Record;
use crate::engine::blocking;
use crate::error::{Error, Result};
use crate::{ContainerState, CreateContainer, Engine, Mount};

/// Events that wait for a slow subscriber before it misses some.
pub(crate) const EVENT_BACKLOG: usize = 256;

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
#[doc(hidden)]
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

impl PodContainer {
    fn of(record: &Record) -> Option<Self> {
        let member = record.pod.clone()?;
        Some(Self {
            id: record.id.clone(),
            created: record.created.unwrap_or_else(Timestamp::now),
            image_id: record.image_id.clone(),
            stop_signal: record.config.stop_signal.clone(),
            oom_score_adj: record.host.oom_score_adj,
            state: record.state.clone(),
            member,
        })
    }
}

impl Engine {
    /// Creates a container in a pod's sandbox and returns its id.
    pub async fn create_pod_container(
        self: &Arc<Self>,
        request: CreateContainer,
        member: PodMember,
    ) -> Result<String> {
        Ok(self.create(request, Some(Arc::new(member)), None, String::new()).await?.id)
    }

    /// Creates the container of a swarm task and returns its id.
    #[doc(hidden)]
    pub async fn create_task_container(
        self: &Arc<Self>,
        request: CreateContainer,
        member: PodMember,
        task: TaskContainer,
    ) -> Result<String> {
        Ok(self.create(request, Some(Arc::new(member)), Some(task), String::new()).await?.id)
    }

    /// Returns whether a container's health check has given up on it. Unlike its health status,
    /// this does not change when the container ends.
    #[doc(hidden)]
    pub fn has_failed_health_check(&self, id: &str) -> bool {
        let Ok(container) = self.containers.find(id) else { return false };
        let stated = container.look(|record| Some(record.config.healthcheck.as_ref()?.retries));
        let retries = stated.filter(|retries| *retries > 0).unwrap_or(3);
        container.health_now().is_some_and(|health| i64::from(health.failing_streak) >= retries)
    }

    /// Lists the containers of all pods.
    pub fn pod_containers(&self) -> Vec<PodContainer> {
        let all = self.containers.all();
        all.iter().filter_map(|container| container.look(PodContainer::of)).collect()
    }

    /// Finds a pod's container by its id or a unique prefix of it.
    pub fn pod_container(&self, id: &str) -> Result<PodContainer> {
        let container = self.containers.find(id)?;
        let mut found = container.look(PodContainer::of).ok_or_else(|| Error::no_container(id))?;
        found.state.health = container.health_now();
        Ok(found)
    }

    /// Subscribes to the changes of pods' containers.
    pub fn pod_events(&self) -> broadcast::Receiver<PodEvent> {
        self.pod_events.subscribe()
    }

    /// Replaces the limits of a pod's container.
    pub async fn resize_pod_container(&self, id: &str, resources: LinuxResources) -> Result<()> {
        let container = self.containers.find(id)?;
        let _operation = container.operation.lock().await;
        if container.life.borrow().removed {
            return Err(Error::no_container(id));
        }
        if container.status().is_alive() {
            let limits = crate::spec::without_unsupported_swap(self, resources.clone());
            self.with_runtime(&container, move |running| running.update(&limits)).await?;
        }
        let record = container.change(|record| {
            if let Some(member) = &mut record.pod {
                Arc::make_mut(member).resources = resources;
            }
        });
        self.commit_record(&record).await
    }

    /// Makes a running container's supervisor open its log file again, after a rotation.
    pub async fn reopen_log(&self, id: &str) -> Result<()> {
        let link = self.containers.find(id)?.running_link()?;
        link.request(&Request::ReopenLog).await.map(drop)
    }

    /// Measures the writable layer of a container.
    pub async fn writable_layer_usage(&self, id: &str) -> Result<isopod_images::snapshot::Usage> {
        let store = Arc::clone(&self.store);
        let id = id.to_owned();
        blocking(move || {
            store.snapshots().usage(&id).map_err(|source| {
                Error::internal(format_args!("measure container {id}")).because(source)
            })
        })
        .await
    }

    /// The journal, for services that keep records under a prefix and format name of their own.
    pub fn journal(&self) -> &Arc<Journal> {
        &self.journal
    }

    /// A path by which this process can execute a sealed copy of its own program.
    pub fn sealed_program(&self) -> PathBuf {
        self.launcher.program_path()
    }

    /// The id of this engine, which stays with its data root.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Reports a container event, named as Docker names it, to the subscribers of pods.
    pub(crate) fn emit_pod_event(&self, container_id: &str, member: &PodMember, action: &str) {
        let kind = match action {
            "create" => PodEventKind::Created,
            "start" => PodEventKind::Started,
            "die" => PodEventKind::Stopped,
            "destroy" => PodEventKind::Deleted,
            _ => return,
        };
        let container_id = container_id.to_owned();
        let sandbox_id = member.sandbox_id.clone();
        // Without a subscriber there is nobody to tell.
        let _ = self.pod_events.send(PodEvent { container_id, sandbox_id, kind });
    }
}
