//! The checks before a pod is evicted: that another node can run it, and that it does not belong
//! to a scheduled Job, which nothing would repeat.

mod eviction;
mod nodes;
pub mod probe;
pub mod room;
pub mod spread;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use isopod_kube_client::{Client, Error, Query};
use isopod_kube_types::Meta;
use isopod_kube_types::batch::Job;
use isopod_kube_types::core::{self, Node};
use isopod_kube_types::lean::Pod;

pub use self::eviction::{evict, only};
pub use self::nodes::{admits, is_open, is_up};
use self::probe::{Outcome, Probe};
use crate::objects;

/// The label of a Job that is one run of a scheduled service.
const RUN_LABEL: &str = "isopod.io/run-of";
/// The most nodes that fetch one pod's images. On a larger cluster they serve as a sample.
const NODES_MAX: usize = 10;

/// The depth of each workload in the graph of dependencies, by the UID of its controller. The
/// deepest stop first, so that an application does not answer without its database.
#[derive(Default)]
pub struct StopOrder(BTreeMap<String, usize>);

impl StopOrder {
    /// Sets the depth of a pod, and so of its successors.
    pub fn insert(&mut self, pod: &Pod, depth: usize) {
        if let Some(owner) = pod.controller() {
            self.0.insert(owner.uid.clone(), depth);
        }
    }

    /// Returns the depth of a pod.
    pub fn depth(&self, pod: &Pod) -> usize {
        pod.controller().and_then(|owner| self.0.get(&owner.uid)).copied().unwrap_or(0)
    }
}

/// The UIDs of the Jobs that are runs of a schedule.
#[derive(Default)]
pub struct ScheduledRuns(pub BTreeSet<String>);

impl ScheduledRuns {
    /// Lists the Jobs of all namespaces, and keeps those that a schedule has started.
    pub async fn read(client: &Client) -> Result<Self, Error> {
        let jobs: Vec<Job> = objects::list(client, &Query::default()).await?;
        let is_run = |job: &&Job| {
            job.label(RUN_LABEL).is_some()
                || job.controller().is_some_and(|it| it.kind == "CronJob")
        };
        Ok(Self(jobs.iter().filter(is_run).map(|job| job.uid().to_owned()).collect()))
    }

    /// Reports whether a pod belongs to a scheduled run, and has not ended.
    pub fn includes(&self, pod: &Pod) -> bool {
        pod.is_active() && pod.controller().is_some_and(|owner| self.0.contains(&owner.uid))
    }
}

/// Makes nodes fetch the images of pods that may move to them. Each node is asked once per image.
pub struct ImageCheck<'a> {
    client: &'a Client,
    timeout: Duration,
    /// The outcomes of earlier probes, by namespace and image, and then by node.
    known: BTreeMap<(String, String), BTreeMap<String, Outcome>>,
    /// The reasons why some images could not be checked.
    pub warnings: BTreeSet<String>,
}

impl<'a> ImageCheck<'a> {
    /// Creates the check. `timeout` is the time that a node gets for one image.
    pub fn new(client: &'a Client, timeout: Duration) -> Self {
        Self { client, timeout, known: BTreeMap::new(), warnings: BTreeSet::new() }
    }

    /// Returns why one of `nodes` cannot pull a pod's images. All of them must be able to, because
    /// the scheduler does not check that and may choose any.
    pub async fn obstacle(&mut self, pod: &Pod, nodes: &[&Node]) -> Result<Option<String>, Error> {
        // The lean pod lacks fields that a probe needs. A pod that is gone does not have to move.
        let Some(full_pod) = objects::find::<core::Pod>(self.client, &pod.key()).await? else {
            return Ok(None);
        };
        let nodes = Vec::from_iter(nodes.iter().take(NODES_MAX).map(|node| node.name()));

        for probe in Probe::all_of(pod.namespace(), &full_pod.spec) {
            let image = probe.image();
            let known = self.known.entry((pod.namespace().into(), image.into())).or_default();
            let unasked =
                Vec::from_iter(nodes.iter().copied().filter(|it| !known.contains_key(*it)));
            let runs = unasked.iter().map(|node| probe.run(self.client, node, self.timeout));
            for (node, outcome) in unasked.iter().zip(join_all(runs).await) {
                known.insert((*node).to_owned(), outcome?);
            }

            for node in &nodes {
                match &known[*node] {
                    Outcome::Fetched => {}
                    Outcome::Failed(cause) => {
                        return Ok(Some(format!("{node} cannot get the image {image}: {cause}")));
                    }
                    Outcome::NotAdmitted(cause) => {
                        self.warnings.insert(format!("{image} is not checked on {node}: {cause}"));
                    }
                }
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod fixture {
    use isopod_kube_types::Json;
    use serde_json::{Value, json};

    use super::*;

    /// Returns the ready nodes `a` to `c`, each with one processor and 1 GiB.
    pub(super) fn nodes() -> [Node; 3] {
        ["a", "b", "c"].map(|name| {
            let status = json!({"allocatable": {"cpu": "1", "memory": "1Gi"},
                "conditions": [{"type": "Ready", "status": "True"}]});
            let metadata = json!({"name": name, "labels": {"kubernetes.io/hostname": name}});
            Node::from_json(&json!({"metadata": metadata, "status": status})).unwrap()
        })
    }

    /// Returns a ready replica of `web`.
    pub(super) fn pod(node: char, mut spec: Value) -> Pod {
        spec["nodeName"] = node.to_string().into();
        let owner = json!({"kind": "ReplicaSet", "uid": "web", "controller": true});
        let object = json!({"metadata": {"labels": {"app": "web"}, "ownerReferences": [owner]},
            "spec": spec, "status": {"conditions": [{"type": "Ready", "status": "True"}]}});
        Pod::from_json(&object).unwrap()
    }
}
