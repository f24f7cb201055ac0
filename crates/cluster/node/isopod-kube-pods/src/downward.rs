//! The downward API: a pod's own fields and resources as text.

use std::fmt::Write;

use isopod_kube_schema::Object;
use serde_json::Value;

use crate::resources::{self, Amounts};
use crate::{Fields, Pod};

/// A pod and its place on the node.
#[derive(Debug, Clone, Copy)]
pub struct Downward<'a> {
    /// The pod.
    pub pod: &'a Pod,
    /// The pod's addresses.
    pub pod_ips: &'a [String],
    /// The node's addresses.
    pub host_ips: &'a [String],
    /// The node's allocatable resources, which stand in for limits that are not set.
    pub allocatable: &'a Amounts,
}

impl Downward<'_> {
    /// Returns the value of a `fieldRef` or a `resourceFieldRef` in `source`. `container` is the
    /// one meant by a `resourceFieldRef` that names none.
    pub fn resolve(&self, source: &Value, container: &str) -> Result<String, String> {
        match &source["resourceFieldRef"] {
            Value::Null => self.field(source["fieldRef"]["fieldPath"].text()),
            selector => self.resource(selector, container),
        }
    }

    fn field(&self, path: &str) -> Result<String, String> {
        let subscript = path.strip_suffix("']").and_then(|path| path.split_once("['"));
        let first = |ips: &[String]| ips.first().cloned().unwrap_or_default();
        let metadata = self.pod.metadata();
        Ok(match subscript.map_or(path, |(map, _)| map).split_once('.').unwrap_or_default() {
            ("metadata", map @ ("labels" | "annotations")) => match subscript {
                Some((_, key)) => metadata[map][key].text().to_owned(),
                None => {
                    let entries = metadata.string_map(map).into_iter();
                    let lines = entries.map(|(key, value)| format!("{key}={}", go_quote(&value)));
                    lines.collect::<Vec<_>>().join("\n")
                }
            },
            ("metadata", field @ ("name" | "namespace" | "uid")) => {
                metadata[field].text().to_owned()
            }
            ("spec", field @ ("nodeName" | "serviceAccountName")) => {
                self.pod.spec()[field].text().to_owned()
            }
            ("status", "hostIP") => first(self.host_ips),
            ("status", "hostIPs") => self.host_ips.join(","),
            ("status", "podIP") => first(self.pod_ips),
            ("status", "podIPs") => self.pod_ips.join(","),
            _ => return Err(format!("unsupported fieldPath: {path}")),
        })
    }

    fn resource(&self, selector: &Value, container: &str) -> Result<String, String> {
        let name =
            Some(selector["containerName"].text()).filter(|it| !it.is_empty()).unwrap_or(container);
        let (_, spec) = self.pod.container(name).ok_or(format!("container {name} not found"))?;
        let path = selector["resource"].text();
        let (side, resource) =
            path.split_once('.').ok_or(format!("unsupported container resource : {path}"))?;
        let of = |owner: &Value| {
            resources::amount(&owner["resources"][side], resource).filter(|it| *it > 0)
        };
        let fallback = || of(self.pod.spec()).or(self.allocatable.get(resource).copied());
        let amount = of(spec).or_else(|| fallback().filter(|_| side == "limits")).unwrap_or(0);
        let (amount, divisor) = (u128::from(amount.unsigned_abs()), selector.quantity("divisor"));
        let millis = if resource == "cpu" { amount } else { amount * 1000 };
        let divisor = divisor.map(|it| it.millis().unsigned_abs()).filter(|it| *it > 0);
        Ok(millis.div_ceil(divisor.unwrap_or(1000)).to_string())
    }
}

/// Quotes a string as Go's `%q` does.
fn go_quote(text: &str) -> String {
    let mut quoted = String::from('"');
    for c in text.chars() {
        let short = "\x07\x08\x0c\n\r\t\x0b\"\\".find(c).map(|at| &"abfnrtv\"\\"[at..=at]);
        // Writing to a String cannot fail.
        let _ = match short {
            Some(letter) => write!(quoted, "\\{letter}"),
            None if c.is_ascii_control() => write!(quoted, "\\x{:02x}", u32::from(c)),
            None if c.is_control() || (c.is_whitespace() && c != ' ') => {
                write!(quoted, "\\u{:04x}", u32::from(c))
            }
            None => quoted.write_char(c),
        };
    }
    quoted + "\""
}
