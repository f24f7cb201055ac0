//! Keeps claims and volumes while they are in use, and creates the claims of ephemeral volumes.

use isopod_kube_planner::claim_names;
use serde_json::{Value, json};

use crate::action::Query;
use crate::controller::{Change, Controller, keys};
use crate::object::{Fields, Object, SECOND};
use crate::plan::Plan;
use crate::{Cache, Key, pods};

pub(crate) const CLAIM_PROTECTION: Controller =
    Controller::new("pvc-protection-controller", CLAIM, release_claim)
        .only(|_, claim| claim.is_terminating() && claim.has_finalizer(CLAIM_FINALIZER))
        .triggered_by(|_, change| {
            let claims = change.versions().filter(|_| change.kind() == "Pod").flat_map(claim_names);
            claims.map(|(name, _)| Key::new(CLAIM, change.namespace(), &name)).collect()
        });

pub(crate) const VOLUME_PROTECTION: Controller =
    Controller::new("pv-protection-controller", "PersistentVolume", |plan, volume| {
        plan.remove_finalizer(volume, "kubernetes.io/pv-protection");
    })
    .only(|_, volume| volume.is_terminating() && volume["status"]["phase"] != "Bound");

pub(crate) const EPHEMERAL: Controller =
    Controller::new("ephemeral-volume-controller", "Pod", create_claims)
        .only(|_, pod| {
            claim_names(pod).any(|(_, is_ephemeral)| is_ephemeral) && pods::is_active(pod)
        })
        .triggered_by(pods_of_claim);

const CLAIM: &str = "PersistentVolumeClaim";
const CLAIM_FINALIZER: &str = "kubernetes.io/pvc-protection";

fn pods_of_claim(cache: &Cache, change: &Change<'_>) -> Vec<Key> {
    if change.kind() != CLAIM || !change.new.is_null() {
        return Vec::new();
    }
    keys(
        cache.list("Pod", change.namespace()).filter(|pod| change.key.name.starts_with(pod.name())),
    )
}

fn release_claim<'a>(plan: &mut Plan<'a>, claim: &'a Value) {
    let uses = |pod: &Value| {
        let is_shut_down = *pod.metadata("deletionGracePeriodSeconds") == 0;
        !pods::node_name(pod).is_empty()
            && claim_names(pod)
                .any(|(name, is_ephemeral)| name == claim.name() && !(is_ephemeral && is_shut_down))
    };
    if plan.cache.list("Pod", claim.namespace()).any(uses) {
        return;
    }
    // A pod that the cache has yet to see may have mounted it.
    match plan.ask(Query::Get(format!("/api/v1/namespaces/{}/pods", claim.namespace()))) {
        Some(Ok(list)) if !list["items"].items().iter().any(uses) => {
            plan.remove_finalizer(claim, CLAIM_FINALIZER);
        }
        _ => plan.wake(plan.now + 5 * SECOND),
    }
}

fn create_claims<'a>(plan: &mut Plan<'a>, pod: &'a Value) {
    for volume in pod["spec"]["volumes"].items() {
        let (template, name) = (
            &volume["ephemeral"]["volumeClaimTemplate"],
            format!("{}-{}", pod.name(), volume["name"].text()),
        );
        if !template.is_null() && plan.cache.get(CLAIM, pod.namespace(), &name).is_none() {
            let metadata = json!({"name": name, "namespace": pod.namespace(), "labels": template.metadata("labels"),
                "annotations": template.metadata("annotations"), "ownerReferences": [pod.as_controller()]});
            plan.create(json!({"apiVersion": "v1", "kind": CLAIM, "metadata": metadata, "spec": template["spec"]}))
                .or_warn("FailedBinding", format!("ephemeral volume {}: {{}}", volume["name"].text()));
        }
    }
}
