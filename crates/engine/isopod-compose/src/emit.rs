//! Writes a project out again, as `config` prints it.

use isopod_base::units::go_duration;
use isopod_yaml::Style;
use serde_json::{Map, Value};

use crate::node::{Kind, Node};
use crate::project::{Project, Service};
use crate::shape::parse_duration;

impl Project {
    /// Returns the project as one compose file in long form, which loads as the same project.
    #[must_use]
    pub fn to_yaml(&self) -> String {
        let style = Style { indent_sequences: true, ..Style::default() };
        let section = |(name, value): (String, Value)| {
            isopod_yaml::emit(&(&Value::from_iter([(name, value)])).into(), style)
        };
        self.sections().into_iter().map(section).collect()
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

fn double_dollars(value: &mut Value) {
    match value {
        Value::String(text) => *text = text.replace('$', "$$"),
        Value::Array(items) => items.iter_mut().for_each(double_dollars),
        Value::Object(entries) => entries.values_mut().for_each(double_dollars),
        _ => {}
    }
}
