//! Binds claims and persistent volumes.
//!
//! A binding is a pair of pointers, which take two writes. The volume's `claimRef` is written first
//! and decides: of two claims that race for a volume, one write fails on its version. The claim's
//! `volumeName` and both phases follow, and each run repairs whichever step is missing.

use isopod_kube_planner::matching::{
    capacity, class_of_claim, is_available_for, is_reserved_for, mismatch,
};
use isopod_kube_planner::{BIND_COMPLETED, BOUND_BY_CONTROLLER, SELECTED_NODE};
use isopod_kube_types::core::{
    ClaimPhase, PersistentVolume as Volume, PersistentVolumeClaim as Claim,
    PersistentVolumeClaimStatus, PersistentVolumeStatus, ReclaimPolicy, VolumePhase,
};
use isopod_kube_types::storage::{StorageClass, VolumeBindingMode};
use isopod_kube_types::{Kind, Meta};

use crate::change::{Change, keys};
use crate::controller::Controller;
use crate::plan::{Live, Plan};
use crate::{Cache, Key};

pub(crate) const CLAIMS: Controller<Claim> =
    Controller::new(NAME, sync_claim).triggered_by(claims_to_check);
pub(crate) const VOLUMES: Controller<Volume> =
    Controller::new(NAME, sync_volume).triggered_by(volumes_to_check);

const NAME: &str = "persistentvolume-controller";
const DEFAULT_CLASS: &str = "storageclass.kubernetes.io/is-default-class";
const PROVISIONED_BY: &str = "pv.kubernetes.io/provisioned-by";
/// The annotations by which a provisioner recognizes its claims.
const PROVISIONER: [&str; 2] =
    ["volume.kubernetes.io/storage-provisioner", "volume.beta.kubernetes.io/storage-provisioner"];

fn claims_to_check(cache: &Cache, change: &Change<'_>) -> Vec<Key> {
    if !change.is::<Volume>() && !change.is::<StorageClass>() {
        return Vec::new();
    }
    keys(cache.every::<Claim>().filter(|claim| {
        claim.status.phase != Some(ClaimPhase::Bound) || claim.spec.volume_name == change.name()
    }))
}

fn volumes_to_check(cache: &Cache, change: &Change<'_>) -> Vec<Key> {
    if !change.is::<Claim>() {
        return Vec::new();
    }
    keys(cache.every::<Volume>().filter(|volume| {
        let reference = volume.spec.claim_ref.as_ref();
        reference
            .is_some_and(|own| own.namespace == change.namespace() && own.name == change.name())
    }))
}

fn sync_claim<'a>(plan: &mut Plan<'a>, claim: &'a Claim) {
    let name = &claim.spec.volume_name;
    let is_complete = claim.annotation(BIND_COMPLETED).is_some();
    if name.is_empty() && !is_complete {
        return find_volume(plan, claim);
    }

    let cached = plan.cache.object::<Volume>("", name);
    if let Some(volume) = cached.filter(|volume| is_reserved_for(volume, claim)) {
        return bind(plan, claim, volume);
    }

    // The cache of volumes may be behind that of claims, so a loss needs the server's word.
    if is_complete && claim.status.phase != Some(ClaimPhase::Lost) && !name.is_empty() {
        match plan.read::<Volume>("", name) {
            Live::Found(live) if is_reserved_for(&live, claim) => return,
            Live::Found(_) | Live::Missing => {}
            Live::Unknown => return,
        }
    }

    match cached {
        Some(volume) if volume.spec.claim_ref.is_none() => {
            match mismatch(volume, claim).filter(|_| !is_complete) {
                Some(cause) => {
                    let message = format!("Cannot bind to requested volume {name:?}: {cause}");
                    plan.warn("VolumeMismatch", message);
                }
                None => bind(plan, claim, volume),
            }
        }
        Some(_) if is_complete => {
            let message = "Two claims are bound to the same volume, this one is bound incorrectly";
            lose(plan, claim, "ClaimMisbound", message);
        }
        Some(_) => {
            let message = format!("volume {name:?} already bound to a different claim.");
            plan.warn("FailedBinding", message);
        }
        None if is_complete => {
            let message = "Bound claim has lost its PersistentVolume. Data on the volume is lost!";
            lose(plan, claim, "ClaimLost", message);
        }
        None => {}
    }
}

fn lose(plan: &mut Plan<'_>, claim: &Claim, reason: &'static str, message: &str) {
    let status =
        PersistentVolumeClaimStatus { phase: Some(ClaimPhase::Lost), ..Default::default() };
    plan.set_status(claim, &status).report_warning(reason, message);
}

/// Takes the volume that is reserved for the claim, or else the free one that offers least.
fn find_volume(plan: &mut Plan<'_>, claim: &Claim) {
    let cache = plan.cache;
    let class = cache.object::<StorageClass>("", class_of_claim(claim));
    let is_delayed = class.is_some_and(|own| {
        own.volume_binding_mode == Some(VolumeBindingMode::WaitForFirstConsumer)
    });

    // With delayed binding, the scheduler chooses the volume, and reserves it.
    let reserved = cache
        .every::<Volume>()
        .find(|volume| is_reserved_for(volume, claim) && mismatch(volume, claim).is_none());
    let smallest = || {
        let free =
            cache.every::<Volume>().filter(|own| !is_delayed && is_available_for(own, claim));
        free.min_by_key(|volume| (volume.spec.access_modes.len(), capacity(volume)))
    };
    if let Some(volume) = reserved.or_else(smallest) {
        return bind(plan, claim, volume);
    }

    match class {
        Some(_) if is_delayed && claim.annotation(SELECTED_NODE).is_none() => {
            let message = "waiting for first consumer to be created before binding";
            plan.report("WaitForFirstConsumer", message);
        }
        Some(class) => request_provisioning(plan, claim, &class.provisioner),
        None if !class_of_claim(claim).is_empty() => {
            let message =
                format!("storageclass.storage.k8s.io {:?} not found", class_of_claim(claim));
            plan.warn("ProvisioningFailed", message);
        }
        None => assign_default_class(plan, claim),
    }
}

fn request_provisioning(plan: &mut Plan<'_>, claim: &Claim, provisioner: &str) {
    if provisioner.starts_with("kubernetes.io/") {
        let message = format!("no volume plugin matched name: {provisioner}");
        return plan.warn("ProvisioningFailed", message);
    }
    let message = format!(
        "Waiting for a volume to be created either by the external provisioner '{provisioner}' or \
         manually by the system administrator."
    );
    plan.update_metadata(claim, |new| {
        new.annotations.extend(PROVISIONER.map(|key| (key, provisioner)))
    })
    .report("ExternalProvisioning", message);
}

/// A claim from before there was a default class gets it now. An empty name asks for no class.
fn assign_default_class(plan: &mut Plan<'_>, claim: &Claim) {
    let classes = plan.cache.every::<StorageClass>();
    let defaults = classes.filter(|own| own.annotation(DEFAULT_CLASS) == Some("true"));
    let names_a_class = claim.spec.storage_class_name.is_some()
        || claim.annotation("volume.beta.kubernetes.io/storage-class").is_some();
    match defaults.max_by_key(|own| own.created()) {
        Some(default) if !names_a_class => {
            plan.update(claim, |new| new.spec.storage_class_name = Some(default.name().to_owned()));
        }
        _ => plan.report(
            "FailedBinding",
            "no persistent volumes available for this claim and no storage class is set",
        ),
    }
}

/// Takes the next step of a binding.
fn bind(plan: &mut Plan<'_>, claim: &Claim, volume: &Volume) {
    if volume.spec.claim_ref.as_ref().is_none_or(|reference| reference.uid != claim.uid()) {
        plan.update(volume, |new| {
            if volume.spec.claim_ref.is_none() {
                new.metadata.annotations.insert(BOUND_BY_CONTROLLER, "yes");
            }
            new.spec.claim_ref = Some(Box::new(claim.reference()));
        });
        return;
    }

    let link = |new: &mut Claim| {
        if claim.spec.volume_name.is_empty() {
            new.metadata.annotations.insert(BOUND_BY_CONTROLLER, "yes");
        }
        new.metadata.annotations.insert(BIND_COMPLETED, "yes");
        new.spec.volume_name = volume.name().to_owned();
    };
    if plan.update(claim, link).is_needed() {
        return;
    }

    let mut status = claim.status.clone();
    // Afterwards the capacity belongs to whoever resizes the volume.
    if status.phase != Some(ClaimPhase::Bound) {
        status.capacity = volume.spec.capacity.clone();
        status.current_volume_attributes_class_name =
            volume.spec.volume_attributes_class_name.clone();
    }
    status.phase = Some(ClaimPhase::Bound);
    status.access_modes = volume.spec.access_modes.clone();
    plan.set_status(claim, &status);
}

fn sync_volume<'a>(plan: &mut Plan<'a>, volume: &'a Volume) {
    let Some(reference) = volume.spec.claim_ref.as_ref().filter(|own| !own.uid.is_empty()) else {
        return set_phase(plan, volume, VolumePhase::Available, "");
    };
    let cached = plan.cache.object::<Claim>(&reference.namespace, &reference.name);
    if let Some(claim) = cached.filter(|claim| claim.uid() == reference.uid) {
        return follow_claim(plan, volume, claim);
    }

    // Releasing a volume may destroy its data, so only the server can say that the claim is gone.
    match plan.read::<Claim>(&reference.namespace, &reference.name) {
        Live::Found(claim) if claim.uid() == reference.uid => follow_claim(plan, volume, &claim),
        Live::Found(_) | Live::Missing => release(plan, volume),
        Live::Unknown => {}
    }
}

fn follow_claim(plan: &mut Plan<'_>, volume: &Volume, claim: &Claim) {
    let is_disposable = volume.annotation(PROVISIONED_BY).is_some()
        && volume.spec.persistent_volume_reclaim_policy == Some(ReclaimPolicy::Delete);
    match claim.spec.volume_name.as_str() {
        "" => {}
        name if name == volume.name() => set_phase(plan, volume, VolumePhase::Bound, ""),
        // The claim took another volume, so this one was provisioned in vain.
        _ if is_disposable => set_phase(plan, volume, VolumePhase::Released, ""),
        // A reservation that a user made stays.
        _ => {
            plan.update(volume, |new| {
                if new.metadata.annotations.remove(BOUND_BY_CONTROLLER).is_some() {
                    new.spec.claim_ref = None;
                } else if let Some(reference) = &mut new.spec.claim_ref {
                    reference.uid.clear();
                }
            });
        }
    }
}

/// The volume's provisioner deletes it once it is `Released`, if the reclaim policy says so.
fn release(plan: &mut Plan<'_>, volume: &Volume) {
    let has_provisioner = volume.annotation(PROVISIONED_BY).is_some() || volume.spec.csi.is_some();
    let (phase, message) = match volume.spec.persistent_volume_reclaim_policy {
        _ if volume.status.phase == Some(VolumePhase::Failed) => return,
        Some(ReclaimPolicy::Recycle) => {
            (VolumePhase::Failed, "The reclaim policy Recycle is not supported")
        }
        Some(ReclaimPolicy::Delete) if !has_provisioner => {
            (VolumePhase::Failed, "No provisioner is known that can delete this volume")
        }
        _ => (VolumePhase::Released, ""),
    };
    set_phase(plan, volume, phase, message);
}

fn set_phase(plan: &mut Plan<'_>, volume: &Volume, phase: VolumePhase, message: &str) {
    if volume.status.phase.as_ref() != Some(&phase) {
        let status = PersistentVolumeStatus {
            phase: Some(phase),
            message: message.to_owned(),
            reason: String::new(),
            last_phase_transition_time: Some(plan.time()),
            other: volume.status.other.clone(),
        };
        plan.set_status(volume, &status);
    }
}
