//! Finds the nodes that can take a pod. It does no IO.
//!
//! It knows a pod's rules for nodes, its requests for processors and memory, its host ports, its
//! anti-affinity within a namespace, and the nodes' limits of pods. The scheduler may have further objections.

use isopod_kube_planner::effective_requests;
use isopod_kube_types::Meta;
use isopod_kube_types::core::{ContainerPort, Node};
use isopod_kube_types::lean::Pod;

use super::admits;

const HOSTNAME_LABEL: &str = "kubernetes.io/hostname";

/// The nodes with their pods.
pub struct Room<'a>(Vec<(&'a Node, Vec<&'a Pod>)>);

impl<'a> Room<'a> {
    /// Assigns the active pods to their nodes.
    pub fn new(nodes: &'a [Node], pods: &'a [Pod]) -> Self {
        let with_pods = |node: &'a Node| {
            let own =
                pods.iter().filter(|pod| pod.spec.node_name == node.name() && pod.is_active());
            (node, own.collect())
        };
        Self(nodes.iter().map(with_pods).collect())
    }

    /// Returns the other nodes that can take a pod, first those with the most free memory.
    pub fn candidates(&self, pod: &Pod) -> Vec<&'a Node> {
        let mut found = Vec::new();
        for (node, others) in self.0.iter().filter(|(node, _)| node.name() != pod.spec.node_name) {
            // A pod that requests nothing fits even on an overcommitted node.
            let fits = |resource| request(pod, resource) <= free(node, others, resource).max(0);
            let has_conflict =
                || others.iter().any(|other| excludes(pod, other) || excludes(other, pod));
            let has_room = fits("cpu") && fits("memory") && can_run(node, others.len() + 1);
            if admits(node, pod) && has_room && !has_conflict() {
                found.push((*node, free(node, others, "memory")));
            }
        }
        found.sort_by_key(|(_, free_bytes)| -free_bytes);
        found.into_iter().map(|(node, _)| node).collect()
    }

    /// Counts a pod against a node's capacity, as if it had moved there.
    pub fn reserve(&mut self, node: &str, pod: &'a Pod) {
        if let Some((_, pods)) = self.0.iter_mut().find(|(it, _)| it.name() == node) {
            pods.push(pod);
        }
    }
}

/// Reports whether a node's limit allows so many pods.
pub fn can_run(node: &Node, pod_count: usize) -> bool {
    node.status.allocatable.get("pods").is_none_or(|limit| pod_count as i128 <= limit.units())
}

/// Returns a pod's request: CPU in millicores, memory in bytes.
fn request(pod: &Pod, resource: &str) -> i128 {
    effective_requests(pod).get(resource).copied().unwrap_or(0).into()
}

/// Returns what `pods` leave of a node's resource, in the unit of [`request`]. It may be negative.
fn free(node: &Node, pods: &[&Pod], resource: &str) -> i128 {
    let total = node.status.allocatable.get(resource);
    let total = total.map_or(0, |it| if resource == "cpu" { it.millis() } else { it.units() });
    total - pods.iter().map(|pod| request(pod, resource)).sum::<i128>()
}

/// Reports whether the host ports or the anti-affinity of `pod` keep `other` off its node. The
/// relation is not symmetric, so callers check both directions.
fn excludes(pod: &Pod, other: &Pod) -> bool {
    let covers = |own: &ContainerPort, its: &ContainerPort| {
        let is_wildcard = matches!(own.host_ip.as_str(), "" | "0.0.0.0");
        own.host_port == its.host_port
            && own.protocol == its.protocol
            && (is_wildcard || own.host_ip == its.host_ip)
    };
    let shares_port = host_ports(pod).any(|own| host_ports(other).any(|its| covers(own, its)));

    let rules = pod.spec.affinity.as_ref().and_then(|it| it.pod_anti_affinity.as_ref());
    let avoids = rules.into_iter().flat_map(|it| &it.required).any(|term| {
        term.topology_key == HOSTNAME_LABEL
            && term.namespaces.is_empty()
            && term.namespace_selector.is_none()
            && pod.namespace() == other.namespace()
            && term.label_selector.as_ref().is_some_and(|it| it.matches(&other.metadata.labels))
    });
    shares_port || avoids
}

fn host_ports(pod: &Pod) -> impl Iterator<Item = &ContainerPort> {
    pod.lasting_containers().flat_map(|it| &it.ports).filter(|port| port.host_port != 0)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::fixture::{nodes, pod};
    use super::*;

    #[test]
    fn a_port_on_all_addresses_excludes_the_same_port_on_one() {
        let binding = |address: &str| {
            pod('a', json!({"containers": [{"ports": [{"hostPort": 80, "hostIP": address}]}]}))
        };
        for (address, expected) in [("", true), ("0.0.0.0", true), ("10.0.0.2", false)] {
            assert_eq!(excludes(&binding(address), &binding("10.0.0.1")), expected, "{address}");
        }
    }

    #[test]
    fn a_node_at_its_limit_of_pods_takes_none() {
        let pods = ['a', 'b'].map(|node| pod(node, json!({})));
        for (limit, expected) in [("1", 0), ("2", 1)] {
            let ready = json!([{"type": "Ready", "status": "True"}]);
            let status = json!({"allocatable": {"pods": limit}, "conditions": ready});
            let node = json!({"metadata": {"name": "b"}, "status": status});
            let nodes = [crate::objects::decode(&node).unwrap()];
            assert_eq!(Room::new(&nodes, &pods).candidates(&pods[0]).len(), expected, "{limit}");
        }
    }

    #[test]
    fn a_pod_fits_beside_its_twin_unless_they_compete() {
        let requesting = |amounts| json!({"containers": [{"resources": {"requests": amounts}}]});
        let term = json!({"topologyKey": HOSTNAME_LABEL, "labelSelector": {"matchLabels": {"app": "web"}}});
        let apart = json!({"requiredDuringSchedulingIgnoredDuringExecution": [term]});
        for (spec, expected, once_c_has_one) in [
            (json!({}), "bc", "bc"),
            (requesting(json!({"memory": "512Mi", "cpu": "500m"})), "cb", "bc"),
            (requesting(json!({"memory": "513Mi"})), "c", ""),
            (requesting(json!({"cpu": "501m"})), "c", ""),
            (json!({"containers": [{"ports": [{"hostPort": 80}]}]}), "c", ""),
            (json!({"affinity": {"podAntiAffinity": apart}}), "c", ""),
            (json!({"nodeSelector": {HOSTNAME_LABEL: "b"}}), "b", "b"),
        ] {
            let nodes = nodes();
            let pods = ['a', 'b'].map(|node| pod(node, spec.clone()));
            let names = |room: &Room<'_>| {
                String::from_iter(room.candidates(&pods[0]).into_iter().map(Meta::name))
            };

            let mut room = Room::new(&nodes, &pods);
            assert_eq!(names(&room), expected, "{spec}");
            room.reserve("c", &pods[0]);
            assert_eq!(names(&room), once_c_has_one, "{spec}");
        }
    }
}
