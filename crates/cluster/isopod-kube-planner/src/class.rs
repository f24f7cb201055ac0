//! Everything about a pod that placement depends on. The replicas of a workload share one class.

use std::collections::BTreeMap;

use isopod_kube_schema::{LabelSelector, Object};
use serde_json::{Value, json};

use crate::constraints::{PREFERRED, REQUIRED};
use crate::resources::Resources;

/// A label that only the planner sees. It holds the UID of the workload that the pod belongs to.
const OWNER_LABEL: &str = "isopod/scheduling-owner";
const HOSTNAME: &str = "kubernetes.io/hostname";
const ZONE: &str = "topology.kubernetes.io/zone";

pub(crate) type Labels = BTreeMap<String, String>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct HostPort {
    port: i64,
    protocol: String,
    /// Empty for all addresses.
    address: String,
}

impl HostPort {
    pub(crate) fn conflicts_with(&self, other: &Self) -> bool {
        (self.port, &self.protocol) == (other.port, &other.protocol)
            && (self.address.is_empty()
                || other.address.is_empty()
                || self.address == other.address)
    }
}

/// A set of pods.
#[derive(Debug)]
pub(crate) struct PodSelector {
    /// `None` selects nothing.
    labels: Option<LabelSelector>,
    /// One label that all selected pods have, by which an index finds them.
    pub(crate) anchor: Option<(String, String)>,
    namespaces: Vec<String>,
    namespace_labels: Option<LabelSelector>,
}

impl PodSelector {
    /// Reads an affinity term or a spread constraint of a pod.
    fn new(term: &Value, namespace: &str, own_labels: &Labels) -> Self {
        let mut selector = term["labelSelector"].clone();
        for (list, operator) in [("matchLabelKeys", "In"), ("mismatchLabelKeys", "NotIn")] {
            for (key, value) in
                term[list].items().iter().filter_map(|key| own_labels.get_key_value(key.text()))
            {
                let mut expressions = selector["matchExpressions"].items().to_vec();
                expressions.push(json!({"key": key, "operator": operator, "values": [value]}));
                selector["matchExpressions"] = expressions.into();
            }
        }
        let parse = |selector: &Value| {
            LabelSelector::from_json(selector).ok().filter(|_| !selector.is_null())
        };
        let mut namespaces: Vec<String> =
            term["namespaces"].items().iter().map(|own| own.text().into()).collect();
        if namespaces.is_empty() && term["namespaceSelector"].is_null() {
            namespaces.push(namespace.into());
        }
        let single =
            selector["matchExpressions"].items().iter().find_map(|own| {
                match own["values"].items() {
                    [value] if own["operator"] == "In" => {
                        Some((own["key"].text().into(), value.text().into()))
                    }
                    _ => None,
                }
            });
        Self {
            labels: parse(&selector).filter(|_| !term["labelSelector"].is_null()),
            anchor: labels(&selector["matchLabels"]).pop_first().or(single),
            namespaces,
            namespace_labels: parse(&term["namespaceSelector"]),
        }
    }

    pub(crate) fn selects(&self, class: &Class, namespaces: &BTreeMap<String, Labels>) -> bool {
        let matches = |selector: &Option<LabelSelector>, labels: Option<&Labels>| {
            selector
                .as_ref()
                .is_some_and(|own| own.matches(|key| labels?.get(key).map(String::as_str)))
        };
        (self.namespaces.contains(&class.namespace)
            || (self.namespace_labels.is_some()
                && matches(&self.namespace_labels, namespaces.get(&class.namespace))))
            && matches(&self.labels, Some(&class.labels))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Strength {
    Affinity,
    AntiAffinity,
    /// A weight, which is negative for anti-affinity.
    Preferred(i32),
}

/// A term of pod affinity or anti-affinity.
#[derive(Debug)]
pub(crate) struct Term {
    pub(crate) strength: Strength,
    pub(crate) topology_key: String,
    pub(crate) pods: PodSelector,
}

/// A topology spread constraint.
#[derive(Debug)]
pub(crate) struct Spread {
    pub(crate) topology_key: String,
    pub(crate) pods: PodSelector,
    pub(crate) max_skew: i32,
    pub(crate) min_domains: usize,
    pub(crate) is_required: bool,
    /// Whether it is one of the defaults, which tolerate nodes that lack the key.
    pub(crate) is_default: bool,
    pub(crate) honors_affinity: bool,
    pub(crate) honors_taints: bool,
}

#[derive(Debug)]
pub(crate) struct Class {
    pub(crate) namespace: String,
    pub(crate) labels: Labels,
    pub(crate) is_terminating: bool,
    pub(crate) priority: i64,
    pub(crate) can_preempt: bool,
    pub(crate) requests: Resources,
    pub(crate) ports: Vec<HostPort>,
    pub(crate) images: Vec<String>,
    /// The part of the spec that [`crate::constraints`] reads, as JSON text.
    pub(crate) node_rules: String,
    pub(crate) pinned_node: Option<String>,
    pub(crate) terms: Vec<Term>,
    pub(crate) spreads: Vec<Spread>,
}

/// The fields of a pod that define its class.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Signature {
    fields: String,
    requests: Resources,
}

impl Signature {
    pub(crate) fn new(pod: &Value) -> Self {
        let spec = &pod["spec"];
        let containers = || spec["containers"].items().iter().chain(spec["initContainers"].items());
        let sidecars =
            spec["initContainers"].items().iter().filter(|own| own["restartPolicy"] == "Always");
        let ports =
            spec["containers"].items().iter().chain(sidecars).flat_map(|own| own["ports"].items());
        let ports: Vec<_> = ports.filter(|port| port["hostPort"].int() > 0).collect();
        let images: Vec<_> = containers().map(|own| &own["image"]).collect();
        let is_replicated = |owner: &&Value| {
            ["ReplicaSet", "ReplicationController", "StatefulSet"].contains(&owner["kind"].text())
        };
        let owner = pod.controller().filter(is_replicated).map(|owner| &owner["uid"]);
        let identity = (pod.namespace(), &pod["metadata"]["labels"], owner, pod.is_terminating());
        let rules = (
            &spec["nodeSelector"],
            &spec["affinity"],
            &spec["tolerations"],
            &spec["topologySpreadConstraints"],
        );
        let rest = (&spec["priority"], &spec["preemptionPolicy"], ports, images);
        Self {
            fields: serde_json::to_string(&(identity, rules, rest)).unwrap_or_default(),
            requests: Resources::of_pod(pod),
        }
    }
}

impl Class {
    pub(crate) fn new(signature: &Signature) -> Self {
        let fields: Value = serde_json::from_str(&signature.fields).unwrap_or_default();
        let part = |index: usize| [0, 1, 2, 3].map(|field| &fields[index][field]);
        let [namespace, own_labels, owner, is_terminating] = part(0);
        let [node_selector, affinity, tolerations, spreads] = part(1);
        let [priority, preemption, ports, images] = part(2);
        let (namespace, mut labels) = (namespace.text(), labels(own_labels));
        labels.extend(owner.as_str().map(|uid| (OWNER_LABEL.to_owned(), uid.to_owned())));
        let node_rules = json!({"nodeSelector": node_selector, "tolerations": tolerations,
            "affinity": {"nodeAffinity": affinity["nodeAffinity"]}});
        let port = |own: &Value| HostPort {
            port: own["hostPort"].int(),
            protocol: own["protocol"].as_str().unwrap_or("TCP").into(),
            address: own["hostIP"]
                .as_str()
                .filter(|ip| *ip != "0.0.0.0")
                .unwrap_or_default()
                .into(),
        };
        Self {
            namespace: namespace.into(),
            is_terminating: *is_terminating == true,
            priority: priority.int(),
            can_preempt: preemption != "Never",
            requests: signature.requests.clone(),
            ports: ports.items().iter().map(port).collect(),
            images: images.items().iter().map(|image| with_tag(image.text())).collect(),
            pinned_node: crate::pinned_node(&node_rules).map(str::to_owned),
            node_rules: node_rules.to_string(),
            terms: terms(affinity, namespace, &labels),
            spreads: spread_constraints(spreads, owner, namespace, &labels),
            labels,
        }
    }
}

pub(crate) fn labels(map: &Value) -> Labels {
    map.as_object()
        .into_iter()
        .flatten()
        .map(|(key, value)| (key.clone(), value.text().into()))
        .collect()
}

fn with_tag(image: &str) -> String {
    if image.rfind(':') > image.rfind('/') { image.into() } else { format!("{image}:latest") }
}

fn terms(affinity: &Value, namespace: &str, labels: &Labels) -> Vec<Term> {
    let term = |strength, own: &Value| Term {
        strength,
        topology_key: own["topologyKey"].text().into(),
        pods: PodSelector::new(own, namespace, labels),
    };
    let mut terms = Vec::new();
    for (field, strength, sign) in
        [("podAffinity", Strength::Affinity, 1), ("podAntiAffinity", Strength::AntiAffinity, -1)]
    {
        terms.extend(affinity[field][REQUIRED].items().iter().map(|own| term(strength, own)));
        for own in affinity[field][PREFERRED].items() {
            terms.push(term(
                Strength::Preferred(sign * own["weight"].int() as i32),
                &own["podAffinityTerm"],
            ));
        }
    }
    terms
}

fn spread_constraints(
    listed: &Value,
    owner: &Value,
    namespace: &str,
    labels: &Labels,
) -> Vec<Spread> {
    let is_default = listed.items().is_empty();
    let spread = |own: &Value| Spread {
        topology_key: own["topologyKey"].text().into(),
        pods: PodSelector::new(own, namespace, labels),
        max_skew: own["maxSkew"].int() as i32,
        min_domains: own["minDomains"].int() as usize,
        is_required: own["whenUnsatisfiable"] == "DoNotSchedule",
        is_default,
        honors_affinity: own["nodeAffinityPolicy"] != "Ignore",
        honors_taints: own["nodeTaintsPolicy"] == "Honor",
    };
    if is_default && !owner.is_null() {
        let default = |(key, skew)| json!({"topologyKey": key, "maxSkew": skew, "labelSelector": {"matchLabels": {OWNER_LABEL: owner}}});
        return [(HOSTNAME, 3), (ZONE, 5)].map(default).iter().map(spread).collect();
    }
    listed.items().iter().map(spread).collect()
}
