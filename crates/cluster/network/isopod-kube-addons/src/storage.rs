//! The local storage classes (`local-storage`): provisions and reclaims the volumes of this node.

mod files;
mod size;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use isopod_kube_client::{Key, Object, Resource, WorkQueue};
use isopod_kube_schema::Quantity;
use serde_json::{Value, json};
use tokio::task::spawn_blocking;

use self::files::{DATA, create, mount_all, remove};
use crate::Result;
use crate::context::{Context, settle};

const DEFAULT_CLASS: &str = "local-path";
const SIZED_CLASS: &str = "local-sized";
const PROVISIONER: &str = "rancher.io/local-path";
const CLAIM_PROVISIONER: &str = "volume.kubernetes.io/storage-provisioner";
const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
const PROVISIONED_BY: &str = "pv.kubernetes.io/provisioned-by";
const NODE_ANNOTATION: &str = "local.path.provisioner/selected-node";
const HOSTNAME_LABEL: &str = "kubernetes.io/hostname";
/// The smallest file system that has a journal.
const MIN_BYTES: u64 = 2 << 20;
/// Measuring a directory reads all of its inodes, so it is rare.
const MEASURE_INTERVAL: Duration = Duration::from_secs(600);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Job {
    /// Mounts the volumes that exist, as after a reboot.
    Mount,
    Provision(Key),
    Grow(Key),
    Reclaim(Key),
}

pub(crate) async fn run(context: Arc<Context>) -> Result<()> {
    if context.options.node_name.is_none() {
        return Ok(());
    }
    let queue = WorkQueue::new();
    queue.add(Job::Mount);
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

async fn work(context: &Context, queue: &WorkQueue<Job>) -> Result<()> {
    loop {
        let job = queue.next().await;
        let directory = context.options.storage_directory.clone();
        let result = match &job {
            Job::Mount => spawn_blocking(move || mount_all(&directory)).await?,
            Job::Provision(key) => provision(context, key).await,
            Job::Grow(key) => size::grow(context, key).await,
            Job::Reclaim(key) => reclaim(context, key).await,
        };
        settle(queue, &job, "manage a local volume", result);
    }
}

fn watch(context: &Context, queue: &WorkQueue<Job>) {
    let (on_claim, on_volume) = (queue.clone(), queue.clone());
    context.informers.get(&Resource::PERSISTENT_VOLUME_CLAIMS).on_change(move |change| {
        on_claim.add(Job::Provision(change.object().key()));
        on_claim.add(Job::Grow(change.object().key()));
    });
    context.informers.get(&Resource::PERSISTENT_VOLUMES).on_change(move |change| {
        if change.object()["status"]["phase"] == "Released" {
            on_volume.add(Job::Reclaim(change.object().key()));
        }
    });
}

/// Returns the class whose volumes are plain directories, as in k3s.
pub(crate) fn default_class() -> Value {
    let mut class = class(DEFAULT_CLASS);
    class["metadata"]["annotations"] =
        json!({"storageclass.kubernetes.io/is-default-class": "true"});
    class
}

/// Returns the class whose volumes are file systems of the claimed size.
pub(crate) fn sized_class() -> Value {
    let mut class = class(SIZED_CLASS);
    class["parameters"] = json!({"enforceSize": "true"});
    class
}

fn class(name: &str) -> Value {
    json!({
        "metadata": {"name": name}, "provisioner": PROVISIONER, "allowVolumeExpansion": true,
        "volumeBindingMode": "WaitForFirstConsumer", "reclaimPolicy": "Delete",
    })
}

fn bytes_of(quantity: &Value) -> Result<u64> {
    Ok(u64::try_from(quantity.text().parse::<Quantity>()?.units())?)
}

/// Returns whether this node provisioned a volume.
fn is_own(context: &Context, volume: &Value) -> bool {
    volume.annotation(PROVISIONED_BY) == Some(PROVISIONER)
        && volume.annotation(NODE_ANNOTATION) == Some(context.node_name())
}

async fn provision(context: &Context, key: &Key) -> Result<()> {
    let claim =
        context.informers.get(&Resource::PERSISTENT_VOLUME_CLAIMS).get(key).unwrap_or_default();
    let is_waiting = claim["spec"]["volumeName"].is_null() && !claim.is_terminating();
    let is_elsewhere =
        claim.annotation(SELECTED_NODE).is_some_and(|node| node != context.node_name());
    if claim.annotation(CLAIM_PROVISIONER) != Some(PROVISIONER) || !is_waiting || is_elsewhere {
        return Ok(());
    }
    if let Some(reason) = refusal(&claim) {
        context.recorder.warning(&claim, "ProvisioningFailed", reason);
        return Ok(());
    }
    let result = create_volume(context, &claim).await;
    if let Err(error) = &result {
        context.recorder.warning(
            &claim,
            "ProvisioningFailed",
            &isopod_base::chain(&**error).to_string(),
        );
    }
    result
}

/// Returns why a claim can never be served.
fn refusal(claim: &Value) -> Option<&'static str> {
    let spec = &claim["spec"];
    let is_shared = |mode: &Value| !mode.text().starts_with("ReadWriteOnce");
    let reasons = [
        (
            claim.annotation(SELECTED_NODE).is_none(),
            "The storage class needs volumeBindingMode: WaitForFirstConsumer",
        ),
        (
            spec["accessModes"].items().iter().any(is_shared),
            "Only the access modes ReadWriteOnce and ReadWriteOncePod are supported",
        ),
        (spec["volumeMode"] == "Block", "Block volumes are not supported"),
        (!spec["selector"].is_null(), "A claim with a selector cannot be provisioned"),
        (
            !spec["dataSource"].is_null() || !spec["dataSourceRef"].is_null(),
            "Data sources are not supported",
        ),
    ];
    reasons.into_iter().find_map(|(applies, reason)| applies.then_some(reason))
}

async fn create_volume(context: &Context, claim: &Value) -> Result<()> {
    let (spec, name) = (&claim["spec"], format!("pvc-{}", claim.uid()));
    let class = Key::new("", spec["storageClassName"].text());
    let class = context.client.get(&Resource::STORAGE_CLASSES, &class).await?;
    let size = &spec["resources"]["requests"]["storage"];
    let bytes = bytes_of(size)?.max(MIN_BYTES);
    let is_sized = match class["parameters"]["enforceSize"].as_str() {
        Some("true") => true,
        Some("false") | None => false,
        Some(other) => {
            return Err(format!("The class's enforceSize is {other:?}, not true or false").into());
        }
    };
    let directory = context.options.storage_directory.join(&name);
    let path = directory.join(DATA);
    spawn_blocking(move || create(&directory, is_sized.then_some(bytes))).await?.map_err(
        |error| {
            let hint = "The class local-path needs neither reserved space nor a loop device.";
            format!("Cannot create the volume: {error}. {}", if is_sized { hint } else { "" })
        },
    )?;

    let node = context.node_object();
    let host = node.label(HOSTNAME_LABEL).unwrap_or(context.node_name());
    let term =
        json!({"matchExpressions": [{"key": HOSTNAME_LABEL, "operator": "In", "values": [host]}]});
    let volume = json!({
        "apiVersion": "v1", "kind": "PersistentVolume",
        "metadata": {"name": name, "annotations": {PROVISIONED_BY: PROVISIONER, NODE_ANNOTATION: context.node_name()}},
        "spec": {
            "capacity": {"storage": size}, "accessModes": spec["accessModes"], "local": {"path": path},
            "storageClassName": class.name(), "persistentVolumeReclaimPolicy": class["reclaimPolicy"],
            "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}},
            "claimRef": {"apiVersion": "v1", "kind": "PersistentVolumeClaim",
                "namespace": claim.namespace(), "name": claim.name(), "uid": claim.uid()},
        },
    });
    match context.client.create(&Resource::PERSISTENT_VOLUMES, &volume).await {
        Ok(_) => context.recorder.normal(
            claim,
            "ProvisioningSucceeded",
            &format!("Successfully provisioned volume {name}"),
        ),
        Err(error) if error.is_conflict() => {}
        Err(error) => return Err(error.into()),
    }
    Ok(())
}

async fn reclaim(context: &Context, key: &Key) -> Result<()> {
    // The cache may predate a change of the reclaim policy, and deleted data does not come back.
    let Some(volume) = context.client.find(&Resource::PERSISTENT_VOLUMES, key).await? else {
        return Ok(());
    };
    let is_due = volume["status"]["phase"] == "Released"
        && volume["spec"]["persistentVolumeReclaimPolicy"] == "Delete";
    if !is_own(context, &volume) || !is_due {
        return Ok(());
    }
    let directory = context.options.storage_directory.join(&key.name);
    if !key.name.starts_with("pvc-")
        || Path::new(volume["spec"]["local"]["path"].text()) != directory.join(DATA)
    {
        let message = format!(
            "The volume is not in {}; delete its data yourself",
            context.options.storage_directory.display()
        );
        context.recorder.warning(&volume, "VolumeFailedDelete", &message);
        return Ok(());
    }
    spawn_blocking(move || remove(&directory)).await??;
    let options = json!({"preconditions": {"uid": volume.uid()}});
    match context.client.delete(&Resource::PERSISTENT_VOLUMES, key, &options).await {
        Err(error) if !error.is_not_found() => Err(error.into()),
        _ => Ok(()),
    }
}
