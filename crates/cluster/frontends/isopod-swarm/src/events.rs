//! Events of the swarm's objects, merged into the engine's own.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use http_body_util::BodyExt;
use isopod_base::times::Timestamp;
use isopod_kube_client::{Change, Informer, Object, Query, Resource};
use isopod_swarm_model::{Filters, Kind, Node, Record, Result};
use serde_json::{Value, json};
use tokio::sync::broadcast;

use crate::daemon::{Daemon, Session};
use crate::http::{Call, Response, stream};
use crate::{engine, lock, store};

/// The number of events that `since` can return.
const BACKLOG: usize = 1000;
const FILTERS: [&str; 14] = [
    "config",
    "container",
    "daemon",
    "event",
    "image",
    "label",
    "network",
    "node",
    "plugin",
    "scope",
    "secret",
    "service",
    "type",
    "volume",
];
const OBJECT_FILTERS: [&str; 10] = [
    "config",
    "container",
    "daemon",
    "image",
    "network",
    "node",
    "plugin",
    "secret",
    "service",
    "volume",
];
/// The attributes that an update reports as `NAME.old` and `NAME.new`, with their fields.
const CHANGES: [(&str, &str); 6] = [
    ("replicas", "/Spec/Mode/Replicated/Replicas"),
    ("image", "/Spec/TaskTemplate/ContainerSpec/Image"),
    ("updatestate", "/UpdateStatus/State"),
    ("availability", "/Spec/Availability"),
    ("role", "/Spec/Role"),
    ("state", "/Status/State"),
];

/// The recent events, and the subscribers to new ones.
pub(crate) struct Events {
    recent: Mutex<VecDeque<Arc<Value>>>,
    sender: broadcast::Sender<Arc<Value>>,
}

impl Default for Events {
    fn default() -> Self {
        Self { recent: Mutex::default(), sender: broadcast::Sender::new(BACKLOG) }
    }
}

impl Events {
    /// Reports the change between two documents of an object.
    fn publish(&self, kind: Kind, old: Option<Value>, new: Option<Value>) {
        let (action, document) = match (&old, &new) {
            (None, Some(document)) => ("create", document),
            (Some(document), None) => ("remove", document),
            (_, Some(document)) if old != new => ("update", document),
            _ => return,
        };
        let name = document["Spec"].get("Name").unwrap_or(&document["Description"]["Hostname"]);
        let mut attributes = json!({"name": name.text()});
        for (attribute, field) in CHANGES.into_iter().filter(|_| action == "update") {
            let sides = [&old, &new].map(|side| side.as_ref().and_then(|it| it.pointer(field)));
            for (side, value) in
                ["old", "new"].into_iter().zip(sides).filter(|_| sides[0] != sides[1])
            {
                if let Some(value) = value {
                    attributes[format!("{attribute}.{side}")] =
                        value.to_string().trim_matches('"').into();
                }
            }
        }
        let now = Timestamp::now();
        let event = Arc::new(json!({
            "Type": kind.name(), "Action": action, "Actor": {"ID": document["ID"], "Attributes": attributes},
            "scope": "swarm", "time": now.seconds(), "timeNano": now.nanos() as i64,
        }));
        let mut recent = lock(&self.recent);
        if recent.len() == BACKLOG {
            recent.pop_front();
        }
        recent.push_back(Arc::clone(&event));
        self.sender.send(event).ok();
    }
}

/// Turns the changes of the swarm's objects into events.
pub(crate) async fn collect(daemon: Arc<Daemon>, session: Arc<Session>) {
    let began = Timestamp::now();
    let client = session.store().await.client;
    let kinds = [Kind::Service, Kind::Network, Kind::Secret, Kind::Config, Kind::Node];
    let records = kinds.map(|kind| (kind, store::resource(kind), store::of_kind(kind)));
    let mut informers = Vec::new();
    for (kind, resource, query) in
        records.into_iter().chain([(Kind::Node, Resource::NODES, Query::default())])
    {
        let informer = Informer::start(&client, &resource, query);
        let daemon = Arc::clone(&daemon);
        informer.on_change(move |change| report(&daemon.events, kind, change, began));
        informers.push(informer);
    }
    std::future::pending().await
}

fn report(events: &Events, kind: Kind, change: &Change, began: Timestamp) {
    let document = |object: &Arc<Value>| match object["kind"].text() {
        "Node" => Node::all(vec![Value::clone(object)], &[]).pop().map(|node| node.describe()),
        _ => Record::decode(kind, Value::clone(object)).ok().map(|record| record.document),
    };
    let mut old = change.old.as_ref().and_then(document);
    let new = change.new.as_ref().and_then(document);
    let created = change.object()["metadata"]["creationTimestamp"].seconds().unwrap_or(0);
    if old.is_none() && created < began.seconds() {
        return;
    }
    // A node's record is first stored at its first update.
    if old.is_none() && kind == Kind::Node && change.object()["kind"] != "Node" {
        old = Some(json!({}));
    }
    events.publish(kind, old, new);
}

/// `GET /events`
pub(crate) async fn serve(call: &Call) -> Result<Response> {
    let filters = call.filters(&FILTERS)?;
    let since = call.time("since")?;
    let until = call.time("until")?;
    let (past, mut coming) = {
        let recent = lock(&call.daemon.events.recent);
        (recent.clone(), call.daemon.events.sender.subscribe())
    };
    let local = engine::forward(call).await?;
    if !local.status().is_success() {
        return Ok(local);
    }
    let line = move |event: Arc<Value>| {
        let time = Timestamp::from_nanos(event["timeNano"].int().into());
        let is_due =
            since.is_none_or(|since| time >= since) && until.is_none_or(|until| time <= until);
        (is_due && matches(&filters, &event)).then(|| format!("{event}\n").into())
    };
    let replays = since.is_some() || until.is_some() || call.parameter("since") == "0";
    let mut local = local.into_body();
    stream("application/json", |output| async move {
        for line in past.into_iter().filter(|_| replays).filter_map(&line) {
            output.send(line).await.ok();
        }
        // The engine's pieces need not end with a line, and ours must go between whole ones.
        let mut is_between_lines = true;
        loop {
            let piece = tokio::select! {
                Ok(event) = coming.recv(), if is_between_lines => line(event),
                frame = local.frame() => match frame {
                    Some(Ok(frame)) => frame.into_data().ok(),
                    _ => return,
                },
            };
            if let Some(piece) = piece.filter(|piece: &bytes::Bytes| !piece.is_empty()) {
                is_between_lines = piece.ends_with(b"\n");
                output.send(piece).await.ok();
            }
        }
    })
}

fn matches(filters: &Filters, event: &Value) -> bool {
    let kind = event["Type"].text();
    let actor = &event["Actor"];
    let is_named = |key: &&str| {
        let names = [actor["ID"].text(), actor["Attributes"]["name"].text()];
        filters.passes(key, |term| *key == kind && names.iter().any(|name| name.starts_with(term)))
    };
    filters.equals("type", kind)
        && filters.equals("scope", "swarm")
        && filters.equals("event", event["Action"].text())
        && filters.has_labels("label", &actor["Attributes"])
        && OBJECT_FILTERS.iter().all(is_named)
}
