//! Warnings about webhook configurations, admission policies and their bindings.

use isopod_kube_schema::Object;

use super::Place;

const STATIC_SUFFIX: &str = ".static.k8s.io";
/// The resources for which no webhook is called, with their groups.
const REVIEWS: [(&str, &str); 6] = [
    ("selfsubjectreviews", "authentication.k8s.io"),
    ("tokenreviews", "authentication.k8s.io"),
    ("localsubjectaccessreviews", "authorization.k8s.io"),
    ("selfsubjectaccessreviews", "authorization.k8s.io"),
    ("selfsubjectrulesreviews", "authorization.k8s.io"),
    ("subjectaccessreviews", "authorization.k8s.io"),
];

pub(super) fn warn(object: &Place<'_>, out: &mut Vec<String>) {
    // Only an object from before the suffix was reserved gets this far.
    if object.value["metadata"]["name"].text().ends_with(STATIC_SUFFIX) {
        out.push(format!(
            "metadata.name: names ending with {STATIC_SUFFIX:?} are reserved for static \
             manifest-based configurations and cannot be managed via the API"
        ));
    }
    object.all("webhooks.*.rules.*").iter().for_each(|rule| named_reviews(rule, out));
}

fn named_reviews(rule: &Place<'_>, out: &mut Vec<String>) {
    let resources = rule.all("resources.*");
    if resources.iter().any(|resource| resource.value == "*") {
        return;
    }

    for group in rule.all("apiGroups.*") {
        let named = resources.iter().map(|resource| (resource.value.text(), group.value.text()));
        for (resource, group) in named.filter(|pair| REVIEWS.contains(pair)) {
            let warning = format!(
                "{}: {resource}.{group} is excluded from admission webhooks; this rule will have no effect",
                rule.path
            );
            if !out.contains(&warning) {
                out.push(warning);
            }
        }
    }
}
