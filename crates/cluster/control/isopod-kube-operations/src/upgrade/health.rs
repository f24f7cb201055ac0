//! The health checks after a machine's step, and the cordon before a reboot.

use std::collections::BTreeSet;

use isopod_kube_client::{Client, Error, Key, Patch, Query, Resource};
use isopod_kube_types::coordination::Lease;
use isopod_kube_types::core::{Node, PodPhase};
use isopod_kube_types::{ConditionType, Meta, MicroTime};
use serde_json::{Value, json};

use super::pod::Pod;
use crate::objects;
use crate::status::Members;

/// The annotation of a node that an upgrade has cordoned. Only such a node is uncordoned afterwards.
const CORDONED: &str = "isopod.io/cordoned-by-upgrade";

/// One machine, and the health that it must regain.
pub(super) struct Checks<'a> {
    client: &'a Client,
    name: &'a str,
    is_server: bool,
    /// The UIDs of its pods that were ready before the step.
    ready_pods: BTreeSet<String>,
    /// The node's heartbeat at the first check. Only a later one comes from the new binary.
    heartbeat: Option<Heartbeat>,
}

/// The last renewal of a node's Lease, if there was one.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Heartbeat(Option<MicroTime>);

impl<'a> Checks<'a> {
    /// Records the state before a step.
    pub(super) async fn begin(
        client: &'a Client,
        name: &'a str,
        is_server: bool,
    ) -> Result<Self, Error> {
        let pods = pods(client, name).await?;
        let ready = pods.iter().filter(|pod| pod.is_ready());
        let ready_pods = ready.map(|pod| pod.uid().to_owned()).collect();
        Ok(Self { client, name, is_server, ready_pods, heartbeat: None })
    }

    /// Returns the first check that fails.
    pub(super) async fn problem(&mut self) -> Result<Option<String>, Error> {
        let client = self.client;
        let name = self.name;
        if self.is_server {
            let members = Members::fetch(client).await?;
            let is_down = members.servers.iter().any(|it| it.name == name && !it.healthy);
            if !members.has_quorum || is_down {
                return Ok(members.problems().first().map(ToString::to_string));
            }
        }

        // A server or witness need not be a node too.
        let Some(node) = find_node(client, name).await? else {
            return Ok(None);
        };
        let lease: Option<Lease> =
            objects::find(client, &Key::new("kube-node-lease", name)).await?;
        let heartbeat = Heartbeat(lease.and_then(|lease| lease.spec.renew_time));
        let first_heartbeat = *self.heartbeat.get_or_insert(heartbeat);
        if heartbeat == first_heartbeat {
            return Ok(Some("the node sends no heartbeat".into()));
        }
        if !node.status.conditions.is_true(ConditionType::Ready) {
            return Ok(Some("the node is not Ready".into()));
        }

        let pods = pods(client, name).await?;
        let broken = pods.iter().find(|pod| self.has_lost_readiness(pod));
        Ok(broken.map(|pod| format!("pod {} is no longer ready", pod.key())))
    }

    fn has_lost_readiness(&self, pod: &Pod) -> bool {
        let has_left = pod.is_terminating() || pod.status.phase == Some(PodPhase::Succeeded);
        self.ready_pods.contains(pod.uid()) && !has_left && !pod.is_ready() && !pod.is_job()
    }
}

/// Returns a fault of the other servers, which must all be up before one is restarted.
pub(super) async fn control_plane_problem(
    client: &Client,
    except: &str,
) -> Result<Option<String>, Error> {
    let mut members = Members::fetch(client).await?;
    members.servers.retain(|server| server.name != except);
    Ok(members.problems().first().map(ToString::to_string))
}

/// Cordons a node, unless it is cordoned already.
pub(super) async fn cordon(client: &Client, name: &str) -> Result<(), Error> {
    if find_node(client, name).await?.is_none_or(|node| node.spec.unschedulable) {
        return Ok(());
    }
    let patch =
        json!({"metadata": {"annotations": {CORDONED: "true"}}, "spec": {"unschedulable": true}});
    patch_node(client, name, &patch).await
}

/// Undoes [`cordon`].
pub(super) async fn uncordon(client: &Client, name: &str) -> Result<(), Error> {
    if find_node(client, name).await?.is_none_or(|node| node.annotation(CORDONED).is_none()) {
        return Ok(());
    }
    let patch =
        json!({"metadata": {"annotations": {CORDONED: null}}, "spec": {"unschedulable": null}});
    patch_node(client, name, &patch).await
}

pub(super) async fn find_node(client: &Client, name: &str) -> Result<Option<Node>, Error> {
    objects::find(client, &Key::new("", name)).await
}

pub(super) async fn patch_node(client: &Client, name: &str, patch: &Value) -> Result<(), Error> {
    client.patch(&Resource::NODES.path(&Key::new("", name)), Patch::Merge, patch).await.map(drop)
}

async fn pods(client: &Client, node: &str) -> Result<Vec<Pod>, Error> {
    objects::list(client, &Query::with_fields(format!("spec.nodeName={node}"))).await
}
