//! Decodes the cluster's objects, and routes them to the stores that follow them.

use std::collections::BTreeSet;

use isopod_kube_types::core::{self, Namespace, Node, Service};
use isopod_kube_types::{Json, Key, Kind, decode_lossy, lean};
use serde::Deserialize;
use serde_json::Value;

use super::Master;
use crate::agents::{Membership, announce_failure};
use crate::cluster::TaskPods;
use crate::messages::{Id, OperatorEvent};
use crate::views::View;

impl Master {
    /// The kinds that the master must observe.
    pub const KINDS: [&str; 4] = [Node::KIND, core::Pod::KIND, Namespace::KIND, Service::KIND];

    /// Takes the current version of an object, or null for one that was deleted.
    ///
    /// A value that does not fit its type is logged and left out. The object still counts, since a
    /// missing node or pod would end its tasks.
    pub fn observe(&mut self, kind: &str, key: Key, object: Value) {
        match kind {
            Node::KIND => self.observe_node(&key.name, decode(&key, &object)),
            core::Pod::KIND => self.observe_pod(&key, &object),
            Namespace::KIND => {
                self.state.namespaces.observe(key.name.clone(), decode(&key, &object))
            }
            Service::KIND => self.observe_service(&key, decode(&key, &object)),
            _ => {}
        }
    }

    /// Takes a list, which replaces all objects of its kind.
    pub fn observe_list(&mut self, kind: &str, objects: Vec<Value>) {
        let state = &self.state;
        let mut unlisted: BTreeSet<Key> = match kind {
            Node::KIND => state.agents.keys().map(|name| Key::new("", name)).collect(),
            core::Pod::KIND => state.usage.pod_keys().chain(state.pods.keys()).cloned().collect(),
            Namespace::KIND => state.namespaces.keys().collect(),
            Service::KIND => state.usage.service_keys().cloned().collect(),
            _ => BTreeSet::new(),
        };

        for object in objects {
            let key = key_of(&object);
            unlisted.remove(&key);
            self.observe(kind, key, object);
        }
        for key in unlisted {
            self.observe(kind, key, Value::Null);
        }
    }

    fn observe_service(&mut self, key: &Key, service: Option<Service>) {
        if self.state.usage.observe_service(key.clone(), service) {
            self.context.stale_agents.extend(self.state.agents.keys().cloned());
        }
    }

    fn observe_node(&mut self, name: &str, node: Option<Node>) {
        let Self { identity, state, allocator, inverse_offers, context, .. } = self;
        match state.agents.observe(name, node, &state.policy, context) {
            Some(Membership::Added) => {
                let view = View::new(identity, state, allocator, inverse_offers, context.now);
                context
                    .outbox
                    .tell_operators(|| OperatorEvent::AgentAdded { agent: view.agent(name) });
            }
            Some(Membership::Removed) => {
                context.stale_workloads.extend(state.workloads.names_on(name));
                let agent_id = Id::new(name);
                context.outbox.tell_operators(|| OperatorEvent::AgentRemoved { agent_id });
                announce_failure(name, context);
            }
            None => {}
        }
    }

    fn observe_pod(&mut self, key: &Key, object: &Value) {
        let Self { state, holds, context, .. } = self;
        let has_workload = state.workloads.of_pod(key).is_some();

        // Most pods are only counted, which needs no more than the lean view.
        let pod = decode::<lean::Pod>(key, object);
        let is_task = has_workload || pod.as_ref().is_some_and(|pod| TaskPods::is_marked(pod));
        let whole = if is_task { decode(key, object) } else { None };

        let is_waiting = holds.observe(key, pod.as_ref().filter(|_| !has_workload));
        state.usage.observe_pod(key, pod.as_ref(), is_waiting, context);
        state.pods.observe(key.clone(), whole, has_workload, context.now);
        if has_workload {
            context.queue_workload(&key.name);
        }
    }
}

/// Reads an object, or returns `None` for null.
fn decode<T: Json + Default>(key: &Key, object: &Value) -> Option<T> {
    if object.is_null() {
        return None;
    }
    let (decoded, errors) = decode_lossy(object);
    if let Some(error) = errors.first() {
        let count = errors.len();
        tracing::warn!(object = %key, count, "the Mesos master leaves out a value: {error}");
    }
    Some(decoded)
}

/// Returns the key of an object, even if its other fields do not fit their types.
fn key_of(object: &Value) -> Key {
    #[derive(Default, Deserialize)]
    struct Object<'a> {
        #[serde(borrow)]
        metadata: Names<'a>,
    }

    #[derive(Default, Deserialize)]
    struct Names<'a> {
        namespace: Option<&'a str>,
        name: &'a str,
    }

    let Names { namespace, name } = Object::deserialize(object).unwrap_or_default().metadata;
    Key::new(namespace.unwrap_or_default(), name)
}
