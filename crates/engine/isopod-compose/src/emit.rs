//! Writes a project out again, as `config` prints it.

use isopod_base::units::go_duration;
use isopod_yaml::Style;
use serde_json::{Map, Value};

use crate::node::{Kind, Node};
use crate::project::{Project, Service};
use crate::shape::parse_duration;

/// The first keys of a service's ports and mounts, as docker compose prints them. Others are sorted.
const FIELD_ORDERS: [(&str, &[&str]); 2] = [
    ("ports", &["name", "mode", "host_ip", "target", "published", "protocol"]),
    ("volumes", &["type", "source", "target", "read_only"]),
];

impl Project {
    /// Returns the project as one compose file in long form, which loads as the same project.
    #[must_use]
    pub fn to_yaml(&self) -> String {
        let style = Style { indent_sequences: true, ..Style::default() };
        let mut sections = self.sections();
        // Without interpolation docker compose prints a plain mapping, so all keys are sorted.
        if self.has_variables {
            sections.sort_by(|(left, _), (right, _)| left.cmp(right));
        }

        let emit = |(name, value): (String, Value)| {
            let has_order = name == "services" && !self.has_variables;
            let mut section = isopod_yaml::Node::from(&Value::from_iter([(name, value)]));
            if has_order {
                for (field, keys) in FIELD_ORDERS {
                    reorder(&mut section, &["services", "*", field, "*"], keys);
                }
            }
            isopod_yaml::emit(&section, style)
        };
        sections.into_iter().map(emit).collect()
    }

    /// Returns the same as JSON.
    #[must_use]
    pub fn to_json(&self) -> Value {
        self.sections().into_iter().collect()
    }

    /// Returns the top-level entries. Dollar signs are doubled if variables were interpolated.
    fn sections(&self) -> Vec<(String, Value)> {
        let services =
            self.services.iter().map(|(name, service)| (name, explicit(service).to_json()));
        let mut all = vec![
            ("name".to_owned(), self.name.as_str().into()),
            ("services".to_owned(), services.collect()),
        ];
        for (name, section) in [
            ("networks", &self.networks),
            ("volumes", &self.volumes),
            ("secrets", &self.secrets),
            ("configs", &self.configs),
        ] {
            let entries: Map<_, _> =
                section.iter().map(|(key, node)| (key.clone(), node.to_json())).collect();
            if !entries.is_empty() {
                all.push((name.to_owned(), entries.into()));
            }
        }
        all.extend(self.models.iter().map(|models| ("models".to_owned(), models.to_json())));
        all.extend(self.extensions.iter().map(|(name, node)| (name.clone(), node.to_json())));
        if !self.has_variables {
            all.iter_mut().for_each(|(_, value)| double_dollars(value));
        }
        all
    }
}

/// Applies the defaults and normal forms that docker compose prints.
///
/// They are not part of the model, because they would change the hash of existing containers.
fn explicit(service: &Service) -> Node {
    let mut node = service.node.clone();
    let text = |text: &str| Kind::Text(text.to_owned());
    node.visit("ports.*", &mut |port| {
        port.set_default("mode", text("ingress"));
        port.set_default("protocol", text("tcp"));
    });
    node.visit("secrets.*", &mut |secret| {
        let source = secret.get("source").and_then(Node::as_str).unwrap_or_default();
        secret.set_default("target", Kind::Text(format!("/run/secrets/{source}")));
    });
    node.visit("volumes.*.target", &mut |target| {
        if let Kind::Text(path) = &mut target.kind {
            *path = crate::short::clean(path);
        }
    });
    node.visit("networks.*", &mut |attachment| {
        if attachment.kind == Kind::Map(Vec::new()) {
            attachment.kind = Kind::Null;
        }
    });
    node.visit("labels.*", &mut |label| {
        if label.kind == Kind::Null {
            label.kind = text("");
        }
    });
    for field in ["stop_grace_period", "healthcheck.*", "deploy.restart_policy.*"] {
        node.visit(field, &mut |value| {
            if let Some(duration) = value.as_str().and_then(parse_duration) {
                value.kind = Kind::Text(go_duration(duration));
            }
        });
    }
    let dependencies = service.dependencies();
    if !dependencies.is_empty() {
        node.set_default("depends_on", Kind::Map(Vec::new()));
    }
    node.visit("depends_on", &mut |all| {
        for dependency in &dependencies {
            let mut implied = Node::new(Kind::Map(Vec::new()), &all.place);
            implied.set_default("condition", text("service_started"));
            implied.set_default("required", Kind::Bool(true));
            if dependency.restart {
                implied.set_default("restart", Kind::Bool(true));
            }
            all.set_default(&dependency.service, implied.kind);
        }
    });
    node
}

/// Moves keys to the front of the mappings at a path, in which `*` is any key or item.
fn reorder(node: &mut isopod_yaml::Node, path: &[&str], keys: &[&str]) {
    use isopod_yaml::Value::{Mapping, Sequence};

    let is = |key: &isopod_yaml::Node, name: &str| key.text().as_deref() == Some(name);
    match (&mut node.value, path) {
        (Mapping(entries), []) => entries.sort_by_key(|(key, _)| {
            keys.iter().position(|name| is(key, name)).unwrap_or(keys.len())
        }),
        (Mapping(entries), [first, rest @ ..]) => {
            for (_, value) in entries.iter_mut().filter(|(key, _)| *first == "*" || is(key, first))
            {
                reorder(value, rest, keys);
            }
        }
        (Sequence(items), ["*", rest @ ..]) => {
            items.iter_mut().for_each(|item| reorder(item, rest, keys));
        }
        _ => {}
    }
}

fn double_dollars(value: &mut Value) {
    match value {
        Value::String(text) => *text = text.replace('$', "$$"),
        Value::Array(items) => items.iter_mut().for_each(double_dollars),
        Value::Object(entries) => entries.values_mut().for_each(double_dollars),
        _ => {}
    }
}
