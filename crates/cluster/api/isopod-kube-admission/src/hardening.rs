//! The optional plugins AlwaysPullImages and DenyServiceExternalIPs, which the CIS benchmark names.

use isopod_kube_types::core::{Pod, PullPolicy, Service};

use crate::object::{Candidate, Draft, decode};
use crate::pods::containers;
use crate::{Refusal, Request, Verdict, forbid, require};

/// Makes a pod pull each of its images, so that it needs the login for an image on the node.
pub(crate) fn set_pull_policy(request: &Request<'_>, draft: &mut Draft<'_>) -> Verdict {
    if !request.writes("Pod") {
        return Ok(());
    }
    let pod = draft.pod()?;
    if !adds_image(request, pod)? {
        return Ok(());
    }

    let spec = &mut pod.spec;
    for container in spec.init_containers.iter_mut().chain(&mut spec.containers) {
        container.image_pull_policy = Some(PullPolicy::Always);
    }
    for container in &mut spec.ephemeral_containers {
        container.image_pull_policy = Some(PullPolicy::Always);
    }
    // An image volume shows the files of a private image just as a container does.
    for image in spec.volumes.iter_mut().filter_map(|volume| volume.image.as_mut()) {
        image.pull_policy = Some(PullPolicy::Always);
    }
    Ok(())
}

/// Refuses a pod whose pull policy a webhook has changed back.
pub(crate) fn check_pull_policy(request: &Request<'_>, object: &Candidate<'_>) -> Verdict {
    if !request.writes("Pod") || !adds_image(request, object.pod()?)? {
        return Ok(());
    }

    let spec = &object.pod()?.spec;
    if containers(spec).any(|container| container.pull_policy != Some(&PullPolicy::Always)) {
        return forbid("imagePullPolicy: Unsupported value: supported values: \"Always\"");
    }
    let mut images = spec.volumes.iter().filter_map(|volume| volume.image.as_ref());
    require(
        images.all(|image| image.pull_policy == Some(PullPolicy::Always)),
        || "image.pullPolicy: Unsupported value: supported values: \"Always\"",
    )
}

/// Returns whether a write gives a pod an image that it did not have. Other updates must leave the
/// policy alone, since it is immutable.
fn adds_image(request: &Request<'_>, pod: &Pod) -> Result<bool, Refusal> {
    let old: Pod = decode(request.old)?;
    let is_new = |image: &str| containers(&old.spec).all(|container| container.image != image);
    Ok(containers(&pod.spec).any(|container| is_new(container.image)))
}

/// Refuses new `externalIPs`, with which a Service takes the traffic to any address (CVE-2020-8554).
pub(crate) fn deny_external_ips(request: &Request<'_>, object: &Candidate<'_>) -> Verdict {
    if !request.writes("Service") {
        return Ok(());
    }

    let old = decode::<Service>(request.old)?.spec.external_ips;
    let new = decode::<Service>(object.json)?.spec.external_ips;
    require(
        new.iter().all(|address| old.contains(address)),
        || "Use of external IPs is denied by admission control",
    )
}
