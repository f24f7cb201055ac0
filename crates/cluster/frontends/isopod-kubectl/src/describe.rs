//! `describe`: an object as an outline, with its Events.

use std::fmt::Write;

use anyhow::Result;
use isopod_base::times::Timestamp;
use isopod_command::Operands;
use isopod_command::output::{align_from, sanitize};
use isopod_kube_client::{Object, Query, Resource};
use isopod_kube_schema::Quantity;
use serde_json::Value;

use crate::apply::LAST_APPLIED;
use crate::session::{CONNECTION, SELECTION, Session};
use crate::{Action, get, manifests, say};
use isopod_kube_kinds::json_path::{Path, display};

pub(crate) static DESCRIBE: Action = Action {
    names: &["describe"],
    usage: "TYPE [NAME...]\nTYPE/NAME...",
    summary: "Show objects with their Events",
    flags: &[CONNECTION, SELECTION, manifests::FILES],
    operands: Operands::AtLeast(0),
    run: |(), flags| crate::run(flags, describe),
    ..Action::DEFAULT
};

/// Fields whose keys are the user's, and are printed as `KEY=VALUE`.
const MAPS: [&str; 5] = ["labels", "annotations", "matchLabels", "nodeSelector", "selector"];

/// Titles with the paths of their values. Other kinds show all of their fields.
fn layout(kind: &str) -> &'static [(&'static str, &'static str)] {
    match kind {
        "Pod" => &[
            ("Node", "spec.nodeName"),
            ("Service Account", "spec.serviceAccountName"),
            ("Start Time", "status.startTime"),
            ("Status", "status.phase"),
            ("Reason", "status.reason"),
            ("Message", "status.message"),
            ("IP", "status.podIP"),
            ("QoS Class", "status.qosClass"),
            ("Init Containers", "spec.initContainers"),
            ("Containers", "spec.containers"),
            ("Conditions", "status.conditions"),
            ("Volumes", "spec.volumes"),
            ("Node-Selectors", "spec.nodeSelector"),
            ("Tolerations", "spec.tolerations"),
        ],
        "Node" => &[
            ("Taints", "spec.taints"),
            ("Unschedulable", "spec.unschedulable"),
            ("Conditions", "status.conditions"),
            ("Addresses", "status.addresses"),
            ("Capacity", "status.capacity"),
            ("Allocatable", "status.allocatable"),
            ("System Info", "status.nodeInfo"),
            ("PodCIDRs", "spec.podCIDRs"),
        ],
        _ => &[],
    }
}

async fn describe(session: Session) -> Result<()> {
    let objects = session.objects().await?;
    if objects.is_empty() {
        get::report_none(&session, true);
    }
    for (index, (_, mut object)) in objects.into_iter().enumerate() {
        prepare(&mut object);
        let text = outline(&object)?
            + &related(&session, &object).await
            + &events(&session, &object).await;
        say(format!("{}{}", if index > 0 { "\n\n" } else { "" }, text.trim_end()))?;
    }
    Ok(())
}

/// Hides a Secret's values, and puts the state of a pod's containers beside their specs.
fn prepare(object: &mut Value) {
    // The annotation repeats the manifest, and so a Secret's values.
    object
        .pointer_mut("/metadata/annotations")
        .and_then(Value::as_object_mut)
        .map(|it| it.remove(LAST_APPLIED));
    if object["kind"] == "Secret" {
        for value in object["data"].as_object_mut().into_iter().flat_map(|data| data.values_mut()) {
            *value = format!("{} bytes", value.text().trim_end_matches('=').len() * 3 / 4).into();
        }
    }
    for (specs, statuses) in
        [("containers", "containerStatuses"), ("initContainers", "initContainerStatuses")]
    {
        let statuses = object["status"][statuses].items().to_vec();
        let specs = object.pointer_mut(&format!("/spec/{specs}")).and_then(Value::as_array_mut);
        for spec in specs.into_iter().flatten() {
            let Some(status) = statuses.iter().find(|it| it["name"] == spec["name"]) else {
                continue;
            };
            for field in ["state", "lastState", "ready", "restartCount"] {
                spec[field] = status[field].clone();
            }
        }
    }
}

fn outline(object: &Value) -> Result<String> {
    let (mut text, metadata) = (String::new(), &object["metadata"]);
    let owner =
        object.controller().map(|it| format!("{}/{}", it["kind"].text(), it["name"].text()));
    field(&mut text, 0, "Name", &metadata["name"]);
    field(&mut text, 0, "Namespace", &metadata["namespace"]);
    pairs(&mut text, 0, "Labels", &metadata["labels"]);
    pairs(&mut text, 0, "Annotations", &metadata["annotations"]);
    field(&mut text, 0, "Created", &metadata["creationTimestamp"]);
    field(&mut text, 0, "Terminating Since", &metadata["deletionTimestamp"]);
    field(&mut text, 0, "Finalizers", &metadata["finalizers"]);
    field(&mut text, 0, "Controlled By", &owner.into());
    let layout = layout(object["kind"].text());
    for (title, path) in layout {
        field(
            &mut text,
            0,
            title,
            Path::parse(path)?.select(object).first().unwrap_or(&&Value::Null),
        );
    }
    let is_shown =
        |name: &str| layout.is_empty() && !["apiVersion", "kind", "metadata"].contains(&name);
    for (name, value) in object.as_object().into_iter().flatten().filter(|(name, _)| is_shown(name))
    {
        member(&mut text, 0, name, value);
    }
    Ok(align_from(&text, 0))
}

/// Turns `podIP` into `Pod IP`. Names of resources and files stay as they are.
fn title(name: &str) -> String {
    if !name.chars().all(|it| it.is_ascii_alphanumeric()) {
        return name.to_owned();
    }
    let (mut title, mut previous) = (String::new(), None::<char>);
    for character in name.chars() {
        title.extend(
            (character.is_uppercase() && previous.is_some_and(char::is_lowercase)).then_some(' '),
        );
        title.push(if previous.is_none() { character.to_ascii_uppercase() } else { character });
        previous = Some(character);
    }
    title
}

fn cell(value: &Value) -> String {
    sanitize(&display(value).replace(['\t', '\n'], " "))
}

fn member(text: &mut String, depth: usize, name: &str, value: &Value) {
    let entries = value.as_object().filter(|it| it.values().all(Value::is_string));
    match entries {
        Some(_) if MAPS.contains(&name) => pairs(text, depth, &title(name), value),
        Some(entries) if name == "data" => {
            writeln!(text, "{:depth$}Data:", "").ok();
            entries.iter().for_each(|(key, value)| field(text, depth + 2, key, value));
        }
        _ => field(text, depth, &title(name), value),
    }
}

fn pairs(text: &mut String, depth: usize, title: &str, map: &Value) {
    let entries = map.as_object().into_iter().flatten();
    let lines =
        Vec::from_iter(entries.map(|(key, value)| format!("{}={}", sanitize(key), cell(value))));
    let lines = if lines.is_empty() { "<none>".to_owned() } else { lines.join("\n\t") };
    writeln!(text, "{:depth$}{title}:\t{lines}", "").ok();
}

fn field(text: &mut String, depth: usize, title: &str, value: &Value) {
    let heading = format!("{:depth$}{}:", "", sanitize(title));
    let is_flat = |it: &Value| {
        it.as_object().is_some_and(|it| it.values().all(|it| !it.is_object() && !it.is_array()))
    };
    let line = match value {
        Value::Null => return,
        Value::Object(members) if members.is_empty() => return,
        Value::String(lines) if lines.contains('\n') => lines
            .lines()
            .fold(heading, |all, line| format!("{all}\n{:depth$}  {}", "", cell(&line.into()))),
        Value::Object(members) => {
            writeln!(text, "{heading}").ok();
            return members.iter().for_each(|(name, value)| member(text, depth + 2, name, value));
        }
        Value::Array(rows) if !rows.is_empty() && rows.iter().all(is_flat) => rows_table(rows)
            .lines()
            .fold(heading, |all, line| format!("{all}\n{:depth$}  {line}", "")),
        Value::Array(items) if items.iter().any(Value::is_object) => {
            writeln!(text, "{heading}").ok();
            for (index, mut item) in items.iter().cloned().enumerate() {
                let name = item.as_object_mut().and_then(|it| it.remove("name"));
                field(
                    text,
                    depth + 2,
                    &name.map_or((index + 1).to_string(), |it| cell(&it)),
                    &item,
                );
            }
            return;
        }
        Value::Array(items) => {
            format!("{heading}\t{}", Vec::from_iter(items.iter().map(cell)).join(" "))
        }
        scalar => format!("{heading}\t{}", cell(scalar)),
    };
    writeln!(text, "{line}").ok();
}

/// Prints objects without nested values as a table, with their identifying column first.
fn rows_table(rows: &[Value]) -> String {
    let is_noise = |name: &str| {
        ["lastProbeTime", "lastHeartbeatTime", "lastUpdateTime", "observedGeneration"]
            .contains(&name)
    };
    let names = rows
        .iter()
        .filter_map(Value::as_object)
        .flat_map(|row| row.keys())
        .filter(|it| !is_noise(it));
    let mut columns = Vec::from_iter(std::collections::BTreeSet::from_iter(names));
    columns.sort_by_key(|name| {
        (!["name", "type", "key"].contains(&name.as_str()), *name != "status", *name == "message")
    });
    let line = |row: &Value| {
        Vec::from_iter(
            columns.iter().map(|it| if row[it].is_null() { String::new() } else { cell(&row[it]) }),
        )
        .join("\t")
    };
    let header = Vec::from_iter(columns.iter().map(|name| sanitize(&title(name)))).join("\t");
    get::table(&Vec::from_iter([header].into_iter().chain(rows.iter().map(line))))
}

/// Returns a node's pods or a Service's endpoints, as far as the user may read them.
async fn related(session: &Session, object: &Value) -> String {
    let list =
        async |resource, query| session.client.list(resource, &query).await.unwrap_or_default();
    match object["kind"].text() {
        "Service" => {
            let labels = format!("kubernetes.io/service-name={}", object.name());
            let slices = list(
                &Resource::ENDPOINT_SLICES,
                Query { labels, ..Query::in_namespace(object.namespace()) },
            )
            .await;
            let ready = slices
                .iter()
                .flat_map(|it| it["endpoints"].items())
                .filter(|it| it["conditions"]["ready"] != false);
            let addresses = Vec::from_iter(ready.map(|it| cell(&it["addresses"][0])));
            format!(
                "Endpoints:  {}\n",
                if addresses.is_empty() { "<none>".into() } else { addresses.join(",") }
            )
        }
        "Node" => {
            let fields = format!(
                "spec.nodeName={},status.phase!=Succeeded,status.phase!=Failed",
                object.name()
            );
            let pods = list(&Resource::PODS, Query::with_fields(fields)).await;
            let requests = |pod: &Value| {
                ["cpu", "memory"].map(|name| -> i128 {
                    let amounts = pod["spec"]["containers"]
                        .items()
                        .iter()
                        .map(|it| it["resources"]["requests"][name].text());
                    amounts.map(|it| it.parse::<Quantity>().unwrap_or_default().millis()).sum()
                })
            };
            let row = |name: String, [cpu, memory]: [i128; 2]| {
                format!("  {name}\t{cpu}m\t{}Mi", memory / (1000 << 20))
            };
            let total =
                pods.iter().map(requests).fold([0, 0], |sum, it| [sum[0] + it[0], sum[1] + it[1]]);
            let mut lines = vec!["  Name\tCPU Requests\tMemory Requests".to_owned()];
            lines.extend(pods.iter().map(|pod| row(pod.key().to_string(), requests(pod))));
            lines.push(row("(total)".into(), total));
            format!("Non-terminated Pods:\n{}\n", get::table(&lines))
        }
        _ => String::new(),
    }
}

async fn events(session: &Session, object: &Value) -> String {
    let about = Query::with_fields(format!("involvedObject.uid={}", object.uid()));
    let query = Query { namespace: object.namespace().into(), ..about };
    let mut events = session.client.list(&Resource::EVENTS, &query).await.unwrap_or_default();
    events.sort_by_key(Object::revision);
    let row = |event: &Value| {
        let time =
            event.get("lastTimestamp").filter(|it| it.is_string()).unwrap_or(&event["eventTime"]);
        let age = isopod_kube_kinds::age(time, Timestamp::now().seconds());
        let [kind, reason, source, message] = ["type", "reason", "reportingComponent", "message"]
            .map(|it| cell(&event[it].text().into()));
        format!("  {kind}\t{reason}\t{age}\t{source}\t{message}")
    };
    let lines = Vec::from_iter(
        ["  Type\tReason\tAge\tFrom\tMessage".into()].into_iter().chain(events.iter().map(row)),
    );
    if events.is_empty() {
        "Events:  <none>".into()
    } else {
        format!("Events:\n{}", get::table(&lines))
    }
}
