//! A simulated Kubernetes API for pods and nodes, with the log of changes that watchers read.

use std::collections::BTreeMap;

use isopod_kube_planner::effective_requests;
use isopod_kube_schema::{Key, Object};
use isopod_kube_types::Json;
use isopod_kube_types::lean::Pod;
use isopod_offers_master::{Creation, Master, Request, Settings};
use isopod_offers_wire::{Encoding, Message};
use serde_json::{Value, json};

pub(crate) const NODE_MILLICORES: i64 = 8000;

#[derive(Default)]
pub(crate) struct Api {
    pub(crate) nodes: Vec<Value>,
    pub(crate) pods: BTreeMap<Key, Value>,
    /// Each change of a pod. A deletion is null.
    pub(crate) log: Vec<(Key, Value)>,
    pub(crate) records: BTreeMap<String, Vec<u8>>,
}

pub(crate) fn has_ended(pod: &Value) -> bool {
    matches!(pod["status"]["phase"].text(), "Succeeded" | "Failed")
}

/// Passes a message through protobuf, which proves that it has its required fields and no others.
pub(crate) fn through_wire(message: Message, value: &Value) -> Value {
    let [json, protobuf] = [Encoding::Json, Encoding::Protobuf]
        .map(|it| it.decode(message, &it.encode(message, value)));
    assert_eq!(json, protobuf);
    json.unwrap_or_else(|error| panic!("{error} in {value}"))
}

impl Api {
    pub(crate) fn new(nodes: usize) -> Self {
        let runtime = json!({
            "endpoint": "192.0.2.1:5051", "image": "task", "has_merged_usr": true,
            "honours_annotations": true, "has_toolbox": true,
        })
        .to_string();
        let node = |index| {
            let metadata = json!({"name": format!("n{index}"), "uid": "u", "labels": {"rack": format!("r{index}")},
                "annotations": {"offers.isopod.io/master": "", "offers.isopod.io/runtime": runtime}});
            let allocatable =
                json!({"cpu": "8", "memory": "8Gi", "ephemeral-storage": "100Gi", "pods": "110"});
            let status = json!({
                "allocatable": allocatable,
                "conditions": [{"type": "Ready", "status": "True"}],
                "addresses": [{"type": "InternalIP", "address": "192.0.2.1"}],
            });
            json!({"kind": "Node", "metadata": metadata, "status": status})
        };
        Self { nodes: (0..nodes).map(node).collect(), ..Self::default() }
    }

    /// Starts a master from the stored records and the current objects.
    pub(crate) fn start_master(&self, now: i64) -> Master {
        let mut seed = [0; 32];
        seed[..8].copy_from_slice(&now.to_le_bytes());
        let mut master = Master::new(Settings::default(), seed, now);
        self.records.values().for_each(|record| master.restore(record).unwrap());
        master.finish_restore();
        master.observe_list("Pod", self.pods.values().cloned().collect());
        master.observe_list("Node", self.nodes.clone());
        master
    }

    pub(crate) fn edit(&mut self, key: &Key, edit: impl FnOnce(&mut Value)) {
        let Some(pod) = self.pods.get_mut(key) else { return };
        edit(pod);
        pod["metadata"]["resourceVersion"] = (self.log.len() + 1).to_string().into();
        let is_stopped = has_ended(pod) || pod["spec"]["nodeName"].is_null();
        let is_gone =
            pod.is_terminating() && is_stopped && pod["metadata"]["finalizers"].items().is_empty();
        self.log.push((key.clone(), if is_gone { Value::Null } else { pod.clone() }));
        if is_gone {
            self.pods.remove(key);
        }
    }

    pub(crate) fn create(&mut self, mut pod: Value) {
        let key = pod.key();
        if !self.pods.contains_key(&key) {
            pod["metadata"]["uid"] = self.log.len().to_string().into();
            self.pods.insert(key.clone(), pod);
            self.edit(&key, |_| {});
        }
    }

    /// Carries out a request, and returns the result to report if it has one.
    pub(crate) fn carry_out(&mut self, request: Request) -> Option<(Key, Creation)> {
        let holds = |key: &Key, conditions: &Value| {
            let is_met = |pod: &Value, field| {
                conditions[field].is_null() || conditions[field] == pod["metadata"][field]
            };
            self.pods
                .get(key)
                .is_some_and(|pod| is_met(pod, "uid") && is_met(pod, "resourceVersion"))
        };
        match request {
            Request::CreatePod { pod, .. } => {
                self.create(pod.clone());
                return Some((pod.key(), Creation::Done));
            }
            Request::DeletePod(key, options) if holds(&key, &options["preconditions"]) => {
                self.edit(&key, |pod| {
                    pod["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z".into()
                });
            }
            Request::PatchPod(key, patch) if holds(&key, &patch["metadata"]) => {
                self.edit(&key, |pod| {
                    pod["metadata"]["finalizers"] = patch["metadata"]["finalizers"].clone()
                });
            }
            _ => {}
        }
        None
    }

    /// Returns the millicores that the pods on a node request.
    pub(crate) fn requested(&self, node: &str) -> i64 {
        let pods =
            self.pods.values().filter(|pod| pod["spec"]["nodeName"] == node && !has_ended(pod));
        pods.map(|pod| effective_requests(&Pod::from_json(pod).unwrap())["cpu"]).sum()
    }
}

/// Gives a pod's only container a state, and the pod the matching phase.
pub(crate) fn set_state(pod: &mut Value, exit_code: Option<i64>) {
    let (phase, state) = match exit_code {
        None => ("Running", json!({"running": {}})),
        Some(code) => (
            if code == 0 { "Succeeded" } else { "Failed" },
            json!({"terminated": {"exitCode": code, "reason": "Error"}}),
        ),
    };
    let status = json!({"name": pod["spec"]["containers"][0]["name"], "state": state});
    pod["status"] =
        json!({"phase": phase, "containerStatuses": [status], "podIPs": [{"ip": "10.42.0.2"}]});
}
