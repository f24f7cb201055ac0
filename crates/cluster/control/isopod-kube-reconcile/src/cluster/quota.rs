//! The status of ResourceQuotas. Admission adds what is created, and this subtracts what is gone.

use std::collections::BTreeMap;

use isopod_kube_admission::quota_usage;
use isopod_kube_types::core::{PersistentVolumeClaim, ResourceQuota, ResourceQuotaStatus, Service};
use isopod_kube_types::lean::Pod;
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Json, Map, Meta, Quantity, message};
use serde_json::{Value, json};

use crate::change::keys;
use crate::controller::Controller;
use crate::object::Object;
use crate::plan::Plan;
use crate::{Millis, SECOND};

pub(crate) const QUOTA: Controller<ResourceQuota, Option<Sighting>> =
    Controller::stateful("resourcequota-controller", reconcile).triggered_by(|cache, change| {
        keys(cache.in_namespace::<ResourceQuota>(change.namespace()))
    });

/// Admission charges a quota before the object is stored. Until a charge has stood for this long,
/// the object may still be on its way to the cache.
const CHARGE_DELAY: Millis = SECOND;

message! {
    /// A claim of devices. Only admission's rules read its spec.
    pub(crate) struct ResourceClaim is "resource.k8s.io/v1" "ResourceClaim" {
        metadata: ObjectMeta = always("metadata"),
        spec: Value = always("spec"),
    }
}

/// The time at which a version of the quota was first seen.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Sighting {
    revision: u64,
    time: Millis,
}

fn reconcile<'a>(plan: &mut Plan<'a>, quota: &'a ResourceQuota, sighting: &mut Option<Sighting>) {
    let revision = quota.revision();
    sighting.take_if(|last| last.revision != revision);
    let settled = sighting.get_or_insert(Sighting { revision, time: plan.now }).time + CHARGE_DELAY;

    let mut used = Map::new();
    for (key, counted) in count(plan, quota) {
        let amount = match quota.status.used.get(key).copied() {
            // An equal amount stays as it was recorded.
            Some(recorded) if recorded == counted => recorded,
            // The excess may be a charge for an object that the cache has yet to see. `has_passed`
            // schedules another run for the end of the delay.
            Some(recorded) if recorded > counted && !plan.has_passed(settled) => recorded,
            _ => counted,
        };
        used.insert(key, amount);
    }

    let status =
        ResourceQuotaStatus { hard: quota.spec.hard.clone(), used, ..quota.status.clone() };
    plan.set_status(quota, &status);
}

/// Returns the usage of each resource that the quota limits.
fn count<'q>(plan: &mut Plan<'_>, quota: &'q ResourceQuota) -> BTreeMap<&'q str, Quantity> {
    let cache = plan.cache;
    let quota_json = quota.to_json();
    let mut used: BTreeMap<&str, Quantity> =
        quota.spec.hard.iter().map(|(key, _)| (key, Quantity::default())).collect();

    for collection in cache.collections().filter(|own| own.namespaced) {
        let kind = collection.kind_name();
        let resource = collection.qualified_plural();
        for entry in cache.entries_in(&kind, quota.namespace()) {
            let object = &*entry.object;
            let consumes = object.downcast().is_none_or(|pod| holds_resources(plan, pod));
            for (key, amount) in quota_usage(&quota_json, &kind, &resource, &charged_part(object)) {
                // A pod that holds no resources still counts as an object.
                let is_charged = consumes || key.starts_with("count/");
                if is_charged && let Some(sum) = used.get_mut(key.as_str()) {
                    *sum = *sum + amount;
                }
            }
        }
    }
    used
}

/// A pod that is stuck in deletion, as on a lost node, must not keep its replacement out. As in
/// kube-controller-manager, it stops counting one more grace period after its deletion was due.
fn holds_resources(plan: &mut Plan<'_>, pod: &Pod) -> bool {
    let metadata = &pod.metadata;
    match (metadata.deletion_timestamp, metadata.deletion_grace_period_seconds) {
        _ if pod.is_terminal() => false,
        (Some(due), Some(grace_s)) => {
            !plan.has_date_passed(due.millis().saturating_add(grace_s.saturating_mul(SECOND)))
        }
        _ => true,
    }
}

/// Returns the part of an object that admission charges for. Sharing admission's rules, which read
/// JSON, keeps the two sides from disagreeing.
fn charged_part(object: &dyn Object) -> Value {
    if let Some(pod) = object.downcast::<Pod>() {
        json!({"spec": pod.spec.to_json(), "status": {"qosClass": pod.status.qos_class.to_json()}})
    } else if let Some(service) = object.downcast::<Service>() {
        service.to_json()
    } else if let Some(claim) = object.downcast::<ResourceClaim>() {
        claim.to_json()
    } else {
        object.downcast::<PersistentVolumeClaim>().map_or(Value::Null, Json::to_json)
    }
}
