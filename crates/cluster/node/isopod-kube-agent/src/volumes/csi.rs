//! Stages and publishes CSI volumes, and undoes both.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use isopod_base::Digest;
use isopod_kube_client::{Key, Resource};
use isopod_kube_types::core::{
    AccessMode, CSIPersistentVolumeSource, CSIVolumeSource, PersistentVolume, PersistentVolumeSpec,
    Secret, SecretReference, VolumeMode,
};
use isopod_kube_types::storage::{CSIDriver, CSIDriverSpec, FsGroupPolicy, VolumeAttachment};
use isopod_kube_types::{Json, Map, Meta, Time, message};
use isopod_kube_volumes::csi::messages::{
    MountVolume, NodePublishVolume, NodeStageVolume, VolumeCapability,
};
use isopod_kube_volumes::csi::{Capabilities, Plugin, Record};
use isopod_kube_volumes::is_mount_point;

use super::drivers::{limit_update_period, records, update_limit};
use super::{Consumer, Error, Occasion, Volume, tokens};
use crate::agent::Agent;
use crate::api;
use crate::worker::Worker;

type Strings = BTreeMap<String, String>;

/// The time to wait for the Node's status to list a volume as in use.
const IN_USE_PATIENCE: Duration = Duration::from_secs(5);
/// The annotation that the controller sets on a VolumeAttachment before it checks `volumesInUse`.
const DETACHING: &str = "isopod.io/detaching";
const TOKENS_KEY: &str = "csi.storage.k8s.io/serviceAccount.tokens";

message! {
    /// An entry of the volume attribute or secret [`TOKENS_KEY`].
    struct DriverToken {
        token: String = always("token"),
        expiration_timestamp: Option<Time> = always("expirationTimestamp"),
    }
}

/// A volume to publish for a pod, be it persistent or inline.
struct Request<'a> {
    record: Record,
    /// The PersistentVolume's spec. An inline volume has none.
    persistent: Option<&'a PersistentVolumeSpec>,
    fs_type: &'a str,
    attributes: &'a Map,
    stage_secret: Option<Key>,
    publish_secret: Option<Key>,
    is_read_only: bool,
}

pub(super) async fn publish_persistent(
    consumer: &Consumer<'_>,
    volume: &PersistentVolume,
    source: &CSIPersistentVolumeSource,
    is_read_only: bool,
) -> Result<(Volume, Record), Error> {
    let CSIPersistentVolumeSource {
        driver,
        volume_handle,
        read_only,
        fs_type,
        volume_attributes,
        node_stage_secret_ref,
        node_publish_secret_ref,
        // For an expansion, and for the driver's controller.
        node_expand_secret_ref: _,
        controller_publish_secret_ref: _,
        controller_expand_secret_ref: _,
        other: _,
    } = source;

    let key = |secret: &SecretReference| Key::new(&secret.namespace, &secret.name);
    let request = Request {
        record: Record {
            driver_name: driver.clone(),
            volume_handle: volume_handle.clone(),
            volume_lifecycle_mode: "Persistent".into(),
            directory: consumer.worker.directory.volume("csi", volume.name()),
        },
        persistent: Some(&volume.spec),
        fs_type,
        attributes: volume_attributes,
        stage_secret: node_stage_secret_ref.as_deref().map(key),
        publish_secret: node_publish_secret_ref.as_deref().map(key),
        is_read_only: is_read_only || *read_only,
    };
    let published = request.publish(consumer).await?;

    if published.is_block {
        consumer.worker.directory.link_device("csi", volume.name(), &published.path)?;
    }
    Ok((published, request.record))
}

pub(super) async fn publish_inline(
    consumer: &Consumer<'_>,
    name: &str,
    source: &CSIVolumeSource,
) -> Result<Volume, Error> {
    let CSIVolumeSource {
        driver,
        read_only,
        fs_type,
        volume_attributes,
        node_publish_secret_ref,
        other: _,
    } = source;
    let pod = consumer.pod;
    let identity = Digest::sha256(format!("{}{name}", pod.uid()).as_bytes());

    let request = Request {
        record: Record {
            driver_name: driver.clone(),
            volume_handle: format!("csi-{}", identity.hex()),
            volume_lifecycle_mode: "Ephemeral".into(),
            directory: consumer.worker.directory.volume("csi", name),
        },
        persistent: None,
        fs_type: fs_type.as_deref().unwrap_or_default(),
        attributes: volume_attributes,
        stage_secret: None,
        publish_secret: node_publish_secret_ref
            .as_ref()
            .map(|it| Key::new(pod.namespace(), &it.name)),
        is_read_only: *read_only == Some(true),
    };
    request.publish(consumer).await
}

impl Request<'_> {
    async fn publish(&self, consumer: &Consumer<'_>) -> Result<Volume, Error> {
        let record = &self.record;
        let agent = &consumer.worker.agent;
        // An adopted pod goes on even while its driver is down.
        if consumer.occasion == Occasion::Adoption && is_mount_point(&record.target()) {
            return Ok(Volume { may_need_republish: true, ..self.volume() });
        }

        let driver = driver_spec(consumer.worker, record).await?;
        let may_need_republish = driver.requires_republish == Some(true);
        if consumer.occasion == Occasion::Republish && !may_need_republish {
            return Ok(self.volume());
        }

        let plugin = agent.drivers.get(&record.driver_name)?;
        let capabilities = plugin.capabilities().await?;
        let _exclusive = agent.volume_locks.lock(record.unique_name()).await;
        record.create(is_block(self.persistent))?;
        let volume = Volume { may_need_republish, ..self.volume() };

        let mut request = self.publish_request(consumer, &driver, capabilities, &volume).await?;
        if record.is_persistent() && capabilities.stages {
            let staging = record.staging(&agent.options.root_directory);
            request.staging_target_path = staging.display().to_string();
            if consumer.occasion != Occasion::Republish {
                self.stage(agent, &plugin, &request, &staging).await?;
            }
        }
        self.call_publish(&plugin, request).await?;

        // A driver writes an inline volume's files again at each call. The files of a claim belong
        // to the pod once it runs, so their group is changed only at the start.
        let has_new_files = consumer.occasion == Occasion::Start || !record.is_persistent();
        if has_new_files && !capabilities.applies_group && self.takes_fs_group(&driver) {
            consumer.apply_fs_group(&volume).await?;
        }
        Ok(volume)
    }

    /// Waits for the attachment, and returns the request without its staging path.
    async fn publish_request(
        &self,
        consumer: &Consumer<'_>,
        driver: &CSIDriverSpec,
        capabilities: Capabilities,
        volume: &Volume,
    ) -> Result<NodePublishVolume, Error> {
        let record = &self.record;
        let agent = &consumer.worker.agent;
        let mut publish_context = Strings::new();
        if record.is_persistent() && driver.attach_required != Some(false) {
            publish_context = attachment(agent, record, driver).await?;
        }

        let group = if capabilities.applies_group { consumer.fs_group() } else { None };
        let capability = mount_capability(capabilities, self.persistent, self.fs_type, group);
        let mut request = NodePublishVolume {
            volume_id: record.volume_handle.clone(),
            publish_context,
            staging_target_path: String::new(),
            target_path: volume.path.display().to_string(),
            volume_capability: Some(capability),
            readonly: self.is_read_only,
            secrets: secrets(agent, self.publish_secret.clone()).await?,
            volume_context: self.volume_context(consumer, driver),
        };
        add_tokens(&mut request, consumer, driver).await?;
        Ok(request)
    }

    fn volume(&self) -> Volume {
        Volume {
            path: self.record.target(),
            is_read_only: self.is_read_only,
            is_block: is_block(self.persistent),
            ..Volume::default()
        }
    }

    /// Calls `NodeStageVolume`. The directory exists for as long as the volume may be staged.
    async fn stage(
        &self,
        agent: &Agent,
        plugin: &Plugin,
        publish: &NodePublishVolume,
        staging: &Path,
    ) -> Result<(), Error> {
        let request = NodeStageVolume {
            volume_id: publish.volume_id.clone(),
            publish_context: publish.publish_context.clone(),
            staging_target_path: publish.staging_target_path.clone(),
            volume_capability: publish.volume_capability.clone(),
            secrets: secrets(agent, self.stage_secret.clone()).await?,
            volume_context: self.attributes.clone().into_iter().collect(),
        };
        let is_first_call = !staging.try_exists()?;
        std::fs::create_dir_all(staging)?;

        let outcome = plugin.stage(request).await;
        if is_first_call && outcome.as_ref().is_err_and(|error| error.is_final_refusal()) {
            remove_staging(staging);
        }
        Ok(outcome?)
    }

    /// Calls `NodePublishVolume`, and records whether that may have to be undone.
    async fn call_publish(&self, plugin: &Plugin, request: NodePublishVolume) -> Result<(), Error> {
        let record = &self.record;
        if let Some(parent) = record.target().parent() {
            std::fs::create_dir_all(parent)?;
        }
        let is_first_call = !record.may_be_published();
        record.mark_published()?;

        let outcome = plugin.publish(request).await;
        let is_refused = outcome.as_ref().is_err_and(|error| error.is_final_refusal());
        // Whatever a driver has left at the target, it must remove itself.
        if is_first_call && is_refused && record.remove_target().is_ok() {
            record.mark_unpublished()?;
        }
        Ok(outcome?)
    }

    fn volume_context(&self, consumer: &Consumer<'_>, driver: &CSIDriverSpec) -> Strings {
        let pod = consumer.pod;
        let mut context: Strings = self.attributes.clone().into_iter().collect();
        let mut add = |key, value: &str| {
            context.insert(format!("csi.storage.k8s.io/{key}"), value.to_owned())
        };
        if driver.pod_info_on_mount == Some(true) {
            add("pod.name", pod.name());
            add("pod.namespace", pod.namespace());
            add("pod.uid", pod.uid());
            add("serviceAccount.name", &pod.spec().service_account_name);
            add("ephemeral", &self.persistent.is_none().to_string());
        }
        context
    }

    /// Returns whether the driver's `fsGroupPolicy` lets the agent apply the pod's `fsGroup`.
    fn takes_fs_group(&self, driver: &CSIDriverSpec) -> bool {
        if is_block(self.persistent) {
            return false;
        }
        let modes = self.persistent.map_or(&[][..], |spec| &spec.access_modes);
        let has_one_node = |mode: &AccessMode| {
            matches!(mode, AccessMode::ReadWriteOnce | AccessMode::ReadWriteOncePod)
        };
        match driver.fs_group_policy {
            Some(FsGroupPolicy::None) => false,
            Some(FsGroupPolicy::File) => true,
            // The default, `ReadWriteOnceWithFSType`. An inline volume has no access modes.
            _ => !self.fs_type.is_empty() && (modes.is_empty() || modes.iter().any(has_one_node)),
        }
    }
}

/// Adds the service account tokens that a driver asks for, in the place where it wants them.
async fn add_tokens(
    request: &mut NodePublishVolume,
    consumer: &Consumer<'_>,
    driver: &CSIDriverSpec,
) -> Result<(), Error> {
    let mut tokens = Map::<DriverToken>::new();
    for wanted in &driver.token_requests {
        let (issued, _) =
            tokens::issue(consumer, &wanted.audience, wanted.expiration_seconds).await?;
        let expiration_timestamp = issued.expiration_timestamp;
        tokens.insert(&wanted.audience, DriverToken { token: issued.token, expiration_timestamp });
    }

    if !tokens.is_empty() {
        let is_secret = driver.service_account_token_in_secrets == Some(true);
        let place = if is_secret { &mut request.secrets } else { &mut request.volume_context };
        place.insert(TOKENS_KEY.to_owned(), tokens.to_json().to_string());
    }
    Ok(())
}

/// Returns the way in which a PersistentVolume is used.
pub(super) fn capability(
    capabilities: Capabilities,
    spec: &PersistentVolumeSpec,
    group: Option<u32>,
) -> VolumeCapability {
    let fs_type = spec.csi.as_ref().map_or("", |source| &source.fs_type);
    mount_capability(capabilities, Some(spec), fs_type, group)
}

fn mount_capability(
    capabilities: Capabilities,
    persistent: Option<&PersistentVolumeSpec>,
    fs_type: &str,
    group: Option<u32>,
) -> VolumeCapability {
    let mode = persistent.and_then(|spec| spec.access_modes.first());
    let mount = MountVolume {
        fs_type: fs_type.to_owned(),
        mount_flags: persistent.map(|spec| spec.mount_options.clone()).unwrap_or_default(),
        volume_mount_group: group.map(|group| group.to_string()).unwrap_or_default(),
    };
    VolumeCapability {
        block: is_block(persistent).then_some(()),
        mount: (!is_block(persistent)).then_some(mount),
        access_mode: Some(capabilities.access_mode(mode.map_or("", AccessMode::as_str))),
    }
}

fn is_block(persistent: Option<&PersistentVolumeSpec>) -> bool {
    persistent.is_some_and(|spec| spec.volume_mode == Some(VolumeMode::Block))
}

/// Returns the spec of the driver's CSIDriver object, which persistent volumes can do without.
async fn driver_spec(worker: &Worker, record: &Record) -> Result<CSIDriverSpec, Error> {
    let name = &record.driver_name;
    let mode = &record.volume_lifecycle_mode;
    let found: Option<CSIDriver> =
        api::find(&worker.agent.client, &Resource::CSI_DRIVERS, &Key::new("", name)).await?;

    match found.map(|driver| driver.spec) {
        None if record.is_persistent() => Ok(CSIDriverSpec::default()),
        Some(spec) if spec.volume_lifecycle_modes.iter().any(|it| it.as_str() == mode) => Ok(spec),
        _ => Err(Error::LifecycleMode { mode: mode.clone(), driver: name.clone() }),
    }
}

/// Returns the attachment's metadata, once the Node's status protects the volume from a detach.
async fn attachment(
    agent: &Agent,
    record: &Record,
    driver: &CSIDriverSpec,
) -> Result<Strings, Error> {
    agent.node_changed.notify_one();
    let is_listed = || {
        agent.node().is_some_and(|node| node.status.volumes_in_use.contains(&record.unique_name()))
    };
    let listed = async {
        while !is_listed() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let waited = tokio::time::timeout(IN_USE_PATIENCE, listed).await;
    waited.map_err(|_| Error::NotInUse)?;

    let identity =
        format!("{}{}{}", record.volume_handle, record.driver_name, agent.options.node_name);
    let key = Key::new("", &format!("csi-{}", Digest::sha256(identity.as_bytes()).hex()));
    let found =
        api::get::<VolumeAttachment>(&agent.client, &Resource::VOLUME_ATTACHMENTS, &key).await;
    let found = match found {
        Ok(found) => found,
        // The node may not read an attachment that does not exist yet.
        Err(error) => {
            tracing::debug!(attachment = key.name, "cannot read the attachment: {error}");
            return Err(Error::NotAttached(key.name));
        }
    };

    let is_detaching = found.is_terminating() || found.annotation(DETACHING).is_some();
    if found.status.attached && !is_detaching {
        return Ok(found.status.attachment_metadata.into_iter().collect());
    }
    match found.status.attach_error {
        Some(error)
            if error.error_code == Some(tonic::Code::ResourceExhausted as i64)
                && limit_update_period(driver).is_some() =>
        {
            // The scheduler has gone by a limit that is out of date.
            Box::pin(update_limit(agent, &record.driver_name)).await;
            Err(Error::AttachLimit(error.message))
        }
        Some(error) => Err(Error::AttachFailed { attachment: key.name, message: error.message }),
        None => Err(Error::NotAttached(key.name)),
    }
}

pub(super) async fn secrets(agent: &Agent, secret: Option<Key>) -> Result<Strings, api::Error> {
    let Some(key) = secret else { return Ok(Strings::new()) };
    let secret: Secret = api::get(&agent.client, &Resource::SECRETS, &key).await?;
    let data = secret.data.into_iter();
    Ok(data.map(|(key, bytes)| (key, String::from_utf8_lossy(&bytes.0).into_owned())).collect())
}

/// Unpublishes a pod's volumes, and unstages those that no other pod has. As in the kubelet, only
/// a call that succeeded or whose result is unknown is undone.
pub(super) async fn unpublish_all(worker: &Worker) -> Result<(), Error> {
    let agent = &worker.agent;
    let root = &agent.options.root_directory;
    for record in Record::list(&worker.directory)? {
        let plugin = || agent.drivers.get(&record.driver_name);
        let _exclusive = agent.volume_locks.lock(record.unique_name()).await;
        if record.may_be_published() {
            let target = record.target();
            let outcome = plugin()?.unpublish(&record.volume_handle, &target).await;
            unless_gone(outcome, &target)?;
        }

        let staging = record.staging(root);
        let is_last_user =
            records(root)?.iter().filter(|other| other.staging(root) == staging).count() == 1;
        // A mount whose server or FUSE daemon is gone cannot be inspected, and must still be undone.
        let may_be_staged = || staging.try_exists().unwrap_or(true);
        if is_last_user && may_be_staged() {
            let outcome = plugin()?.unstage(&record.volume_handle, &staging).await;
            unless_gone(outcome, &staging)?;
            remove_staging(&staging);
        }

        record.remove()?;
        agent.node_changed.notify_one();
    }
    Ok(())
}

/// Accepts the answer that a volume does not exist, if nothing is mounted at its path. A volume may
/// be deleted under its pod, and the records of older agents do not say which calls were made.
fn unless_gone(outcome: Result<(), isopod_kube_volumes::Error>, path: &Path) -> Result<(), Error> {
    match outcome {
        Err(error) if error.is_unknown_volume() && !is_mount_point(path) => {
            tracing::debug!(path = %path.display(), "the driver does not know the volume");
            Ok(())
        }
        outcome => Ok(outcome?),
    }
}

/// Removes a staging directory if it is empty, with the folder that holds only `globalmount`.
fn remove_staging(staging: &Path) {
    let levels = if staging.ends_with("globalmount") { 2 } else { 1 };
    for directory in staging.ancestors().take(levels) {
        // A directory that stays does no harm: the next `NodeStageVolume` uses it again.
        if let Err(error) = std::fs::remove_dir(directory) {
            let path = directory.display();
            tracing::debug!(%path, %error, "cannot remove a staging directory");
        }
    }
}
