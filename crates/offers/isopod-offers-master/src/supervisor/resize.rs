//! Resizes the pod of a custom executor in place, as its tasks come and go.

use isopod_kube_types::core::{Container, Pod, ResourceRequirements};
use isopod_kube_types::{Condition, ConditionType, Map, Meta, merge_patch};
use isopod_offers_allocator::Quantities;
use serde_json::Value;

use crate::Request;
use crate::cluster::annotation_patch;
use crate::context::Context;
use crate::manifest::{EXECUTOR_CONTAINER, memory_limit};
use crate::resources::{entry, parse_resource_list};
use crate::workloads::Workload;

/// Any change of this annotation gives the pod a new revision.
const RESIZED_ANNOTATION: &str = "offers.isopod.io/resized";

/// Asks for the CPUs and memory of the executor and its tasks. Returns whether the pod has them.
///
/// Each request holds only for one revision of the pod. So once the master sees a later one, no
/// earlier request can still take effect, and the pod's spec is the whole truth.
pub(super) fn resize(workload: &mut Workload, pod: &Pod, context: &mut Context) -> bool {
    if workload.resized_revision != pod.revision() && !workload.pending_size.is_zero() {
        workload.pending_size = Quantities::ZERO;
        context.queue_agent(&workload.agent);
    }

    let needed = resizable(workload.held.requests());
    let current = pod.spec.containers.first().map(|it| it.resources.clone()).unwrap_or_default();
    if resizable(parse_resource_list(&current.requests)) != needed {
        workload.resized_revision = pod.revision();
        workload.pending_size = workload.pending_size.max(needed);
        context.request(Request::ResizePod(pod.key(), resize_patch(pod, &current, needed)));
        return false;
    }

    if workload.resized_revision == pod.revision() {
        // A resize may be under way, or may have failed. A new revision settles which.
        let patch = annotation_patch(RESIZED_ANNOTATION, &pod.metadata.resource_version);
        context.request(Request::PatchPod(pod.key(), patch));
        return false;
    }

    let granted = pod.status.container_statuses.first().and_then(|it| it.resources.as_ref());
    let granted = granted.map(|resources| &resources.requests).filter(|list| !list.is_empty());
    pod.status.conditions.get(ConditionType::PodResizePending).is_none()
        && granted.is_none_or(|requests| parse_resource_list(requests).contains(needed))
}

/// Returns the node's refusal of the pod's current size, as opposed to that of an earlier one.
pub(super) fn refusal(pod: &Pod) -> Option<&Condition> {
    let condition = pod.status.conditions.get(ConditionType::PodResizePending)?;
    [0, pod.metadata.generation].contains(&condition.observed_generation).then_some(condition)
}

/// Returns the CPUs and the memory. Kubernetes resizes nothing else.
fn resizable(amounts: Quantities) -> Quantities {
    Quantities([amounts.0[Quantities::CPUS], amounts.0[Quantities::MEM], 0, 0])
}

fn resize_patch(pod: &Pod, current: &ResourceRequirements, needed: Quantities) -> Value {
    // The limit never falls, since the executor may still hold the memory.
    let limit = memory_limit(needed).max(parse_resource_list(&current.limits).0[Quantities::MEM]);
    let requests = [Quantities::CPUS, Quantities::MEM].map(|index| entry(index, needed.0[index]));
    let resources = ResourceRequirements {
        requests: Map::from(requests),
        limits: Map::from([entry(Quantities::MEM, limit)]),
        ..ResourceRequirements::default()
    };

    let mut resized = Pod::default();
    resized.metadata.resource_version.clone_from(&pod.metadata.resource_version);
    resized.spec.containers =
        vec![Container { name: EXECUTOR_CONTAINER.into(), resources, ..Container::default() }];
    merge_patch(&Pod::default(), &resized).expect("it has a container")
}
