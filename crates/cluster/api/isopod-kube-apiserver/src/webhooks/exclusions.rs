//! The reviews, which no webhook sees: authentication and authorization must not depend on one.

use isopod_yaml::lenient::{items, text};
use serde_json::Value;

use crate::call::Call;

const REVIEWS: [(&str, &str); 6] = [
    ("authentication.k8s.io", "selfsubjectreviews"),
    ("authentication.k8s.io", "tokenreviews"),
    ("authorization.k8s.io", "localsubjectaccessreviews"),
    ("authorization.k8s.io", "selfsubjectaccessreviews"),
    ("authorization.k8s.io", "selfsubjectrulesreviews"),
    ("authorization.k8s.io", "subjectaccessreviews"),
];

/// Warns of each rule of a webhook configuration that names a review.
pub(crate) fn warn_of_excluded(call: &Call, object: &Value) {
    if call.served.group != "admissionregistration.k8s.io" {
        return;
    }

    for (hook_index, hook) in items(&object["webhooks"]).iter().enumerate() {
        for (index, rule) in items(&hook["rules"]).iter().enumerate() {
            for (group, resource) in named_reviews(rule) {
                call.warnings.add(format!(
                    "webhooks[{hook_index}].rules[{index}]: {resource}.{group} is excluded from admission webhooks; this rule will have no effect"
                ));
            }
        }
    }
}

fn named_reviews(rule: &Value) -> impl Iterator<Item = (&str, &str)> {
    let names = move |list: &str| items(&rule[list]).iter().map(text);
    let pairs = names("apiGroups")
        .flat_map(move |group| names("resources").map(move |resource| (group, resource)));
    pairs.filter(|pair| REVIEWS.contains(pair))
}
