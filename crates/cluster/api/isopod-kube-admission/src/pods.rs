//! Questions about a pod that several plugins ask.

use isopod_kube_types::core::{
    Container, ContainerPort, EnvFromSource, EnvVar, Lifecycle, Pod, PodSpec, Probe, PullPolicy,
    ResourceRequirements, RestartPolicy, SecurityContext, Volume, VolumeProjection,
};
use isopod_kube_types::{Map, Meta, Quantity};

/// The annotation of a mirror pod, which stands for a static pod of a kubelet.
pub(crate) const MIRROR_ANNOTATION: &str = "kubernetes.io/config.mirror";

/// A regular, init or ephemeral container. The last has a type of its own, with the same fields.
#[derive(Clone, Copy)]
pub(crate) struct AnyContainer<'a> {
    pub(crate) name: &'a str,
    pub(crate) image: &'a str,
    pub(crate) pull_policy: Option<&'a PullPolicy>,
    pub(crate) ports: &'a [ContainerPort],
    pub(crate) env: &'a [EnvVar],
    pub(crate) env_from: &'a [EnvFromSource],
    pub(crate) resources: &'a ResourceRequirements,
    pub(crate) probes: [Option<&'a Probe>; 3],
    pub(crate) lifecycle: Option<&'a Lifecycle>,
    pub(crate) security_context: Option<&'a SecurityContext>,
}

/// One of the two lists of amounts in `resources`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Amounts {
    Requests,
    Limits,
}

impl Amounts {
    pub(crate) fn of(self, resources: &ResourceRequirements) -> &Map<Quantity> {
        match self {
            Self::Requests => &resources.requests,
            Self::Limits => &resources.limits,
        }
    }

    /// Returns the word for one amount in a message.
    pub(crate) fn noun(self) -> &'static str {
        match self {
            Self::Requests => "request",
            Self::Limits => "limit",
        }
    }
}

/// Returns all containers of a pod, in the order in which messages name them.
pub(crate) fn containers(spec: &PodSpec) -> impl Iterator<Item = AnyContainer<'_>> {
    macro_rules! borrow {
        ($list:expr) => {
            $list.iter().map(|container| AnyContainer {
                name: &container.name,
                image: &container.image,
                pull_policy: container.image_pull_policy.as_ref(),
                ports: &container.ports,
                env: &container.env,
                env_from: &container.env_from,
                resources: &container.resources,
                probes: [
                    container.liveness_probe.as_deref(),
                    container.readiness_probe.as_deref(),
                    container.startup_probe.as_deref(),
                ],
                lifecycle: container.lifecycle.as_deref(),
                security_context: container.security_context.as_deref(),
            })
        };
    }
    borrow!(spec.init_containers)
        .chain(borrow!(spec.containers))
        .chain(borrow!(spec.ephemeral_containers))
}

pub(crate) fn is_mirror(pod: &Pod) -> bool {
    pod.annotation(MIRROR_ANNOTATION).is_some()
}

/// Returns the sources of a projected volume, or none for any other.
pub(crate) fn projections(volume: &Volume) -> &[VolumeProjection] {
    volume.projected.as_ref().map_or(&[], |projected| &projected.sources)
}

/// Returns the most of a resource that a pod needs at one time, without its overhead.
pub(crate) fn total(spec: &PodSpec, list: Amounts, resource: &str) -> Option<Quantity> {
    // An amount for the whole pod replaces those of its containers.
    if let Some(amount) = spec.resources.as_ref().and_then(|own| list.of(own).get(resource)) {
        return Some(*amount);
    }

    // Init containers run one at a time, each beside the sidecars that started before it.
    let amount = |container: &Container| list.of(&container.resources).get(resource).copied();
    let mut sidecars = None;
    let mut init_peak = None;
    for container in &spec.init_containers {
        let running = sum(sidecars, amount(container));
        init_peak = init_peak.max(running);
        if container.restart_policy == Some(RestartPolicy::Always) {
            sidecars = running;
        }
    }

    spec.containers.iter().map(amount).fold(sidecars, sum).max(init_peak)
}

/// Adds two amounts. The sum is unspecified only if both are.
pub(crate) fn sum(left: Option<Quantity>, right: Option<Quantity>) -> Option<Quantity> {
    left.into_iter().chain(right).reduce(|left, right| left + right)
}
