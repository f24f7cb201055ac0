//! Shows a struct in a message as Kubernetes does.
//!
//! Kubernetes validates its internal types, which have no JSON tags. So a value has Go's field
//! names, in Go's order, and omits nothing. Only the types of `meta.v1` keep their JSON form.

use isopod_kube_schema::{Field, Message, Shape, Type};
use serde_json::Value;

/// The first words of field names that Go writes in capitals.
const INITIALISMS: &str =
    "api aws csi dns fc fs gce gmsa grpc http ip iqn iscsi nfs os pd rbd se ssl tcp tty uid";
/// The fields whose Go name follows no rule: the type, the JSON name and the Go name.
const RENAMED: [(&str, &str, &str); 12] = [
    ("AzureDiskVolumeSource", "diskURI", "DataDiskURI"),
    ("FCVolumeSource", "wwids", "WWIDs"),
    ("GlusterfsVolumeSource", "endpoints", "EndpointsName"),
    ("ISCSIVolumeSource", "chapAuthDiscovery", "DiscoveryCHAPAuth"),
    ("ISCSIVolumeSource", "chapAuthSession", "SessionCHAPAuth"),
    ("PodSpec", "serviceAccount", "DeprecatedServiceAccount"),
    ("RBDVolumeSource", "image", "RBDImage"),
    ("RBDVolumeSource", "monitors", "CephMonitors"),
    ("RBDVolumeSource", "pool", "RBDPool"),
    ("RBDVolumeSource", "user", "RadosUser"),
    ("Volume", "cephfs", "CephFS"),
    ("Volume", "storageos", "StorageOS"),
];

/// Renders a value of a schema type, such as `core.v1.SecurityContext`, or a list of them.
pub(super) fn render(type_name: &str, value: &Value) -> String {
    let text = Message::named(type_name)
        .map_or_else(|| value.to_string(), |message| structs(message, value));
    // Go's encoder escapes these for HTML.
    text.replace('&', "\\u0026").replace('<', "\\u003c").replace('>', "\\u003e")
}

/// Renders one struct, a list of structs, or null.
fn structs(message: &Message, value: &Value) -> String {
    match value {
        Value::Null => value.to_string(),
        Value::Array(items) => {
            let items = Vec::from_iter(items.iter().map(|item| structs(message, item)));
            format!("[{}]", items.join(","))
        }
        _ => format!("{{{}}}", members(message, value).join(",")),
    }
}

fn members(message: &Message, value: &Value) -> Vec<String> {
    let has_tags = message.package == "meta.v1";
    let mut all = Vec::new();
    for field in &message.fields {
        let own = &value[field.name];
        match field.element {
            // An internal type embeds its metadata.
            Type::Message(id) if field.name == "metadata" => all.extend(members(id.get(), own)),
            _ if has_tags && own.is_null() => {}
            _ => {
                let name = if has_tags { field.name.into() } else { go_name(message, field.name) };
                all.push(format!("\"{name}\":{}", member(message, field, own)));
            }
        }
    }
    all
}

fn member(message: &Message, field: &Field, value: &Value) -> String {
    // These are pointers in the API, and plain values in the internal type.
    let shape = match (message.name, field.name) {
        ("RollingUpdateDeployment" | "RollingUpdateDaemonSet", _)
        | ("RollingUpdateStatefulSetStrategy", "partition") => Shape::Plain,
        _ => field.shape,
    };
    match (shape, field.element) {
        (Shape::Plain, Type::Message(id)) => format!("{{{}}}", members(id.get(), value).join(",")),
        (Shape::Pointer | Shape::List, Type::Message(id)) => structs(id.get(), value),
        (Shape::Plain, element) if value.is_null() => zero_value(element).to_owned(),
        _ => value.to_string(),
    }
}

fn zero_value(element: Type) -> &'static str {
    match element {
        Type::String => "\"\"",
        Type::Bool => "false",
        Type::Int32 | Type::Int64 | Type::IntOrString => "0",
        Type::Quantity => "\"0\"",
        _ => "null",
    }
}

fn go_name(message: &Message, name: &str) -> String {
    let renamed = RENAMED.iter().find(|(owner, json, _)| *owner == message.name && *json == name);
    if let Some((_, _, go)) = renamed {
        return (*go).to_owned();
    }

    let word = &name[..name.find(char::is_uppercase).unwrap_or(name.len())];
    let capitals = if INITIALISMS.split(' ').any(|own| own == word) { word.len() } else { 1 };
    name[..capitals].to_uppercase() + &name[capitals..]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_have_the_form_of_the_internal_types() {
        for (type_name, yaml, expected) in [
            ("rbac.v1.RoleRef", "{name: a&b}", r#"{"APIGroup":"","Kind":"","Name":"a\u0026b"}"#),
            ("core.v1.HostAlias", "[{ip: a}]", r#"[{"IP":"a","Hostnames":null}]"#),
            ("batch.v1.SuccessPolicy", "null", "null"),
            (
                "apps.v1.StatefulSetUpdateStrategy",
                "{rollingUpdate: {}}",
                r#"{"Type":"","RollingUpdate":{"Partition":0,"MaxUnavailable":null}}"#,
            ),
            (
                "meta.v1.LabelSelector",
                "{matchExpressions: [{key: k, operator: Exists}], matchLabels: {a: b}}",
                r#"{"matchLabels":{"a":"b"},"matchExpressions":[{"key":"k","operator":"Exists"}]}"#,
            ),
        ] {
            let value: Value = isopod_yaml::from_str(yaml).expect("valid YAML");
            assert_eq!(render(type_name, &value), expected);
        }
    }
}
