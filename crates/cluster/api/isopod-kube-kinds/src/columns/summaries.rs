//! The computed cells of endpoints, autoscalers, quotas, events and cluster configuration.

use serde_json::Value;

use super::cells::{NONE, UNSET, at, condition, join, list, or, text};
use super::{age, duration};

/// The most hosts, addresses or ports that a cell lists.
const LISTED_MAX: usize = 3;

/// Joins the first `most` parts, and counts the rest.
fn abridge(parts: &[String], most: usize, separator: &str) -> String {
    match parts.len().saturating_sub(most) {
        0 => parts.join(separator),
        rest => format!("{} + {rest} more...", parts[..most].join(separator)),
    }
}

pub(super) fn ingress_hosts(ingress: &Value, _: i64) -> String {
    let rules = list(&ingress["spec"]["rules"]);
    let hosts: Vec<String> = rules.iter().filter_map(|rule| rule.get("host")).map(text).collect();
    match hosts.get(..LISTED_MAX) {
        // Kubernetes counts the rules without a host among the rest.
        Some(first) if hosts.len() > LISTED_MAX => {
            format!("{} + {} more...", first.join(","), rules.len() - LISTED_MAX)
        }
        _ => or(hosts.join(","), "*"),
    }
}

/// Shows the first three pairs of an address and a port, and counts the rest.
pub(super) fn endpoints(endpoints: &Value, _: i64) -> String {
    let subsets = list(&endpoints["subsets"]);
    if subsets.is_empty() {
        return NONE.to_owned();
    }

    // A subset without ports shows each address once.
    let no_port = [Value::Null];
    let mut shown: Vec<String> = Vec::new();
    let mut count = 0;
    for subset in subsets {
        let addresses = list(&subset["addresses"]);
        let declared = list(&subset["ports"]);
        let ports = if declared.is_empty() { &no_port[..] } else { declared };
        let pairs = ports
            .iter()
            .flat_map(|port| addresses.iter().map(move |own| host_port(&own["ip"], &port["port"])));
        shown.extend(pairs.take(LISTED_MAX - shown.len()));
        count += ports.len() * addresses.len();
    }
    match count - shown.len() {
        0 => shown.join(","),
        rest => format!("{} + {rest} more...", shown.join(",")),
    }
}

fn host_port(ip: &Value, port: &Value) -> String {
    let ip = text(ip);
    match port {
        Value::Null => ip,
        _ if ip.contains(':') => format!("[{ip}]:{port}"),
        _ => format!("{ip}:{port}"),
    }
}

pub(super) fn slice_ports(slice: &Value, _: i64) -> String {
    let port = |port: &Value| text(port.get("port").unwrap_or(&port["name"]));
    let ports: Vec<String> = list(&slice["ports"]).iter().map(port).collect();
    or(abridge(&ports, LISTED_MAX, ","), UNSET)
}

pub(super) fn slice_addresses(slice: &Value, _: i64) -> String {
    let addresses = list(&slice["endpoints"]).iter().flat_map(|own| list(&own["addresses"]));
    or(abridge(&addresses.map(text).collect::<Vec<_>>(), LISTED_MAX, ","), UNSET)
}

pub(super) fn autoscaler_targets(autoscaler: &Value, _: i64) -> String {
    let statuses = &autoscaler["status"]["currentMetrics"];
    let metrics = list(&autoscaler["spec"]["metrics"]).iter().enumerate();
    let targets: Vec<String> =
        metrics.map(|(index, metric)| metric_target(metric, &statuses[index])).collect();
    or(abridge(&targets, 2, ", "), NONE)
}

/// Returns a metric's current value and its target: `cpu: 40%/80%`, `3/10 (avg)`.
fn metric_target(metric: &Value, status: &Value) -> String {
    let sources = ["resource", "containerResource", "pods", "object", "external"];
    let source = sources.into_iter().find(|name| metric.get(name).is_some()).unwrap_or_default();
    let target = &metric[source]["target"];
    let averages = ["averageValue", "averageUtilization"];
    let field = averages.into_iter().find(|name| target.get(name).is_some()).unwrap_or("value");

    let name = metric[source].get("name").map(|name| text(name) + ": ").unwrap_or_default();
    let unit = if field == "averageUtilization" { "%" } else { "" };
    let current = status[source]["current"].get(field);
    let current = current.map_or("<unknown>".to_owned(), |value| text(value) + unit);

    // Only these sources can have either a total or an average as their target value.
    let is_average = field == "averageValue" && ["object", "external"].contains(&source);
    let suffix = if is_average { " (avg)" } else { "" };
    format!("{name}{current}/{}{unit}{suffix}", text(&target[field]))
}

pub(super) fn quota_requests(quota: &Value, _: i64) -> String {
    quota_usage(quota, |name| !name.starts_with("limits."))
}

pub(super) fn quota_limits(quota: &Value, _: i64) -> String {
    quota_usage(quota, |name| name.starts_with("limits."))
}

/// Returns `NAME: USED/HARD` for each resource of a quota that `is_shown` selects.
fn quota_usage(quota: &Value, is_shown: fn(&str) -> bool) -> String {
    let hard = quota["status"]["hard"].as_object().into_iter().flatten();
    let mut entries: Vec<_> = hard.filter(|(name, _)| is_shown(name.as_str())).collect();
    entries.sort_by_key(|(name, _)| *name);
    let entry = |(name, hard): (&String, &Value)| {
        format!("{name}: {}/{}", or(text(&quota["status"]["used"][name]), "0"), text(hard))
    };
    entries.into_iter().map(entry).collect::<Vec<_>>().join(", ")
}

pub(super) fn subjects(binding: &Value, kind: &str) -> String {
    let name = |subject: &Value| match kind {
        "ServiceAccount" => format!("{}/{}", text(&subject["namespace"]), text(&subject["name"])),
        _ => text(&subject["name"]),
    };
    list(&binding["subjects"])
        .iter()
        .filter(|own| own["kind"] == kind)
        .map(name)
        .collect::<Vec<_>>()
        .join(", ")
}

pub(super) fn first_seen(event: &Value, now: i64) -> String {
    let first = &event["firstTimestamp"];
    age(if first.is_null() { &event["eventTime"] } else { first }, now)
}

pub(super) fn event_source(event: &Value, _: i64) -> String {
    let either = |old: &str, new: &str| or(text(&event["source"][old]), &text(&event[new]));
    let component = either("component", "reportingComponent");
    let host = either("host", "reportingInstance");
    if host.is_empty() { component } else { format!("{component}, {host}") }
}

pub(super) fn event_count(event: &Value) -> Value {
    event.pointer("/series/count").or(event.get("count")).cloned().unwrap_or(1.into())
}

pub(super) fn revision_controller(revision: &Value, _: i64) -> String {
    let owner =
        list(&revision["metadata"]["ownerReferences"]).iter().find(|own| own["controller"] == true);
    owner.map_or(NONE.to_owned(), |owner| {
        let group =
            text(&owner["apiVersion"]).split_once('/').map(|(group, _)| format!(".{group}"));
        format!(
            "{}{}/{}",
            text(&owner["kind"]).to_lowercase(),
            group.unwrap_or_default(),
            text(&owner["name"])
        )
    })
}

/// Returns an IngressClass's parameters as `KIND.GROUP/NAME`.
pub(super) fn class_parameters(class: &Value, _: i64) -> String {
    qualified(&class["spec"]["parameters"], &[("", "kind"), (".", "apiGroup"), ("/", "name")])
}

/// Returns an IPAddress's parent as `RESOURCE.GROUP/NAMESPACE/NAME`.
pub(super) fn address_parent(address: &Value, _: i64) -> String {
    let parts = [("", "resource"), (".", "group"), ("/", "namespace"), ("/", "name")];
    qualified(&address["spec"]["parentRef"], &parts)
}

/// Joins the fields that a reference has. Each part is a separator and the field that follows it.
fn qualified(reference: &Value, parts: &[(&str, &str)]) -> String {
    let mut joined = String::new();
    for &(separator, field) in parts {
        if let Some(value) = reference.get(field) {
            joined.push_str(separator);
            joined.push_str(&text(value));
        }
    }
    or(joined, NONE)
}

pub(super) fn requested_duration(request: &Value, _: i64) -> String {
    request["spec"]["expirationSeconds"].as_i64().map_or(NONE.to_owned(), duration)
}

pub(super) fn request_condition(request: &Value, _: i64) -> String {
    let has = |kind: &str| !condition(request, kind).is_empty();
    let decision = ["Denied", "Approved"].into_iter().find(|kind| has(kind));

    let mut parts = vec![decision.unwrap_or("Pending")];
    if has("Failed") {
        parts.push("Failed");
    }
    if request["status"].get("certificate").is_some() {
        parts.push("Issued");
    }
    parts.join(",")
}

pub(super) fn availability(service: &Value, _: i64) -> String {
    let found =
        list(&service["status"]["conditions"]).iter().find(|own| own["type"] == "Available");
    match found {
        Some(own) if own["status"] != "True" && own["reason"].is_string() => {
            format!("{} ({})", text(&own["status"]), text(&own["reason"]))
        }
        _ => or(condition(service, "Available"), "Unknown"),
    }
}

pub(super) fn parameter_reference(binding: &Value, _: i64) -> String {
    let reference = &binding["spec"]["paramRef"];
    match reference.get("name") {
        Some(name) => format!("{}/{}", or(text(&reference["namespace"]), "*"), text(name)),
        None => or(super::cells::selector(&reference["selector"]), UNSET),
    }
}

pub(super) fn claim_state(claim: &Value, _: i64) -> String {
    let states = [
        ("/metadata/deletionTimestamp", "deleted"),
        ("/status/allocation", "allocated"),
        ("/status/reservedFor", "reserved"),
    ];
    let present = states.into_iter().filter(|(path, _)| !at(claim, path).is_null());
    or(join(present.map(|(_, state)| state.to_owned())), "pending")
}
