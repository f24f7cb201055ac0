//! The status of ResourceQuotas. Admission adds what is created, and this subtracts what is gone.

use std::collections::BTreeMap;

use isopod_kube_admission::quota_usage;
use isopod_kube_schema::Quantity;
use serde_json::{Value, json};

use crate::controller::{Controller, keys};
use crate::object::{Fields, Object, SECOND};
use crate::plan::Plan;
use crate::pods;

pub(crate) const QUOTA: Controller =
    Controller::new("resourcequota-controller", "ResourceQuota", reconcile)
        .triggered_by(|cache, change| keys(cache.list("ResourceQuota", change.namespace())));

/// Admission charges a quota before the object is stored. Until a charge has stood for this long,
/// the object may still be on its way to the cache.
const CHARGE_DELAY: i64 = SECOND;

fn reconcile<'a>(plan: &mut Plan<'a>, quota: &'a Value) {
    let hard = &quota["spec"]["hard"];
    let mut used: BTreeMap<&str, Quantity> =
        hard.members().map(|(key, _)| (key.as_str(), Quantity::default())).collect();
    for collection in plan.cache.collections().filter(|own| own.namespaced) {
        let (kind, resource) = (collection.kind_name(), collection.qualified_plural());
        for object in plan.cache.list(&kind, quota.namespace()) {
            let has_ended = kind == "Pod" && pods::is_terminal(object);
            for (key, amount) in quota_usage(quota, &kind, &resource, object) {
                if let Some(sum) =
                    used.get_mut(key.as_str()).filter(|_| !has_ended || key.starts_with("count/"))
                {
                    *sum = *sum + amount;
                }
            }
        }
    }
    if plan.memo["revision"] != quota.revision() {
        plan.memo = json!({"revision": quota.revision(), "since": plan.now});
    }
    let mut status = json!({"hard": hard});
    for (key, amount) in used {
        let recorded = &quota["status"]["used"][key];
        let stays = recorded.quantity().is_some_and(|own| {
            own == amount
                || (own > amount && !plan.has_passed(plan.memo["since"].int() + CHARGE_DELAY))
        });
        status["used"][key] = if stays { recorded.clone() } else { amount.to_string().into() };
    }
    plan.set_status(quota, status);
}
