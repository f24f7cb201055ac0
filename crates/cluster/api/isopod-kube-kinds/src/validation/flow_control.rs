//! FlowSchemas and priority levels.

use super::cursor::Cursor;
use crate::names;

const METHODS: [&str; 2] = ["ByNamespace", "ByUser"];
const VERBS: [&str; 9] =
    ["create", "delete", "deletecollection", "get", "list", "patch", "proxy", "update", "watch"];

pub(super) fn flow_schema(spec: &Cursor<'_>) {
    spec.get("matchingPrecedence").within(1.., "must be a positive value");
    spec.get("matchingPrecedence").within(..=10_000, "must not be greater than 10000");
    if let Some(method) =
        spec.find("distinguisherMethod").filter(|own| !METHODS.contains(&own.get("type").text()))
    {
        method.report([method.path.child("type").not_supported(method.value.clone(), &METHODS)]);
    }
    let level = spec.get("priorityLevelConfiguration.name");
    level.need("must reference a priority level");
    level.name(names::dns_subdomain);
    spec.get("rules").items().for_each(|own| rule(&own));
}

fn rule(rule: &Cursor<'_>) {
    rule.get("subjects").need("subjects must contain at least one value");
    rule.get("subjects")
        .items()
        .for_each(|subject| subject.get("kind").required_one_of("Group ServiceAccount User"));
    if rule.set_fields(&["subjects"]).is_empty() {
        rule.missing("at least one of resourceRules and nonResourceRules has to be non-empty");
    }
    for target in rule.get("resourceRules").items().chain(rule.get("nonResourceRules").items()) {
        let verbs = target.get("verbs");
        verbs.need("verbs must contain at least one value");
        if verbs.items().any(|verb| verb.text() != "*" && !VERBS.contains(&verb.text())) {
            verbs.report([verbs.path.not_supported(verbs.value.clone(), &VERBS)]);
        }
        for url in target
            .get("nonResourceURLs")
            .items()
            .filter(|url| url.text() != "*" && !url.text().starts_with('/'))
        {
            url.invalid("must start with slash");
        }
        for namespace in target.get("namespaces").items().filter(|own| own.text() != "*") {
            for message in names::dns_label(namespace.text()) {
                namespace.invalid(&format!(
                    "each member of this list must be '*' or a DNS-1123 label; {message}"
                ));
            }
        }
    }
}

/// Checks a field that only one `type` of its parent may have, and returns it under that type.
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

    // Kubernetes' declarative rules also look into a `limited` that the type forbids.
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
