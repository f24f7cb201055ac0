//! Events about objects, written in the background.

use std::collections::HashMap;

use serde_json::{Value, json};
use tokio::sync::mpsc;

use crate::{Client, Error, Key, Object, Patch, Resource};

/// Events beyond this many unwritten ones are dropped.
const QUEUE_LENGTH: usize = 1000;
/// The number of distinct events whose repeats are counted in place.
const REMEMBERED_MAX: usize = 4096;

/// A source of Events. A repeated Event raises the count of the first.
#[derive(Clone)]
pub struct Recorder {
    sender: mpsc::Sender<Value>,
    source: Value,
}

impl Recorder {
    /// Starts a recorder for a component, such as `kubelet`. `host` may be empty.
    pub fn start(client: &Client, component: &str, host: &str) -> Self {
        let (sender, receiver) = mpsc::channel(QUEUE_LENGTH);
        tokio::spawn(write_all(client.clone(), receiver));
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
        let namespace = Some(object.namespace()).filter(|namespace| !namespace.is_empty());
        let name = format!("{:.200}", object.name());
        let name = name.trim_end_matches(['.', '-']);
        let (nanos, now) = (isopod_base::times::Timestamp::now().nanos(), crate::now());
        let event = json!({
            "apiVersion": "v1", "kind": "Event",
            "metadata": {"name": format!("{name}.{nanos:x}"), "namespace": namespace.unwrap_or("default")},
            "involvedObject": {"apiVersion": object["apiVersion"], "kind": object["kind"], "name": object.name(),
                "namespace": object.namespace(), "uid": object.uid(), "fieldPath": field_path},
            "type": kind, "reason": reason, "message": message, "source": self.source,
            "reportingComponent": self.source["component"], "reportingInstance": self.source["host"],
            "count": 1, "firstTimestamp": now, "lastTimestamp": now,
        });
        if let Err(error) = self.sender.try_send(event) {
            tracing::debug!(%error, reason, object = object.name(), "dropping an event");
        }
    }
}

async fn write_all(client: Client, mut receiver: mpsc::Receiver<Value>) {
    let mut written = HashMap::new();
    while let Some(event) = receiver.recv().await {
        if written.len() >= REMEMBERED_MAX {
            written.clear();
        }
        if let Err(error) = write(&client, &mut written, &event).await {
            tracing::debug!(reason = event["reason"].text(), "cannot record an event: {error}");
        }
    }
}

async fn write(
    client: &Client,
    written: &mut HashMap<String, (Key, i64)>,
    event: &Value,
) -> Result<(), Error> {
    let identity = format!("{} {} {}", event["involvedObject"], event["reason"], event["message"]);
    if let Some((key, count)) = written.get_mut(&identity) {
        *count += 1;
        let patch = json!({"count": count, "lastTimestamp": event["lastTimestamp"]});
        match client.patch(&Resource::EVENTS.path(key), Patch::Merge, &patch).await {
            Err(error) if error.is_not_found() => {}
            patched => return patched.map(drop),
        }
    }
    client.create(&Resource::EVENTS, event).await?;
    written.insert(identity, (event.key(), 1));
    Ok(())
}
