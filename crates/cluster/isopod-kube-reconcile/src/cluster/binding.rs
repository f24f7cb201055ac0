//! Binds claims and persistent volumes. The volume's `claimRef` is written first and decides.

use isopod_kube_planner::{
    BIND_COMPLETED, BOUND_BY_CONTROLLER, SELECTED_NODE, capacity, is_available_for,
    is_reserved_for, mismatch, storage_class,
};
use serde_json::{Value, json};

use crate::controller::{Change, Controller, keys};
use crate::object::{Fields, Object, remove};
use crate::plan::Plan;
use crate::{Cache, Key};

pub(crate) const CLAIMS: Controller =
    Controller::new(NAME, CLAIM, sync_claim).triggered_by(claims_to_check);
pub(crate) const VOLUMES: Controller =
    Controller::new(NAME, VOLUME, sync_volume).triggered_by(|cache, change| {
        let is_linked = |volume: &&Value| claim_key(volume).as_ref() == Some(change.key);
        if change.kind() == CLAIM { keys(cache.all(VOLUME).filter(is_linked)) } else { Vec::new() }
    });

const NAME: &str = "persistentvolume-controller";
const CLAIM: &str = "PersistentVolumeClaim";
const VOLUME: &str = "PersistentVolume";

fn claim_key(volume: &Value) -> Option<Key> {
    let reference = volume["spec"].get("claimRef")?;
    Some(Key::new(CLAIM, reference["namespace"].text(), reference["name"].text()))
}

fn claims_to_check(cache: &Cache, change: &Change<'_>) -> Vec<Key> {
    if !matches!(change.kind(), VOLUME | "StorageClass") {
        return Vec::new();
    }
    keys(cache.all(CLAIM).filter(|claim| {
        claim["status"]["phase"] != "Bound" || claim["spec"]["volumeName"] == change.key.name
    }))
}

fn sync_claim<'a>(plan: &mut Plan<'a>, claim: &'a Value) {
    let name = claim["spec"]["volumeName"].text();
    let is_complete = claim.annotation(BIND_COMPLETED).is_some();
    if name.is_empty() && !is_complete {
        return find_volume(plan, claim);
    }
    let key = Key::new(VOLUME, "", name);
    let is_ours = |volume: &&Value| is_reserved_for(volume, claim);
    // The cache of volumes may be behind that of claims.
    let is_news = is_complete && claim["status"]["phase"] != "Lost" && !name.is_empty();
    let cached = plan.cache.find(&key);
    if is_news
        && cached.filter(is_ours).is_none()
        && plan.read(&key).is_none_or(|live| is_ours(&live))
    {
        return;
    }
    let lose = |plan: &mut Plan<'_>, reason, message| {
        plan.set_status(claim, json!({"phase": "Lost"})).report_warning(reason, message);
    };
    match cached {
        Some(volume) if is_ours(&volume) => bind(plan, claim, volume),
        Some(volume) if volume["spec"]["claimRef"].is_null() => {
            match mismatch(volume, claim).filter(|_| !is_complete) {
                Some(cause) => plan.warn(
                    "VolumeMismatch",
                    format!("Cannot bind to requested volume {name:?}: {cause}"),
                ),
                None => bind(plan, claim, volume),
            }
        }
        Some(_) if is_complete => lose(
            plan,
            "ClaimMisbound",
            "Two claims are bound to the same volume, this one is bound incorrectly",
        ),
        Some(_) => plan
            .warn("FailedBinding", format!("volume {name:?} already bound to a different claim.")),
        None if is_complete => lose(
            plan,
            "ClaimLost",
            "Bound claim has lost its PersistentVolume. Data on the volume is lost!",
        ),
        None => {}
    }
}

fn find_volume(plan: &mut Plan<'_>, claim: &Value) {
    let cache = plan.cache;
    let class = cache.get("StorageClass", "", storage_class(claim));
    let is_delayed = class.is_some_and(|own| own["volumeBindingMode"] == "WaitForFirstConsumer");
    let reserved = cache
        .all(VOLUME)
        .find(|volume| is_reserved_for(volume, claim) && mismatch(volume, claim).is_none());
    let available =
        cache.all(VOLUME).filter(|volume| !is_delayed && is_available_for(volume, claim));
    let smallest = || {
        available
            .min_by_key(|volume| (volume["spec"]["accessModes"].items().len(), capacity(volume)))
    };
    if let Some(volume) = reserved.or_else(smallest) {
        return bind(plan, claim, volume);
    }
    let is_default = |own: &&Value| {
        own.annotation("storageclass.kubernetes.io/is-default-class") == Some("true")
    };
    let lacks_class =
        claim["spec"]["storageClassName"].is_null() && storage_class(claim).is_empty();
    match class.map(|own| own["provisioner"].text()) {
        Some(_) if is_delayed && claim.annotation(SELECTED_NODE).is_none() => {
            plan.report(
                "WaitForFirstConsumer",
                "waiting for first consumer to be created before binding",
            );
        }
        Some(provisioner) if provisioner.starts_with("kubernetes.io/") => {
            plan.warn(
                "ProvisioningFailed",
                format!("no volume plugin matched name: {provisioner}"),
            );
        }
        Some(provisioner) => {
            let annotate = |new: &mut Value| {
                for key in [
                    "volume.kubernetes.io/storage-provisioner",
                    "volume.beta.kubernetes.io/storage-provisioner",
                ] {
                    new["metadata"]["annotations"][key] = provisioner.into();
                }
            };
            let message = format!(
                "Waiting for a volume to be created either by the external provisioner '{provisioner}' or manually by the system administrator."
            );
            plan.update(claim, annotate).report("ExternalProvisioning", message);
        }
        None if !storage_class(claim).is_empty() => {
            plan.warn(
                "ProvisioningFailed",
                format!("storageclass.storage.k8s.io {:?} not found", storage_class(claim)),
            );
        }
        None => match cache
            .all("StorageClass")
            .filter(is_default)
            .max_by_key(|own| own.created())
            .filter(|_| lacks_class)
        {
            Some(default) => {
                plan.update(claim, |new| new["spec"]["storageClassName"] = default.name().into());
            }
            None => plan.report(
                "FailedBinding",
                "no persistent volumes available for this claim and no storage class is set",
            ),
        },
    }
}

/// Takes the next step of a binding.
fn bind(plan: &mut Plan<'_>, claim: &Value, volume: &Value) {
    if volume["spec"]["claimRef"]["uid"] != claim.uid() {
        plan.update(volume, |new| {
            if volume["spec"]["claimRef"].is_null() {
                new["metadata"]["annotations"][BOUND_BY_CONTROLLER] = "yes".into();
            }
            new["spec"]["claimRef"] = json!({"apiVersion": "v1", "kind": CLAIM, "namespace": claim.namespace(), "name": claim.name(), "uid": claim.uid()});
        });
        return;
    }
    let link = |new: &mut Value| {
        if claim["spec"]["volumeName"].is_null() {
            new["metadata"]["annotations"][BOUND_BY_CONTROLLER] = "yes".into();
        }
        new["metadata"]["annotations"][BIND_COMPLETED] = "yes".into();
        new["spec"]["volumeName"] = volume.name().into();
    };
    if plan.update(claim, link).is_needed() {
        return;
    }
    let mut status = claim["status"].clone();
    // Afterwards the capacity belongs to whoever resizes the volume.
    if status["phase"] != "Bound" {
        status["capacity"] = volume["spec"]["capacity"].clone();
        status["currentVolumeAttributesClassName"] =
            volume["spec"]["volumeAttributesClassName"].clone();
    }
    status["phase"] = "Bound".into();
    status["accessModes"] = volume["spec"]["accessModes"].clone();
    plan.set_status(claim, status);
}

fn sync_volume<'a>(plan: &mut Plan<'a>, volume: &'a Value) {
    let uid = volume["spec"]["claimRef"]["uid"].text();
    let Some(key) = claim_key(volume).filter(|_| !uid.is_empty()) else {
        return set_phase(plan, volume, "Available", "");
    };
    // Releasing a volume may destroy its data, so only the server can say that the claim is gone.
    let Some(claim) =
        plan.cache.find(&key).filter(|own| own.uid() == uid).or_else(|| plan.read(&key))
    else {
        return;
    };
    let is_provisioned = volume.annotation("pv.kubernetes.io/provisioned-by").is_some();
    let policy = volume["spec"]["persistentVolumeReclaimPolicy"].text();
    match claim["spec"]["volumeName"].text() {
        _ if claim.uid() != uid && policy == "Recycle" => {
            set_phase(plan, volume, "Failed", "The reclaim policy Recycle is not supported")
        }
        _ if claim.uid() != uid
            && policy == "Delete"
            && !is_provisioned
            && volume["spec"]["csi"].is_null() =>
        {
            set_phase(
                plan,
                volume,
                "Failed",
                "No provisioner is known that can delete this volume",
            );
        }
        _ if claim.uid() != uid && volume["status"]["phase"] == "Failed" => {}
        _ if claim.uid() != uid => set_phase(plan, volume, "Released", ""),
        "" => {}
        name if name == volume.name() => set_phase(plan, volume, "Bound", ""),
        // The claim took another volume.
        _ if is_provisioned && policy == "Delete" => set_phase(plan, volume, "Released", ""),
        _ => {
            plan.update(volume, |new| {
                remove(&mut new["metadata"]["annotations"], BOUND_BY_CONTROLLER);
                match volume.annotation(BOUND_BY_CONTROLLER) {
                    Some(_) => remove(&mut new["spec"], "claimRef"),
                    None => remove(&mut new["spec"]["claimRef"], "uid"),
                }
            });
        }
    }
}

fn set_phase(plan: &mut Plan<'_>, volume: &Value, phase: &str, message: &str) {
    if volume["status"]["phase"] != phase {
        plan.set_status(volume, json!({"phase": phase, "message": message, "lastPhaseTransitionTime": crate::object::timestamp(plan.now)}));
    }
}
