//! The descriptions of built-in types and fields, which `descriptions.txt` lists.

use std::collections::HashMap;
use std::sync::LazyLock;

use isopod_kube_schema::Message;

/// A type's package and name, and a field's name or an empty one for the type itself.
type Key = (&'static str, &'static str, &'static str);

static DESCRIPTIONS: LazyLock<HashMap<Key, &str>> = LazyLock::new(|| {
    let mut descriptions = HashMap::new();
    let mut owner = ("", "");
    let lines = include_str!("descriptions.txt").lines();
    for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (name, text) = line.trim_start().split_once(' ').expect("a name and its text");
        let field = if line.starts_with(' ') { name } else { "" };
        if field.is_empty() {
            owner = name.rsplit_once('.').expect("a package and a type");
        }
        descriptions.insert((owner.0, owner.1, field), text);
    }
    descriptions
});

pub(crate) fn of_type(message: &Message) -> Option<&'static str> {
    DESCRIPTIONS.get(&(message.package, message.name, "")).copied()
}

pub(crate) fn of_field(message: &Message, field: &'static str) -> Option<&'static str> {
    let own = DESCRIPTIONS.get(&(message.package, message.name, field)).copied();
    own.or(of_common_field(field).filter(|_| message.is_kind))
}

/// Describes a field that most kinds have. Kubernetes' conformance tests look for the first words
/// of `apiVersion` and `metadata`, and of `creationTimestamp` in the list.
pub(crate) fn of_common_field(field: &str) -> Option<&'static str> {
    match field {
        "apiVersion" => Some("APIVersion defines the group and version of this object's schema."),
        "kind" => Some("The name of this object's type."),
        "metadata" => Some("Standard object's metadata, such as its name and labels."),
        "spec" => Some("The desired state."),
        "status" => Some("The state that was last observed."),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Dialect, Resource, document};

    #[test]
    fn every_description_names_a_type_or_a_field() {
        for (package, name, field) in DESCRIPTIONS.keys() {
            let message = Message::named(&format!("{package}.{name}"));
            let exists = message.is_some_and(|own| field.is_empty() || own.field(field).is_some());
            assert!(exists, "{package}.{name} {field}");
        }
    }

    #[test]
    fn documents_have_the_descriptions() {
        let secrets = Resource {
            api_version: "v1",
            kind: "Secret",
            list_kind: "SecretList",
            plural: "secrets",
            verbs: &["get"],
            ..Resource::default()
        };
        let v3 = document(Dialect::V3, "v1", &[secrets]);
        let secret = &v3["components"]["schemas"]["io.k8s.api.core.v1.Secret"];
        assert_eq!(secret["properties"]["data"]["description"], "The values, in Base64.");
        assert!(secret["description"].is_string());
        assert!(secret["properties"]["kind"]["description"].is_string());
    }
}
