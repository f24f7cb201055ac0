//! A member of the swarm: a Kubernetes Node, and the spec that managers have given it.

use std::net::{IpAddr, SocketAddr};

use isopod_kube_schema::Object;
use isopod_kube_types::core::{
    self, NodeAddress, NodeAddressType, NodeSystemInfo, Taint, TaintEffect,
};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{
    Condition, ConditionStatus, ConditionType, Conditions, Map, PartialObject, Quantity,
    merge_patch, message,
};
use isopod_kube_workload::{MANAGER_LABEL, label_value};
use serde_json::{Value, json};

use crate::document::{DESCRIPTION, NODE_STATUS, NodeDescription, NodeStatus, REMOVED};
use crate::json::{read_object, view};
use crate::labels::{ATTRIBUTE_PREFIX, AVAILABILITY, ENGINE_PREFIX, HOSTNAME, PORT};
use crate::placement::{WIREGUARD_ATTRIBUTE, attribute_label, attribute_value};
use crate::spec::{Availability, NodeSpec, Pairs, Platform, Role};
use crate::{Kind, Record, derive_id, plugins, status};

/// The annotation of a Node that exchanges pod traffic only through WireGuard.
const WIREGUARD_KEY: &str = "isopod.io/wireguard-public-key";

/// A member of the swarm.
#[derive(Debug, Clone)]
pub struct Node {
    /// The Kubernetes Node.
    pub object: Value,
    /// Its spec. The record is not stored until the first update.
    pub record: Record,
}

message! {
    /// A Kubernetes Node without its images and volumes.
    pub struct NodeView {
        metadata: ObjectMeta = always("metadata"),
        spec: core::NodeSpec = always("spec"),
        status: Report = always("status"),
    }
}

message! {
    /// A part of a Node's status.
    pub struct Report {
        conditions: Conditions = omit_empty("conditions"),
        addresses: Vec<NodeAddress> = omit_empty("addresses"),
        capacity: Map<Quantity> = omit_empty("capacity"),
        node_info: NodeSystemInfo = always("nodeInfo"),
    }
}

message! {
    /// A Node's conditions alone. The planners ask for them for every task.
    struct Health {
        status: HealthReport = always("status"),
    }
}

message! {
    struct HealthReport {
        conditions: Conditions = omit_empty("conditions"),
    }
}

impl NodeView {
    /// Returns its condition `Ready`.
    pub fn ready(&self) -> Option<&Condition> {
        self.status.conditions.get(ConditionType::Ready)
    }

    fn address(&self) -> &str {
        let mut addresses = self.status.addresses.iter();
        let internal = addresses.find(|it| it.r#type == Some(NodeAddressType::InternalIp));
        internal.map_or("", |it| &it.address)
    }
}

/// Returns the ID of the node with this Kubernetes name. A node cannot claim another's.
pub fn node_id(name: &str) -> String {
    derive_id(format!("node/{name}").as_bytes())
}

/// Returns whether a Kubernetes Node encrypts the traffic of its pods.
pub fn has_wireguard(node: &Value) -> bool {
    node.annotation(WIREGUARD_KEY).is_some_and(|key| !key.is_empty())
}

/// Returns the labels, as `KEY=VALUE`, with which a member registers its Node.
pub fn registration_labels(
    hostname: &str,
    availability: &str,
    port: u16,
    engine: &[String],
) -> Vec<String> {
    let mut labels = vec![
        format!("{HOSTNAME}={}", label_value(hostname)),
        format!("{AVAILABILITY}={availability}"),
        format!("{PORT}={port}"),
    ];
    for (key, value) in engine.iter().filter_map(|label| label.split_once('=')) {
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
            let record = stored.unwrap_or_else(|| first_record(&id, &read_object(&object)));
            Self { object, record }
        };
        members.map(pair).filter(|node| REMOVED.get(&node.record.document) != Some(true)).collect()
    }

    /// Marks its record, so that the machine gets no task even if it registers its Node again.
    pub fn mark_removed(&mut self) {
        REMOVED.set(&mut self.record.document, true);
    }

    /// Returns whether the reconciler has labelled a Node object as a manager.
    pub fn is_labelled_manager(object: &Value) -> bool {
        object.label(&attribute_label("node.role")) == Some(Role::Manager.name())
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

    /// Returns its spec.
    pub fn spec(&self) -> NodeSpec {
        view(self.record.spec())
    }

    /// Returns whether its spec makes it a manager.
    pub fn is_manager(&self) -> bool {
        self.spec().role == Some(Role::Manager)
    }

    /// Returns whether it has stopped reporting.
    pub fn is_down(&self) -> bool {
        let conditions = read_object::<Health>(&self.object).status.conditions;
        conditions.get(ConditionType::Ready).is_some_and(|it| it.status == ConditionStatus::Unknown)
    }

    /// Returns the address at which it accepts joins as a manager.
    pub fn manager_address(&self) -> String {
        let port = self.object.label(PORT).and_then(|port| port.parse().ok());
        let address = self.view().address().parse::<IpAddr>().ok().zip(port);
        address.map(|it| SocketAddr::from(it).to_string()).unwrap_or_default()
    }

    fn view(&self) -> NodeView {
        read_object(&self.object)
    }

    /// Returns the labels of its Kubernetes Node.
    pub(crate) fn labels(&self) -> Map {
        read_object::<PartialObject>(&self.object).metadata.labels
    }

    /// Returns its engine's labels.
    pub fn labels_of_engine(&self) -> Pairs {
        let own =
            |(key, value): (String, _)| Some((key.strip_prefix(ENGINE_PREFIX)?.into(), value));
        self.labels().into_iter().filter_map(own).collect()
    }

    /// Returns its platform. Docker names a node's architecture as `uname` does.
    pub(crate) fn platform(&self) -> Platform {
        let architecture = match self.view().status.node_info.architecture.as_str() {
            "amd64" => "x86_64".to_owned(),
            "arm64" => "aarch64".to_owned(),
            other => other.to_owned(),
        };
        Platform { architecture, os: "linux".to_owned() }
    }

    /// Returns the document that clients see, without `ManagerStatus`.
    pub fn describe(&self) -> Value {
        let node = self.view();
        let capacity = |name| node.status.capacity.get(name).copied().unwrap_or_default();
        let volumes = plugins::volume_drivers(self).map(|name| ("Volume", name));
        let plugins = [("Network", "overlay")].into_iter().chain(volumes);
        let plugins = plugins.map(|(kind, name)| json!({"Type": kind, "Name": name}));
        let description = NodeDescription {
            hostname: self.hostname().to_owned(),
            platform: self.platform(),
            resources: json!({
                "NanoCPUs": capacity("cpu").nanos() as i64,
                "MemoryBytes": capacity("memory").units() as i64,
            }),
            engine: json!({
                "EngineVersion": self.object.annotation("isopod.io/version"),
                "Labels": self.labels_of_engine(),
                "Plugins": Vec::from_iter(plugins),
            }),
        };

        let (state, message) = match node.ready() {
            Some(ready) if ready.is_true() => ("ready", ""),
            Some(_) if self.is_down() => ("down", "heartbeat failure"),
            ready => ("unknown", ready.map_or("", |ready| &ready.message)),
        };
        let addr = node.address().to_owned();
        let status = NodeStatus { state: state.to_owned(), message: message.to_owned(), addr };

        let mut document = self.record.document.clone();
        DESCRIPTION.set(&mut document, description);
        NODE_STATUS.set(&mut document, status);
        document
    }

    /// Returns the merge patch that gives the Node its spec's labels and taint, if it lacks them.
    pub fn patch(&self) -> Option<Value> {
        let NodeSpec { name: _ /* It only finds the node. */, labels, role, availability } =
            self.spec();
        let mut old = self.view();
        let mut new = old.clone();

        let role = role.map_or("", Role::name);
        let fixed = [("id", self.id()), ("hostname", self.hostname()), ("role", role)];
        let fixed = fixed.map(|(name, value)| (format!("node.{name}"), value));
        let given =
            labels.iter().map(|(key, value)| (format!("node.labels.{key}"), value.as_str()));
        new.metadata.labels.retain(|key, _| !key.starts_with(ATTRIBUTE_PREFIX));
        for (attribute, value) in fixed.into_iter().chain(given) {
            new.metadata.labels.insert(attribute_label(&attribute), attribute_value(value));
        }
        if has_wireguard(&self.object) {
            new.metadata.labels.insert(attribute_label(WIREGUARD_ATTRIBUTE), "true");
        }
        set_taint(&mut new.spec.taints, availability.unwrap_or_default());
        if new == old {
            return None;
        }

        // A patch replaces all taints, so it must name the version that it is based on.
        old.metadata.resource_version.clear();
        merge_patch(&old, &new)
    }
}

/// Returns the record of a node that no manager has updated yet, from the labels that it gave itself.
fn first_record(id: &str, node: &PartialObject) -> Record {
    let labels = &node.metadata.labels;
    let role = if labels.contains_key(MANAGER_LABEL) { Role::Manager } else { Role::Worker };
    let availability = view(&json!(labels.get(AVAILABILITY)));
    let created = status::timestamp(node.metadata.creation_timestamp).unwrap_or_default();
    Record::new(Kind::Node, id, id, NodeSpec::initial(role, availability), created)
}

fn set_taint(taints: &mut Vec<Taint>, availability: Availability) {
    let effect = match availability {
        Availability::Active => None,
        Availability::Pause => Some(TaintEffect::NoSchedule),
        Availability::Drain => Some(TaintEffect::NoExecute),
    };
    let own = taints.iter().find(|taint| taint.key == AVAILABILITY);
    if own.and_then(|taint| taint.effect.as_ref()) == effect.as_ref() {
        return;
    }

    taints.retain(|taint| taint.key != AVAILABILITY);
    if effect.is_some() {
        taints.push(Taint { key: AVAILABILITY.to_owned(), effect, ..Default::default() });
    }
}
