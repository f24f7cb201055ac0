//! Everything about a pod that placement depends on. The replicas of a workload share one class.

use std::collections::BTreeMap;
use std::rc::Rc;

use isopod_kube_types::apps::{ReplicaSet, StatefulSet};
use isopod_kube_types::core::{
    ContainerPort, NodeInclusionPolicy, PodAffinityTerm, PreemptionPolicy, Protocol,
    ReplicationController, TopologySpreadConstraint, UnsatisfiableAction, WeightedPodAffinityTerm,
};
use isopod_kube_types::lean::Pod;
use isopod_kube_types::meta::{LabelSelector, LabelSelectorOperator, LabelSelectorRequirement};
use isopod_kube_types::{Kind, Map, Meta};

use crate::WatchedPod;
use crate::constraints::NodeRules;
use crate::resources::Resources;

/// A label that only the planner sees. It holds the UID of the workload that the pod belongs to.
const OWNER_LABEL: &str = "isopod/scheduling-owner";
const REPLICATED_KINDS: [&str; 3] =
    [ReplicaSet::KIND, ReplicationController::KIND, StatefulSet::KIND];
/// The topology keys and skews of kube-scheduler's default spread constraints.
const DEFAULT_SPREADS: [(&str, i64); 2] =
    [("kubernetes.io/hostname", 3), ("topology.kubernetes.io/zone", 5)];

/// Two pods have the same class if they are equal in all these fields.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct Class {
    pub(crate) namespace: String,
    pub(crate) labels: Map,
    pub(crate) is_terminating: bool,
    pub(crate) priority: i64,
    pub(crate) can_preempt: bool,
    /// Whether a container has a `RestartAllContainers` rule, which its node must support.
    pub(crate) restarts_all: bool,
    pub(crate) requests: Resources,
    pub(crate) ports: Vec<HostPort>,
    pub(crate) images: Vec<String>,
    pub(crate) node_rules: Rc<NodeRules>,
    pub(crate) terms: Vec<Term>,
    pub(crate) spreads: Vec<Spread>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct HostPort {
    port: i64,
    protocol: Protocol,
    /// `None` for all addresses.
    address: Option<String>,
}

/// A set of pods.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct PodSelector {
    /// `None` selects nothing.
    labels: Option<Box<LabelSelector>>,
    /// One label that all selected pods have, by which an index finds them.
    pub(crate) anchor: Option<(String, String)>,
    namespaces: Vec<String>,
    namespace_labels: Option<Box<LabelSelector>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Strength {
    Affinity,
    AntiAffinity,
    /// A weight, which is negative for anti-affinity.
    Preferred(i32),
}

/// A term of pod affinity or anti-affinity.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct Term {
    pub(crate) strength: Strength,
    pub(crate) topology_key: String,
    pub(crate) pods: PodSelector,
}

/// A topology spread constraint.
#[derive(Debug, PartialEq, Eq, Hash)]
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

impl Class {
    pub(crate) fn new(watched: &WatchedPod) -> Self {
        let pod = &*watched.pod;
        let spec = &pod.spec;
        let owner = pod.controller().filter(|owner| REPLICATED_KINDS.contains(&&*owner.kind));
        let mut labels = pod.metadata.labels.clone();
        labels.extend(owner.map(|owner| (OWNER_LABEL, &owner.uid)));

        let spreads = match (&spec.topology_spread_constraints[..], owner) {
            ([], Some(owner)) => Spread::defaults(pod, &owner.uid),
            (listed, _) => listed.iter().map(|own| Spread::new(own, pod)).collect(),
        };
        let ports = pod.lasting_containers().flat_map(|container| &container.ports);
        let containers = spec.containers.iter().chain(&spec.init_containers);
        let images = containers.map(|container| &container.image).chain(&watched.volume_images);

        Self {
            namespace: pod.namespace().to_owned(),
            labels,
            is_terminating: pod.is_terminating(),
            priority: spec.priority.unwrap_or_default(),
            can_preempt: spec.preemption_policy != Some(PreemptionPolicy::Never),
            restarts_all: watched.restarts_all,
            requests: Resources::of_pod(pod, &watched.granted),
            ports: ports.filter_map(HostPort::new).collect(),
            images: images.map(|image| with_tag(image)).collect(),
            node_rules: Rc::new(NodeRules::of_pod(spec)),
            terms: Term::all(pod),
            spreads,
        }
    }
}

/// Appends the default tag to an image that has neither a tag nor a digest.
fn with_tag(image: &str) -> String {
    // A colon before the last slash belongs to the registry's port.
    let has_tag = image.rfind(':') > image.rfind('/');
    if has_tag { image.into() } else { format!("{image}:latest") }
}

impl HostPort {
    fn new(port: &ContainerPort) -> Option<Self> {
        let is_wildcard = matches!(port.host_ip.as_str(), "" | "0.0.0.0");
        (port.host_port > 0).then(|| Self {
            port: port.host_port,
            protocol: port.protocol.clone().unwrap_or(Protocol::Tcp),
            address: (!is_wildcard).then(|| port.host_ip.clone()),
        })
    }

    pub(crate) fn conflicts_with(&self, other: &Self) -> bool {
        self.port == other.port
            && self.protocol == other.protocol
            && (self.address.is_none() || other.address.is_none() || self.address == other.address)
    }
}

impl PodSelector {
    fn new(term: &PodAffinityTerm, pod: &Pod) -> Self {
        // The label keys compare other pods' labels with this pod's own.
        let mut labels = term.label_selector.clone();
        if let Some(selector) = &mut labels {
            for (keys, operator) in [
                (&term.match_label_keys, LabelSelectorOperator::In),
                (&term.mismatch_label_keys, LabelSelectorOperator::NotIn),
            ] {
                selector.match_expressions.extend(keys.iter().filter_map(|key| {
                    Some(LabelSelectorRequirement {
                        key: key.clone(),
                        operator: Some(operator.clone()),
                        values: vec![pod.label(key)?.to_owned()],
                        ..LabelSelectorRequirement::default()
                    })
                }));
            }
        }

        let mut namespaces = term.namespaces.clone();
        if namespaces.is_empty() && term.namespace_selector.is_none() {
            namespaces.push(pod.namespace().to_owned());
        }

        let anchor = labels.as_deref().and_then(anchor);
        Self { labels, anchor, namespaces, namespace_labels: term.namespace_selector.clone() }
    }

    /// Returns whether the pods of a class are selected. `namespaces` holds the labels of each
    /// namespace.
    pub(crate) fn selects(&self, class: &Class, namespaces: &BTreeMap<String, Map>) -> bool {
        let is_in_scope = self.namespaces.contains(&class.namespace)
            || self.namespace_labels.as_ref().is_some_and(|selector| {
                selector.matches(namespaces.get(&class.namespace).unwrap_or(&Map::new()))
            });
        is_in_scope && self.labels.as_ref().is_some_and(|own| own.matches(&class.labels))
    }
}

/// Returns a label that a selector requires.
fn anchor(selector: &LabelSelector) -> Option<(String, String)> {
    if let Some((key, value)) = selector.match_labels.iter().next() {
        return Some((key.to_owned(), value.clone()));
    }
    selector.match_expressions.iter().find_map(|own| match (&own.operator, &own.values[..]) {
        (Some(LabelSelectorOperator::In), [value]) => Some((own.key.clone(), value.clone())),
        _ => None,
    })
}

impl Term {
    fn all(pod: &Pod) -> Vec<Self> {
        let Some(affinity) = &pod.spec.affinity else {
            return Vec::new();
        };
        let term = |strength, own: &PodAffinityTerm| Self {
            strength,
            topology_key: own.topology_key.clone(),
            pods: PodSelector::new(own, pod),
        };
        let weighted = |sign: i32, own: &WeightedPodAffinityTerm| {
            term(Strength::Preferred(sign * own.weight as i32), &own.pod_affinity_term)
        };

        let mut terms = Vec::new();
        if let Some(near) = &affinity.pod_affinity {
            terms.extend(near.required.iter().map(|own| term(Strength::Affinity, own)));
            terms.extend(near.preferred.iter().map(|own| weighted(1, own)));
        }
        if let Some(apart) = &affinity.pod_anti_affinity {
            terms.extend(apart.required.iter().map(|own| term(Strength::AntiAffinity, own)));
            terms.extend(apart.preferred.iter().map(|own| weighted(-1, own)));
        }
        terms
    }
}

impl Spread {
    fn new(constraint: &TopologySpreadConstraint, pod: &Pod) -> Self {
        let TopologySpreadConstraint {
            max_skew,
            topology_key,
            when_unsatisfiable,
            label_selector,
            min_domains,
            node_affinity_policy,
            node_taints_policy,
            match_label_keys,
            other: _,
        } = constraint;
        let term = PodAffinityTerm {
            label_selector: label_selector.clone(),
            match_label_keys: match_label_keys.clone(),
            ..PodAffinityTerm::default()
        };

        Self {
            topology_key: topology_key.clone(),
            pods: PodSelector::new(&term, pod),
            max_skew: *max_skew as i32,
            min_domains: min_domains.unwrap_or_default() as usize,
            is_required: *when_unsatisfiable == Some(UnsatisfiableAction::DoNotSchedule),
            is_default: false,
            honors_affinity: *node_affinity_policy != Some(NodeInclusionPolicy::Ignore),
            honors_taints: *node_taints_policy == Some(NodeInclusionPolicy::Honor),
        }
    }

    /// Spreads the pods of one workload over nodes and zones, where that is possible.
    fn defaults(pod: &Pod, owner: &str) -> Vec<Self> {
        let spread = |(key, max_skew): (&str, i64)| {
            let match_labels = Map::from([(OWNER_LABEL, owner)]);
            let constraint = TopologySpreadConstraint {
                topology_key: key.to_owned(),
                max_skew,
                label_selector: Some(Box::new(LabelSelector {
                    match_labels,
                    ..Default::default()
                })),
                ..TopologySpreadConstraint::default()
            };
            Self { is_default: true, ..Self::new(&constraint, pod) }
        };
        DEFAULT_SPREADS.map(spread).into()
    }
}
