//! The three-way merge of client-side apply, as a pure function on JSON.
//!
//! It gives what kubectl's strategic merge patch gives, except in lists whose merge key repeats,
//! such as port 53 for TCP and for UDP. No such patch can tell those items apart, so the merge is
//! done here and its result is sent.

use isopod_kube_client::Object;
use isopod_kube_schema::{Field, Message, Shape, Type};
use serde_json::Value;

/// Returns `live` with the fields of `manifest`, and without those that only `last` had.
///
/// `message` describes a built-in kind. Without one, lists are replaced whole.
pub(crate) fn merge(
    message: Option<&Message>,
    last: &Value,
    manifest: &Value,
    live: &Value,
) -> Value {
    let Some(wanted) = manifest.as_object() else { return manifest.clone() };
    let mut merged = live.as_object().cloned().unwrap_or_default();
    merged.retain(|name, _| wanted.contains_key(name) || last.get(name).is_none());

    for (name, value) in wanted {
        let field = message.and_then(|message| message.field(name));
        let value = match (value, field) {
            (Value::Null, _) => {
                merged.remove(name);
                continue;
            }
            (Value::Array(items), Some(field)) if has_strategy(field, "merge") => {
                merge_list(field, last[name].items(), items, live[name].items()).into()
            }
            (_, Some(field)) if has_strategy(field, "replace") => value.clone(),
            (_, Some(field)) => merge_element(field, &last[name], value, &live[name]),
            (_, None) => merge(None, &last[name], value, &live[name]),
        };
        merged.insert(name.clone(), value);
    }

    // The server's default for `rollingUpdate` is invalid with another strategy.
    if message.is_some() && manifest["type"] == "OnDelete" && !wanted.contains_key("rollingUpdate")
    {
        merged.remove("rollingUpdate");
    }
    merged.into()
}

fn has_strategy(field: &Field, strategy: &str) -> bool {
    field.patch_strategies.contains(&strategy)
}

/// Merges a field's value, or one item of its list.
fn merge_element(field: &Field, last: &Value, manifest: &Value, live: &Value) -> Value {
    let message = match field.element {
        Type::Message(id) if field.shape != Shape::Map => Some(id.get()),
        _ => None,
    };
    let mut merged = merge(message, last, manifest, live);

    // A union, such as a volume's source, keeps only the members that the manifest names.
    if has_strategy(field, "retainKeys")
        && let (Some(members), Some(wanted)) = (merged.as_object_mut(), manifest.as_object())
        && !wanted.is_empty()
    {
        members.retain(|name, _| wanted.contains_key(name));
    }
    merged
}

/// What makes an item the same one in another version of its list.
#[derive(PartialEq)]
struct Identity<'a> {
    key: &'a Value,
    protocol: &'a str,
    /// The number of earlier items that are alike in the rest.
    occurrence: usize,
}

fn identities<'a>(field: &Field, items: &'a [Value], by_protocol: bool) -> Vec<Identity<'a>> {
    let mut all: Vec<Identity<'a>> = Vec::new();
    for item in items {
        let key = field.merge_key.map_or(item, |key| &item[key]);
        let protocol = item["protocol"].as_str().filter(|_| by_protocol).unwrap_or("TCP");
        let occurrence = all.iter().filter(|it| it.key == key && it.protocol == protocol).count();
        all.push(Identity { key, protocol, occurrence });
    }
    all
}

fn merge_list(field: &Field, last: &[Value], manifest: &[Value], live: &[Value]) -> Vec<Value> {
    let repeats = |items| identities(field, items, false).iter().any(|it| it.occurrence > 0);
    let by_protocol = [last, manifest, live].into_iter().any(repeats);
    let last_ids = identities(field, last, by_protocol);
    let manifest_ids = identities(field, manifest, by_protocol);
    let live_ids = identities(field, live, by_protocol);

    // The items that others added stay before the items that they preceded.
    let is_foreign =
        |at: &usize| !manifest_ids.contains(&live_ids[*at]) && !last_ids.contains(&live_ids[*at]);
    let mut foreign = (0..live.len()).filter(is_foreign).peekable();

    let mut merged = Vec::new();
    for (item, id) in manifest.iter().zip(&manifest_ids) {
        let in_last = last_ids.iter().position(|other| other == id);
        let in_live = live_ids.iter().position(|other| other == id);
        while let Some(at) = foreign.next_if(|at| in_live.is_some_and(|own| *at < own)) {
            merged.push(live[at].clone());
        }
        let last_item = in_last.map_or(&Value::Null, |at| &last[at]);
        let live_item = in_live.map_or(&Value::Null, |at| &live[at]);
        merged.push(merge_element(field, last_item, item, live_item));
    }
    merged.extend(foreign.map(|at| live[at].clone()));
    merged
}

/// Returns the JSON merge patch that turns one value into another.
pub(crate) fn difference(before: &Value, after: &Value) -> Value {
    let (Some(old), Some(new)) = (before.as_object(), after.as_object()) else {
        return after.clone();
    };
    let changed = old.keys().chain(new.keys()).filter(|name| before[name] != after[name]);
    changed.map(|name| (name.clone(), difference(&before[name], &after[name]))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes the last manifest, the new one, the live object and the result, in YAML.
    #[track_caller]
    fn check(message: &str, texts: [&str; 4]) {
        let [last, manifest, live, expected] =
            texts.map(|text| crate::manifests::parse_one(text).expect("YAML"));
        assert_eq!(Message::named(message).is_none(), message.is_empty());
        assert_eq!(merge(Message::named(message), &last, &manifest, &live), expected);
    }

    #[test]
    fn only_what_the_last_manifest_had_is_removed() {
        check(
            "core.v1.PodSpec",
            [
                "{nodeSelector: {a: b, c: d}, containers: [{name: web, args: [v]}, {name: old}]}",
                "{nodeSelector: {a: b}, hostname: null, containers: [{name: new}, {name: web}]}",
                "{nodeSelector: {a: z, c: d, e: f}, hostname: h,
                  containers: [{name: mesh}, {name: web, args: [v], tty: true}, {name: old}]}",
                "{nodeSelector: {a: b, e: f}, containers: [{name: new}, {name: mesh}, {name: web, tty: true}]}",
            ],
        );
    }

    #[test]
    fn ports_with_one_number_stay_apart() {
        let both = "ports: [{port: 53}, {port: 53, protocol: UDP}]";
        let live = "ports: [{port: 53, protocol: TCP, nodePort: 1}, {port: 53, protocol: UDP, nodePort: 2}]";
        let only_udp = "ports: [{port: 53, protocol: UDP}]";
        let live_udp = "ports: [{port: 53, protocol: UDP, nodePort: 2}]";
        let added = "ports: [{port: 53}, {port: 53, protocol: UDP, nodePort: 2}]";
        let live_tcp = "ports: [{port: 53, protocol: TCP, nodePort: 2}]";

        check("core.v1.ServiceSpec", [both, both, live, live]);
        check("core.v1.ServiceSpec", [both, only_udp, live, live_udp]);
        check("core.v1.ServiceSpec", [only_udp, both, live_udp, added]);
        check("core.v1.ServiceSpec", ["ports: [{port: 53}]", only_udp, live_tcp, live_udp]);
    }

    #[test]
    fn a_repeated_variable_keeps_both_values() {
        let twice = "env: [{name: A, value: first}, {name: A, value: second}]";
        check("core.v1.Container", [twice; 4]);
    }

    #[test]
    fn a_union_keeps_only_the_new_member() {
        let claim = "volumes: [{name: v, persistentVolumeClaim: {claimName: c}}]";
        check("core.v1.PodSpec", ["{}", claim, "volumes: [{name: v, emptyDir: {}}]", claim]);

        let live = "strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 1}}";
        let recreate = "strategy: {type: Recreate}";
        check("apps.v1.DeploymentSpec", ["{}", recreate, live, recreate]);
        check("apps.v1.DeploymentSpec", ["{}", "strategy: {}", live, live]);
    }

    #[test]
    fn sets_merge_and_other_lists_are_replaced() {
        let lists = ["finalizers: [a, b]", "finalizers: [a, c]", "finalizers: [d, a, b]"];
        check("meta.v1.ObjectMeta", [lists[0], lists[1], lists[2], "finalizers: [d, a, c]"]);
        check("", [lists[0], lists[1], lists[2], lists[1]]);
    }
}
