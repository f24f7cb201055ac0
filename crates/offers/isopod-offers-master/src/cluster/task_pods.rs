//! The pods of tasks, also after their end: their finalizer, and how long they are kept.

use std::collections::BTreeMap;
use std::net::IpAddr;

use isopod_kube_types::core::{Pod, PodSpec, PodStatus};
use isopod_kube_types::meta::{DeleteOptions, ObjectMeta, Preconditions};
use isopod_kube_types::{Json, Key, Meta, PartialObject, merge_patch};

use super::PodProgress;
use crate::Request;
use crate::agents::Agents;
use crate::context::Context;
use crate::manifest::{FINALIZER, FRAMEWORK_LABEL};
use crate::workloads::Workloads;

/// Finished pods stay for their logs, up to this time and number.
const RETENTION_MS: i64 = 3_600_000;
const RETAINED_MAX: usize = 500;

#[derive(Debug, Default)]
pub(crate) struct TaskPods(BTreeMap<Key, TaskPod>);

#[derive(Debug)]
struct TaskPod {
    pod: Box<Pod>,
    changed_at: i64,
}

impl TaskPods {
    /// Returns whether a pod that has no workload once had one.
    pub(crate) fn is_marked(pod: &dyn Meta) -> bool {
        pod.label(FRAMEWORK_LABEL).is_some() || pod.has_finalizer(FINALIZER)
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &Key> {
        self.0.keys()
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &Pod> {
        self.0.values().map(|entry| &*entry.pod)
    }

    pub(crate) fn get(&self, key: &Key) -> Option<&Pod> {
        self.0.get(key).map(|entry| &*entry.pod)
    }

    /// Returns the time at which the master saw the current version of a pod that it has.
    pub(crate) fn changed_at(&self, key: &Key) -> i64 {
        self.0[key].changed_at
    }

    /// Returns whether a pod has been seen to end.
    pub(crate) fn has_ended(&self, key: &Key) -> bool {
        self.get(key).is_some_and(Pod::has_ended)
    }

    pub(crate) fn addresses(&self, key: &Key) -> Vec<IpAddr> {
        let addresses = self.get(key).into_iter().flat_map(|pod| &pod.status.pod_ips);
        addresses.filter_map(|address| address.ip.parse().ok()).collect()
    }

    /// Takes the current version of a task's pod, or `None` for one that is gone or is no task's.
    pub(crate) fn observe(&mut self, key: Key, pod: Option<Pod>, has_workload: bool, now: i64) {
        let Some(mut pod) = pod else {
            self.0.remove(&key);
            return;
        };

        // Without a workload, only these fields are read again.
        if !has_workload {
            let PodSpec { node_name, volumes, .. } = pod.spec;
            pod.spec = PodSpec { node_name, volumes, ..PodSpec::default() };
            pod.status = PodStatus { phase: pod.status.phase, ..PodStatus::default() };
        }
        self.0.insert(key, TaskPod { pod: Box::new(pod), changed_at: now });
    }

    /// Removes the finalizer of a pod whose workload is gone, and stops the pod if it still runs.
    pub(crate) fn release(&self, key: &Key, context: &mut Context) {
        let Some(pod) = self.get(key).filter(|pod| pod.has_finalizer(FINALIZER)) else {
            return;
        };
        if !pod.has_ended() && !pod.is_terminating() {
            return context.request(Request::DeletePod(key.clone(), delete_options(pod).to_json()));
        }

        // A merge patch replaces the whole list, so it holds only for this version of the pod.
        let mut old = PartialObject::default();
        old.metadata.finalizers.clone_from(&pod.metadata.finalizers);
        let metadata = ObjectMeta {
            resource_version: pod.metadata.resource_version.clone(),
            finalizers: pod
                .metadata
                .finalizers
                .iter()
                .filter(|it| *it != FINALIZER)
                .cloned()
                .collect(),
            ..ObjectMeta::default()
        };
        if let Some(patch) = merge_patch(&old, &PartialObject { metadata, ..old.clone() }) {
            context.request(Request::PatchPod(key.clone(), patch));
        }
    }

    /// Releases the pods that have no workload, and deletes the oldest finished ones.
    pub(crate) fn collect(&self, workloads: &Workloads, agents: &Agents, context: &mut Context) {
        let mut orphans: Vec<_> =
            self.0.iter().filter(|(key, _)| workloads.of_pod(key).is_none()).collect();
        orphans.sort_by_key(|(_, entry)| std::cmp::Reverse(entry.changed_at));

        for (index, (key, TaskPod { pod, changed_at })) in orphans.into_iter().enumerate() {
            self.release(key, context);

            let is_expired = index >= RETAINED_MAX || context.now >= changed_at + RETENTION_MS;
            if (is_expired || blocks_claim(pod, agents)) && pod.has_ended() && !pod.is_terminating()
            {
                context.request(Request::DeletePod(key.clone(), delete_options(pod).to_json()));
            }
        }
    }
}

/// Returns whether a pod mounts a destroyed volume. Even a finished pod keeps its claims alive.
fn blocks_claim(pod: &Pod, agents: &Agents) -> bool {
    let Some(agent) = agents.get(&pod.spec.node_name) else {
        return false;
    };
    let mut claims = pod.spec.volumes.iter().filter_map(|it| it.persistent_volume_claim.as_ref());
    claims.any(|claim| agent.record.obsolete_claims.contains_key(&claim.claim_name))
}

/// Returns the options that delete this pod, and not a later one of the same name.
pub(crate) fn delete_options(pod: &Pod) -> DeleteOptions {
    let preconditions = Preconditions { uid: Some(pod.uid().to_owned()), ..Default::default() };
    DeleteOptions { preconditions: Some(Box::new(preconditions)), ..DeleteOptions::default() }
}
