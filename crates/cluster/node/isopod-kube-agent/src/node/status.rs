//! The Node's status, written when it changes and as a rare heartbeat.

use std::sync::atomic::Ordering;
use std::time::Duration;

use isopod_base::lock;
use isopod_base::times::Timestamp;
use isopod_cri::v1;
use isopod_kube_client::{Error, Resource};
use isopod_kube_pods::resources::Amounts;
use isopod_kube_pods::{DECLARED_FEATURES, to_time};
use isopod_kube_types::core::{
    ContainerImage, EventType, Node, NodeAddress, NodeAddressType, NodeFeatures,
    NodeRuntimeHandler, NodeRuntimeHandlerFeatures, NodeStatus,
};
use isopod_kube_types::{Condition, ConditionType, Map, Meta, Quantity, decode_lossy};
use tokio::time::Instant;

use super::{machine, wireguard};
use crate::agent::Agent;
use crate::runtime::{CallError, call, call_within};
use crate::volumes::Drivers;
use crate::{Options, api};

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(300);
/// The node stays Ready this long without its runtime, which is enough for a restart.
const RUNTIME_PATIENCE: Duration = Duration::from_secs(30);
const IMAGES_MAX: usize = 50;
const NAMES_PER_IMAGE_MAX: usize = 5;
/// The longest time between two lists of the images, as in the kubelet's image cache.
const IMAGES_INTERVAL: Duration = Duration::from_secs(30);

/// Each pressure condition, with its reason and message when it is false and when it is true.
const PRESSURES: [(ConditionType, [(&str, &str); 2]); 3] = [
    (
        ConditionType::MemoryPressure,
        [
            ("KubeletHasSufficientMemory", "kubelet has sufficient memory available"),
            ("KubeletHasInsufficientMemory", "kubelet has insufficient memory available"),
        ],
    ),
    (
        ConditionType::DiskPressure,
        [
            ("KubeletHasNoDiskPressure", "kubelet has no disk pressure"),
            ("KubeletHasDiskPressure", "kubelet has disk pressure"),
        ],
    ),
    (
        ConditionType::PidPressure,
        [
            ("KubeletHasSufficientPID", "kubelet has sufficient PID available"),
            ("KubeletHasInsufficientPID", "kubelet has insufficient PID available"),
        ],
    ),
];

#[derive(Default)]
pub(super) struct Reporter {
    written_at: Option<Instant>,
    runtime_down_since: Option<Instant>,
    images_listed_at: Option<Instant>,
    /// The last write lost some of the fields that are newer than Kubernetes 1.34.
    server_drops_fields: bool,
    /// The pod CIDRs and the MTU that the runtime has been given.
    configured: (String, Option<u32>),
}

impl Reporter {
    /// Updates the status if necessary, and returns whether the node is ready.
    pub(super) async fn report(&mut self, agent: &Agent, node: &Node) -> Result<bool, Error> {
        let key = wireguard::public_key(agent);
        let published = key.as_ref().ok().and_then(Option::as_deref);
        if wireguard::publish(agent, node, published).await? {
            // `node` is stale now, so the status follows in the next round.
            return Ok(false);
        }

        let mut problem = match self.check_runtime(agent, node).await {
            Ok(problem) => problem,
            Err(error) => {
                tracing::debug!("cannot read the runtime's status: {error}");
                let down_since = self.runtime_down_since.get_or_insert_with(Instant::now);
                if down_since.elapsed() < RUNTIME_PATIENCE {
                    return Ok(false);
                }
                Some("container runtime is down".to_owned())
            }
        };
        if let Err(error) = key {
            problem = Some(error.to_string());
        }
        if agent.is_shutting_down.load(Ordering::Relaxed) {
            problem = Some("node is shutting down".into());
        }

        self.update_status(agent, node, problem.as_deref()).await?;
        Ok(problem.is_none())
    }

    /// Writes the status if it has changed or a heartbeat is due. `problem` keeps the node from
    /// being ready.
    async fn update_status(
        &mut self,
        agent: &Agent,
        node: &Node,
        problem: Option<&str>,
    ) -> Result<(), Error> {
        let now = to_time(Timestamp::now());
        let own = conditions(&lock(&agent.pressure), problem);
        let mut updated = node.clone();
        set_facts(agent, &mut updated.status);
        for condition in &own {
            let old = node.status.conditions.get(condition.r#type.clone());
            let last_heartbeat_time = old.and_then(|old| old.last_heartbeat_time);
            let condition = Condition { last_heartbeat_time, ..condition.clone() };
            updated.status.conditions.set(condition, now);
        }

        let is_due = self.written_at.is_none_or(|time| time.elapsed() >= HEARTBEAT_INTERVAL);
        let are_images_due =
            self.images_listed_at.is_none_or(|time| time.elapsed() >= IMAGES_INTERVAL);
        if self.differs(&updated.status, &node.status) || is_due || are_images_due {
            self.images_listed_at = Some(Instant::now());
            if let Some(images) = images(agent).await {
                updated.status.images = images;
            }
        }

        if self.differs(&updated.status, &node.status) || is_due {
            // The heartbeat changes all the time, and so is written only with something else.
            for condition in &mut updated.status.conditions.0 {
                if own.iter().any(|it| it.r#type == condition.r#type) {
                    condition.last_heartbeat_time = Some(now);
                }
            }
            self.write(agent, node, &updated).await?;
        }

        record_transitions(agent, node, own);
        Ok(())
    }

    async fn write(&mut self, agent: &Agent, node: &Node, updated: &Node) -> Result<(), Error> {
        // This patches, since an update from a stale Node would be refused for changing its labels,
        // and not as a conflict.
        let written = api::patch_status(&agent.client, &Resource::NODES, node, updated).await?;
        let (stored, _) = decode_lossy::<Node>(&written);
        self.server_drops_fields = stored.status.declared_features.is_empty()
            || stored.status.node_info.running_in_user_namespace.is_none();
        agent.nodes.observe(written);
        self.written_at = Some(Instant::now());
        Ok(())
    }

    /// Returns whether a status must be written. Fields that the server drops would cause a write
    /// in each round, so they only go along with other changes and with the heartbeat.
    fn differs(&self, ours: &NodeStatus, stored: &NodeStatus) -> bool {
        if !self.server_drops_fields {
            return ours != stored;
        }
        let mut expected = ours.clone();
        expected.declared_features = stored.declared_features.clone();
        expected.node_info.running_in_user_namespace = stored.node_info.running_in_user_namespace;
        expected != *stored
    }

    /// Passes the pod CIDRs on, and returns why the runtime is not ready, if it is not.
    async fn check_runtime(
        &mut self,
        agent: &Agent,
        node: &Node,
    ) -> Result<Option<String>, CallError> {
        let runtime = &agent.runtime;
        self.configure_network(agent, node).await;

        let conditions = runtime.status().await?.status.unwrap_or_default().conditions;
        self.runtime_down_since = None;
        let failed = |kind: &str, what: &str| {
            let v1::RuntimeCondition { reason, message, .. } =
                conditions.iter().find(|it| it.r#type == kind && !it.status)?;
            Some(format!(
                "container {what} not ready: {kind}=false reason:{reason} message:{message}"
            ))
        };
        let network = failed("NetworkReady", "runtime network");
        runtime.network_problem.send_replace(network.clone());
        Ok(failed("RuntimeReady", "runtime").or(network))
    }

    /// Gives the runtime the pod CIDRs and the MTU, unless it has them.
    async fn configure_network(&mut self, agent: &Agent, node: &Node) {
        let runtime = &agent.runtime;
        let cidrs = node.spec.pod_cidrs.join(",");
        // A restarted runtime may have forgotten them.
        let is_forgotten =
            runtime.network_problem.borrow().is_some() || self.runtime_down_since.is_some();
        let mtu = pod_mtu(&agent.options);
        let is_current = !is_forgotten && (cidrs.clone(), mtu) == self.configured;
        if cidrs.is_empty() || is_current {
            return;
        }

        let request = network_request(&agent.options, &cidrs, mtu);
        match call_within(RUNTIME_PATIENCE, runtime.pods().update_runtime_config(request)).await {
            Ok(_) => self.configured = (cidrs, mtu),
            // `check_runtime` goes on to report a runtime that is down.
            Err(error) if error.code() == isopod_cri::Code::Unavailable => {}
            Err(error) => tracing::warn!("the runtime refuses the pod CIDR {cidrs}: {error}"),
        }
    }
}

/// Returns the MTU of pods. `None` leaves it to the runtime: the node does not know its pod
/// network, or cannot read its interface in this round.
fn pod_mtu(options: &Options) -> Option<u32> {
    let backend = options.network_backend?;
    let address = *options.node_ips.first()?;
    let mtu = backend.pod_mtu(address);
    mtu.inspect_err(|error| tracing::warn!(%error, "cannot determine the MTU of pods")).ok()
}

/// Returns the request for the pod CIDRs. The settings that CRI has no field for are its metadata.
fn network_request(
    options: &Options,
    cidrs: &str,
    mtu: Option<u32>,
) -> isopod_cri::Request<v1::UpdateRuntimeConfigRequest> {
    let network_config = Some(v1::NetworkConfig { pod_cidr: cidrs.to_owned() });
    let runtime_config = Some(v1::RuntimeConfig { network_config });
    let mut request = isopod_cri::Request::new(v1::UpdateRuntimeConfigRequest { runtime_config });
    if let Ok(value) = options.cluster_cidrs.join(",").parse() {
        request.metadata_mut().insert(isopod_cri::CLUSTER_CIDR_KEY, value);
    }
    if options.network_backend == Some(isopod_kube_overlay::Backend::None) {
        request.metadata_mut().insert(isopod_cri::REQUIRE_CNI_KEY, 1.into());
    } else if let Some(mtu) = mtu {
        request.metadata_mut().insert(isopod_cri::POD_MTU_KEY, mtu.into());
    }
    request
}

/// Records an Event for each condition whose status differs from that in `before`.
fn record_transitions(agent: &Agent, before: &Node, conditions: Vec<Condition>) {
    for condition in conditions {
        let old = before.status.conditions.get(condition.r#type);
        if old.is_none_or(|old| old.status != condition.status) {
            let reason = condition.reason.replace("Kubelet", "Node");
            let message = format!("Node {} status is now: {reason}", before.name());
            agent.node_event(EventType::Normal, &reason, &message);
        }
    }
}

/// Returns the conditions that the node owns, without times. `problem` keeps it from being ready.
fn conditions(pressure: &[&str], problem: Option<&str>) -> Vec<Condition> {
    let mut conditions = Vec::from(PRESSURES.map(|(kind, texts)| {
        let holds = pressure.contains(&kind.as_str());
        let (reason, message) = texts[usize::from(holds)];
        Condition::new(kind, holds, reason, message)
    }));

    let (reason, message) = match problem {
        Some(problem) => ("KubeletNotReady", problem),
        None => ("KubeletReady", "kubelet is posting ready status"),
    };
    conditions.push(Condition::new(ConditionType::Ready, problem.is_none(), reason, message));
    conditions
}

fn set_facts(agent: &Agent, status: &mut NodeStatus) {
    // Extended resources are added to the capacity by others, and are allocatable in full.
    let mut extended = std::mem::take(&mut status.capacity);
    extended.retain(|name, _| name.contains('/'));
    let list = |amounts: &Amounts| -> Map<Quantity> {
        let own = amounts.iter().map(|(name, amount)| (name.clone(), quantity(name, *amount)));
        own.chain(extended.clone()).collect()
    };

    agent.machine.complete(&agent.options);
    let facts = agent.machine.facts();
    status.capacity = list(&facts.capacity);
    status.allocatable = list(&facts.allocatable);
    // A cloud controller owns the addresses. The node's own serve until it has written any.
    if !agent.options.has_cloud_controller || status.addresses.is_empty() {
        status.addresses = addresses(agent);
    }
    status.daemon_endpoints.kubelet_endpoint.port = agent.port.into();
    status.node_info = machine::node_info(&agent.runtime.version);
    status.declared_features = DECLARED_FEATURES.map(str::to_owned).into();
    match Drivers::volumes_in_use(&agent.options.root_directory) {
        Ok(volumes) => status.volumes_in_use = Vec::from_iter(volumes),
        // The last list stays, since the controller may detach a volume that leaves it.
        Err(error) => tracing::warn!("cannot list the volumes in use: {}", crate::describe(&error)),
    }

    let v1::StatusResponse { runtime_handlers, features, .. } = agent.runtime.last_status();
    status.runtime_handlers = runtime_handlers.into_iter().map(runtime_handler).collect();
    status.features = features.map(|features| {
        let supplemental_groups_policy = Some(features.supplemental_groups_policy);
        Box::new(NodeFeatures { supplemental_groups_policy, ..NodeFeatures::default() })
    });
}

fn runtime_handler(handler: v1::RuntimeHandler) -> NodeRuntimeHandler {
    let v1::RuntimeHandlerFeatures { recursive_read_only_mounts, user_namespaces } =
        handler.features.unwrap_or_default();
    let features = NodeRuntimeHandlerFeatures {
        recursive_read_only_mounts: Some(recursive_read_only_mounts),
        user_namespaces: Some(user_namespaces),
        ..NodeRuntimeHandlerFeatures::default()
    };
    let features = Some(Box::new(features));
    NodeRuntimeHandler { name: handler.name, features, ..NodeRuntimeHandler::default() }
}

fn addresses(agent: &Agent) -> Vec<NodeAddress> {
    let options = &agent.options;
    let external_ips = Vec::from_iter(options.external_ips.iter().map(ToString::to_string));
    let lists = [
        (NodeAddressType::InternalIp, &agent.host_ips[..]),
        (NodeAddressType::ExternalIp, &external_ips),
        (NodeAddressType::InternalDns, &options.internal_names),
        (NodeAddressType::ExternalDns, &options.external_names),
        (NodeAddressType::Hostname, std::slice::from_ref(&options.node_name)),
    ];

    let mut addresses = Vec::new();
    for (kind, list) in lists {
        addresses.extend(list.iter().map(|address| NodeAddress {
            r#type: Some(kind.clone()),
            address: address.clone(),
            ..NodeAddress::default()
        }));
    }
    addresses
}

/// Converts an amount, in the units that the kubelet reports.
fn quantity(name: &str, amount: i64) -> Quantity {
    let text = match name {
        "cpu" => format!("{amount}m"),
        "pods" => amount.to_string(),
        _ => format!("{}Ki", amount / 1024),
    };
    text.parse().unwrap_or_default()
}

/// Returns the largest images, for the scheduler's locality score and for `up --cluster`.
/// Returns `None` if the runtime fails, and the Node then keeps its last list.
async fn images(agent: &Agent) -> Option<Vec<ContainerImage>> {
    let listed = call(agent.runtime.images().list_images(v1::ListImagesRequest::default())).await;
    let listed = listed.inspect_err(|error| tracing::debug!("cannot list the images: {error}"));
    let mut images = listed.ok()?.images;
    images.retain(|image| !image.repo_tags.is_empty() || !image.repo_digests.is_empty());
    images.sort_by_key(|image| std::cmp::Reverse(image.size));

    let entry = |image: &v1::Image| ContainerImage {
        names: image
            .repo_digests
            .iter()
            .chain(&image.repo_tags)
            .take(NAMES_PER_IMAGE_MAX)
            .cloned()
            .collect(),
        size_bytes: i64::try_from(image.size).unwrap_or(i64::MAX),
        ..ContainerImage::default()
    };
    Some(images.iter().take(IMAGES_MAX).map(entry).collect())
}
