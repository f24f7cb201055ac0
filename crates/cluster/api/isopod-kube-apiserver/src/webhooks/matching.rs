//! The rules and selectors that decide whether a webhook or a policy sees a write.

use std::sync::Arc;

use isopod_kube_auth::Cluster;
use isopod_kube_kinds::LabelSelector;
use isopod_yaml::lenient::items;
use serde_json::Value;

use super::Write;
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
    /// Returns the version of the resource in which a webhook sees a write, if it does.
    pub(super) fn match_webhook(
        &self,
        hook: &Value,
        write: Write<'_>,
        object: &Value,
    ) -> Option<Arc<Served>> {
        hook.get("rules").and_then(|_| self.match_request(hook, "rules", write, object))
    }

    /// Does the same for anything with selectors and a list of rules. No rules match everything.
    pub(crate) fn match_request(
        &self,
        hook: &Value,
        list: &str,
        write: Write<'_>,
        object: &Value,
    ) -> Option<Arc<Served>> {
        let call = write.call;
        let mut equivalents = self.converter.versions_of(&call.served);
        equivalents.retain(|other| {
            call.subresource.is_empty() || other.subresource(&call.subresource).is_some()
        });
        if hook["matchPolicy"] != "Equivalent" {
            equivalents.clear();
        }

        let name = if call.name.is_empty() {
            crate::decode::metadata_text(object, "name")
        } else {
            &call.name
        };

        let covers = |list: &str, served: &Served| {
            items(&hook[list]).iter().any(|rule| {
                let names = items(&rule["resourceNames"]);
                matches(rule, served, write)
                    && (names.is_empty() || names.iter().any(|own| own == name))
            })
        };

        let mut candidates = [&call.served].into_iter().chain(&equivalents);
        if candidates.clone().any(|served| covers("excludeResourceRules", served)) {
            return None;
        }
        let target = candidates.find(|served| hook[list].is_null() || covers(list, served))?;
        let selects = |selector: &str, object: &Value| {
            // A selector that cannot be read must not exempt anything.
            LabelSelector::from_json(&hook[selector])
                .ok()
                .is_none_or(|selector| selector.matches_json(&object["metadata"]["labels"]))
        };

        let mut versions =
            [object].into_iter().chain(write.old).filter(|object| !object.is_null()).peekable();
        let is_in_namespace = match self.objects.get("Namespace", "", &call.namespace) {
            Some(namespace) => selects("namespaceSelector", &namespace),
            None if call.served.is("Namespace") => selects("namespaceSelector", versions.peek()?),
            None => true,
        };
        (is_in_namespace && versions.any(|object| selects("objectSelector", object)))
            .then(|| Arc::clone(target))
    }
}

fn matches(rule: &Value, served: &Served, write: Write<'_>) -> bool {
    let entries =
        |list: &str| rule[list].as_array().into_iter().flatten().filter_map(Value::as_str);
    let covers = |pattern: &str, wanted: &str| pattern == "*" || pattern == wanted;
    let lists = |list: &str, wanted: &str| entries(list).any(|entry| covers(entry, wanted));
    covers(
        rule["scope"].as_str().unwrap_or("*"),
        if served.namespaced { "Namespaced" } else { "Cluster" },
    ) && lists("operations", &format!("{:?}", write.operation).to_uppercase())
        && lists("apiGroups", &served.group)
        && lists("apiVersions", &served.version)
        && entries("resources").any(|entry| {
            let (resource, subresource) = entry.split_once('/').unwrap_or((entry, ""));
            covers(resource, &served.plural) && covers(subresource, &write.call.subresource)
        })
}
