//! The meaning of label selectors, node selectors and tolerations.
//!
//! A requirement with an unknown operator matches nothing.

use crate::Map;
use crate::core::{
    NodeSelector, NodeSelectorOperator, NodeSelectorRequirement, NodeSelectorTerm, Taint,
    Toleration, TolerationOperator,
};
use crate::meta::{LabelSelector, LabelSelectorOperator, LabelSelectorRequirement, ObjectMeta};

impl LabelSelector {
    /// Returns whether it has no requirement, and so selects everything.
    pub fn is_empty(&self) -> bool {
        self.match_labels.is_empty() && self.match_expressions.is_empty()
    }

    /// Returns whether labels meet all requirements.
    pub fn matches(&self, labels: &Map) -> bool {
        labels.includes(&self.match_labels)
            && self.match_expressions.iter().all(|own| own.holds_for(labels.get(&own.key)))
    }
}

impl LabelSelectorRequirement {
    fn holds_for(&self, value: Option<&String>) -> bool {
        let is_listed = value.is_some_and(|value| self.values.contains(value));
        match self.operator {
            Some(LabelSelectorOperator::In) => is_listed,
            Some(LabelSelectorOperator::NotIn) => !is_listed && !self.values.is_empty(),
            Some(LabelSelectorOperator::Exists) => value.is_some(),
            Some(LabelSelectorOperator::DoesNotExist) => value.is_none(),
            Some(LabelSelectorOperator::Other(_)) | None => false,
        }
    }
}

impl NodeSelector {
    /// Returns whether any term accepts a node.
    pub fn matches(&self, node: &ObjectMeta) -> bool {
        self.node_selector_terms.iter().any(|term| term.matches(node))
    }
}

impl NodeSelectorTerm {
    /// Returns whether a node meets all requirements. An empty term accepts no node.
    pub fn matches(&self, node: &ObjectMeta) -> bool {
        // `metadata.name` is the only field that validation allows.
        !(self.match_expressions.is_empty() && self.match_fields.is_empty())
            && self.match_expressions.iter().all(|own| own.holds_for(node.labels.get(&own.key)))
            && self.match_fields.iter().all(|own| own.holds_for(Some(&node.name)))
    }
}

impl NodeSelectorRequirement {
    fn holds_for(&self, value: Option<&String>) -> bool {
        let is_listed = value.is_some_and(|value| self.values.contains(value));
        let order = || {
            let limit: i64 = self.values.first()?.parse().ok()?;
            Some(value?.parse::<i64>().ok()?.cmp(&limit))
        };
        match self.operator {
            Some(NodeSelectorOperator::In) => is_listed,
            Some(NodeSelectorOperator::NotIn) => !is_listed,
            Some(NodeSelectorOperator::Exists) => value.is_some(),
            Some(NodeSelectorOperator::DoesNotExist) => value.is_none(),
            Some(NodeSelectorOperator::Gt) => order().is_some_and(|own| own.is_gt()),
            Some(NodeSelectorOperator::Lt) => order().is_some_and(|own| own.is_lt()),
            Some(NodeSelectorOperator::Other(_)) | None => false,
        }
    }
}

impl Toleration {
    /// Returns whether it covers a taint. An empty key or effect stands for all.
    pub fn tolerates(&self, taint: &Taint) -> bool {
        let is_unset = |text: Option<&str>| text.is_none_or(str::is_empty);
        let covers_value = match &self.operator {
            Some(TolerationOperator::Exists) => true,
            Some(TolerationOperator::Other(unknown)) if !unknown.is_empty() => false,
            _ => self.value == taint.value,
        };
        covers_value
            && (self.key.is_empty() || self.key == taint.key)
            && (self.effect == taint.effect
                || is_unset(self.effect.as_ref().map(|own| own.as_str())))
    }
}
