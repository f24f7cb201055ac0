//! The local storage classes (`local-storage`): provisions and reclaims the volumes of this node.

mod files;
mod provision;
mod size;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use isopod_kube_client::{Key, Resource, WorkQueue};
use isopod_kube_types::core::{PersistentVolume, ReclaimPolicy, VolumePhase};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::storage::{StorageClass, VolumeBindingMode};
use isopod_kube_types::{DecodeError, Json, Kind, Meta, Quantity};
use isopod_kube_volumes::provisioned::{DATA, remove};
use tokio::task::{JoinError, spawn_blocking};
use tracing::Instrument;

use self::files::mount_all;
use crate::context::{Context, delete_options, settle};
use crate::error;
use crate::informers::decode;

const DEFAULT_CLASS: &str = "local-path";
const SIZED_CLASS: &str = "local-sized";
const PROVISIONER: &str = "rancher.io/local-path";
const PROVISIONED_BY: &str = "pv.kubernetes.io/provisioned-by";
const NODE_ANNOTATION: &str = "local.path.provisioner/selected-node";
/// The parameter of a class whose volumes are file systems of the claimed size.
const ENFORCE_SIZE: &str = "enforceSize";
/// The parameter of a class whose volumes are in another directory, as on a second disk.
const NODE_PATH: &str = "nodePath";
/// The annotation that keeps that directory for a volume, which may outlive its class.
const NODE_PATH_ANNOTATION: &str = "isopod.io/node-path";
/// The name of the size among resources.
const STORAGE: &str = "storage";
/// Measuring a directory reads all of its inodes, so the interval is long.
const MEASURE_INTERVAL: Duration = Duration::from_secs(600);

type Result<T> = std::result::Result<T, StorageError>;

/// The failure of a job. Most become the message of an Event.
#[derive(Debug, thiserror::Error)]
enum StorageError {
    #[error(transparent)]
    Api(#[from] isopod_kube_client::Error),
    #[error(transparent)]
    Decode(#[from] DecodeError),
    #[error(transparent)]
    Panic(#[from] JoinError),
    #[error("The claim requests no size that a volume can have")]
    InvalidSize,
    #[error("The class's {ENFORCE_SIZE} is {0:?}, not true or false")]
    InvalidParameter(String),
    #[error("The class's {NODE_PATH} is {0:?}, not an absolute path without `..`")]
    InvalidNodePath(String),
    #[error("Cannot create the volume: {cause}. {hint}")]
    Create { cause: io::Error, hint: &'static str },
    #[error("Cannot grow the volume {name}: {cause}{hint}")]
    Grow { name: String, cause: io::Error, hint: &'static str },
    #[error("{action} {}", path.display())]
    File { action: &'static str, path: PathBuf, source: io::Error },
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Job {
    /// Mounts the volumes that exist in a directory, as after a reboot.
    Mount(PathBuf),
    Provision(Key),
    Grow(Key),
    Reclaim(Key),
}

pub(crate) async fn run(context: Arc<Context>) -> error::Result<()> {
    if context.options.node_name.is_none() {
        return Ok(());
    }
    let queue = WorkQueue::new();
    queue_mounts(&context, &queue);
    if context.is_enabled("local-storage") {
        watch(&context, &queue);
    }
    let measure = async {
        while context.is_enabled("local-storage") {
            size::warn_of_excess(&context).await;
            tokio::time::sleep(MEASURE_INTERVAL).await;
        }
        Ok(())
    };
    tokio::try_join!(work(&context, &queue), measure).map(drop)
}

/// Keeps this node's copies of replicated volumes. Like the mounts of local volumes, they do not
/// depend on the add-on being enabled.
pub(crate) async fn replicate(context: Arc<Context>, uses_wireguard: bool) -> error::Result<()> {
    let Some(name) = context.options.node_name.clone() else { return Ok(()) };
    let directory = context.options.storage_directory.join("replicas");
    let options = isopod_kube_replicas::NodeOptions { name, directory, uses_wireguard };
    let nodes = context.informers.nodes().clone();
    let claims = context.informers.claims().clone();
    match isopod_kube_replicas::run_node(context.client.clone(), options, nodes, claims).await {}
}

async fn work(context: &Context, queue: &WorkQueue<Job>) -> error::Result<()> {
    loop {
        let job = queue.next().await;
        let result = match &job {
            Job::Mount(directory) => {
                let directory = directory.clone();
                spawn_blocking(move || mount_all(&directory)).await?
            }
            Job::Provision(key) => provision::provision(context, key).instrument(job.span()).await,
            Job::Grow(key) => size::grow(context, key).instrument(job.span()).await,
            Job::Reclaim(key) => reclaim(context, key).instrument(job.span()).await,
        };
        job.span().in_scope(|| settle(queue, &job, "manage a local volume", result));
    }
}

impl Job {
    fn span(&self) -> tracing::Span {
        match self {
            Self::Mount(_) => tracing::Span::none(),
            Self::Provision(key) | Self::Grow(key) => tracing::info_span!("claim", %key),
            Self::Reclaim(key) => tracing::info_span!("volume", %key),
        }
    }
}

/// Queues the default directory, and each other one as soon as a volume of this node names it.
fn queue_mounts(context: &Context, queue: &WorkQueue<Job>) {
    queue.add(Job::Mount(context.options.storage_directory.clone()));

    let queue = queue.clone();
    let node = context.node_name().to_owned();
    context.informers.volumes().on_change(move |change| {
        let volume = change.object();
        let is_new_here = change.old.is_none() && volume.annotation(NODE_ANNOTATION) == Some(&node);
        if is_new_here && let Some(directory) = volume.annotation(NODE_PATH_ANNOTATION) {
            queue.add(Job::Mount(directory.into()));
        }
    });
}

fn watch(context: &Context, queue: &WorkQueue<Job>) {
    let on_claim = queue.clone();
    context.informers.claims().on_change(move |change| {
        on_claim.add(Job::Provision(change.object().key()));
        on_claim.add(Job::Grow(change.object().key()));
    });

    let on_volume = queue.clone();
    context.informers.volumes().on_change(move |change| {
        let volume = change.object();
        if volume.status.phase == Some(VolumePhase::Released) {
            on_volume.add(Job::Reclaim(volume.key()));
        }
    });
}

/// Returns the class whose volumes are plain directories, as in k3s.
pub(crate) fn default_class() -> StorageClass {
    let mut class = class(DEFAULT_CLASS);
    class.metadata.annotations.insert("storageclass.kubernetes.io/is-default-class", "true");
    class
}

/// Returns the class whose volumes are file systems of the claimed size.
pub(crate) fn sized_class() -> StorageClass {
    StorageClass { parameters: [(ENFORCE_SIZE, "true")].into(), ..class(SIZED_CLASS) }
}

fn class(name: &str) -> StorageClass {
    StorageClass {
        metadata: ObjectMeta::named("", name),
        provisioner: PROVISIONER.into(),
        allow_volume_expansion: Some(true),
        volume_binding_mode: Some(VolumeBindingMode::WaitForFirstConsumer),
        reclaim_policy: Some(ReclaimPolicy::Delete),
        ..StorageClass::default()
    }
}

fn bytes_of(size: &Quantity) -> Option<u64> {
    u64::try_from(size.units()).ok()
}

/// Returns whether this node provisioned a volume.
fn is_own(context: &Context, volume: &PersistentVolume) -> bool {
    volume.annotation(PROVISIONED_BY) == Some(PROVISIONER)
        && volume.annotation(NODE_ANNOTATION) == Some(context.node_name())
}

/// Returns the directory in which this node has made a volume.
fn directory_of(context: &Context, volume: &PersistentVolume) -> PathBuf {
    let parent = volume.annotation(NODE_PATH_ANNOTATION).map(Path::new);
    parent.unwrap_or(&context.options.storage_directory).join(volume.name())
}

/// Deletes a released volume of this node and its data, if its reclaim policy says so.
async fn reclaim(context: &Context, key: &Key) -> Result<()> {
    // The cache may predate a change of the reclaim policy, and deleted data does not come back.
    let found = context.client.find(&Resource::PERSISTENT_VOLUMES, key).await?;
    let Some(volume) = found.map(decode::<PersistentVolume>) else { return Ok(()) };
    let is_due = volume.status.phase == Some(VolumePhase::Released)
        && volume.spec.persistent_volume_reclaim_policy == Some(ReclaimPolicy::Delete);
    if !is_own(context, &volume) || !is_due {
        return Ok(());
    }

    let directory = directory_of(context, &volume);
    let path = volume.spec.local.as_ref().map(|local| Path::new(&local.path));
    // Whoever creates a volume can set its annotations. So data is deleted only if the volume also
    // has the name and the path that the provisioner would have given it.
    let has_provisioned_name = key.name.starts_with("pvc-");
    let has_provisioned_path = path == Some(&directory.join(DATA));
    if !has_provisioned_name || !has_provisioned_path {
        let message =
            format!("The volume is not in {}; delete its data yourself", directory.display());
        context.events.warning(&volume.reference(), "VolumeFailedDelete", &message);
        return Ok(());
    }

    let path = directory.clone();
    let removed = spawn_blocking(move || remove(&directory)).await?;
    removed.map_err(|source| StorageError::File { action: "remove", path, source })?;

    let options = delete_options(&volume).to_json();
    match context.client.delete(&Resource::PERSISTENT_VOLUMES, key, &options).await {
        Err(error) if !error.is_not_found() => Err(error.into()),
        _ => Ok(()),
    }
}
