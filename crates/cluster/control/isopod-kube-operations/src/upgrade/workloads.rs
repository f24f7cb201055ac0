//! The workloads that a node ran before its drain, and that must run after its reboot.
//!
//! A drained node has no pods left that could fail. Its workloads have new pods, which wait for the
//! node or run on another. In the second case a probe pod shows that the node can still start pods.

use std::collections::BTreeMap;

use isopod_kube_client::{Client, Error, Key, Query, Resource};
use isopod_kube_types::{ConditionType, Meta};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::health::{find_node, patch_node};
use super::pod::Pod;
use crate::objects;

/// The node's annotation that holds [`Workloads`], for an upgrade that is resumed after the drain.
const RECORD: &str = "isopod.io/workloads-before-upgrade";
const RECORD_VERSION: u32 = 1;
const PROBE_NAMESPACE: &str = "kube-system";

/// The state before a drain.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Workloads {
    version: u32,
    /// The ID of the upgrade.
    upgrade: String,
    /// For the UID of each controller with a ready pod on the node, its ready pods on all nodes.
    ready_pods: BTreeMap<String, usize>,
    /// Whether a ready pod on any node had a network of its own.
    has_pod_network: bool,
    /// Whether the probe's sandbox has come up.
    #[serde(skip)]
    is_probed: bool,
}

impl Workloads {
    /// Records a node's workloads, or returns those that an interrupted run has recorded.
    pub(super) async fn record(client: &Client, name: &str, upgrade: &str) -> Result<Self, Error> {
        let Some(node) = find_node(client, name).await? else {
            return Ok(Self::default());
        };
        // A record that cannot be parsed is replaced, like one of another version or upgrade.
        let earlier = node.annotation(RECORD).and_then(|text| serde_json::from_str(text).ok());
        let is_current = |it: &Self| it.version == RECORD_VERSION && it.upgrade == upgrade;
        if let Some(earlier) = earlier.filter(is_current) {
            return Ok(earlier);
        }

        let mut workloads = Self::of_node(name, &all_pods(client).await?);
        workloads.upgrade = upgrade.to_owned();
        // A node that the user has cordoned stays so, and its pods cannot return to it.
        if node.spec.unschedulable {
            workloads.ready_pods.clear();
        }
        annotate(client, name, json!(workloads).to_string().into()).await?;
        Ok(workloads)
    }

    /// Removes the record and the probe.
    pub(super) async fn forget(client: &Client, name: &str) -> Result<(), Error> {
        let node = find_node(client, name).await?;
        if node.is_none_or(|node| node.annotation(RECORD).is_none()) {
            return Ok(());
        }

        let at_once = json!({"gracePeriodSeconds": 0});
        match client.delete(&Resource::PODS, &probe_key(name), &at_once).await {
            Err(error) if !error.is_not_found() => Err(error),
            _ => annotate(client, name, Value::Null).await,
        }
    }

    /// Returns a workload that is not back, or the node's failure to start a pod.
    pub(super) async fn problem(
        &mut self,
        client: &Client,
        name: &str,
    ) -> Result<Option<String>, Error> {
        if self.has_pod_network && !self.is_probed {
            self.is_probed = probe(client, name).await?;
            if !self.is_probed {
                return Ok(Some("the node cannot set up a pod's sandbox and network".into()));
            }
        }
        if self.ready_pods.is_empty() {
            return Ok(None);
        }

        let pods = all_pods(client).await?;
        Ok(self
            .missing(&pods)
            .map(|pod| format!("pod {} is not ready after the reboot", pod.key())))
    }

    fn of_node(name: &str, pods: &[Pod]) -> Self {
        let own = pods.iter().filter(|pod| pod.spec.node_name == name && is_serving(pod));
        let owners = own.filter_map(controller_uid);
        // An empty node is probed too, since it gets pods when the next node is drained.
        let has_network = |pod: &Pod| is_serving(pod) && !pod.spec.host_network;
        Self {
            version: RECORD_VERSION,
            ready_pods: owners.map(|uid| (uid.to_owned(), count_ready(pods, uid))).collect(),
            has_pod_network: pods.iter().any(has_network),
            ..Self::default()
        }
    }

    /// Returns a waiting pod of a controller that has fewer ready pods than before. A controller
    /// without such a pod has been scaled down or deleted.
    fn missing<'a>(&self, pods: &'a [Pod]) -> Option<&'a Pod> {
        let is_waiting =
            |pod: &&Pod| !pod.is_terminal() && !pod.is_terminating() && !pod.is_ready();
        let is_short = |uid: &str| {
            self.ready_pods.get(uid).is_some_and(|before| count_ready(pods, uid) < *before)
        };
        pods.iter().filter(is_waiting).find(|pod| controller_uid(pod).is_some_and(is_short))
    }
}

fn is_serving(pod: &Pod) -> bool {
    pod.is_ready() && !pod.is_terminating() && !pod.is_job()
}

fn controller_uid(pod: &Pod) -> Option<&str> {
    pod.controller().map(|owner| owner.uid.as_str())
}

fn count_ready(pods: &[Pod], owner: &str) -> usize {
    pods.iter().filter(|pod| controller_uid(pod) == Some(owner) && is_serving(pod)).count()
}

/// Creates the probe if there is none, and returns whether its sandbox is up.
///
/// A node sets up the sandbox and its network before it looks for an image, so the probe's image
/// need not exist.
async fn probe(client: &Client, node: &str) -> Result<bool, Error> {
    let key = probe_key(node);
    if let Some(pod) = objects::find::<Pod>(client, &key).await? {
        return Ok(pod.status.conditions.is_true(ConditionType::PodReadyToStartContainers));
    }

    let pod = json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": probe_name(node), "namespace": PROBE_NAMESPACE},
        "spec": {
            "nodeName": node,
            "restartPolicy": "Never",
            "automountServiceAccountToken": false,
            "tolerations": [{"operator": "Exists"}],
            "containers": [{"name": "probe", "image": "isopod/no-image", "imagePullPolicy": "Never"}],
        },
    });
    client.create(&Resource::PODS, &pod).await?;
    Ok(false)
}

fn probe_name(node: &str) -> String {
    format!("upgrade-probe-{node}")
}

fn probe_key(node: &str) -> Key {
    Key::new(PROBE_NAMESPACE, &probe_name(node))
}

async fn annotate(client: &Client, node: &str, record: Value) -> Result<(), Error> {
    let patch = json!({"metadata": {"annotations": {RECORD: record}}});
    patch_node(client, node, &patch).await
}

async fn all_pods(client: &Client) -> Result<Vec<Pod>, Error> {
    objects::list(client, &Query::default()).await
}

#[cfg(test)]
mod tests {
    use isopod_kube_types::Json;

    use super::*;

    /// Parses `OWNER-N@NODE`, with `?` behind a pod that is not ready.
    fn pods(text: &str) -> Vec<Pod> {
        let pod = |word: &str| {
            let (name, node) = word.trim_end_matches('?').split_once('@').unwrap();
            let owner = name.split('-').next().unwrap();
            let ready = if word.ends_with('?') { "False" } else { "True" };
            let object = json!({
                "metadata": {"name": name, "ownerReferences": [{"uid": owner, "controller": true}]},
                "spec": {
                    "nodeName": node,
                    "restartPolicy": if owner == "job" { "Never" } else { "Always" },
                    "hostNetwork": owner == "host",
                },
                "status": {"conditions": [{"type": "Ready", "status": ready}]},
            });
            Pod::from_json(&object).unwrap()
        };
        text.split_whitespace().map(pod).collect()
    }

    #[test]
    fn the_workloads_from_before_the_drain_must_be_ready_again() {
        for (before, after, expected) in [
            ("db-1@a", "db-2@a", None),
            ("db-1@a", "db-2@a?", Some("db-2")),
            ("db-1@a", "db-2@?", Some("db-2")),
            ("web-1@a web-2@b", "web-2@b web-3@b", None),
            ("web-1@a web-2@b", "web-2@b web-3@a?", Some("web-3")),
            // These are not the release's fault.
            ("web-1@a web-2@b?", "web-2@b? web-3@a", None),
            ("web-1@a web-2@b", "web-2@b", None),
            ("db-1@a?", "db-2@a?", None),
            ("db-1@b", "db-1@b?", None),
            ("job-1@a", "job-2@a?", None),
        ] {
            let pods_after = pods(after);
            let missing = Workloads::of_node("a", &pods(before)).missing(&pods_after);
            assert_eq!(missing.map(|pod| pod.name()), expected, "{before} => {after}");
        }
    }

    #[test]
    fn a_node_is_probed_if_the_cluster_had_a_pod_network() {
        for (before, expected) in
            [("web-1@a", true), ("web-1@b", true), ("host-1@a web-2@a?", false)]
        {
            assert_eq!(
                Workloads::of_node("a", &pods(before)).has_pod_network,
                expected,
                "{before}"
            );
        }
    }
}
