//! A member of the swarm: a Kubernetes Node, and the spec that managers have given it.

use std::net::{IpAddr, SocketAddr};

use isopod_base::times::Timestamp;
use isopod_kube_schema::{Object, Quantity};
use isopod_kube_workload::{MANAGER_LABEL, label_value};
use serde_json::{Map, Value, json};

use crate::labels::{ATTRIBUTE_PREFIX, AVAILABILITY, ENGINE_PREFIX, HOSTNAME, PORT};
use crate::placement::{attribute_label, attribute_value};
use crate::{Kind, Record, derive_id};

const REMOVED: &str = "Removed";

/// A member of the swarm.
#[derive(Debug, Clone)]
pub struct Node {
    /// The Kubernetes Node.
    pub object: Value,
    /// Its spec. The record is not stored until the first update.
    pub record: Record,
}

/// Returns the ID of the node with this Kubernetes name. A node cannot claim another's.
pub fn node_id(name: &str) -> String {
    derive_id(format!("node/{name}").as_bytes())
}

/// Returns the labels, as `KEY=VALUE`, with which a member registers its Node.
pub fn own_labels(hostname: &str, availability: &str, port: u16, engine: &[Value]) -> Vec<String> {
    let mut labels = vec![
        format!("{HOSTNAME}={}", label_value(hostname)),
        format!("{AVAILABILITY}={availability}"),
        format!("{PORT}={port}"),
    ];
    for (key, value) in engine.iter().filter_map(|label| label.text().split_once('=')) {
        labels.push(format!("{ENGINE_PREFIX}{}={}", label_value(key), attribute_value(value)));
    }
    labels
}

impl Node {
    /// Pairs the Nodes that are members with their records.
    pub fn all(objects: Vec<Value>, records: &[Record]) -> Vec<Self> {
        let members = objects.into_iter().filter(|object| object.label(HOSTNAME).is_some());
        let pair = |object: Value| {
            let id = node_id(object.name());
            let stored = records.iter().find(|record| record.id() == id).cloned();
            let record = stored.unwrap_or_else(|| {
                let spec = json!({
                    "Labels": {},
                    "Role": if object.label(MANAGER_LABEL).is_some() { "manager" } else { "worker" },
                    "Availability": object.label(AVAILABILITY).unwrap_or("active"),
                });
                let created = Timestamp::parse(object["metadata"]["creationTimestamp"].text());
                Record::new(Kind::Node, &id, &id, spec, created.unwrap_or_default())
            });
            Self { object, record }
        };
        members.map(pair).filter(|node| node.record.document[REMOVED] != true).collect()
    }

    /// Marks its record, so that the machine gets no task even if it registers its Node again.
    pub fn mark_removed(&mut self) {
        self.record.document[REMOVED] = true.into();
    }

    /// Returns whether the reconciler has labelled a Node object as a manager.
    pub fn is_labelled_manager(object: &Value) -> bool {
        object.label(&attribute_label("node.role")) == Some("manager")
    }

    /// Returns its ID.
    pub fn id(&self) -> &str {
        self.record.id()
    }

    /// Returns its Kubernetes name.
    pub fn name(&self) -> &str {
        self.object.name()
    }

    /// Returns its host name.
    pub fn hostname(&self) -> &str {
        self.object.label(HOSTNAME).unwrap_or_default()
    }

    /// Returns whether its spec makes it a manager.
    pub fn is_manager(&self) -> bool {
        self.record.spec()["Role"] == "manager"
    }

    /// Returns its availability.
    pub fn availability(&self) -> &str {
        self.record.spec()["Availability"].text()
    }

    /// Returns whether it has stopped reporting.
    pub fn is_down(&self) -> bool {
        self.object.condition("Ready").is_some_and(|ready| ready["status"] == "Unknown")
    }

    /// Returns its IP address.
    pub fn address(&self) -> &str {
        let mut addresses = self.object["status"]["addresses"].items().iter();
        addresses.find(|it| it["type"] == "InternalIP").map_or("", |it| it["address"].text())
    }

    /// Returns the address at which it accepts joins as a manager.
    pub fn manager_address(&self) -> String {
        let port = self.object.label(PORT).and_then(|port| port.parse().ok());
        let address = self.address().parse::<IpAddr>().ok().zip(port);
        address.map(|it| SocketAddr::from(it).to_string()).unwrap_or_default()
    }

    /// Returns its engine's labels.
    pub fn engine_labels(&self) -> Value {
        let labels = self.object["metadata"]["labels"].as_object().into_iter().flatten();
        labels
            .filter_map(|(key, value)| Some((key.strip_prefix(ENGINE_PREFIX)?, value.clone())))
            .collect()
    }

    /// Returns the document that clients see, without `ManagerStatus`.
    pub fn describe(&self) -> Value {
        let status = &self.object["status"];
        let mut document = self.record.document.clone();
        let milli = |name: &str| {
            status["capacity"][name].text().parse().map_or(0, |it: Quantity| it.millis() as i64)
        };
        let architecture = match status["nodeInfo"]["architecture"].text() {
            "amd64" => "x86_64",
            "arm64" => "aarch64",
            other => other,
        };
        document["Description"] = json!({
            "Hostname": self.hostname(),
            "Platform": {"Architecture": architecture, "OS": "linux"},
            "Resources": {"NanoCPUs": milli("cpu") * 1_000_000, "MemoryBytes": milli("memory") / 1000},
            "Engine": {
                "EngineVersion": self.object.annotation("isopod.io/version"),
                "Labels": self.engine_labels(),
                "Plugins": [{"Type": "Network", "Name": "overlay"}, {"Type": "Volume", "Name": "local"}],
            },
        });
        document["Status"] = match self.object.condition("Ready") {
            Some(ready) if ready["status"] == "True" => json!({"State": "ready"}),
            Some(_) if self.is_down() => json!({"State": "down", "Message": "heartbeat failure"}),
            ready => json!({"State": "unknown", "Message": ready.map(|it| &it["message"])}),
        };
        document["Status"]["Addr"] = self.address().into();
        document
    }

    /// Returns the merge patch that gives the Node its spec's labels and taint, if it lacks them.
    pub fn patch(&self) -> Option<Value> {
        let spec = self.record.spec();
        let fixed =
            [("id", self.id()), ("hostname", self.hostname()), ("role", spec["Role"].text())];
        let fixed = fixed.map(|(name, value)| (format!("node.{name}"), value));
        let given = spec["Labels"].as_object().into_iter().flatten();
        let given = given.map(|(key, value)| (format!("node.labels.{key}"), value.text()));
        let mut labels = Map::new();
        let current = &self.object["metadata"]["labels"];
        let keys = current.as_object().into_iter().flat_map(Map::keys);
        labels.extend(
            keys.filter(|it| it.starts_with(ATTRIBUTE_PREFIX)).map(|it| (it.clone(), Value::Null)),
        );
        for (attribute, value) in fixed.into_iter().chain(given) {
            labels.insert(attribute_label(&attribute), attribute_value(value).into());
        }
        labels.retain(|key, value| current[key] != *value);

        let effect = match self.availability() {
            "drain" => Some("NoExecute"),
            "pause" => Some("NoSchedule"),
            _ => None,
        };
        let all = self.object["spec"]["taints"].items().iter().cloned();
        let (own, mut taints): (Vec<_>, Vec<_>) = all.partition(|it| it["key"] == AVAILABILITY);
        let has_taint = own.first().map(|taint| taint["effect"].text()) == effect;
        taints.extend(effect.map(|effect| json!({"key": AVAILABILITY, "effect": effect})));
        let version = &self.object["metadata"]["resourceVersion"];
        (!labels.is_empty() || !has_taint).then(|| {
            json!({"metadata": {"labels": labels, "resourceVersion": version}, "spec": {"taints": taints}})
        })
    }
}
