//! Events of the swarm's objects, merged into the engine's own.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use http_body_util::BodyExt;
use isopod_base::times::Timestamp;
use isopod_docker_types::{EventActor, EventMessage};
use isopod_kube_client::{Change, Informer, Query, Resource};
use isopod_kube_types::{Meta, PartialObject};
use isopod_swarm_model::document::{DESCRIPTION, ID, NODE_STATUS, SPEC, UPDATE_STATUS};
use isopod_swarm_model::json::{read_object, view};
use isopod_swarm_model::spec::{Availability, NodeSpec, Pairs, Role, ServiceSpec};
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

/// The recent events, and the subscribers to new ones.
pub(crate) struct Events {
    recent: Mutex<VecDeque<Arc<EventMessage>>>,
    sender: broadcast::Sender<Arc<EventMessage>>,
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

        let mut attributes = Pairs::from([("name".to_owned(), name(kind, document))]);
        if let (Some(old), Some(new)) = (&old, &new) {
            for ((attribute, old), (_, new)) in facts(old).into_iter().zip(facts(new)) {
                if old != new {
                    attributes.extend(old.map(|old| (format!("{attribute}.old"), old)));
                    attributes.extend(new.map(|new| (format!("{attribute}.new"), new)));
                }
            }
        }

        let now = Timestamp::now();
        let event = Arc::new(EventMessage {
            kind: kind.name().to_owned(),
            action: action.to_owned(),
            actor: EventActor { id: ID.get(document).unwrap_or_default(), attributes },
            scope: "swarm".to_owned(),
            time: now.seconds(),
            time_nano: now.nanos() as i64,
            ..EventMessage::default()
        });

        let mut recent = lock(&self.recent);
        if recent.len() == BACKLOG {
            recent.pop_front();
        }
        recent.push_back(Arc::clone(&event));
        // This fails only if no client listens.
        self.sender.send(event).ok();
    }
}

/// Returns the name in a document's spec, or else a node's host name.
fn name(kind: Kind, document: &Value) -> String {
    let record = Record { kind, document: document.clone(), object: Value::Null };
    match (record.name(), DESCRIPTION.get(document)) {
        ("", Some(description)) => description.hostname,
        (name, _) => name.to_owned(),
    }
}

/// Returns the attributes that an update reports as `NAME.old` and `NAME.new`.
fn facts(document: &Value) -> [(&'static str, Option<String>); 6] {
    let service: ServiceSpec = view(SPEC.json(document));
    let node: NodeSpec = view(SPEC.json(document));
    let replicas = service.mode.replicated.and_then(|mode| mode.replicas);
    let update_state = UPDATE_STATUS.get(document).map(|status| view(&json!(status.state)));
    [
        ("replicas", replicas.map(|count| count.to_string())),
        ("image", service.task_template.container_spec.map(|container| container.image)),
        ("updatestate", update_state),
        ("availability", node.availability.map(Availability::name).map(str::to_owned)),
        ("role", node.role.map(Role::name).map(str::to_owned)),
        ("state", NODE_STATUS.get(document).map(|status| status.state)),
    ]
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
    let header: PartialObject = read_object(change.object());
    let is_record = header.kind != Resource::NODES.kind;
    let document = |object: &Arc<Value>| match is_record {
        true => Record::decode(kind, Value::clone(object)).ok().map(|record| record.document),
        false => Node::all(vec![Value::clone(object)], &[]).pop().map(|node| node.describe()),
    };
    let mut old = change.old.as_ref().and_then(document);
    let new = change.new.as_ref().and_then(document);

    // The first list reports every object as new.
    if old.is_none() && header.created().seconds() < began.seconds() {
        return;
    }
    // A node's record is first stored at its first update.
    if old.is_none() && kind == Kind::Node && is_record {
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
    let line = move |event: Arc<EventMessage>| {
        let time = Timestamp::from_nanos(event.time_nano.into());
        let is_due =
            since.is_none_or(|since| time >= since) && until.is_none_or(|until| time <= until);
        (is_due && matches(&filters, &event)).then(|| format!("{}\n", json!(event)).into())
    };
    let replays = since.is_some() || until.is_some() || call.parameter("since") == "0";
    let mut local = local.into_body();
    stream("application/json", |output| async move {
        // Sending fails once the client has gone, and its response then ends this future.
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

fn matches(filters: &Filters, event: &EventMessage) -> bool {
    let EventActor { id, attributes } = &event.actor;
    let is_named = |key: &&str| {
        let names = || [id].into_iter().chain(attributes.get("name"));
        filters.passes(key, |term| *key == event.kind && names().any(|name| name.starts_with(term)))
    };
    filters.equals("type", &event.kind)
        && filters.equals("scope", &event.scope)
        && filters.equals("event", &event.action)
        && filters.matches_labels("label", attributes)
        && OBJECT_FILTERS.iter().all(is_named)
}
