//! The format of the cases, and of their answers.
//!
//! - `object API_VERSION KIND YAML` creates the object that the next lines start from.
//!   Every other verb is then tried on it.
//! - `create [POINTER] YAML` is a dry-run create of that request, with a merge patch at `POINTER`.
//! - `update`, or the name of a subresource, is a dry-run PUT of the stored object, so patched.
//! - `store-status` is that PUT of the status, for real. The next lines start from its result.
//! - `flags` tries the PUTs and the DELETE that the resource table's flags describe.
//!
//! An answer is the sorted causes of a refusal, or else the fields that the server changed and the
//! object's Table row.

use isopod_kube_kinds::Resource;
use serde_json::{Value, json};

pub(crate) struct Request<'a> {
    pub(crate) resource: &'static Resource,
    pub(crate) subresource: &'a str,
    pub(crate) body: &'a Value,
    /// The stored object, for an update.
    pub(crate) old: Option<&'a Value>,
    pub(crate) dry_run: bool,
}

pub(crate) struct Written {
    pub(crate) object: Value,
    /// Each column as `name:type:format:priority`.
    pub(crate) columns: Vec<String>,
    pub(crate) cells: Vec<Value>,
}

pub(crate) trait Server {
    /// Creates or updates an object. The error holds a line for each cause.
    fn write(&self, request: &Request<'_>) -> Result<Written, Vec<String>>;

    /// Returns `create_on_update`, `unconditional_update` and `returns_deleted_object`.
    fn flags(&self, resource: &Resource, request: &Value, stored: &Value) -> [bool; 3];

    /// Reads, lists, watches, patches, applies and deletes a stored object, without changing it.
    /// Returns a line for each answer.
    fn verbs(&self, resource: &Resource, stored: &Value) -> String;
}

/// Runs a script, and returns each request's id and answer.
pub(crate) fn run(script: &str, server: &dyn Server) -> Vec<(String, String)> {
    let mut resource = &Resource::all()[0];
    let mut base = Value::Null;
    let mut stored = Value::Null;
    let mut answers = Vec::new();
    let mut title = String::new();
    for line in script.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (head, yaml) = line.split_at(line.find('{').unwrap_or(line.len()));
        let patch: Value = isopod_yaml::from_str(if yaml.is_empty() { "{}" } else { yaml })
            .unwrap_or_else(|error| panic!("{line}: {error}"));
        let words: Vec<&str> = head.split_whitespace().collect();
        let verb = words[0];
        let mut pointer = words.get(1).copied().unwrap_or_default();
        if verb == "object" {
            resource = Resource::of_kind(words[1], words[2]).expect("a built-in kind");
            base = json!({"apiVersion": words[1], "kind": words[2], "metadata": {"name": "base"}});
            merge(&mut base, &patch);
            if resource.namespaced {
                base["metadata"]["namespace"] = "default".into();
            }
            title = format!("{}/{}", words[2], base["metadata"]["name"].as_str().expect("a name"));
            pointer = "";
        }
        let old = (!["object", "create"].contains(&verb)).then_some(&stored);
        let mut body = old.unwrap_or(&base).clone();
        if ["create", "flags"].contains(&verb) {
            body = base.clone();
            body["metadata"]["name"] = "new".into();
        }
        let id = format!("{title} {}", if verb == "object" { verb } else { line });
        if old.is_some_and(Value::is_null) {
            answers.push((id, "no stored object".to_owned()));
        } else if verb == "flags" {
            answers.push((id, format!("{:?}", server.flags(resource, &body, &stored))));
        } else {
            merge(body.pointer_mut(pointer).unwrap_or_else(|| panic!("{line}: no field")), &patch);
            let subresource = match verb {
                "object" | "create" | "update" => "",
                _ => verb.trim_start_matches("store-"),
            };
            let dry_run = !["object", "store-status"].contains(&verb);
            let result =
                server.write(&Request { resource, subresource, body: &body, old, dry_run });
            answers.push((id, describe(verb, &body, &result)));
            if !dry_run {
                stored = result.map(|written| written.object).unwrap_or_default();
                if verb == "object" && !stored.is_null() {
                    answers.push((format!("{title} verbs"), server.verbs(resource, &stored)));
                }
            }
        }
    }
    answers
}

fn merge(target: &mut Value, patch: &Value) {
    match (target.as_object_mut(), patch.as_object()) {
        (Some(target), Some(patch)) => {
            for (name, value) in patch {
                merge(target.entry(name).or_insert(Value::Null), value);
            }
            target.retain(|_, value| !value.is_null());
        }
        _ => *target = patch.clone(),
    }
}

fn describe(verb: &str, body: &Value, result: &Result<Written, Vec<String>>) -> String {
    let written = match result {
        Ok(written) => written,
        Err(causes) => {
            // Kubernetes follows some messages with a diff of its Go structures.
            let mut lines: Vec<String> = (causes.iter())
                .map(|cause| {
                    format!(
                        "  ! {}",
                        mask(&without_structure(cause.lines().next().unwrap_or_default()))
                    )
                })
                .collect();
            lines.sort();
            lines.dedup();
            return lines.join("\n");
        }
    };
    let mut lines = Vec::new();
    changes("", body, &written.object, &mut lines);
    lines.sort();
    if verb == "object" {
        lines.push(format!("  columns {}", written.columns.join(", ")));
    }
    let cells = written.cells.iter().map(|cell| match cell.as_str() {
        Some(text) if is_age(text) => json!("AGE"),
        Some(text) if text.starts_with("10.43.") => json!("<none>"),
        _ => cell.clone(),
    });
    // The other subresources do not answer with a Table.
    if ["object", "create", "update", "status"].contains(&verb) {
        lines.push(format!("  row {}", cells.collect::<Value>()));
    }
    if lines.is_empty() {
        return "  stored as sent".to_owned();
    }
    mask(&lines.join("\n"))
}

/// Leaves out an offending value that is an object. Kubernetes prints it with the field names of
/// its internal Go types, and we print it as the client sent it.
fn without_structure(cause: &str) -> String {
    match (cause.split_once(" value: {"), cause.rsplit_once('}')) {
        (Some((start, _)), Some((_, end))) => format!("{start} value: OBJECT{end}"),
        _ => cause.to_owned(),
    }
}

fn is_age(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_digit())
        && text.ends_with(['s', 'm', 'h', 'd', 'y'])
        && text.chars().all(|c| c.is_ascii_digit() || "smhdy".contains(c))
}

/// Lists the fields of `new` that differ from those of `old`.
fn changes(path: &str, old: &Value, new: &Value, lines: &mut Vec<String>) {
    /// Fields that the server fills in outside this crate.
    const SKIPPED: &str = ".metadata.uid .metadata.creationTimestamp .metadata.resourceVersion \
        .metadata.managedFields .spec.clusterIP .spec.clusterIPs .spec.ipFamilies \
        .spec.ipFamilyPolicy .spec.username .spec.groups .spec.extra";
    match (old, new) {
        _ if old == new || SKIPPED.split(' ').any(|skipped| skipped == path) => {}
        (Value::Array(old), Value::Array(new)) if old.len() == new.len() => {
            for (index, (old, new)) in old.iter().zip(new).enumerate() {
                changes(&format!("{path}[{index}]"), old, new, lines);
            }
        }
        (Value::Object(before), Value::Object(after)) => {
            for name in before.keys().chain(after.keys().filter(|key| !before.contains_key(*key))) {
                changes(&format!("{path}.{name}"), &old[name], &new[name], lines);
            }
        }
        _ => {
            let mut new = new.clone();
            new.sort_all_objects();
            lines.push(format!("  {path} = {new}"));
        }
    }
}

/// Replaces uids and times.
fn mask(text: &str) -> String {
    let word = |word: &str| {
        let (start, rest) = word.split_at(word.len().min(36));
        match start.as_bytes() {
            bytes
                if bytes.len() == 36
                    && bytes[8] == b'-'
                    && bytes[13] == b'-'
                    && bytes[23] == b'-' =>
            {
                format!("UID{rest}")
            }
            _ if isopod_kube_schema::parse_time(word.trim_end_matches('"')).is_some() => {
                "TIME\"".to_owned()
            }
            _ => word.to_owned(),
        }
    };
    text.split_inclusive(['"', '=']).map(word).collect()
}
