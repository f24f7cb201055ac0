//! Attaches CSI volumes to the nodes whose pods use them, and detaches them afterwards.
//!
//! A VolumeAttachment asks the driver to attach, and its deletion asks it to detach. Two lists in a
//! Node's status keep that from happening under a mounted file system. The node adds a volume to
//! `volumesInUse` before it mounts, and a kubelet mounts only what is in `volumesAttached`. A
//! volume is detached only once it is in neither.
//!
//! A new pod may arrive between that check and the deletion. So the controller first marks the
//! attachment as detaching, and then reads the Node, while isopod's node first lists the volume as
//! in use, and then reads the attachment. One of the two sees the other's write.

use std::collections::{BTreeMap, BTreeSet};

use isopod_base::Digest;
use isopod_kube_types::core::{
    AccessMode, AttachedVolume, CSIPersistentVolumeSource, ClaimPhase, Node, PersistentVolume,
    PersistentVolumeClaim,
};
use isopod_kube_types::lean::Pod;
use isopod_kube_types::meta::{DeletionPropagation, ObjectMeta};
use isopod_kube_types::storage::{
    CSIDriver, VolumeAttachment, VolumeAttachmentSource, VolumeAttachmentSpec,
};
use isopod_kube_types::{ConditionType, Meta};

use crate::change::{Change, keys};
use crate::cluster::node_lifecycle::is_out_of_service;
use crate::controller::Controller;
use crate::object::Typed;
use crate::plan::{Live, Plan};
use crate::{Cache, Key, Millis, SECOND};

/// One task decides about all nodes of a volume, and does not run again before the cache holds its
/// writes. So two nodes cannot both get a volume that allows only one.
pub(crate) const ATTACH: Controller<PersistentVolume> = Controller::new(NAME, attach)
    .only(|cache, volume| Disk::of(cache, volume).is_some())
    .triggered_by(volumes_to_check);

/// The state is the time since which no pod has needed the attachment.
pub(crate) const DETACH: Controller<VolumeAttachment, Option<Millis>> =
    Controller::stateful(NAME, detach)
        .only(|cache, own| is_needless(cache, own) || is_detaching(own))
        .triggered_by(|cache, change| {
            keys(
                nodes_to_check(cache, change)
                    .into_iter()
                    .flat_map(|node| cache.attachments_on(node)),
            )
        });

pub(crate) const NODE_STATUS: Controller<Node> =
    Controller::new(NAME, report).only(|_, node| is_managed(node)).triggered_by(|cache, change| {
        nodes_to_check(cache, change).into_iter().map(|node| Node::key_of("", node)).collect()
    });

const NAME: &str = "attachdetach-controller";
/// The annotation by which a node leaves attaching to this controller.
const MANAGED: &str = "volumes.kubernetes.io/controller-managed-attach-detach";
/// The annotation that keeps a node from mounting an attached volume.
const DETACHING: &str = "isopod.io/detaching";
const UNIQUE_NAME_PREFIX: &str = "kubernetes.io/csi/";
const FAILED_ATTACH: &str = "FailedAttachVolume";
/// The time that a node which is not ready gets to unmount, as in kube-controller-manager.
const UNMOUNT_TIMEOUT: Millis = 360 * SECOND;
const RECHECK_DELAY: Millis = 60 * SECOND;

/// A volume as its driver knows it. Several PersistentVolumes may name the same one.
#[derive(Clone, Copy)]
struct Disk<'a>(&'a CSIPersistentVolumeSource);

impl<'a> Disk<'a> {
    /// Returns `None` if the volume needs no attachment. By default, a driver needs one.
    fn of(cache: &Cache, volume: &'a PersistentVolume) -> Option<Self> {
        let source = volume.spec.csi.as_deref()?;
        let driver = cache.object::<CSIDriver>("", &source.driver);
        driver
            .is_none_or(|driver| driver.spec.attach_required != Some(false))
            .then_some(Self(source))
    }

    /// Returns `None` for an attachment that this controller would not have created.
    fn of_attachment(cache: &'a Cache, attachment: &VolumeAttachment) -> Option<Self> {
        let name = attachment.spec.source.persistent_volume_name.as_ref()?;
        let disk = Self(cache.object::<PersistentVolume>("", name)?.spec.csi.as_deref()?);
        disk.has_attachment(attachment).then_some(disk)
    }

    /// Returns its name in a Node's status.
    fn unique_name(self) -> String {
        format!("{UNIQUE_NAME_PREFIX}{}^{}", self.0.driver, self.0.volume_handle)
    }

    /// Returns the name under which the node looks for the attachment.
    fn attachment_name(self, node: &str) -> String {
        let identity = format!("{}{}{node}", self.0.volume_handle, self.0.driver);
        format!("csi-{}", Digest::sha256(identity.as_bytes()).hex())
    }

    fn has_attachment(self, attachment: &VolumeAttachment) -> bool {
        attachment.spec.attacher == self.0.driver
            && attachment.name() == self.attachment_name(&attachment.spec.node_name)
    }
}

fn is_managed(node: &Node) -> bool {
    node.annotation(MANAGED).is_some()
}

fn volumes_of<'a>(cache: &'a Cache, pod: &'a Pod) -> impl Iterator<Item = &'a PersistentVolume> {
    pod.claims().filter_map(|claim| {
        let claim = cache.object::<PersistentVolumeClaim>(pod.namespace(), &claim.name)?;
        cache.object("", &claim.spec.volume_name)
    })
}

/// Returns the unique names of the volumes that a node's pods need.
fn needed_on(cache: &Cache, node: &str) -> BTreeSet<String> {
    let pods = cache.pods_on(node).into_iter().filter(|pod| !pod.is_terminal());
    let sources =
        pods.flat_map(|pod| volumes_of(cache, pod)).filter_map(|own| own.spec.csi.as_deref());
    sources.map(|source| Disk(source).unique_name()).collect()
}

fn volumes_to_check(cache: &Cache, change: &Change<'_>) -> Vec<Key> {
    let named = |name: &String| PersistentVolume::key_of("", name);
    if change.affects(|pod: &Pod| (pod.uid(), pod.node_name(), pod.is_terminal())) {
        keys(change.versions_of::<Pod>().flat_map(|pod| volumes_of(cache, pod)))
    } else if change.affects(is_managed) {
        keys(cache.pods_on(change.name()).into_iter().flat_map(|pod| volumes_of(cache, pod)))
    } else if change.is::<CSIDriver>() {
        keys(cache.every::<PersistentVolume>())
    } else if let Some(claim) = change.current::<PersistentVolumeClaim>() {
        vec![named(&claim.spec.volume_name)]
    } else {
        let attachments = change.versions_of::<VolumeAttachment>();
        attachments
            .filter_map(|own| own.spec.source.persistent_volume_name.as_ref())
            .map(named)
            .collect()
    }
}

/// Returns the nodes whose attachments a change may concern.
fn nodes_to_check<'a>(cache: &'a Cache, change: &Change<'a>) -> Vec<&'a str> {
    let node_of = |attachment: &'a VolumeAttachment| attachment.spec.node_name.as_str();
    if change.is::<Node>() {
        vec![change.name()]
    } else if change.affects(|pod: &Pod| (pod.uid(), pod.node_name(), pod.is_terminal())) {
        let pods = change.versions_of::<Pod>().filter(|pod| pod.claims().next().is_some());
        pods.filter_map(Pod::node_name).collect()
    } else if change.affects(|claim: &PersistentVolumeClaim| &claim.spec.volume_name) {
        let pods = cache.pods_using(change.namespace(), change.name());
        pods.into_iter().filter_map(Pod::node_name).collect()
    } else if change.affects(|volume: &PersistentVolume| volume.uid()) {
        let is_source = |own: &&VolumeAttachment| {
            own.spec.source.persistent_volume_name.as_deref() == Some(change.name())
        };
        cache.every::<VolumeAttachment>().filter(is_source).map(node_of).collect()
    } else {
        change.versions_of::<VolumeAttachment>().map(node_of).collect()
    }
}

fn attach<'a>(plan: &mut Plan<'a>, volume: &'a PersistentVolume) {
    let cache = plan.cache;
    let Some(disk) = Disk::of(cache, volume) else {
        return;
    };
    let modes = &volume.spec.access_modes;
    let is_shared =
        modes.contains(&AccessMode::ReadWriteMany) || modes.contains(&AccessMode::ReadOnlyMany);

    for (node, pods) in users(cache, volume) {
        let name = disk.attachment_name(node);
        if let Some(attachment) = cache.object::<VolumeAttachment>("", &name) {
            // One that is being deleted is created again once it is gone.
            if let Some(error) = &attachment.status.attach_error {
                let message = format!(
                    "AttachVolume.Attach failed for volume {:?} : {}",
                    volume.name(),
                    error.message
                );
                warn(plan, &pods, &message);
            }
            continue;
        }

        // An attachment that is being deleted still counts: the driver has yet to detach.
        let is_taken = || {
            !plan.writes.is_empty()
                || cache.every::<VolumeAttachment>().any(|own| disk.has_attachment(own))
        };
        if !is_shared && is_taken() {
            let message = format!(
                "Multi-Attach error for volume {:?} Volume is already exclusively attached to one \
                 node and can't be attached to another",
                volume.name()
            );
            warn(plan, &pods, &message);
            plan.wake(plan.now + RECHECK_DELAY);
            continue;
        }

        let persistent_volume_name = Some(volume.name().to_owned());
        let spec = VolumeAttachmentSpec {
            attacher: disk.0.driver.clone(),
            node_name: node.to_owned(),
            source: VolumeAttachmentSource { persistent_volume_name, ..Default::default() },
            ..VolumeAttachmentSpec::default()
        };
        let metadata = ObjectMeta::named("", &name);
        plan.create(&VolumeAttachment { metadata, spec, ..VolumeAttachment::default() })
            .or_warn(FAILED_ATTACH, format!("Cannot attach the volume to node {node}: {{}}"));
    }
}

/// Returns the pods that need a volume, by their nodes. The claim and the volume must name each
/// other, or else a claim could reach the data of another.
fn users<'a>(cache: &'a Cache, volume: &PersistentVolume) -> BTreeMap<&'a str, Vec<&'a Pod>> {
    let claim = volume.spec.claim_ref.as_ref().and_then(|reference| {
        let claim = cache.object::<PersistentVolumeClaim>(&reference.namespace, &reference.name)?;
        let is_bound = claim.status.phase == Some(ClaimPhase::Bound);
        (is_bound && claim.uid() == reference.uid && claim.spec.volume_name == volume.name())
            .then_some(claim)
    });

    let mut users: BTreeMap<&str, Vec<&Pod>> = BTreeMap::new();
    let Some(claim) = claim else { return users };
    for pod in cache.pods_using(claim.namespace(), claim.name()) {
        let node = cache.object::<Node>("", &pod.spec.node_name).filter(|node| is_managed(node));
        if let Some(node) = node.filter(|_| !pod.is_terminal()) {
            users.entry(node.name()).or_default().push(pod);
        }
    }
    users
}

fn warn(plan: &mut Plan<'_>, pods: &[&Pod], message: &str) {
    for &pod in pods {
        plan.warn_about(pod, FAILED_ATTACH, message.to_owned());
    }
}

fn is_needless(cache: &Cache, attachment: &VolumeAttachment) -> bool {
    let node = &attachment.spec.node_name;
    !attachment.is_terminating()
        && cache.object::<Node>("", node).is_none_or(is_managed)
        && Disk::of_attachment(cache, attachment)
            .is_some_and(|disk| !needed_on(cache, node).contains(&disk.unique_name()))
}

fn is_detaching(attachment: &VolumeAttachment) -> bool {
    !attachment.is_terminating() && attachment.annotation(DETACHING).is_some()
}

fn detach<'a>(plan: &mut Plan<'a>, attachment: &'a VolumeAttachment, since: &mut Option<Millis>) {
    // A pod needs it again. This write also fails a deletion that is still under way.
    if !is_needless(plan.cache, attachment) {
        *since = None;
        plan.update_metadata(attachment, |new| {
            new.annotations.remove(DETACHING);
        });
        return;
    }

    let Some(disk) = Disk::of_attachment(plan.cache, attachment) else {
        return;
    };
    let name = disk.unique_name();
    let deadline = *since.get_or_insert(plan.now) + UNMOUNT_TIMEOUT;

    // A node that is down cannot confirm that it has unmounted. Its volumes are taken from it after
    // the timeout, or at once if an administrator has declared it out of service.
    let is_released = |plan: &mut Plan<'_>, node: &Node| {
        let status = &node.status;
        let is_listed = status.volumes_in_use.contains(&name)
            || status.volumes_attached.iter().any(|own| own.name == name);
        let is_down = !status.conditions.is_true(ConditionType::Ready);
        !is_listed || is_out_of_service(node) || (is_down && plan.has_passed(deadline))
    };

    let node = &attachment.spec.node_name;
    if plan.cache.object::<Node>("", node).is_some_and(|cached| !is_released(plan, cached)) {
        return;
    }
    if !is_detaching(attachment) {
        plan.update_metadata(attachment, |new| new.annotations.insert(DETACHING, "true"));
        return;
    }

    // Detaching a mounted volume can corrupt it, so the cache is not proof enough.
    let may_detach = match plan.read::<Node>("", node) {
        Live::Found(live) => is_released(plan, &live),
        Live::Missing => plan.has_passed(deadline),
        Live::Unknown => false,
    };
    if may_detach {
        plan.delete_unchanged(attachment, DeletionPropagation::Background);
    } else {
        plan.wake(plan.now + RECHECK_DELAY);
    }
}

/// Lists the volumes that the node may mount. One that no pod needs stays listed until the node has
/// unmounted it, and its removal from the list then allows [`DETACH`] to go ahead.
fn report<'a>(plan: &mut Plan<'a>, node: &'a Node) {
    let cache = plan.cache;
    let mut attachments = cache.attachments_on(node.name());
    attachments.retain(|own| own.status.attached && !own.is_terminating() && !is_detaching(own));
    if attachments.is_empty() && node.status.volumes_attached.is_empty() {
        return;
    }

    let needed = needed_on(cache, node.name());
    let disks = attachments.into_iter().filter_map(|own| Disk::of_attachment(cache, own));
    let names = disks.map(Disk::unique_name);
    let names =
        names.filter(|name| needed.contains(name) || node.status.volumes_in_use.contains(name));

    let mut status = node.status.clone();
    status.volumes_attached.retain(|own| !own.name.starts_with(UNIQUE_NAME_PREFIX));
    status.volumes_attached.extend(names.map(|name| AttachedVolume { name, ..Default::default() }));
    plan.set_status(node, &status);
}
