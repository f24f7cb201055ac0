//! Finds the secrets that have changed since a backup.
//!
//! A restore keeps the objects that exist. But a restored database has its old password again, and
//! then refuses the services that have the new one.

use std::collections::BTreeSet;

use serde_json::Value;

use super::objects;

/// Returns whether a Secret has other data than its saved copy, or a workload uses other Secrets.
pub(super) fn have_changed(saved: &Value, current: &Value) -> bool {
    if objects::kind(saved) == "Secret" {
        // A compose project's record and models change with its releases.
        let is_record = objects::text(saved, "/type").starts_with("isopod.io/");
        return !is_record && saved.get("data") != current.get("data");
    }

    let [saved, current] = [saved, current].map(|object| {
        let mut names = BTreeSet::new();
        object.pointer("/spec/template/spec").inspect(|pod| collect_names(pod, &mut names));
        names
    });
    !saved.is_subset(&current)
}

/// Adds the names of the Secrets that a part of a pod's spec refers to.
fn collect_names<'a>(part: &'a Value, names: &mut BTreeSet<&'a str>) {
    for pointer in ["/secret/secretName", "/secret/name", "/secretRef/name", "/secretKeyRef/name"] {
        names.extend(part.pointer(pointer).and_then(Value::as_str));
    }
    let fields = part.as_object().into_iter().flat_map(|fields| fields.values());
    for inner in fields.chain(part.as_array().into_iter().flatten()) {
        collect_names(inner, names);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_change_of_secrets_counts() {
        let secret = |name, value| json!({"kind": "Secret", "metadata": {"name": name}, "data": {"key": value}});
        assert!(have_changed(&secret("db", "a"), &secret("db", "b")));
        assert!(!have_changed(&secret("db", "a"), &secret("db", "a")));
        let model = |value| json!({"kind": "Secret", "type": "isopod.io/release-model", "data": {"key": value}});
        assert!(!have_changed(&model("a"), &model("b")));

        let workload = |image, volume, variables| {
            let container =
                json!({"image": image, "envFrom": [{"secretRef": {"name": variables}}]});
            let volumes = json!([{"secret": {"secretName": volume}}]);
            let pod = json!({"containers": [container], "volumes": volumes});
            json!({"kind": "Deployment", "spec": {"template": {"spec": pod}}})
        };
        let saved = workload("v1", "a", "b");
        assert!(!have_changed(&saved, &workload("v2", "a", "b")));
        assert!(have_changed(&saved, &workload("v1", "c", "b")));
        assert!(have_changed(&saved, &workload("v1", "a", "c")));
    }
}
