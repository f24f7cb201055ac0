//! MatchResources: the rules and selectors of a policy, a binding or a webhook.

use isopod_kube_schema::{LabelSelector, SelectorError};
use serde::Deserialize;
use serde_json::Value;

use super::Write;
use crate::admission::Operation;
use crate::registry::Served;

/// The writes that a policy, a binding or a webhook applies to. The default matches all.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct MatchResources {
    /// Empty for every resource. A webhook calls them `rules`.
    #[serde(alias = "rules")]
    pub(super) resource_rules: Vec<Rule>,
    pub(super) exclude_resource_rules: Vec<Rule>,
    pub(super) match_policy: MatchPolicy,
    pub(super) namespace_selector: Selector,
    pub(super) object_selector: Selector,
}

/// Whether a rule also matches the other versions of its resources.
#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize)]
pub(super) enum MatchPolicy {
    /// The API's default is `Equivalent`, but defaulting writes that into the stored object. As in
    /// Kubernetes, an object without a policy matches exactly. So does one with the empty string,
    /// which early releases of isopod stored without defaulting it.
    #[default]
    #[serde(alias = "")]
    Exact,
    Equivalent,
    #[serde(other)]
    Unknown,
}

/// A NamedRuleWithOperations. `*` in a group, a version or a resource stands for all.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Rule {
    operations: Vec<RuleOperation>,
    api_groups: Vec<String>,
    api_versions: Vec<String>,
    /// `RESOURCE` or `RESOURCE/SUBRESOURCE`.
    resources: Vec<String>,
    /// Empty for every name.
    resource_names: Vec<String>,
    scope: Scope,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum RuleOperation {
    #[serde(rename = "*")]
    All,
    Create,
    Update,
    Delete,
    Connect,
    #[serde(other)]
    Unknown,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize)]
enum Scope {
    #[default]
    #[serde(rename = "*")]
    All,
    Cluster,
    Namespaced,
    #[serde(other)]
    Unknown,
}

/// A label selector, or the error from parsing it. The default selects everything.
#[derive(PartialEq, Deserialize)]
#[serde(from = "Value")]
pub(crate) struct Selector {
    /// The JSON as written. As in Kubernetes, selectors are equal only if they are written alike.
    spelling: Value,
    pub(crate) parsed: Result<LabelSelector, SelectorError>,
}

impl MatchResources {
    /// Replaces each unknown `matchPolicy`, operation and scope with the value that matches most,
    /// so that no write escapes. Returns a description of the first fault, which may also be an
    /// invalid selector.
    ///
    /// An invalid selector already selects everything, and an exclusion with an unknown value
    /// excludes nothing, so neither needs a change.
    pub(crate) fn widen(&mut self) -> Option<String> {
        let mut faults = Vec::new();
        let selectors = [&self.namespace_selector, &self.object_selector];
        let errors = selectors.into_iter().filter_map(|own| own.parsed.as_ref().err());
        faults.extend(errors.map(SelectorError::to_string));

        if self.match_policy == MatchPolicy::Unknown {
            self.match_policy = MatchPolicy::Equivalent;
            // Under `Equivalent`, the exclusions could cover more versions than their author meant.
            self.exclude_resource_rules.clear();
            faults.push("unknown matchPolicy".into());
        }
        for rule in &mut self.resource_rules {
            if rule.operations.contains(&RuleOperation::Unknown) {
                rule.operations = vec![RuleOperation::All];
                faults.push("a rule has an unknown operation".into());
            }
            if rule.scope == Scope::Unknown {
                rule.scope = Scope::All;
                faults.push("a rule has an unknown scope".into());
            }
        }
        faults.into_iter().next()
    }
}

impl Rule {
    /// Returns whether the rule matches a write of the object `name`, in the version `served`.
    pub(super) fn matches(&self, served: &Served, write: Write<'_>, name: &str) -> bool {
        let covers = |pattern: &str, wanted: &str| pattern == "*" || pattern == wanted;
        let covers_resource = |entry: &String| {
            let (resource, subresource) = entry.split_once('/').unwrap_or((entry, ""));
            covers(resource, &served.plural) && covers(subresource, &write.call.subresource)
        };

        self.scope.covers(served)
            && self.operations.iter().any(|own| own.covers(write.operation))
            && self.api_groups.iter().any(|own| covers(own, &served.group))
            && self.api_versions.iter().any(|own| covers(own, &served.version))
            && self.resources.iter().any(covers_resource)
            && (self.resource_names.is_empty() || self.resource_names.iter().any(|own| own == name))
    }
}

impl RuleOperation {
    fn covers(self, operation: Operation) -> bool {
        match self {
            Self::All => true,
            Self::Create => operation == Operation::Create,
            Self::Update => operation == Operation::Update,
            Self::Delete => operation == Operation::Delete,
            Self::Connect => operation == Operation::Connect,
            Self::Unknown => false,
        }
    }
}

impl Scope {
    fn covers(self, served: &Served) -> bool {
        match self {
            Self::All => true,
            Self::Cluster => !served.namespaced,
            Self::Namespaced => served.namespaced,
            Self::Unknown => false,
        }
    }
}

impl Selector {
    /// Returns whether an object's labels match. An invalid selector matches every object, so that
    /// it exempts nothing from admission.
    pub(super) fn selects(&self, object: &Value) -> bool {
        match &self.parsed {
            Ok(selector) => selector.matches_json(&object["metadata"]["labels"]),
            Err(_) => true,
        }
    }
}

impl From<Value> for Selector {
    fn from(spelling: Value) -> Self {
        Self { parsed: LabelSelector::from_json(&spelling), spelling }
    }
}

impl Default for Selector {
    fn default() -> Self {
        Value::Null.into()
    }
}
