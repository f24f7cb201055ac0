//! The decision whether a webhook or a policy sees a write.

use std::sync::Arc;

use isopod_kube_auth::Cluster;
use serde_json::Value;

use super::Write;
use super::resources::{MatchPolicy, MatchResources, Rule};
use crate::decode::metadata_text;
use crate::objects::Objects;
use crate::registry::Served;
use crate::versions::Converter;

/// Matches writes against the rules and selectors of webhooks and policies.
#[derive(Clone)]
pub(crate) struct Matcher {
    pub(crate) objects: Objects,
    pub(crate) converter: Arc<Converter>,
}

impl Matcher {
    /// Returns the version of the resource in which a write matches, if it does.
    pub(crate) fn match_request(
        &self,
        resources: &MatchResources,
        write: Write<'_>,
        object: &Value,
    ) -> Option<Arc<Served>> {
        let target = self.match_rules(resources, write, object)?;
        self.is_selected(resources, write, object).then_some(target)
    }

    /// Returns the first version of the resource that a rule covers, starting with the request's
    /// own. An exclusion of any of the versions excludes the write, and no rules match everything.
    fn match_rules(
        &self,
        resources: &MatchResources,
        write: Write<'_>,
        object: &Value,
    ) -> Option<Arc<Served>> {
        let call = write.call;
        let mut equivalents = match resources.match_policy {
            MatchPolicy::Equivalent => self.converter.versions_of(&call.served),
            MatchPolicy::Exact | MatchPolicy::Unknown => Vec::new(),
        };
        equivalents.retain(|other| {
            call.subresource.is_empty() || other.subresource(&call.subresource).is_some()
        });

        let name = if call.name.is_empty() { metadata_text(object, "name") } else { &call.name };
        let covers = |rules: &[Rule], served: &Served| {
            rules.iter().any(|rule| rule.matches(served, write, name))
        };

        let mut candidates = [&call.served].into_iter().chain(&equivalents);
        if candidates.clone().any(|served| covers(&resources.exclude_resource_rules, served)) {
            return None;
        }
        let rules = &resources.resource_rules;
        candidates.find(|served| rules.is_empty() || covers(rules, served)).cloned()
    }

    /// Returns whether both selectors match. For the object selector, either the new or the old
    /// object is enough.
    fn is_selected(&self, resources: &MatchResources, write: Write<'_>, object: &Value) -> bool {
        let MatchResources { namespace_selector, object_selector, .. } = resources;
        // A deletion has no new object.
        let mut new_and_old =
            [object].into_iter().chain(write.old).filter(|object| !object.is_null()).peekable();

        let is_in_namespace = match self.objects.get("Namespace", "", &write.call.namespace) {
            Some(namespace) => namespace_selector.selects(&namespace),
            // A Namespace that is not found in the store is judged by its own labels.
            None if write.call.served.is("Namespace") => {
                new_and_old.peek().is_some_and(|own| namespace_selector.selects(own))
            }
            // The selector does not apply to a cluster-scoped object, and a missing namespace must
            // not exempt a write.
            None => true,
        };
        is_in_namespace && new_and_old.any(|object| object_selector.selects(object))
    }
}
