//! The Node object: its registration, its status and its Lease.

mod machine;
mod pressure;
mod replaced;
mod revocation;
mod shutdown;
mod status;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use isopod_kube_client::{Error, Key, Object, Patch, Resource};
pub(crate) use machine::{FileSystem, Machine, meminfo};
pub(crate) use pressure::relieve_pressure;
pub(crate) use revocation::follow_revocation;
use serde_json::{Value, json};
pub(crate) use shutdown::await_shutdown;
use tokio::time::{sleep, timeout};

use crate::agent::Agent;

const LEASE_DURATION_S: u32 = 40;
const RENEW_INTERVAL: Duration = Duration::from_secs(10);
/// The interval at which the runtime's health is checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
const RETRY_FIRST: Duration = Duration::from_millis(50);

/// Returns the Node as it is registered, without its status.
pub(crate) fn initial_node(agent: &Agent) -> Value {
    let (options, architecture) = (&agent.options, machine::architecture());
    let mut labels = json!({
        "kubernetes.io/hostname": options.node_name,
        "kubernetes.io/os": "linux",
        "kubernetes.io/arch": architecture,
        "beta.kubernetes.io/os": "linux",
        "beta.kubernetes.io/arch": architecture,
    });
    options.node_labels.iter().for_each(|(key, value)| labels[key] = value.as_str().into());
    let annotations = json!({"volumes.kubernetes.io/controller-managed-attach-detach": "true"});
    json!({"apiVersion": "v1", "kind": "Node", "spec": {"taints": options.node_taints},
        "metadata": {"name": options.node_name, "labels": labels, "annotations": annotations}})
}

pub(crate) fn owner_reference(node: &Value) -> Value {
    json!({"apiVersion": "v1", "kind": "Node", "name": node.name(), "uid": node.uid()})
}

/// Registers the node, and keeps its status current.
pub(crate) async fn report(agent: Arc<Agent>) {
    agent.nodes.synced().await;
    agent.node_event("Normal", "Starting", "Starting kubelet.");
    let mut reporter = status::Reporter::default();
    let mut is_registered = false;
    let mut pause = RETRY_FIRST;
    loop {
        // Like the kubelet, the agent registers only when it starts. A Node that came back by itself
        // would have lost its cordon, and would get pods while its machine is being retired.
        if is_registered && agent.node().is_none() {
            tracing::warn!(
                "the Node was deleted; restart isopod on this machine to register again"
            );
            while agent.node().is_none() {
                agent.node_changed.notified().await;
            }
        }

        let result = async {
            let node = match agent.node() {
                Some(node) if is_registered => Value::clone(&node),
                None if is_registered => return Ok(false),
                known => register(&agent, known.is_some()).await?,
            };
            is_registered = true;
            reporter.report(&agent, node).await
        };
        let result: Result<bool, Error> = result.await;
        match &result {
            Err(error) if error.code() != 0 && !error.is_conflict() => {
                tracing::warn!("cannot update the node: {error}")
            }
            _ => {}
        }
        let is_ready = matches!(result, Ok(true));
        pause = if is_ready { RETRY_FIRST } else { (pause * 2).min(CHECK_INTERVAL / 5) };
        timeout(if is_ready { CHECK_INTERVAL } else { pause }, agent.node_changed.notified())
            .await
            .ok();
    }
}

/// Creates the Node, or gives the existing one the configured labels.
async fn register(agent: &Arc<Agent>, exists: bool) -> Result<Value, Error> {
    let node = initial_node(agent);
    let node = if exists {
        let patch = json!({"metadata": node["metadata"]});
        agent.client.patch(&Resource::NODES.path(&agent.node_key()), Patch::Merge, &patch).await?
    } else {
        let earlier = agent.runtime.sandboxes(None).await.unwrap_or_default();
        let created = agent.client.create(&Resource::NODES, &node).await?;
        for pod in earlier.into_iter().filter_map(|sandbox| sandbox.metadata) {
            tokio::spawn(replaced::evict_if_misaddressed(Arc::clone(agent), pod.uid));
        }
        created
    };
    tracing::info!(node = node.name(), "registered");
    agent.nodes.observe(node.clone());
    Ok(node)
}

/// Renews the Lease by which the control plane knows that the node is alive.
pub(crate) async fn renew_lease(agent: Arc<Agent>) {
    let (key, mut pause) = (Key::new("kube-node-lease", &agent.options.node_name), RETRY_FIRST);
    loop {
        let renew = async {
            let owner = owner_reference(&*agent.node()?);
            let spec = json!({"holderIdentity": key.name, "leaseDurationSeconds": LEASE_DURATION_S,
                "renewTime": isopod_kube_client::now_micro()});
            let lease = json!({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "spec": spec,
                "metadata": {"name": key.name, "namespace": key.namespace, "ownerReferences": [owner]}});
            match agent.client.patch(&Resource::LEASES.path(&key), Patch::Merge, &lease).await {
                Err(error) if error.is_not_found() => {
                    agent.client.create(&Resource::LEASES, &lease).await.ok()
                }
                renewed => renewed.ok(),
            }
        };
        let is_renewed = matches!(timeout(RENEW_INTERVAL, renew).await, Ok(Some(_)));
        agent.has_lease.store(is_renewed, Ordering::Relaxed);
        pause = if is_renewed { RETRY_FIRST } else { (pause * 2).min(RENEW_INTERVAL / 5) };
        sleep(if is_renewed { RENEW_INTERVAL } else { pause }).await;
    }
}
