//! `events`: Events in the order in which they last happened.

use anyhow::{Context, Result, ensure};
use isopod_base::times::Timestamp;
use isopod_command::output::sanitize;
use isopod_command::{boolean, list, text};
use isopod_kube_client::{Object, Query, Resource};
use serde_json::Value;

use crate::printer::Printer;
use crate::session::{CONNECTION, Session, Target};
use crate::{Action, get, notice, say};

pub(crate) static EVENTS: Action = Action {
    names: &["events"],
    summary: "List Events, the newest last",
    flags: &[
        CONNECTION,
        &[
            boolean("all-namespaces", 'A', "Cover all namespaces"),
            text("for", ' ', "Only Events about this object: TYPE/NAME"),
            boolean("no-headers", ' ', "Leave out the table's header"),
            text("output", 'o', "Format: name, json, yaml or jsonpath=TEMPLATE"),
            list("types", ' ', "Only Events of these types: Normal, Warning"),
            boolean("watch", 'w', "Go on printing new Events"),
        ],
    ],
    run: |(), flags| crate::run(flags, events),
    ..Action::DEFAULT
};

async fn events(session: Session) -> Result<()> {
    let flags = &session.flags;
    let printer = Printer::from_flags(flags)?;
    let types = Vec::from_iter(flags.list("types").iter().flat_map(|types| types.split(',')));
    for name in &types {
        let is_known = ["normal", "warning"].contains(&name.to_lowercase().as_str());
        ensure!(is_known, "valid --types are Normal or Warning");
    }
    let is_wanted = |event: &Value| {
        types.is_empty() || types.iter().any(|it| it.eq_ignore_ascii_case(event["type"].text()))
    };
    let print = |events: Vec<Value>, is_first: bool| match &printer {
        None => {
            say(table(&events, flags.on("all-namespaces"), is_first && !flags.on("no-headers")))
        }
        Some(printer) => {
            let target = |event: &Value| Target { resource: Resource::EVENTS, key: event.key() };
            printer.print(events.into_iter().map(|it| (target(&it), it)).collect(), !is_first)
        }
    };

    let query = query(&session)?;
    let (mut events, version) = session.client.list_with_version(&Resource::EVENTS, &query).await?;
    events.retain(is_wanted);
    events.sort_by_key(last_seen);
    match query.namespace.as_str() {
        _ if !events.is_empty() || flags.on("watch") => print(events, true)?,
        "" => notice("No events found."),
        namespace => notice(format!("No events found in {namespace} namespace.")),
    }

    if flags.on("watch") {
        let mut watch = session.client.watch(&Resource::EVENTS, &query, &version).await?;
        while let Some(change) = watch.next().await? {
            if !change.is_deleted && is_wanted(&change.object) {
                print(vec![change.object], false)?;
            }
        }
    }
    Ok(())
}

fn query(session: &Session) -> Result<Query> {
    let mut query = session.query();
    if let Some(object) = session.flags.get("for") {
        let (kind, name) = object.split_once('/').context("--for must be in resource/name form")?;
        let kind = &session.resource(kind)?.kind;
        query.fields = format!("involvedObject.kind={kind},involvedObject.name={name}");
    }
    Ok(query)
}

fn first_seen(event: &Value) -> Option<i64> {
    event["eventTime"].seconds().or(event["firstTimestamp"].seconds())
}

fn last_seen(event: &Value) -> Option<i64> {
    let repeated = event["series"]["lastObservedTime"].seconds();
    repeated.or(event["lastTimestamp"].seconds()).or(first_seen(event))
}

fn age(time: Option<i64>) -> String {
    match time.map(|time| (Timestamp::now().seconds() - time).max(0)) {
        None => "<unknown>".to_owned(),
        Some(seconds @ ..120) => format!("{seconds}s"),
        Some(seconds @ ..10_800) => format!("{}m", seconds / 60),
        Some(seconds @ ..172_800) => format!("{}h", seconds / 3600),
        Some(seconds) => format!("{}d", seconds / 86_400),
    }
}

fn table(events: &[Value], shows_namespace: bool, has_header: bool) -> String {
    let line = |cells: [&str; 6]| {
        let cells = cells.map(|cell| sanitize(&cell.trim().replace(['\n', '\t'], " ")).to_string());
        cells[usize::from(!shows_namespace)..].join("\t")
    };
    let header = ["NAMESPACE", "LAST SEEN", "TYPE", "REASON", "OBJECT", "MESSAGE"];
    let mut lines = Vec::from_iter(has_header.then(|| line(header)));
    for event in events {
        let mut seen = age(last_seen(event));
        let count = event["series"]["count"].int().max(event["count"].int());
        if count > 1 {
            seen += &format!(" (x{count} over {})", age(first_seen(event)));
        }
        let object = &event["involvedObject"];
        let object = format!("{}/{}", object["kind"].text(), object["name"].text());
        let [kind, reason, message] = ["type", "reason", "message"].map(|it| event[it].text());
        lines.push(line([event.namespace(), &seen, kind, reason, &object, message]));
    }
    get::table(&lines)
}
