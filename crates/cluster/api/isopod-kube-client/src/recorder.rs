//! Events about objects, written in the background.

mod correlator;

use std::time::Instant;

use serde_json::{Value, json};
use tokio::sync::mpsc;

use self::correlator::{Correlator, Limit, Write};
use crate::{Client, Error, Object, Patch, Resource};

/// The most Events that wait to be written. Further ones are dropped.
const QUEUE_LENGTH: usize = 1000;

/// A source of Events. As in client-go, a repeated Event raises the count of the first, similar
/// Events are combined, and a flood about one object is cut off after 25.
#[derive(Clone)]
pub struct Recorder {
    sender: mpsc::Sender<Value>,
    source: Value,
}

impl Recorder {
    /// Starts a recorder for a component, such as `kubelet`. `host` may be empty.
    pub fn start(client: &Client, component: &str, host: &str) -> Self {
        Self::with_limit(client, component, host, Limit::Standard)
    }

    /// Like [`Self::start`], but neither combines similar Events nor limits their rate. It is for a
    /// component that has its own rate limit, and whose users read its newest Event as its state.
    pub fn start_unlimited(client: &Client, component: &str, host: &str) -> Self {
        Self::with_limit(client, component, host, Limit::None)
    }

    fn with_limit(client: &Client, component: &str, host: &str, limit: Limit) -> Self {
        let (sender, receiver) = mpsc::channel(QUEUE_LENGTH);
        tokio::spawn(write_all(client.clone(), receiver, Correlator::new(limit)));
        Self { sender, source: json!({"component": component, "host": host}) }
    }

    /// Returns a recorder for another component that shares this one's writer.
    #[must_use]
    pub fn for_component(&self, component: &str) -> Self {
        let mut other = self.clone();
        other.source["component"] = component.into();
        other
    }

    /// Records a Normal event. The object needs its `apiVersion` and `kind`.
    pub fn normal(&self, object: &Value, reason: &str, message: &str) {
        self.record(object, "", "Normal", reason, message);
    }

    /// Records a Warning event.
    pub fn warning(&self, object: &Value, reason: &str, message: &str) {
        self.record(object, "", "Warning", reason, message);
    }

    /// Records an event of any type about a part of an object, such as `spec.containers{web}`.
    pub fn record(
        &self,
        object: &Value,
        field_path: &str,
        kind: &str,
        reason: &str,
        message: &str,
    ) {
        let namespace = if object.namespace().is_empty() { "default" } else { object.namespace() };
        // The suffix must fit into a name's 253 characters, and follow a letter or a digit.
        let prefix = format!("{:.200}", object.name());
        let prefix = prefix.trim_end_matches(['.', '-']);
        let nanos = isopod_base::times::Timestamp::now().nanos();
        let now = crate::now();

        let event = json!({
            "apiVersion": "v1",
            "kind": "Event",
            "metadata": {"name": format!("{prefix}.{nanos:x}"), "namespace": namespace},
            "involvedObject": {
                "apiVersion": object["apiVersion"],
                "kind": object["kind"],
                "name": object.name(),
                "namespace": object.namespace(),
                "uid": object.uid(),
                "fieldPath": field_path,
            },
            "type": kind,
            "reason": reason,
            "message": message,
            "source": self.source,
            "reportingComponent": self.source["component"],
            "reportingInstance": self.source["host"],
            "count": 1,
            "firstTimestamp": now,
            "lastTimestamp": now,
        });
        if let Err(error) = self.sender.try_send(event) {
            tracing::debug!(%error, reason, object = object.name(), "dropping an event");
        }
    }
}

async fn write_all(
    client: Client,
    mut receiver: mpsc::Receiver<Value>,
    mut correlator: Correlator,
) {
    while let Some(event) = receiver.recv().await {
        let Some(write) = correlator.correlate(event, Instant::now()) else { continue };
        let (written, event) = match &write {
            Write::Create(event) => (create(&client, event).await, event),
            Write::Update(event) => (update(&client, event).await, event),
        };
        if let Err(error) = written {
            tracing::debug!(reason = event["reason"].text(), "cannot record an event: {error}");
        }
    }
}

async fn create(client: &Client, event: &Value) -> Result<(), Error> {
    client.create(&Resource::EVENTS, event).await.map(drop)
}

async fn update(client: &Client, event: &Value) -> Result<(), Error> {
    let patch = json!({
        "count": event["count"], "lastTimestamp": event["lastTimestamp"], "message": event["message"],
    });
    match client.patch(&Resource::EVENTS.path(&event.key()), Patch::Merge, &patch).await {
        // It has expired, or its creation failed.
        Err(error) if error.is_not_found() => create(client, event).await,
        patched => patched.map(drop),
    }
}
