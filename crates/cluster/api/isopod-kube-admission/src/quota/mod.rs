//! The ResourceQuota plugin. It is the last one, and the only one that writes: the server stores
//! the quotas that [`charge_quota`] changed.

mod extended_resources;
mod usage;

use isopod_kube_types::core::{PodSpec, ResourceQuota, ResourceQuotaSpec};
use isopod_kube_types::{Meta, decode_lossy};
use serde_json::Value;

use self::usage::{Consumer, Usage};
use crate::kinds::{QuotaScopes, ScopedQuota};
use crate::object::edit;
use crate::pods::{Amounts, containers};
use crate::{Operation, Refusal, Request, Verdict, forbid, require};

/// Adds what a write consumes to a quota's `status.used`, or refuses the write. `resource` is the
/// plural name with its group: `deployments.apps`. As upstream, the bounds are `status.hard`,
/// which the quota controller sets; it also subtracts what is released.
pub fn charge_quota(
    request: &Request<'_>,
    resource: &str,
    object: &Value,
    quota: &mut Value,
) -> Result<(), Refusal> {
    let can_grow = match (request.operation, request.subresource) {
        (Operation::Create, "") => true,
        (Operation::Update, "" | "resize") => {
            matches!(request.kind, "PersistentVolumeClaim" | "Pod" | "Service")
        }
        _ => false,
    };
    if !can_grow {
        return Ok(());
    }

    let new = Consumer::decode(request.kind, object)?;
    edit(quota, |quota: &mut ResourceQuota| {
        if let Consumer::Pod(pod) = &new
            && request.operation == Operation::Create
            && new.is_in_scope(&quota.spec)
        {
            check_specified(quota, &pod.spec)?;
        }

        // An update pays only for its growth, unless it moves the object into the quota's scope.
        let before = match request.old {
            Value::Null => Usage::new(),
            old => Consumer::decode(request.kind, old)?.usage(&quota.spec, resource),
        };
        let mut after = new.usage(&quota.spec, resource);
        if let Consumer::DeviceClaim(_) = new {
            extended_resources::add(request, object, &mut after)?;
        }
        charge(quota, &before, after)
    })
}

/// Returns what an object consumes, or nothing if it is outside the quota's scopes.
pub fn quota_usage(quota: &Value, kind: &str, resource: &str, object: &Value) -> Usage {
    // A recount can refuse nothing. So it leaves out what it cannot read, and still counts the object.
    let (quota, _) = decode_lossy::<ScopedQuota>(quota);
    let QuotaScopes { scopes, scope_selector } = quota.spec;
    let spec = ResourceQuotaSpec { scopes, scope_selector, ..ResourceQuotaSpec::default() };
    Consumer::decode(kind, object).unwrap_or(Consumer::Other).usage(&spec, resource)
}

/// Adds the growth from `before` to `after` to a quota.
fn charge(quota: &mut ResourceQuota, before: &Usage, after: Usage) -> Verdict {
    let mut requested = Vec::new();
    let mut in_use = Vec::new();
    let mut limited = Vec::new();
    for (key, amount) in after {
        // A write that adds nothing is admitted even if the quota is already exceeded.
        let added = amount - before.get(&key).copied().unwrap_or_default();
        if added.nanos() <= 0 {
            continue;
        }
        let Some(&hard) = quota.status.hard.get(&key) else { continue };
        let Some(&used) = quota.status.used.get(&key) else {
            return forbid(format!("status unknown for quota: {}, resources: {key}", quota.name()));
        };

        if used + added > hard {
            requested.push(format!("{key}={added}"));
            in_use.push(format!("{key}={used}"));
            limited.push(format!("{key}={hard}"));
        }
        quota.status.used.insert(key, used + added);
    }

    require(requested.is_empty(), || {
        format!(
            "exceeded quota: {}, requested: {}, used: {}, limited: {}",
            quota.name(),
            requested.join(","),
            in_use.join(","),
            limited.join(",")
        )
    })
}

/// Refuses containers without an amount of CPU or memory that the quota bounds.
fn check_specified(quota: &ResourceQuota, spec: &PodSpec) -> Verdict {
    // kube-apiserver asks nothing of the containers once the pod has any amount of its own.
    let own = spec.resources.as_ref();
    if own.is_some_and(|own| !own.requests.is_empty() || !own.limits.is_empty()) {
        return Ok(());
    }

    let mut missing = Vec::new();
    for key in quota.status.hard.keys() {
        let (list, resource) = match key.split_once('.').unwrap_or(("requests", key)) {
            ("requests", resource @ ("cpu" | "memory")) => (Amounts::Requests, resource),
            ("limits", resource @ ("cpu" | "memory")) => (Amounts::Limits, resource),
            _ => continue,
        };

        let lacking = containers(spec)
            .filter(|container| !list.of(container.resources).contains_key(resource));
        let mut names = Vec::from_iter(lacking.map(|container| container.name));
        names.sort_unstable();
        if !names.is_empty() {
            missing.push(format!("{key} for: {}", names.join(",")));
        }
    }

    require(missing.is_empty(), || {
        format!("failed quota: {}: must specify {}", quota.name(), missing.join("; "))
    })
}
