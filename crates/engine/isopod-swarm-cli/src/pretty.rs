//! The summaries of `inspect --pretty`.

use std::fmt::Write;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use isopod_base::units::{binary_size, go_duration};
use isopod_command::output::{align, sanitize};
use serde_json::Value;

use crate::api::Json;

/// The lines of a summary: a label and the dotted path of its value. Unset values are left out,
/// and so is a heading, which has no path, if nothing follows it.
type Layout = &'static [(&'static str, &'static str)];

const NODE: Layout = &[
    ("ID", "ID"),
    ("Labels", "Spec.Labels"),
    ("Hostname", "Description.Hostname"),
    ("Joined at", "CreatedAt"),
    ("Status", ""),
    (" State", "Status.State"),
    (" Message", "Status.Message"),
    (" Availability", "Spec.Availability"),
    (" Address", "Status.Addr"),
    ("Manager Status", ""),
    (" Address", "ManagerStatus.Addr"),
    (" Raft Status", "ManagerStatus.Reachability"),
    (" Leader", "ManagerStatus.Leader"),
    ("Platform", ""),
    (" Operating System", "Description.Platform.OS"),
    (" Architecture", "Description.Platform.Architecture"),
    ("Resources", ""),
    (" CPUs", "Description.Resources.NanoCPUs"),
    (" Memory", "Description.Resources.MemoryBytes"),
    ("Engine Version", "Description.Engine.EngineVersion"),
];

const SERVICE: Layout = &[
    ("ID", "ID"),
    ("Name", "Spec.Name"),
    ("Labels", "Spec.Labels"),
    ("Service Mode", "Spec.Mode"),
    (" Replicas", "Spec.Mode.Replicated.Replicas"),
    ("UpdateStatus", ""),
    (" State", "UpdateStatus.State"),
    (" Message", "UpdateStatus.Message"),
    ("Placement", ""),
    (" Constraints", "Spec.TaskTemplate.Placement.Constraints"),
    (" Max Replicas Per Node", "Spec.TaskTemplate.Placement.MaxReplicas"),
    ("UpdateConfig", "Spec.UpdateConfig"),
    ("RollbackConfig", "Spec.RollbackConfig"),
    ("ContainerSpec", ""),
    (" Image", "Spec.TaskTemplate.ContainerSpec.Image"),
    (" Command", "Spec.TaskTemplate.ContainerSpec.Command"),
    (" Args", "Spec.TaskTemplate.ContainerSpec.Args"),
    (" Env", "Spec.TaskTemplate.ContainerSpec.Env"),
    (" Dir", "Spec.TaskTemplate.ContainerSpec.Dir"),
    (" User", "Spec.TaskTemplate.ContainerSpec.User"),
    ("Mounts", "Spec.TaskTemplate.ContainerSpec.Mounts"),
    ("Configs", "Spec.TaskTemplate.ContainerSpec.Configs"),
    ("Secrets", "Spec.TaskTemplate.ContainerSpec.Secrets"),
    ("Healthcheck", "Spec.TaskTemplate.ContainerSpec.Healthcheck"),
    ("Resources", "Spec.TaskTemplate.Resources"),
    ("Networks", "Spec.TaskTemplate.Networks"),
    ("Endpoint Mode", "Spec.EndpointSpec.Mode"),
    ("Ports", "Endpoint.Ports"),
];

const FILE: Layout = &[
    ("ID", "ID"),
    ("Name", "Spec.Name"),
    ("Labels", "Spec.Labels"),
    ("Driver", "Spec.Driver.Name"),
    ("Created at", "CreatedAt"),
    ("Updated at", "UpdatedAt"),
];

/// Capitalizes the first letter.
pub(crate) fn title(word: &str) -> String {
    let mut characters = word.chars();
    characters.next().into_iter().flat_map(char::to_uppercase).chain(characters).collect()
}

pub(crate) fn node(node: &Value) -> String {
    render(NODE, node)
}

pub(crate) fn service(service: &Value) -> String {
    let mut service = service.clone();
    let mode = service["Spec"]["Mode"].take();
    let name = mode.as_object().and_then(|modes| modes.keys().next().cloned()).unwrap_or_default();
    let (head, tail) = SERVICE.split_at(4);
    service["Spec"]["Mode"] = name.into();
    let head = lines(head, &service);
    service["Spec"]["Mode"] = mode;
    format!("\n{}", align(&(head + &lines(tail, &service))))
}

/// Describes a secret or a config, with the content if the engine shows it.
pub(crate) fn file(object: &Value) -> String {
    let content = STANDARD.decode(object["Spec"]["Data"].text()).unwrap_or_default();
    let data = format!("Data:\n{}\n", String::from_utf8_lossy(&content));
    render(FILE, object) + if content.is_empty() { "" } else { &data }
}

fn render(layout: Layout, object: &Value) -> String {
    align(&lines(layout, object))
}

fn lines(layout: Layout, object: &Value) -> String {
    let mut text = String::new();
    let mut heading = None;
    for (label, path) in layout {
        if !label.starts_with(' ') {
            heading = path.is_empty().then_some(label);
        }
        let value = path.split('.').fold(object, |value, name| &value[name]);
        let line = entry(label, path.rsplit('.').next().unwrap_or_default(), value);
        if let Some(heading) = heading.take_if(|_| !line.is_empty()) {
            writeln!(text, "{heading}:\t").expect("a string takes any text");
        }
        text += &line;
    }
    text
}

fn entry(label: &str, field: &str, value: &Value) -> String {
    let indent = " ".repeat(label.len() - label.trim_start().len() + 1);
    let members = |object: &Value| -> String {
        let fields = object.as_object().into_iter().flatten();
        fields.map(|(name, value)| entry(&format!("{indent}{name}"), name, value)).collect()
    };
    let below = match value {
        Value::Object(_) => members(value),
        Value::Array(items) if items.iter().any(Value::is_object) => {
            items.iter().map(members).collect()
        }
        _ => {
            let text = sanitize(&scalar(field, value).replace(['\t', '\n'], " "));
            return if value.is_null() { String::new() } else { format!("{label}:\t{text}\n") };
        }
    };
    if below.is_empty() { below } else { format!("{label}:\t\n{below}") }
}

fn scalar(field: &str, value: &Value) -> String {
    match (field, value) {
        ("NanoCPUs", _) => (value.int() as f64 / 1e9).to_string(),
        ("MemoryBytes", _) => binary_size(value.int().unsigned_abs()),
        (
            "Delay" | "Monitor" | "Interval" | "Timeout" | "StartPeriod" | "StartInterval",
            Value::Number(_),
        ) => go_duration(Duration::from_nanos(value.int().unsigned_abs())),
        ("State" | "Availability" | "Reachability", Value::String(text)) => title(text),
        (_, Value::String(text)) => text.clone(),
        (_, Value::Array(items)) => Vec::from_iter(items.iter().map(Json::text)).join(" "),
        (_, Value::Bool(is_on)) => if *is_on { "Yes" } else { "No" }.to_owned(),
        _ => value.to_string(),
    }
}
