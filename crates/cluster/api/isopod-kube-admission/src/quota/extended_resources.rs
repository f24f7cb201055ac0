//! A pod can ask for a class's devices as an extended resource, so a claim counts as that too.

use isopod_kube_types::Meta;
use isopod_kube_types::core::Pod;
use serde_json::Value;

use super::usage::{DEVICES_SUFFIX, Usage};
use crate::kinds::DeviceClass;
use crate::object::metadata;
use crate::pods::{Amounts, total};
use crate::{Refusal, Request, Verdict};

/// Marks the claim that kube-scheduler makes for a pod's extended resources.
const ANNOTATION: &str = "resource.kubernetes.io/extended-resource-claim";

/// Adds the extended resources to the usage of a ResourceClaim.
pub(super) fn add(request: &Request<'_>, claim: &Value, usage: &mut Usage) -> Verdict {
    let pod = paying_pod(request, claim)?;

    for (key, count) in usage.clone() {
        let Some(name) = key.strip_suffix(DEVICES_SUFFIX) else { continue };
        let Some(class) = request.get::<DeviceClass>("", name)? else { continue };

        let implicit = format!("deviceclass.resource.kubernetes.io/{name}");
        for resource in class.spec.extended_resource.into_iter().chain([implicit]) {
            let paid = pod.as_ref().and_then(|pod| total(&pod.spec, Amounts::Requests, &resource));
            usage.insert(format!("requests.{resource}"), count - paid.unwrap_or_default());
        }
    }
    Ok(())
}

/// Returns the pod that a claim was made for, which has already been charged for these resources.
fn paying_pod(request: &Request<'_>, claim: &Value) -> Result<Option<Pod>, Refusal> {
    let metadata = metadata(claim)?;
    let is_marked = metadata.annotations.get(ANNOTATION).is_some_and(|value| value == "true");
    if !is_marked {
        return Ok(None);
    }
    let owner = metadata.owner_references.iter().find(|owner| owner.controller == Some(true));
    let Some(owner) = owner else { return Ok(None) };

    let pod: Option<Pod> = request.get(request.namespace, &owner.name)?;
    Ok(pod.filter(|pod| {
        let recorded = pod.status.extended_resource_claim_status.as_ref();
        pod.uid() == owner.uid
            && recorded.is_none_or(|own| own.resource_claim_name == metadata.name)
    }))
}
