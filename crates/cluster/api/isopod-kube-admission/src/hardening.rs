//! The optional plugins AlwaysPullImages and DenyServiceExternalIPs, which the CIS benchmark names.

use serde_json::Value;

use crate::{Request, Verdict, containers, forbid, items, items_mut};

/// Makes each container pull its image, so that a pod needs the login for an image on the node.
pub(crate) fn set_pull_policy(request: &Request<'_>, pod: &mut Value) -> Verdict {
    if !brings_image(request, pod) {
        return Ok(());
    }
    for list in ["initContainers", "containers", "ephemeralContainers"] {
        for container in items_mut(&mut pod["spec"], list) {
            container["imagePullPolicy"] = "Always".into();
        }
    }
    Ok(())
}

/// Refuses a pod whose pull policy a webhook has changed back.
pub(crate) fn check_pull_policy(request: &Request<'_>, pod: &Value) -> Verdict {
    if brings_image(request, pod)
        && containers(&pod["spec"]).any(|container| container["imagePullPolicy"] != "Always")
    {
        return forbid("imagePullPolicy: Unsupported value: supported values: \"Always\"");
    }
    Ok(())
}

/// Returns whether a write gives a pod an image that it did not have.
fn brings_image(request: &Request<'_>, pod: &Value) -> bool {
    let is_known =
        |new: &Value| containers(&request.old["spec"]).any(|it| it["image"] == new["image"]);
    (request.creates("Pod") || request.updates("Pod", ""))
        && !containers(&pod["spec"]).all(is_known)
}

/// Refuses new `externalIPs`, with which a Service takes the traffic to any address (CVE-2020-8554).
pub(crate) fn deny_external_ips(request: &Request<'_>, service: &Value) -> Verdict {
    let old = items(&request.old["spec"]["externalIPs"]);
    let new = items(&service["spec"]["externalIPs"]);
    if request.writes("Service") && new.iter().any(|address| !old.contains(address)) {
        return forbid("Use of external IPs is denied by admission control");
    }
    Ok(())
}
