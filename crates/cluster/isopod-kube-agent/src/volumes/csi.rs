//! Stages and publishes CSI volumes, and undoes both.

use std::collections::BTreeMap;
use std::time::Duration;

use isopod_base::Digest;

use isopod_kube_client::{Key, Object, Resource};
use isopod_kube_pods::{Fields, Pod, SourceKind, api_time};
use isopod_kube_volumes::csi::Record;
use isopod_kube_volumes::csi::messages::{
    MountVolume, NodePublishVolume, NodeStageVolume, VolumeCapability,
};
use isopod_kube_volumes::is_mount_point;
use serde_json::{Value, json};

use super::drivers::records;
use super::projection::Tokens;
use super::{Volume, apply_fs_group, fs_group};
use crate::agent::Agent;
use crate::worker::Worker;
use crate::{describe, sources};

type Strings = BTreeMap<String, String>;

/// The time to wait for the Node's status to list a volume as in use.
const IN_USE_PATIENCE: Duration = Duration::from_secs(5);

/// A volume to publish for a pod.
struct Request<'a> {
    record: Record,
    /// The `csi` field of the PersistentVolume or of the pod's volume.
    source: &'a Value,
    /// The PersistentVolume's spec; null for an inline volume.
    persistent: &'a Value,
    is_read_only: bool,
}

pub(super) async fn publish_persistent(
    worker: &Worker,
    pod: &Pod,
    volume: &Value,
    is_read_only: bool,
) -> Result<Volume, String> {
    let (persistent, source) = (&volume["spec"], &volume["spec"]["csi"]);
    if persistent["volumeMode"] == "Block" {
        return Err("raw block volumes of CSI drivers are not supported by this node".into());
    }
    let record = Record {
        driver_name: source["driver"].text().to_owned(),
        volume_handle: source["volumeHandle"].text().to_owned(),
        volume_lifecycle_mode: "Persistent".into(),
        directory: worker.directory.volume("csi", volume.name()),
    };
    publish(
        worker,
        pod,
        Request {
            record,
            source,
            persistent,
            is_read_only: is_read_only || source.flag("readOnly"),
        },
    )
    .await
}

pub(super) async fn publish_inline(
    worker: &Worker,
    pod: &Pod,
    name: &str,
    source: &Value,
) -> Result<Volume, String> {
    let record = Record {
        driver_name: source["driver"].text().to_owned(),
        volume_handle: format!(
            "csi-{}",
            Digest::sha256(format!("{}{name}", pod.uid()).as_bytes()).hex()
        ),
        volume_lifecycle_mode: "Ephemeral".into(),
        directory: worker.directory.volume("csi", name),
    };
    publish(
        worker,
        pod,
        Request { record, source, persistent: &Value::Null, is_read_only: source.flag("readOnly") },
    )
    .await
}

async fn publish(worker: &Worker, pod: &Pod, request: Request<'_>) -> Result<Volume, String> {
    let Request { record, source, persistent, is_read_only } = &request;
    let agent = &worker.agent;
    let volume = Volume { path: record.target(), is_read_only: *is_read_only, ..Volume::default() };
    // An adopted pod goes on even while its driver is down.
    if worker.observation().ready_sandbox().is_some() && is_mount_point(&volume.path) {
        return Ok(volume);
    }
    let plugin = agent.drivers.get(&record.driver_name)?;
    let driver = driver_spec(agent, record).await?;
    let capabilities = plugin.capabilities().await.map_err(describe)?;
    let _exclusive = agent.drivers.lock_volume(record).await;
    record.write().map_err(describe)?;
    let mut publish_context = Strings::new();
    if record.is_persistent() && driver["attachRequired"] != false {
        publish_context = attachment(agent, record).await?;
    }
    let group = fs_group(pod).filter(|_| capabilities.applies_group);
    let volume_capability = Some(VolumeCapability {
        mount: Some(MountVolume {
            fs_type: source["fsType"].text().to_owned(),
            mount_flags: persistent.strings("mountOptions"),
            volume_mount_group: group.map(|group| group.to_string()).unwrap_or_default(),
        }),
        access_mode: Some(capabilities.access_mode(persistent["accessModes"][0].text())),
    });
    let mut staging_target_path = String::new();
    if record.is_persistent() && capabilities.stages {
        let staging = record.staging(&agent.options.root_directory);
        std::fs::create_dir_all(&staging).map_err(describe)?;
        staging_target_path = staging.display().to_string();
        let stage = NodeStageVolume {
            volume_id: record.volume_handle.clone(),
            publish_context: publish_context.clone(),
            staging_target_path: staging_target_path.clone(),
            volume_capability: volume_capability.clone(),
            secrets: secrets(agent, pod, &source["nodeStageSecretRef"]).await?,
            volume_context: source.string_map("volumeAttributes"),
        };
        plugin.stage(stage).await.map_err(describe)?;
    }
    let publish = NodePublishVolume {
        volume_id: record.volume_handle.clone(),
        publish_context,
        staging_target_path,
        target_path: volume.path.display().to_string(),
        volume_capability,
        readonly: *is_read_only,
        secrets: secrets(agent, pod, &source["nodePublishSecretRef"]).await?,
        volume_context: volume_context(worker, pod, &request, &driver).await?,
    };
    plugin.publish(publish).await.map_err(describe)?;
    if !capabilities.applies_group && takes_fs_group(&request, &driver) {
        apply_fs_group(pod, &volume).await?;
    }
    Ok(volume)
}

/// Returns the spec of the driver's CSIDriver object, which persistent volumes can do without.
async fn driver_spec(agent: &Agent, record: &Record) -> Result<Value, String> {
    let (name, mode) = (&record.driver_name, &record.volume_lifecycle_mode);
    let driver =
        agent.client.find(&Resource::CSI_DRIVERS, &Key::new("", name)).await.map_err(describe)?;
    match driver.map(|mut driver| driver["spec"].take()) {
        None if record.is_persistent() => Ok(Value::Null),
        Some(spec) if spec.strings("volumeLifecycleModes").contains(mode) => Ok(spec),
        _ => Err(format!("volume mode {mode:?} not supported by driver {name}")),
    }
}

/// Returns the attachment's metadata, once the Node's status protects the volume from a detach.
async fn attachment(agent: &Agent, record: &Record) -> Result<Strings, String> {
    agent.node_changed.notify_one();
    let is_listed = || {
        agent.node().is_some_and(|node| {
            node["status"].strings("volumesInUse").contains(&record.unique_name())
        })
    };
    let listed = async {
        while !is_listed() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let waited = tokio::time::timeout(IN_USE_PATIENCE, listed).await;
    waited.map_err(|_| "the volume is not yet in the node's volumesInUse")?;
    let identity =
        format!("{}{}{}", record.volume_handle, record.driver_name, agent.options.node_name);
    let key = Key::new("", &format!("csi-{}", Digest::sha256(identity.as_bytes()).hex()));
    match agent.client.get(&Resource::VOLUME_ATTACHMENTS, &key).await {
        Ok(it) if it["status"].flag("attached") && !it.is_terminating() => {
            Ok(it["status"].string_map("attachmentMetadata"))
        }
        _ => Err(format!("waiting for VolumeAttachment {key} to be attached")),
    }
}

async fn secrets(agent: &Agent, pod: &Pod, reference: &Value) -> Result<Strings, String> {
    let Some(name) = reference["name"].as_str() else { return Ok(Strings::new()) };
    let key = Key::new(reference["namespace"].as_str().unwrap_or(pod.namespace()), name);
    let secret = agent.client.get(&Resource::SECRETS, &key).await.map_err(describe)?;
    let data = sources::data(SourceKind::Secret, &secret).into_iter();
    Ok(data.map(|(key, bytes)| (key, String::from_utf8_lossy(&bytes).into_owned())).collect())
}

async fn volume_context(
    worker: &Worker,
    pod: &Pod,
    request: &Request<'_>,
    driver: &Value,
) -> Result<Strings, String> {
    let mut context = request.source.string_map("volumeAttributes");
    let mut add =
        |key, value: &str| context.insert(format!("csi.storage.k8s.io/{key}"), value.to_owned());
    if driver.flag("podInfoOnMount") {
        add("pod.name", pod.name());
        add("pod.namespace", pod.namespace());
        add("pod.uid", pod.uid());
        add("serviceAccount.name", pod.spec()["serviceAccountName"].text());
        add("ephemeral", &(!request.record.is_persistent()).to_string());
    }
    let mut tokens = Value::Null;
    for wanted in driver["tokenRequests"].items() {
        let (token, due) = Tokens::default().get(worker, pod, wanted).await?;
        tokens[wanted["audience"].text()] =
            json!({"token": token, "expirationTimestamp": api_time(due)});
    }
    if !tokens.is_null() {
        add("serviceAccount.tokens", &tokens.to_string());
    }
    Ok(context)
}

fn takes_fs_group(request: &Request<'_>, driver: &Value) -> bool {
    let modes = request.persistent.strings("accessModes");
    match driver["fsGroupPolicy"].text() {
        "None" => false,
        "File" => true,
        _ => {
            request.source["fsType"].is_string()
                && (modes.is_empty() || modes.iter().any(|it| it.starts_with("ReadWriteOnce")))
        }
    }
}

/// Unpublishes a pod's volumes, and unstages those that no other pod has.
pub(super) async fn unpublish_all(worker: &Worker) -> Result<(), String> {
    let (agent, root) = (&worker.agent, &worker.agent.options.root_directory);
    for record in Record::list(&worker.directory) {
        let plugin = agent.drivers.get(&record.driver_name)?;
        let _exclusive = agent.drivers.lock_volume(&record).await;
        plugin.unpublish(&record.volume_handle, &record.target()).await.map_err(describe)?;
        let staging = record.staging(root);
        let users =
            records(root).filter(|other| other.unique_name() == record.unique_name()).count();
        if users == 1 && staging.exists() {
            plugin.unstage(&record.volume_handle, &staging).await.map_err(describe)?;
            staging.ancestors().take(2).for_each(|directory| drop(std::fs::remove_dir(directory)));
        }
        record.remove().map_err(describe)?;
        agent.node_changed.notify_one();
    }
    Ok(())
}
