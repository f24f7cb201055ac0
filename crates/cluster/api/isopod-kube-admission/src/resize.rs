//! The plugins that refuse a resize which the pod's node could never carry out.

use isopod_kube_types::Quantity;
use isopod_kube_types::core::{Container, Pod, PodSpec, RestartPolicy};

use crate::kinds::{NodeAbilities, NodeAbilitiesStatus};
use crate::object::{Candidate, decode};
use crate::pods::{Amounts, sum, total};
use crate::{Refusal, Request, Verdict, forbid, require};

const NOT_LINUX: &str = "pod resize is only supported on linux nodes";
const TOO_LARGE: &str = "node didn't have enough allocatable resources";

/// A change to the spec of a pod that has a node.
struct Resize<'a> {
    old: PodSpec,
    new: &'a PodSpec,
    node: NodeAbilitiesStatus,
}

impl<'a> Resize<'a> {
    fn of(request: &Request<'_>, object: &'a Candidate<'_>) -> Result<Option<Self>, Refusal> {
        if !request.updates("Pod", "resize") {
            return Ok(None);
        }
        let old = decode::<Pod>(request.old)?.spec;
        let new = &object.pod()?.spec;
        let name = &new.node_name;
        if name.is_empty() || old == *new {
            return Ok(None);
        }

        let node: Option<NodeAbilities> = request.get("", name)?;
        let node = node.ok_or_else(|| Refusal::Forbidden(format!("node {name:?} not found")))?;
        Ok(Some(Self { old, new, node: node.status }))
    }
}

/// NodeDeclaredFeatureValidator: an older kubelet would ignore the newer kinds of resize.
pub(crate) fn check_features(request: &Request<'_>, object: &Candidate<'_>) -> Verdict {
    let Some(Resize { old, new, node }) = Resize::of(request, object)? else { return Ok(()) };

    let mut missing = Vec::new();
    if old.resources != new.resources {
        missing.push("InPlacePodLevelResourcesVerticalScaling");
    }
    let is_sidecar =
        |container: &Container| container.restart_policy == Some(RestartPolicy::Always);
    let mut init_containers = old.init_containers.iter().zip(&new.init_containers);
    if init_containers.any(|(old, new)| !is_sidecar(old) && old.resources != new.resources) {
        missing.push("InPlacePodVerticalScalingInitContainers");
    }

    missing.retain(|feature| node.declared_features.iter().all(|own| own != feature));
    require(missing.is_empty(), || {
        format!(
            "pod update requires features {} which are not available on node {:?}",
            missing.join(", "),
            new.node_name
        )
    })
}

/// PodResizeValidator: the node must run Linux, and have room for the pod if it held no other.
pub(crate) fn check_node(request: &Request<'_>, object: &Candidate<'_>) -> Verdict {
    let Some(Resize { new, node, .. }) = Resize::of(request, object)? else { return Ok(()) };

    let system = request.context.node_label(&new.node_name, "kubernetes.io/os");
    if let Some(system) = system.filter(|system| system != "linux") {
        return forbid(format!("{NOT_LINUX}, node {:?} is {system:?}", new.node_name));
    }

    let shortage = |resource: &str, in_units: fn(Quantity) -> i128| {
        let overhead = new.overhead.get(resource).copied();
        let requested = in_units(sum(total(new, Amounts::Requests, resource), overhead)?);
        let allocatable = node.allocatable.get(resource).copied().map_or(0, in_units);
        (requested > allocatable)
            .then(|| format!("{resource}, requested: {requested}, allocatable: {allocatable}"))
    };
    let shortages = [shortage("cpu", Quantity::millis), shortage("memory", Quantity::units)];
    let shortages = Vec::from_iter(shortages.into_iter().flatten());
    require(shortages.is_empty(), || format!("{TOO_LARGE}: {}", shortages.join("; ")))
}

/// Returns the Status cause type for the message of a refusal by [`check_node`].
///
/// The message is matched because [`Refusal`] is a public, exhaustive enum with no field for a type.
pub(crate) fn cause_type(cause: &str) -> Option<&'static str> {
    let types = [(NOT_LINUX, "UnsupportedPlatform"), (TOO_LARGE, "NodeCapacity")];
    types.into_iter().find_map(|(start, name)| cause.starts_with(start).then_some(name))
}
