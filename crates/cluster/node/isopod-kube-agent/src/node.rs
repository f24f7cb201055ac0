//! The Node object: its registration, its status and its Lease.

mod fence;
mod generation;
mod machine;
mod pressure;
mod replaced;
mod revocation;
mod shutdown;
mod status;
mod wireguard;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

pub use fence::watch_singletons;
pub(crate) use fence::{fence_singletons, note_local_volume, sandbox_annotations};
use isopod_base::times::Timestamp;
use isopod_base::{Backoff, lock};
use isopod_kube_client::{Error, Patch, Resource, until_beat};
use isopod_kube_types::coordination::{Lease, LeaseSpec};
use isopod_kube_types::core::{EventType, Node, Taint, TaintEffect};
use isopod_kube_types::meta::{ObjectMeta, OwnerReference};
use isopod_kube_types::{Json, Kind, Meta, MicroTime, merge_patch};
pub(crate) use machine::{FileSystem, Machine, meminfo};
pub(crate) use pressure::relieve_pressure;
pub(crate) use revocation::follow_revocation;
pub(crate) use shutdown::await_shutdown;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
pub(crate) use wireguard::forbid_plaintext;

use crate::agent::Agent;
use crate::api;
use crate::peers::Peers;

/// The kubelet's timing.
const USUAL_LEASE: LeaseTiming = LeaseTiming {
    duration_s: 40,
    interval: Duration::from_secs(10),
    timeout: Duration::from_secs(10),
};
/// The timing while the node runs pods of a compose project, which move when the Lease expires.
/// The duration is still long enough for the agent to switch to another API server.
const SHORT_LEASE: LeaseTiming = LeaseTiming {
    duration_s: 13,
    interval: Duration::from_secs(2),
    timeout: Duration::from_secs(4),
};
pub(crate) const PROJECT_LABEL: &str = "isopod.io/project";
/// The interval at which the runtime's health is checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
const RETRY_FIRST: Duration = Duration::from_millis(100);
/// The taint by which a cloud controller finds a new node. It removes the taint when it is done.
const UNINITIALIZED_TAINT: &str = "node.cloudprovider.kubernetes.io/uninitialized";
/// The annotation that tells a cloud controller which of the machine's addresses the node uses.
const PROVIDED_IP_ANNOTATION: &str = "alpha.kubernetes.io/provided-node-ip";

/// Returns the Node as it is registered, without its status.
fn initial_node(agent: &Agent) -> Node {
    let options = &agent.options;
    let mut node = Node::default();
    node.spec.taints = options.taints();
    node.spec.provider_id = options.provider_id.clone().unwrap_or_default();
    if options.has_cloud_controller {
        node.spec.taints.push(Taint {
            key: UNINITIALIZED_TAINT.into(),
            value: "true".into(),
            effect: Some(TaintEffect::NoSchedule),
            ..Taint::default()
        });
        node.metadata.annotations.insert(PROVIDED_IP_ANNOTATION, agent.host_ips.join(","));
    }

    let metadata = &mut node.metadata;
    metadata.name = options.node_name.clone();
    metadata.labels.extend([
        ("kubernetes.io/hostname", options.node_name.as_str()),
        ("kubernetes.io/os", "linux"),
        ("kubernetes.io/arch", machine::architecture()),
        ("beta.kubernetes.io/os", "linux"),
        ("beta.kubernetes.io/arch", machine::architecture()),
    ]);
    metadata.labels.extend(&options.node_labels);
    metadata.annotations.insert("volumes.kubernetes.io/controller-managed-attach-detach", "true");
    // These announce features that a kubelet or an earlier isopod lacks. Controllers and commands
    // check them before they rely on the feature.
    metadata.annotations.insert("isopod.io/stops-singletons", "true");
    metadata.annotations.insert("isopod.io/takes-data-paths", "true");
    node
}

/// Returns the Node. Static pods start before it is registered, and get it as it will be.
pub(crate) fn known_or_initial(agent: &Agent) -> Arc<Node> {
    agent.node().unwrap_or_else(|| Arc::new(initial_node(agent)))
}

pub(crate) fn owner_reference(node: &Node) -> OwnerReference {
    OwnerReference {
        api_version: Node::API_VERSION.into(),
        kind: Node::KIND.into(),
        name: node.name().into(),
        uid: node.uid().into(),
        ..OwnerReference::default()
    }
}

/// Registers the node, and keeps its status current.
pub(crate) async fn report(agent: Arc<Agent>) {
    agent.nodes.synced().await;
    agent.node_event(EventType::Normal, "Starting", "Starting kubelet.");

    let mut reporter = status::Reporter::default();
    let mut is_registered = false;
    let mut generation = generation::Generation::default();
    let mut backoff = Backoff::without_jitter(RETRY_FIRST, CHECK_INTERVAL / 5);
    loop {
        if is_registered && agent.node().is_none() && generation.has_changed(&agent).await {
            tracing::info!("the cluster was restored from a snapshot that lacks this Node");
            is_registered = false;
        }
        if is_registered && agent.node().is_none() {
            wait_while_deleted(&agent).await;
        }

        let update = async {
            let node = match agent.node() {
                Some(node) if is_registered => node,
                None if is_registered => return Ok(false),
                known => Arc::new(register(&agent, known.as_deref()).await?),
            };
            is_registered = true;
            generation.observe(&agent, &node).await?;
            reporter.report(&agent, &node).await
        };
        let is_ready: Result<bool, Error> = update.await;
        if let Err(error) = &is_ready
            && api::is_refusal(error)
        {
            tracing::warn!("cannot update the node: {error}");
        }

        let mut pause = backoff.next_wait();
        if matches!(is_ready, Ok(true)) {
            backoff.reset();
            pause = CHECK_INTERVAL;
        }
        // A change and the end of the pause both start the next update.
        timeout(pause, agent.node_changed.notified()).await.ok();
    }
}

/// Waits until someone else creates the deleted Node again.
///
/// Like the kubelet, the agent registers only when it starts. A Node that came back by itself
/// would have lost its cordon, and would get pods while its machine is being retired.
async fn wait_while_deleted(agent: &Agent) {
    tracing::warn!("the Node was deleted; restart isopod on this machine to register again");
    while agent.node().is_none() {
        agent.node_changed.notified().await;
    }
}

/// Creates the Node, or gives the existing one the configured labels.
async fn register(agent: &Arc<Agent>, existing: Option<&Node>) -> Result<Node, Error> {
    let node = initial_node(agent);
    let written = if let Some(existing) = existing {
        let mut updated = existing.clone();
        updated.metadata.labels.extend(node.metadata.labels);
        updated.metadata.annotations.extend(node.metadata.annotations);

        let [known, given] = [&existing.spec.provider_id, &node.spec.provider_id];
        if known.is_empty() {
            updated.spec.provider_id.clone_from(given);
        } else if !given.is_empty() && given != known {
            tracing::warn!("provider-id has no effect: the Node has {known}, which cannot change");
        }

        let patch = merge_patch(existing, &updated).unwrap_or_else(|| serde_json::json!({}));
        agent.client.patch(&Resource::NODES.path(&agent.node_key()), Patch::Merge, &patch).await?
    } else {
        // Pods from an earlier Node of this name may have addresses outside the new pod CIDR.
        let earlier = agent.runtime.sandboxes(None).await.unwrap_or_else(|error| {
            tracing::warn!("cannot check the addresses of the pods that run already: {error}");
            Vec::new()
        });
        let created = agent.client.create(&Resource::NODES, &node.to_json()).await?;
        for pod in earlier.into_iter().filter_map(|sandbox| sandbox.metadata) {
            tokio::spawn(replaced::evict_if_misaddressed(Arc::clone(agent), pod.uid));
        }
        created
    };

    tracing::info!(node = agent.options.node_name, "registered");
    agent.nodes.observe(written.clone());
    Ok(api::decode(written))
}

struct LeaseTiming {
    duration_s: i64,
    /// The pause between two renewals.
    interval: Duration,
    /// The time limit of a renewal.
    timeout: Duration,
}

/// Renews the Lease by which the control plane knows that the node is alive.
pub(crate) async fn renew_lease(agent: Arc<Agent>) {
    let mut backoff = Backoff::without_jitter(RETRY_FIRST, USUAL_LEASE.interval / 5);
    let may_shorten = Arc::new(Notify::new());
    let notifier = Arc::clone(&may_shorten);
    agent.pods.on_change(move |change| {
        if change.old.is_none() && change.object().label(PROJECT_LABEL).is_some() {
            notifier.notify_one();
        }
    });
    if let Some(peers) = &agent.peers {
        let notifier = Arc::clone(&may_shorten);
        peers.on_join(move || notifier.notify_one());
    }

    loop {
        let has_project = agent.pods.list().iter().any(|pod| pod.label(PROJECT_LABEL).is_some());
        // The pods of the only node have nowhere to move, so frequent writes would gain nothing.
        let can_fail_over = has_project && !agent.peers.as_ref().is_some_and(Peers::is_alone);
        let timing = if can_fail_over { SHORT_LEASE } else { USUAL_LEASE };
        let sent = Instant::now();
        let is_renewed = renew_once(&agent, &timing).await;
        agent.has_lease.store(is_renewed, Ordering::Relaxed);

        if is_renewed {
            *lock(&agent.lease_renewed) = Some(sent);
            backoff.reset();
            // A project's first pod or a second node shortens the Lease at once, since this node
            // may be lost next.
            tokio::select! {
                () = sleep(until_beat(timing.interval)) => {}
                () = may_shorten.notified(), if !can_fail_over => {}
            }
        } else {
            sleep(backoff.next_wait()).await;
        }
    }
}

/// Returns whether the Lease was written in time.
async fn renew_once(agent: &Agent, timing: &LeaseTiming) -> bool {
    let Some(lease) = agent.node().map(|node| lease(&node, timing.duration_s)) else {
        return false;
    };
    let resource = Resource::LEASES;
    let write = api::merge_or_create(&agent.client, &resource, &lease);
    match timeout(timing.timeout, write).await {
        Ok(Ok(())) => return true,
        Ok(Err(error)) => tracing::debug!("cannot renew the Lease: {error}"),
        Err(_) => tracing::debug!("the renewal of the Lease has timed out"),
    }
    false
}

fn lease(node: &Node, duration_s: i64) -> Lease {
    let now_us = i64::try_from(Timestamp::now().nanos() / 1000).unwrap_or(i64::MAX);
    Lease {
        metadata: ObjectMeta {
            owner_references: vec![owner_reference(node)],
            ..ObjectMeta::named("kube-node-lease", node.name())
        },
        spec: LeaseSpec {
            holder_identity: Some(node.name().into()),
            lease_duration_seconds: Some(duration_s),
            renew_time: Some(MicroTime::from_micros(now_us)),
            ..LeaseSpec::default()
        },
        ..Lease::default()
    }
}
