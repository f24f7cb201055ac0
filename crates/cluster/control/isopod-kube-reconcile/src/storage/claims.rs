//! Keeps claims and volumes while they are in use, marks unused claims, and creates the claims of
//! ephemeral volumes.

use isopod_kube_types::core::{
    ClaimPhase, PersistentVolume, PersistentVolumeClaim as Claim, VolumePhase,
};
use isopod_kube_types::lean::Pod;
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Condition, Kind, Meta, message};

use crate::action::Query;
use crate::change::{Change, keys};
use crate::controller::Controller;
use crate::object::Typed;
use crate::plan::Plan;
use crate::{Cache, Key, Millis, SECOND, pods};

pub(crate) const CLAIM_PROTECTION: Controller<Claim> =
    Controller::new("pvc-protection-controller", release_claim)
        .only(|_, claim| claim.is_terminating() && claim.has_finalizer(CLAIM_FINALIZER))
        .triggered_by(claims_of_pod);

pub(crate) const CLAIM_USAGE: Controller<Claim> =
    Controller::new("pvc-protection-controller", report_usage)
        .only(|_, claim| !claim.is_terminating() && claim.status.phase == Some(ClaimPhase::Bound))
        .triggered_by(claims_of_pod);

pub(crate) const VOLUME_PROTECTION: Controller<PersistentVolume> =
    Controller::new("pv-protection-controller", release_volume).only(|_, volume| {
        volume.is_terminating() && volume.status.phase != Some(VolumePhase::Bound)
    });

pub(crate) const EPHEMERAL: Controller<Pod> =
    Controller::new("ephemeral-volume-controller", create_claims)
        .only(|_, pod| pod.is_active() && pod.claims().any(|claim| claim.is_ephemeral))
        .triggered_by(pods_of_deleted_claim);

const CLAIM_FINALIZER: &str = "kubernetes.io/pvc-protection";
const VOLUME_FINALIZER: &str = "kubernetes.io/pv-protection";
/// The pause before the API server is asked again whether a pod uses a claim.
const RECHECK_DELAY: Millis = 5 * SECOND;

message! {
    struct PodList {
        items: Vec<Pod> = always("items"),
    }
}

fn claims_of_pod(_: &Cache, change: &Change<'_>) -> Vec<Key> {
    let claims = change.versions_of::<Pod>().flat_map(Pod::claims);
    claims.map(|claim| Claim::key_of(change.namespace(), &claim.name)).collect()
}

fn pods_of_deleted_claim(cache: &Cache, change: &Change<'_>) -> Vec<Key> {
    if change.is::<Claim>() && change.new.is_none() {
        keys(cache.pods_using(change.namespace(), change.name()))
    } else {
        Vec::new()
    }
}

/// Whether a pod keeps a claim from being deleted.
fn blocks_deletion(pod: &Pod, claim: &Claim) -> bool {
    if pod.node_name().is_none() {
        return false;
    }
    // A pod that has shut down may be waiting for its ephemeral claim to go first.
    let is_shut_down = pod.metadata.deletion_grace_period_seconds == Some(0);
    pod.claims().any(|own| own.name == claim.name() && !(own.is_ephemeral && is_shut_down))
}

fn release_claim<'a>(plan: &mut Plan<'a>, claim: &'a Claim) {
    let uses = |pod: &Pod| blocks_deletion(pod, claim);
    if plan.cache.pods_using(claim.namespace(), claim.name()).into_iter().any(uses) {
        return;
    }

    // A pod that the cache has yet to see may have mounted it.
    let path = format!("/api/v1/namespaces/{}/pods", claim.namespace());
    match plan.ask::<PodList>(Query::Get(path)) {
        Some(Ok(list)) if !list.items.iter().any(uses) => {
            plan.remove_finalizer(claim, CLAIM_FINALIZER);
        }
        Some(Err(failure)) => {
            tracing::warn!("cannot list the pods that may use the claim: {}", failure.message);
            plan.wake(plan.now + RECHECK_DELAY);
        }
        Some(Ok(_)) | None => plan.wake(plan.now + RECHECK_DELAY),
    }
}

/// Keeps the condition `Unused`. A pod counts from its creation, even without a node, to its end.
fn report_usage<'a>(plan: &mut Plan<'a>, claim: &'a Claim) {
    let uses = |pod: &Pod| {
        let is_owner = claim.controller().is_some_and(|owner| owner.uid == pod.uid());
        !pod.is_terminal()
            && pod.claims().any(|own| own.name == claim.name() && (is_owner || !own.is_ephemeral))
    };
    let is_used = plan.cache.pods_using(claim.namespace(), claim.name()).into_iter().any(uses);
    let (reason, message) = match is_used {
        true => ("PodUsingPVC", "A pod is currently referencing this PVC"),
        false => ("NoPodsUsingPVC", "No pods are currently referencing this PVC"),
    };

    let mut status = claim.status.clone();
    status.conditions.set(Condition::new("Unused".into(), !is_used, reason, message), plan.time());
    plan.set_status(claim, &status);
}

fn release_volume<'a>(plan: &mut Plan<'a>, volume: &'a PersistentVolume) {
    plan.remove_finalizer(volume, VOLUME_FINALIZER);
}

fn create_claims<'a>(plan: &mut Plan<'a>, pod: &'a Pod) {
    for volume in &pod.spec.volumes {
        let template = volume.ephemeral.as_ref().and_then(|own| own.volume_claim_template.as_ref());
        let Some(template) = template else { continue };
        let name = format!("{}-{}", pod.name(), volume.name);
        if plan.cache.has::<Claim>(pod.namespace(), &name) {
            continue;
        }

        let metadata = ObjectMeta {
            owner_references: vec![pod.as_controller()],
            ..pods::inherited(&template.metadata, pod.namespace(), &name)
        };
        plan.create(&Claim { metadata, spec: template.spec.clone(), ..Claim::default() })
            .or_warn("FailedBinding", format!("ephemeral volume {}: {{}}", volume.name));
    }
}
