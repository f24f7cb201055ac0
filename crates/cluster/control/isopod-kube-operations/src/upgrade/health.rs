//! The health checks after a machine's step, and the cordon before a reboot.

use std::collections::BTreeSet;

use isopod_kube_client::{Client, Error, Key, Object, Patch, Query, Resource};
use serde_json::{Value, json};

use crate::status::Members;

/// Marks a node that an upgrade has cordoned, so that one that was cordoned before stays so.
const CORDONED: &str = "isopod.io/cordoned-by-upgrade";

/// One machine, and the health that it must regain.
pub(super) struct Checks<'a> {
    client: &'a Client,
    name: &'a str,
    is_server: bool,
    /// The UIDs of its pods that were ready before the step.
    ready_pods: BTreeSet<String>,
    /// The node's heartbeat at the first check. Only a later one comes from the new binary.
    heartbeat: Option<Value>,
}

impl<'a> Checks<'a> {
    /// Records the state before a step.
    pub(super) async fn begin(
        client: &'a Client,
        name: &'a str,
        is_server: bool,
    ) -> Result<Self, Error> {
        let pods = pods(client, name).await?;
        let ready = pods.iter().filter(|pod| pod.is_condition_true("Ready"));
        let ready_pods = ready.map(|pod| pod.uid().to_owned()).collect();
        Ok(Self { client, name, is_server, ready_pods, heartbeat: None })
    }

    /// Returns the first check that fails.
    pub(super) async fn problem(&mut self) -> Result<Option<String>, Error> {
        let client = self.client;
        let name = self.name;
        if self.is_server {
            let members = Members::fetch(client).await?;
            if !members.has_quorum
                || members.servers.iter().any(|it| it.name == name && !it.healthy)
            {
                return Ok(members.problems().into_iter().next());
            }
        }
        let Some(node) = client.find(&Resource::NODES, &Key::new("", name)).await? else {
            return Ok(None);
        };
        let lease = client.find(&Resource::LEASES, &Key::new("kube-node-lease", name)).await?;
        let renewed = lease.map(|mut lease| lease["spec"]["renewTime"].take()).unwrap_or_default();
        if *self.heartbeat.get_or_insert_with(|| renewed.clone()) == renewed {
            return Ok(Some("the node sends no heartbeat".into()));
        }
        if !node.is_condition_true("Ready") {
            return Ok(Some("the node is not Ready".into()));
        }
        let is_broken = |pod: &&Value| {
            let has_left = pod.is_terminating() || pod["status"]["phase"] == "Succeeded";
            self.ready_pods.contains(pod.uid())
                && !has_left
                && !pod.is_condition_true("Ready")
                && !is_job(pod)
        };
        Ok(pods(client, name)
            .await?
            .iter()
            .find(is_broken)
            .map(|pod| format!("pod {} is no longer ready", pod.key())))
    }
}

/// Returns whether a pod is meant to end, and may do so by failing.
pub(super) fn is_job(pod: &Value) -> bool {
    pod["spec"]["restartPolicy"] != "Always"
}

/// Returns a fault of the other servers, which must all be up before one is restarted.
pub(super) async fn control_plane_problem(
    client: &Client,
    except: &str,
) -> Result<Option<String>, Error> {
    let mut members = Members::fetch(client).await?;
    members.servers.retain(|server| server.name != except);
    Ok(members.problems().into_iter().next())
}

/// Cordons a node, unless it is cordoned.
pub(super) async fn cordon(client: &Client, name: &str) -> Result<(), Error> {
    match client.find(&Resource::NODES, &Key::new("", name)).await? {
        Some(node) if node["spec"]["unschedulable"] != true => {
            set_cordon(client, name, true.into()).await
        }
        _ => Ok(()),
    }
}

/// Undoes [`cordon`].
pub(super) async fn uncordon(client: &Client, name: &str) -> Result<(), Error> {
    match client.find(&Resource::NODES, &Key::new("", name)).await? {
        Some(node) if node.annotation(CORDONED).is_some() => {
            set_cordon(client, name, Value::Null).await
        }
        _ => Ok(()),
    }
}

/// Sets the cordon with `true`, or removes it with null.
async fn set_cordon(client: &Client, name: &str, value: Value) -> Result<(), Error> {
    let mark = value.as_bool().map(|value| value.to_string());
    let patch =
        json!({"metadata": {"annotations": {CORDONED: mark}}, "spec": {"unschedulable": value}});
    client.patch(&Resource::NODES.path(&Key::new("", name)), Patch::Merge, &patch).await.map(drop)
}

async fn pods(client: &Client, node: &str) -> Result<Vec<Value>, Error> {
    client.list(&Resource::PODS, &Query::with_fields(format!("spec.nodeName={node}"))).await
}
