//! The rules between a pod and a node alone: node selectors, node affinity and taints.

use isopod_kube_types::core::{
    self, Affinity, NodeAffinity, NodeSelectorOperator, Taint, TaintEffect, Toleration,
};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Map, lean};

use crate::watched::RESTART_ALL_FEATURE;

/// The effects that keep a new pod off a node.
pub(crate) const HARD_EFFECTS: &[TaintEffect] = &[TaintEffect::NoSchedule, TaintEffect::NoExecute];

/// The part of a pod's spec that limits its nodes.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct NodeRules {
    selector: Map,
    affinity: NodeAffinity,
    tolerations: Vec<Toleration>,
}

impl NodeRules {
    /// Returns the rules of a pod template.
    pub fn of_template(spec: &core::PodSpec) -> Self {
        Self::new(&spec.node_selector, spec.affinity.as_deref(), &spec.tolerations)
    }

    /// Returns the rules of a pod.
    pub fn of_pod(spec: &lean::PodSpec) -> Self {
        Self::new(&spec.node_selector, spec.affinity.as_deref(), &spec.tolerations)
    }

    fn new(selector: &Map, affinity: Option<&Affinity>, tolerations: &[Toleration]) -> Self {
        let affinity = affinity.and_then(|own| own.node_affinity.as_deref());
        Self {
            selector: selector.clone(),
            affinity: affinity.cloned().unwrap_or_default(),
            tolerations: tolerations.to_vec(),
        }
    }

    /// Returns whether the node selector and the required node affinity accept a node.
    pub fn accepts(&self, node: &ObjectMeta) -> bool {
        node.labels.includes(&self.selector)
            && self.affinity.required.as_ref().is_none_or(|selector| selector.matches(node))
    }

    /// Returns the taints with one of these effects that the pod does not tolerate.
    pub fn untolerated<'a>(
        &self,
        taints: &'a [Taint],
        effects: &[TaintEffect],
    ) -> impl Iterator<Item = &'a Taint> {
        let has_effect =
            |taint: &Taint| effects.iter().any(|own| taint.effect.as_ref() == Some(own));
        taints.iter().filter(move |taint| has_effect(taint) && !self.tolerates(taint))
    }

    pub(crate) fn pinned_node(&self) -> Option<&str> {
        pinned_node(&self.affinity)
    }

    fn tolerates(&self, taint: &Taint) -> bool {
        self.tolerations.iter().any(|toleration| toleration.tolerates(taint))
    }

    fn tolerates_cordon(&self) -> bool {
        self.tolerates(&Taint {
            key: "node.kubernetes.io/unschedulable".to_owned(),
            effect: Some(TaintEffect::NoSchedule),
            ..Taint::default()
        })
    }
}

/// Returns the only node that an affinity allows by name, as for the pods of a DaemonSet.
pub fn pinned_node(affinity: &NodeAffinity) -> Option<&str> {
    let [term] = &affinity.required.as_ref()?.node_selector_terms[..] else {
        return None;
    };
    let field =
        term.match_fields.iter().find(|own| own.operator == Some(NodeSelectorOperator::In))?;
    let [name] = &field.values[..] else {
        return None;
    };
    Some(name)
}

/// The part of a Node that the rules read.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct NodeTraits {
    /// Only the name and the labels.
    pub(crate) metadata: ObjectMeta,
    pub(crate) taints: Vec<Taint>,
    pub(crate) can_restart_all: bool,
    is_cordoned: bool,
}

impl NodeTraits {
    pub(crate) fn of(node: &core::Node) -> Self {
        let labels = node.metadata.labels.clone();
        let features = &node.status.declared_features;
        Self {
            metadata: ObjectMeta { labels, ..ObjectMeta::named("", &node.metadata.name) },
            taints: node.spec.taints.clone(),
            can_restart_all: features.iter().any(|name| name == RESTART_ALL_FEATURE),
            is_cordoned: node.spec.unschedulable,
        }
    }
}

/// The result of all these rules for one node. Pods with the same rules share it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Fit {
    pub(crate) is_cordoned: bool,
    pub(crate) is_tainted: bool,
    pub(crate) matches_affinity: bool,
    /// The untolerated `PreferNoSchedule` taints.
    pub(crate) soft_taints: u8,
    /// The weights of the preferred node affinity terms that match.
    pub(crate) preference: u16,
}

impl Fit {
    pub(crate) fn new(rules: &NodeRules, node: &NodeTraits) -> Self {
        let preferred = rules.affinity.preferred.iter();
        let matching = preferred.filter(|term| term.preference.matches(&node.metadata));
        let preference: i64 = matching.map(|term| term.weight).sum();
        let soft_taints = rules.untolerated(&node.taints, &[TaintEffect::PreferNoSchedule]).count();

        Self {
            is_cordoned: node.is_cordoned && !rules.tolerates_cordon(),
            is_tainted: rules.untolerated(&node.taints, HARD_EFFECTS).next().is_some(),
            matches_affinity: rules.accepts(&node.metadata),
            soft_taints: soft_taints.try_into().unwrap_or(u8::MAX),
            preference: preference.try_into().unwrap_or(u16::MAX),
        }
    }
}
