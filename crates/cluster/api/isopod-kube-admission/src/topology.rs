//! PodTopologyLabels: a pod gets the zone and the region of its node, for the downward API.

use isopod_kube_types::PartialObject;

use crate::kinds::Binding;
use crate::object::{Draft, decode, edit};
use crate::{Operation, Request, Verdict};

const LABELS: [&str; 2] = ["topology.kubernetes.io/zone", "topology.kubernetes.io/region"];

/// Labels a pod that is created on a node, or a Binding, whose labels the server copies to its pod.
pub(crate) fn copy_labels(request: &Request<'_>, draft: &mut Draft<'_>) -> Verdict {
    match (request.operation, request.kind, request.subresource) {
        (Operation::Create, "Pod", "") => {
            let pod = draft.pod()?;
            for (key, value) in labels_of(request, &pod.spec.node_name) {
                pod.metadata.labels.insert(key, value);
            }
        }
        (Operation::Create, "Pod", "binding") => {
            let binding = draft.json();
            let Binding { target } = decode(binding)?;
            if target.kind != "Node" {
                return Ok(());
            }
            edit(binding, |binding: &mut PartialObject| {
                for (key, value) in labels_of(request, &target.name) {
                    binding.metadata.labels.insert(key, value);
                }
                Ok(())
            })?;
        }
        _ => {}
    }
    Ok(())
}

fn labels_of(request: &Request<'_>, node: &str) -> Vec<(&'static str, String)> {
    if node.is_empty() {
        return Vec::new();
    }
    let label = |key| Some((key, request.context.node_label(node, key)?));
    LABELS.into_iter().filter_map(label).collect()
}
