//! A container's environment variables, and `$(NAME)` expansion.

use std::collections::{BTreeMap, HashMap};

use isopod_kube_schema::Object;
use serde_json::Value;

use crate::{Downward, Fields, Pod};

/// The two kinds of objects that hold configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum SourceKind {
    /// A ConfigMap.
    ConfigMap,
    /// A Secret.
    Secret,
}

impl SourceKind {
    /// Returns the message for a missing object.
    pub fn not_found(self, name: &str) -> String {
        format!("{} {name:?} not found", format!("{self:?}").to_lowercase())
    }
}

/// The decoded data of ConfigMaps and Secrets by kind and name. Missing objects have no entry.
pub type SourceData = HashMap<(SourceKind, String), BTreeMap<String, Vec<u8>>>;

/// Environment variables in the order of their definition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Environment(pub Vec<(String, String)>);

/// Returns the objects that a container's environment refers to.
pub fn environment_sources(spec: &Value) -> Vec<(SourceKind, String)> {
    let whole = spec["envFrom"].items().iter().filter_map(|from| reference(from, "Ref"));
    let keys = spec["env"].items().iter().filter_map(|it| reference(&it["valueFrom"], "KeyRef"));
    whole.chain(keys).map(|(kind, source)| (kind, source["name"].text().to_owned())).collect()
}

fn reference<'a>(holder: &'a Value, suffix: &str) -> Option<(SourceKind, &'a Value)> {
    [(SourceKind::ConfigMap, "configMap"), (SourceKind::Secret, "secret")]
        .into_iter()
        .find_map(|(kind, field)| Some((kind, holder.get(format!("{field}{suffix}"))?)))
}

/// Returns a key's value as that of a variable. CRI carries only UTF-8, and a program must never
/// run with other bytes than the object's.
fn as_text(value: &[u8], kind: SourceKind, source: &Value, key: &str) -> Result<String, String> {
    let name = source["name"].text();
    String::from_utf8(value.to_vec()).map_err(|_| {
        format!("key {key} of {kind:?} {name} is not valid UTF-8; mount it as a file, or encode it")
    })
}

impl Environment {
    /// Builds a container's environment on top of the variables for Services.
    pub fn build(
        downward: &Downward<'_>,
        spec: &Value,
        sources: &SourceData,
        services: Self,
    ) -> Result<Self, String> {
        let object = |kind: SourceKind, source: &Value| match sources
            .get(&(kind, source["name"].text().to_owned()))
        {
            None if !source.flag("optional") => Err(kind.not_found(source["name"].text())),
            data => Ok(data),
        };
        let mut environment = services;
        for from in spec["envFrom"].items() {
            let Some((kind, source)) = reference(from, "Ref") else { continue };
            for (key, value) in object(kind, source)?.into_iter().flatten() {
                // Only `binaryData` can hold such bytes, and the kubelet takes no variables from it.
                if kind == SourceKind::ConfigMap && std::str::from_utf8(value).is_err() {
                    continue;
                }

                let value = as_text(value, kind, source, key)?;
                environment.set(format!("{}{key}", from["prefix"].text()), value);
            }
        }
        for variable in spec["env"].items() {
            let from = &variable["valueFrom"];
            let value = match reference(from, "KeyRef") {
                _ if from.is_null() => environment.expand(variable["value"].text()),
                None => downward.resolve(from, spec["name"].text())?,
                Some((kind, source)) => {
                    let (key, name) = (source["key"].text(), source["name"].text());
                    match object(kind, source)?.and_then(|data| data.get(key)) {
                        Some(value) => as_text(value, kind, source, key)?,
                        None if source.flag("optional") => continue,
                        None => {
                            let namespace = downward.pod.namespace();
                            return Err(format!(
                                "couldn't find key {key} in {kind:?} {namespace}/{name}"
                            ));
                        }
                    }
                }
            };
            environment.set(variable["name"].text(), value);
        }
        Ok(environment)
    }

    /// Returns the variables for the API's Service and, unless the pod opts out, for the Services
    /// of its namespace.
    pub fn of_services<'a>(pod: &Pod, services: impl Iterator<Item = &'a Value>) -> Self {
        let mut linked = BTreeMap::new();
        for service in services.filter(|it| !matches!(it["spec"]["clusterIP"].text(), "" | "None"))
        {
            let (namespace, name) =
                (service["metadata"]["namespace"].text(), service["metadata"]["name"].text());
            if namespace == pod.namespace() && pod.spec()["enableServiceLinks"] != false {
                linked.insert(name, &service["spec"]);
            } else if (namespace, name) == ("default", "kubernetes") {
                linked.entry(name).or_insert(&service["spec"]);
            }
        }
        let mut environment = Self::default();
        linked.into_iter().for_each(|(name, spec)| environment.link(name, spec));
        environment
    }

    fn link(&mut self, name: &str, service: &Value) {
        let upper = |name: &str| name.to_uppercase().replace('-', "_");
        let (prefix, ip) = (upper(name), service["clusterIP"].text());
        let host = if ip.contains(':') { format!("[{ip}]") } else { ip.to_owned() };
        let mut push =
            |suffix: &str, value: &str| self.0.push((format!("{prefix}_{suffix}"), value.into()));
        push("SERVICE_HOST", ip);
        for (index, port) in service["ports"].items().iter().enumerate() {
            let (number, protocol) =
                (port["port"].to_string(), port["protocol"].text().to_lowercase());
            let url = format!("{protocol}://{host}:{number}");
            if index == 0 {
                push("SERVICE_PORT", &number);
                push("PORT", &url);
            }
            if !port["name"].text().is_empty() {
                push(&format!("SERVICE_PORT_{}", upper(port["name"].text())), &number);
            }
            for (suffix, value) in
                [("", &*url), ("_PROTO", &protocol), ("_PORT", &number), ("_ADDR", ip)]
            {
                push(&format!("PORT_{number}_{}{suffix}", upper(&protocol)), value);
            }
        }
    }

    fn set(&mut self, name: impl Into<String>, value: impl Into<String>) {
        let name = name.into();
        self.0.retain(|(known, _)| *known != name);
        self.0.push((name, value.into()));
    }

    /// Replaces each `$(NAME)` that is defined. `$$` stands for `$`.
    pub fn expand(&self, text: &str) -> String {
        self.expand_noting(text, &mut Vec::new())
    }

    /// Expands a `subPathExpr`, in which every variable must have a value.
    pub fn expand_strictly(&self, text: &str) -> Result<String, String> {
        let mut missing = Vec::new();
        let expanded = self.expand_noting(text, &mut missing);
        if missing.is_empty() {
            Ok(expanded)
        } else {
            Err(format!("missing value for {}", missing.join(", ")))
        }
    }

    fn expand_noting<'a>(&self, mut text: &'a str, missing: &mut Vec<&'a str>) -> String {
        let mut expanded = String::new();
        while let Some((before, rest)) = text.split_once('$') {
            expanded.push_str(before);
            let Some((name, after)) = rest.strip_prefix('(').and_then(|it| it.split_once(')'))
            else {
                expanded.push('$');
                text = rest.strip_prefix('$').unwrap_or(rest);
                continue;
            };
            let value = self.0.iter().find(|(known, _)| known == name).map(|(_, value)| value);
            missing.extend(value.is_none_or(String::is_empty).then_some(name));
            expanded.push_str(&value.cloned().unwrap_or_else(|| format!("$({name})")));
            text = after;
        }
        expanded + text
    }
}
