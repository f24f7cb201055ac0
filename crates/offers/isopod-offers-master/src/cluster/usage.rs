//! The resources that pods and services take on each node.

use std::collections::{BTreeMap, BTreeSet};

use isopod_kube_planner::effective_requests;
use isopod_kube_types::Key;
use isopod_kube_types::core::Service;
use isopod_kube_types::lean::Pod;

use super::PodProgress;
use crate::context::Context;
use crate::ports::Ports;
use crate::resources::{Amount, from_kubernetes};

#[derive(Debug, Default)]
pub(crate) struct Usage {
    /// The pods that use resources or wait for them.
    pods: BTreeMap<Key, Placement>,
    by_node: BTreeMap<String, BTreeSet<Key>>,
    /// The node ports of each service that has any, and of all.
    services: BTreeMap<Key, Ports>,
    node_ports: Ports,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Placement {
    pub(super) amount: Amount,
    /// The node that the pod is bound to, or on which room is held for it.
    pub(super) node: Option<String>,
}

impl Usage {
    pub(crate) fn pod_keys(&self) -> impl Iterator<Item = &Key> {
        self.pods.keys()
    }

    pub(crate) fn service_keys(&self) -> impl Iterator<Item = &Key> {
        self.services.keys()
    }

    /// Returns the ports that services take on every node. Their range overlaps the offered one.
    pub(crate) fn node_ports(&self) -> &Ports {
        &self.node_ports
    }

    /// Returns the pods that run on a node, or for which room is held there.
    pub(crate) fn on_node(&self, node: &str) -> impl Iterator<Item = (&Key, &Amount)> {
        self.by_node.get(node).into_iter().flatten().map(|key| (key, &self.pods[key].amount))
    }

    pub(super) fn placement(&self, key: &Key) -> &Placement {
        &self.pods[key]
    }

    /// Takes the current version of a service. Returns whether its node ports have changed.
    pub(crate) fn observe_service(&mut self, key: Key, service: Option<Service>) -> bool {
        let ports = service.iter().flat_map(|service| &service.spec.ports);
        let ports = port_numbers(ports.map(|port| port.node_port));
        if self.services.get(&key).map_or(ports.is_empty(), |old| *old == ports) {
            return false;
        }

        self.services.remove(&key);
        self.services.extend((!ports.is_empty()).then_some((key, ports)));
        self.node_ports = self.services.values().flat_map(Ports::iter).collect();
        true
    }

    /// Takes the current version of a pod. One that `is_waiting` keeps the room that it is held.
    pub(crate) fn observe_pod(
        &mut self,
        key: &Key,
        pod: Option<&Pod>,
        is_waiting: bool,
        context: &mut Context,
    ) {
        let counted = pod.filter(|pod| !pod.has_ended() && (pod.is_bound() || is_waiting));
        let placement = counted.map(|pod| {
            let held = || self.pods.get(key)?.node.clone();
            Placement {
                amount: amount(pod),
                node: pod.node_name().map(str::to_owned).or_else(held),
            }
        });
        self.place(key, placement, context);
    }

    /// Counts a waiting pod on a node, or on none.
    pub(super) fn hold(&mut self, key: &Key, node: Option<String>, context: &mut Context) {
        let placement = Placement { amount: self.pods[key].amount.clone(), node };
        self.place(key, Some(placement), context);
    }

    fn place(&mut self, key: &Key, placement: Option<Placement>, context: &mut Context) {
        if self.pods.get(key) == placement.as_ref() {
            return;
        }

        if let Some(node) = self.pods.remove(key).and_then(|old| old.node) {
            let pods = self.by_node.entry(node.clone()).or_default();
            pods.remove(key);
            if pods.is_empty() {
                self.by_node.remove(&node);
            }
            context.queue_agent(&node);
        }

        let Some(placement) = placement else { return };
        if let Some(node) = &placement.node {
            self.by_node.entry(node.clone()).or_default().insert(key.clone());
            context.queue_agent(node);
        }
        self.pods.insert(key.clone(), placement);
    }
}

/// Returns a pod's requests as the pod scheduler counts them, and its host ports.
fn amount(pod: &Pod) -> Amount {
    let requests = effective_requests(pod);
    let containers = pod.spec.containers.iter().chain(&pod.spec.init_containers);
    let ports = containers.flat_map(|container| &container.ports);
    Amount {
        scalars: from_kubernetes(|name| requests.get(name).map_or(0, |it| it.unsigned_abs())),
        ports: port_numbers(ports.map(|port| port.host_port)),
    }
}

/// Collects port numbers, of which zero stands for none.
fn port_numbers(numbers: impl Iterator<Item = i64>) -> Ports {
    let valid = numbers.filter_map(|number| u16::try_from(number).ok());
    valid.filter(|port| *port != 0).map(u32::from).collect()
}
