//! FlowSchemas and priority levels.

use super::cursor::Cursor;
use crate::names;

const METHODS: [&str; 2] = ["ByNamespace", "ByUser"];
const VERBS: [&str; 9] =
    ["create", "delete", "deletecollection", "get", "list", "patch", "proxy", "update", "watch"];

pub(super) fn flow_schema(spec: &Cursor<'_>) {
    spec.get("matchingPrecedence").within(1.., "must be a positive value");
    spec.get("matchingPrecedence").within(..=10_000, "must not be greater than 10000");

    if let Some(method) = spec.find("distinguisherMethod")
        && !METHODS.contains(&method.get("type").text())
    {
        method.report([method.path.child("type").not_supported(method.value.clone(), &METHODS)]);
    }

    let level = spec.get("priorityLevelConfiguration.name");
    level.need("must reference a priority level");
    level.name(names::dns_subdomain);
    spec.get("rules").items().for_each(|own| rule(&own));
}

fn rule(rule: &Cursor<'_>) {
    let subjects = rule.get("subjects");
    subjects.need("subjects must contain at least one value");
    for subject in subjects.items() {
        subject.get("kind").required_one_of("Group ServiceAccount User");
    }

    let has_only_subjects = rule.set_fields(&["subjects"]).is_empty();
    if has_only_subjects {
        rule.missing("at least one of resourceRules and nonResourceRules has to be non-empty");
    }
    for list in ["resourceRules", "nonResourceRules"] {
        rule.get(list).items().for_each(|own| policy_rule(&own));
    }
}

/// Checks a resource rule or a non-resource rule. Each of their lists may hold the wildcard `*`.
fn policy_rule(rule: &Cursor<'_>) {
    let verbs = rule.get("verbs");
    verbs.need("verbs must contain at least one value");
    if verbs.items().any(|verb| verb.text() != "*" && !VERBS.contains(&verb.text())) {
        verbs.report([verbs.path.not_supported(verbs.value.clone(), &VERBS)]);
    }

    for url in rule.get("nonResourceURLs").items() {
        if url.text() != "*" && !url.text().starts_with('/') {
            url.invalid("must start with slash");
        }
    }

    for namespace in rule.get("namespaces").items().filter(|own| own.text() != "*") {
        for message in names::dns_label(namespace.text()) {
            namespace.invalid(&format!(
                "each member of this list must be '*' or a DNS-1123 label; {message}"
            ));
        }
    }
}

/// Returns the union member `name` if the `type` of `parent` is `kind`. With any other type, the
/// member is reported as forbidden if it is set.
fn member<'a>(parent: &Cursor<'a>, name: &str, kind: &str) -> Option<Cursor<'a>> {
    if parent.get("type").text() == kind {
        return Some(parent.get(name));
    }
    parent.find(name).inspect(|field| field.forbidden(""));
    None
}

pub(super) fn priority_level(spec: &Cursor<'_>) {
    spec.get("type").required().inspect(|kind| kind.one_of("Exempt Limited"));
    member(spec, "exempt", "Exempt");
    let is_limited = member(spec, "limited", "Limited").and_then(Cursor::required).is_some();

    // Kubernetes checks the union in `limitResponse` even where the type forbids `limited`. The
    // rules after that apply only to the type `Limited`.
    let Some(limited) = spec.find("limited") else { return };
    let response = limited.get("limitResponse");
    response.require_all(&["type"]);
    let queuing = member(&response, "queuing", "Queue").and_then(Cursor::required);
    if !is_limited {
        return;
    }

    limited.get("lendablePercent").between(0, 100);
    response.get("type").one_of("Queue Reject");
    if let Some(queuing) = queuing {
        for name in ["queueLengthLimit", "queues", "handSize"] {
            queuing.get(name).within(1.., "must be positive");
        }
        let queues = queuing.get("queues").int();
        queuing
            .get("handSize")
            .within(..=queues, &format!("should not be greater than queues ({queues})"));
    }
}
