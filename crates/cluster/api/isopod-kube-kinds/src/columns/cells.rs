//! The kinds of cells, and the computed cells of kinds other than pods.

use serde_json::Value;

use super::age;
use crate::LabelSelector;

pub(super) const NONE: &str = "<none>";
pub(super) const UNSET: &str = "<unset>";

/// The rule that fills a cell. Paths are JSON pointers.
#[derive(Clone, Copy)]
pub(super) enum Cell {
    /// A value, and the text for an absent one.
    Text(&'static str, &'static str),
    Number(&'static str),
    Flag(&'static str),
    /// The number of entries of these lists or maps.
    Count(&'static [&'static str]),
    /// Two numbers: `1/3`.
    Ratio(&'static str, &'static str),
    Age(&'static str),
    /// A field of each element of a list, joined by commas.
    Each(&'static str, &'static str),
    /// A structured selector or a map of labels.
    Selector(&'static str),
    /// A text computed from the object and the present time, in seconds since the Unix epoch.
    Computed(fn(&Value, i64) -> String),
    /// A computed cell that need not be a string.
    Json(fn(&Value) -> Value),
}

impl Cell {
    pub(super) fn render(self, object: &Value, now_seconds: i64) -> Value {
        let number = |path| at(object, path).as_i64().unwrap_or(0);
        match self {
            Self::Text(path, absent) => or(text(at(object, path)), absent).into(),
            Self::Number(path) => number(path).into(),
            Self::Count(paths) => {
                let size =
                    |value: &Value| value.as_object().map_or(list(value).len(), |map| map.len());
                paths.iter().map(|path| size(at(object, path))).sum::<usize>().into()
            }
            Self::Ratio(part, whole) => format!("{}/{}", number(part), number(whole)).into(),
            Self::Age(path) if at(object, path).is_null() => NONE.into(),
            Self::Age(path) => age(at(object, path), now_seconds).into(),
            Self::Each(path, field) => {
                join(list(at(object, path)).iter().map(|item| text(&item[field]))).into()
            }
            Self::Selector(path) => or(selector(at(object, path)), NONE).into(),
            Self::Flag(path) => (at(object, path) == true).into(),
            Self::Json(compute) => compute(object),
            Self::Computed(compute) => compute(object, now_seconds).into(),
        }
    }
}

/// Formats a structured selector, or a plain map of labels such as a Service's.
///
/// An invalid selector gives an empty text. The cell is only displayed, and one bad object must not
/// fail a whole table.
pub(super) fn selector(own: &Value) -> String {
    // The members of a structured selector are a map and a list, never strings.
    let is_labels = own.as_object().is_some_and(|map| map.values().all(Value::is_string));
    let selector = if is_labels { &serde_json::json!({"matchLabels": own}) } else { own };
    LabelSelector::from_json(selector).unwrap_or_default().to_string()
}

pub(super) fn at<'a>(object: &'a Value, pointer: &str) -> &'a Value {
    object.pointer(pointer).unwrap_or(&Value::Null)
}

pub(super) fn list(value: &Value) -> &[Value] {
    isopod_kube_schema::Object::items(value)
}

pub(super) fn text(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

/// Returns `text`, or `absent` if `text` is empty.
pub(super) fn or(text: String, absent: &str) -> String {
    if text.is_empty() { absent.to_owned() } else { text }
}

/// Joins the parts that are not empty with commas.
pub(super) fn join(parts: impl Iterator<Item = String>) -> String {
    parts.filter(|part| !part.is_empty()).collect::<Vec<_>>().join(",")
}

/// Returns the status of a condition: `True`, `False`, `Unknown`, or empty without one.
pub(super) fn condition(object: &Value, kind: &str) -> String {
    let found = list(&object["status"]["conditions"]).iter().find(|own| own["type"] == kind);
    found.map(|own| text(&own["status"])).unwrap_or_default()
}

pub(super) fn load_balancer_addresses(object: &Value, _: i64) -> String {
    let entries = list(at(object, "/status/loadBalancer/ingress")).iter();
    join(entries.map(|entry| or(text(&entry["ip"]), &text(&entry["hostname"]))))
}

pub(super) fn external_ip(service: &Value, now: i64) -> String {
    let own = list(&service["spec"]["externalIPs"]).iter().map(text);
    match service["spec"]["type"].as_str() {
        Some("ExternalName") => text(&service["spec"]["externalName"]),
        Some("LoadBalancer") => {
            or(join([load_balancer_addresses(service, now)].into_iter().chain(own)), "<pending>")
        }
        _ => or(join(own), NONE),
    }
}

pub(super) fn service_ports(service: &Value, _: i64) -> String {
    let port = |port: &Value| match port.get("nodePort") {
        Some(node_port) => format!("{}:{node_port}/{}", port["port"], text(&port["protocol"])),
        None => format!("{}/{}", port["port"], text(&port["protocol"])),
    };
    or(join(list(&service["spec"]["ports"]).iter().map(port)), NONE)
}

pub(super) fn ingress_ports(ingress: &Value, _: i64) -> String {
    if ingress["spec"]["tls"].is_null() { "80" } else { "80, 443" }.to_owned()
}

pub(super) fn node_status(node: &Value, _: i64) -> String {
    let status = match condition(node, "Ready").as_str() {
        "" => "Unknown",
        "True" => "Ready",
        _ => "NotReady",
    };
    status.to_owned()
        + if node["spec"]["unschedulable"] == true { ",SchedulingDisabled" } else { "" }
}

pub(super) fn node_roles(node: &Value, _: i64) -> String {
    let labels = &node["metadata"]["labels"];
    let keys = labels.as_object().into_iter().flat_map(|labels| labels.keys());
    let roles: std::collections::BTreeSet<&str> = keys
        .filter_map(|key| key.strip_prefix("node-role.kubernetes.io/"))
        .chain(labels["kubernetes.io/role"].as_str())
        .collect();
    or(join(roles.into_iter().map(str::to_owned)), NONE)
}

pub(super) fn node_kernel(node: &Value, _: i64) -> String {
    let info = &node["status"]["nodeInfo"];
    let version = or(text(&info["kernelVersion"]), "<unknown>");
    match text(&info["architecture"]).as_str() {
        "" => version,
        architecture => format!("{version} ({architecture})"),
    }
}

pub(super) fn node_address(node: &Value, kind: &str) -> String {
    let found = list(&node["status"]["addresses"]).iter().find(|address| address["type"] == kind);
    found.map_or(NONE.to_owned(), |address| text(&address["address"]))
}

pub(super) fn job_status(job: &Value, _: i64) -> String {
    let first_true =
        |kinds: &[&'static str]| kinds.iter().copied().find(|kind| condition(job, kind) == "True");
    let status = if let Some(outcome) = first_true(&["Complete", "Failed"]) {
        outcome
    } else if job["metadata"].get("deletionTimestamp").is_some() {
        "Terminating"
    } else {
        first_true(&["Suspended", "FailureTarget", "SuccessCriteriaMet"]).unwrap_or("Running")
    };
    status.to_owned()
}

pub(super) fn job_completions(job: &Value, _: i64) -> String {
    let succeeded = job["status"]["succeeded"].as_i64().unwrap_or(0);
    match (job["spec"]["completions"].as_i64(), job["spec"]["parallelism"].as_i64()) {
        (None, Some(parallelism @ 2..)) => format!("{succeeded}/1 of {parallelism}"),
        (completions, _) => format!("{succeeded}/{}", completions.unwrap_or(1)),
    }
}

/// Returns a cell that stays empty until the claim names its volume.
pub(super) fn once_bound(claim: &Value, cell: String) -> String {
    if claim["spec"]["volumeName"].is_null() { String::new() } else { cell }
}

pub(super) fn job_duration(job: &Value, now: i64) -> String {
    let end = job["status"]["completionTime"].as_str().and_then(isopod_kube_schema::parse_time);
    job["status"]
        .get("startTime")
        .map_or(String::new(), |start| age(start, end.map_or(now, |(end, _)| end)))
}

pub(super) fn phase(object: &Value, _: i64) -> String {
    let is_deleted = object["metadata"].get("deletionTimestamp").is_some();
    if is_deleted { "Terminating".to_owned() } else { text(&object["status"]["phase"]) }
}

pub(super) fn storage_class(object: &Value, _: i64) -> String {
    let annotation =
        object["metadata"]["annotations"].get("volume.beta.kubernetes.io/storage-class");
    text(annotation.unwrap_or(&object["spec"]["storageClassName"]))
}

pub(super) fn access_modes(modes: &Value) -> String {
    let short = [
        ("ReadWriteOnce", "RWO"),
        ("ReadOnlyMany", "ROX"),
        ("ReadWriteMany", "RWX"),
        ("ReadWriteOncePod", "RWOP"),
    ];
    let present = short.into_iter().filter(|(name, _)| list(modes).iter().any(|mode| mode == name));
    join(present.map(|(_, short)| short.to_owned()))
}

/// Returns a reference's field `first`, a slash and its name. An absent reference gives no text.
pub(super) fn reference(reference: &Value, first: &str) -> String {
    if reference.is_null() {
        String::new()
    } else {
        format!("{}/{}", text(&reference[first]), text(&reference["name"]))
    }
}

pub(super) fn last_seen(event: &Value, now: i64) -> String {
    let paths = ["/series/lastObservedTime", "/lastTimestamp", "/firstTimestamp", "/eventTime"];
    let newest = paths.into_iter().map(|path| at(event, path)).find(|time| !time.is_null());
    age(newest.unwrap_or(&Value::Null), now)
}

pub(super) fn event_object(event: &Value, _: i64) -> String {
    let object = &event["involvedObject"];
    let name = object.get("name").map(|name| format!("/{}", text(name)));
    text(&object["kind"]).to_lowercase() + &name.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_job_shows_its_outcome_while_its_pods_end() {
        for kind in ["FailureTarget", "SuccessCriteriaMet"] {
            let job = json!({"status": {"conditions": [{"type": kind, "status": "True"}]}});
            assert_eq!(job_status(&job, 0), kind);
        }
    }
}
