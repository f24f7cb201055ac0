//! A pod as the checks see it, and the phrases of their messages.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::{containers, items, text};

/// A failed check.
pub(super) struct Violation {
    pub(super) reason: &'static str,
    pub(super) detail: String,
}

pub(super) fn violation(reason: &'static str, detail: String) -> Option<Violation> {
    Some(Violation { reason, detail })
}

/// A pod or a template, and the minor version of the standard that it is checked against.
pub(super) struct Pod<'a> {
    pub(super) metadata: &'a Value,
    pub(super) spec: &'a Value,
    pub(super) minor: u32,
}

/// The parts of a pod that fail a check, and their offending values.
pub(super) struct Offenders {
    /// `pod and container "a"`, `volumes "a", "b"`.
    pub(super) subject: String,
    pub(super) count: usize,
    /// The values in JSON, so with quotes around strings.
    pub(super) values: BTreeSet<String>,
}

impl Offenders {
    /// Collects the named items for which `offences` returns something.
    pub(super) fn among<'a>(
        noun: &str,
        candidates: impl IntoIterator<Item = &'a Value>,
        offences: impl Fn(&Value) -> Vec<Value>,
    ) -> Option<Self> {
        let mut names = Vec::new();
        let mut values = BTreeSet::new();
        for candidate in candidates {
            let found = offences(candidate);
            if !found.is_empty() {
                names.push(format!("{:?}", text(&candidate["name"])));
                values.extend(found.iter().map(Value::to_string));
            }
        }
        let subject = format!("{noun}{} {}", plural(names.len()), names.join(", "));
        (!names.is_empty()).then_some(Self { subject, count: names.len(), values })
    }

    pub(super) fn list(&self) -> String {
        self.values.iter().map(String::as_str).collect::<Vec<_>>().join(", ")
    }

    /// Returns `container "a" uses NOUN VALUE`, in the singular or the plural.
    pub(super) fn uses(&self, noun: &str) -> String {
        let verb = if self.count == 1 { "uses" } else { "use" };
        format!("{} {verb} {noun}{} {}", self.subject, plural(self.values.len()), self.list())
    }
}

impl Pod<'_> {
    pub(super) fn containers(&self, offences: impl Fn(&Value) -> Vec<Value>) -> Option<Offenders> {
        Offenders::among("container", containers(self.spec), offences)
    }

    /// Finds the containers with a bad value at a JSON pointer into their `securityContext`.
    pub(super) fn containers_with(
        &self,
        pointer: &str,
        is_bad: impl Fn(&Value) -> bool,
    ) -> Option<Offenders> {
        self.containers(|container| {
            Some(setting(container, pointer))
                .filter(|value| is_bad(value))
                .into_iter()
                .cloned()
                .collect()
        })
    }

    /// Like [`Self::containers_with`], and also looks at the pod's own `securityContext`.
    pub(super) fn setters_of(
        &self,
        pointer: &str,
        is_bad: impl Fn(&Value) -> bool,
    ) -> Option<Offenders> {
        let own = setting(self.spec, pointer);
        let containers = self.containers_with(pointer, &is_bad);
        if !is_bad(own) {
            return containers;
        }
        let mut offenders = match containers {
            Some(containers) => {
                Offenders { subject: format!("pod and {}", containers.subject), ..containers }
            }
            None => Offenders { subject: "pod".into(), count: 0, values: BTreeSet::new() },
        };
        offenders.values.insert(own.to_string());
        Some(offenders)
    }

    /// Describes the capabilities that containers add beyond the allowed ones.
    pub(super) fn added_capabilities(&self, allowed: &[&str]) -> Option<String> {
        let found = self.containers(|container| {
            items(setting(container, "/capabilities/add"))
                .iter()
                .filter(|name| !allowed.contains(&text(name)))
                .cloned()
                .collect()
        })?;
        Some(format!(
            "{} must not include {} in securityContext.capabilities.add",
            found.subject,
            found.list()
        ))
    }
}

/// Returns a value in the `securityContext` of a container or of a pod's spec.
pub(super) fn setting<'a>(holder: &'a Value, pointer: &str) -> &'a Value {
    holder["securityContext"].pointer(pointer).unwrap_or(&Value::Null)
}

pub(super) fn plural(count: usize) -> &'static str {
    if count == 1 { "" } else { "s" }
}
