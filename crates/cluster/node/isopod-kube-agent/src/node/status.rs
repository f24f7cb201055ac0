//! The Node's status, written when it changes and as a rare heartbeat.

use std::sync::atomic::Ordering;
use std::time::Duration;

use isopod_cri::v1;
use isopod_kube_client::{Error, Object, Patch, Resource};
use isopod_kube_pods::Fields;
use isopod_kube_pods::resources::Amounts;
use isopod_kube_schema::Quantity;
use isopod_kube_types::Json;
use isopod_kube_types::core::{NodeAddress, NodeAddressType};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::machine;
use crate::agent::Agent;
use crate::lock;
use crate::runtime::{call, call_within};
use crate::volumes::Drivers;

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(300);
/// The node stays Ready this long without its runtime, which is enough for a restart.
const RUNTIME_PATIENCE: Duration = Duration::from_secs(30);
const IMAGES_MAX: usize = 50;

/// Each pressure condition, with its reason and message when it is false and when it is true.
const PRESSURES: [(&str, [(&str, &str); 2]); 3] = [
    (
        "MemoryPressure",
        [
            ("KubeletHasSufficientMemory", "kubelet has sufficient memory available"),
            ("KubeletHasInsufficientMemory", "kubelet has insufficient memory available"),
        ],
    ),
    (
        "DiskPressure",
        [
            ("KubeletHasNoDiskPressure", "kubelet has no disk pressure"),
            ("KubeletHasDiskPressure", "kubelet has disk pressure"),
        ],
    ),
    (
        "PIDPressure",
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
    /// The pod CIDRs and the MTU that the runtime has been given.
    configured: (String, Option<u32>),
}

impl Reporter {
    /// Updates the status if necessary, and returns whether the node is ready.
    pub(super) async fn report(&mut self, agent: &Agent, node: Value) -> Result<bool, Error> {
        let mut problem = match self.check_runtime(agent, &node).await {
            Ok(problem) => problem,
            Err(_)
                if self.runtime_down_since.get_or_insert_with(Instant::now).elapsed()
                    < RUNTIME_PATIENCE =>
            {
                return Ok(false);
            }
            Err(_) => Some("container runtime is down".to_owned()),
        };
        if agent.is_shutting_down.load(Ordering::Relaxed) {
            problem = Some("node is shutting down".into());
        }
        let mut status = node["status"].clone();
        set_facts(agent, &mut status);
        let pressure = lock(&agent.pressure).clone();
        let mut conditions = Vec::from(PRESSURES.map(|(kind, texts)| {
            let holds = pressure.contains(&kind);
            (kind, holds, texts[usize::from(holds)])
        }));
        let not_ready = problem.as_deref().map(|problem| ("KubeletNotReady", problem));
        conditions.push((
            "Ready",
            problem.is_none(),
            not_ready.unwrap_or(("KubeletReady", "kubelet is posting ready status")),
        ));
        let changed: Vec<_> = conditions
            .iter()
            .filter(|(kind, holds, text)| set_condition(&mut status, kind, *holds, *text))
            .collect();
        if status != node["status"]
            || self.written_at.is_none_or(|time| time.elapsed() >= HEARTBEAT_INTERVAL)
        {
            let own = status["conditions"].as_array_mut().into_iter().flatten();
            for condition in
                own.filter(|it| conditions.iter().any(|(kind, ..)| it["type"] == *kind))
            {
                condition["lastHeartbeatTime"] = isopod_kube_client::now().into();
            }
            status["images"] = images(agent).await;
            // An update from a stale Node would be refused for its labels, and not as a conflict.
            let version = &node["metadata"]["resourceVersion"];
            let patch = json!([{"op": "add", "path": "/metadata/resourceVersion", "value": version},
                {"op": "add", "path": "/status", "value": status}]);
            let path = Resource::NODES.path(&node.key()) + "/status";
            agent.nodes.observe(agent.client.patch(&path, Patch::Json, &patch).await?);
            self.written_at = Some(Instant::now());
        }
        for (_, _, (reason, _)) in changed {
            let reason = reason.replace("Kubelet", "Node");
            agent.node_event(
                "Normal",
                &reason,
                &format!("Node {} status is now: {reason}", node.name()),
            );
        }
        Ok(problem.is_none())
    }

    /// Passes the pod CIDRs on, and returns why the runtime is not ready, if it is not.
    async fn check_runtime(
        &mut self,
        agent: &Agent,
        node: &Value,
    ) -> Result<Option<String>, String> {
        let (runtime, cidrs) = (&agent.runtime, node["spec"].strings("podCIDRs").join(","));
        // A restarted runtime may have forgotten them.
        let is_forgotten =
            runtime.network_problem.borrow().is_some() || self.runtime_down_since.is_some();
        let backend = agent.options.network_backend;
        let mtu =
            backend.and_then(|backend| backend.pod_mtu(*agent.options.node_ips.first()?).ok());
        if !cidrs.is_empty() && (is_forgotten || (cidrs.clone(), mtu) != self.configured) {
            let network_config = Some(v1::NetworkConfig { pod_cidr: cidrs.clone() });
            let runtime_config = Some(v1::RuntimeConfig { network_config });
            let mut request =
                isopod_cri::Request::new(v1::UpdateRuntimeConfigRequest { runtime_config });
            if let Ok(value) = agent.options.cluster_cidrs.join(",").parse() {
                request.metadata_mut().insert(isopod_cri::CLUSTER_CIDR_KEY, value);
            }
            if backend == Some(isopod_kube_overlay::Backend::None) {
                request.metadata_mut().insert(isopod_cri::REQUIRE_CNI_KEY, 1.into());
            } else if let Some(mtu) = mtu {
                request.metadata_mut().insert(isopod_cri::POD_MTU_KEY, mtu.into());
            }
            match call_within(RUNTIME_PATIENCE, runtime.pods().update_runtime_config(request)).await
            {
                Ok(_) => self.configured = (cidrs, mtu),
                Err(status) if status.code() == isopod_cri::Code::Unavailable => {}
                Err(status) => {
                    tracing::warn!("the runtime refuses the pod CIDR {cidrs}: {}", status.message())
                }
            }
        }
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
}

fn set_facts(agent: &Agent, status: &mut Value) {
    // Extended resources are added to the capacity by others, and are allocatable in full.
    let mut extended = status.string_map("capacity");
    extended.retain(|name, _| name.contains('/'));
    let list = |amounts: &Amounts| -> Value {
        let own = amounts.iter().map(|(name, amount)| (name.clone(), quantity(name, *amount)));
        own.chain(extended.clone()).collect()
    };
    status["capacity"] = list(&agent.machine.capacity);
    status["allocatable"] = list(&agent.machine.allocatable);
    status["addresses"] = addresses(agent).to_json();
    status["daemonEndpoints"] = json!({"kubeletEndpoint": {"Port": agent.port}});
    status["nodeInfo"] = machine::node_info(&agent.runtime.version);
    let in_use = Vec::from_iter(Drivers::volumes_in_use(&agent.options.root_directory));
    if status.strings("volumesInUse") != in_use {
        status["volumesInUse"] = in_use.into();
    }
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

/// Formats an amount as the API stores it.
fn quantity(name: &str, amount: i64) -> String {
    let text = match name {
        "cpu" => format!("{amount}m"),
        "pods" => amount.to_string(),
        _ => format!("{}Ki", amount / 1024),
    };
    text.parse::<Quantity>().map_or(text, |quantity| quantity.to_string())
}

/// Sets a condition, and returns whether its status changed.
fn set_condition(
    status: &mut Value,
    kind: &str,
    holds: bool,
    (reason, message): (&str, &str),
) -> bool {
    let mut conditions = status["conditions"].items().to_vec();
    let index = conditions.iter().position(|it| it["type"] == kind).unwrap_or(conditions.len());
    if index == conditions.len() {
        conditions.push(json!({"type": kind}));
    }
    let (condition, truth) = (&mut conditions[index], if holds { "True" } else { "False" });
    let changed = condition["status"] != truth;
    if changed {
        condition["status"] = truth.into();
        condition["lastTransitionTime"] = isopod_kube_client::now().into();
    }
    condition["reason"] = reason.into();
    condition["message"] = message.into();
    status["conditions"] = conditions.into();
    changed
}

/// Returns the largest images, for the scheduler's locality score.
async fn images(agent: &Agent) -> Value {
    let listed = call(agent.runtime.images().list_images(v1::ListImagesRequest::default())).await;
    let mut images = listed.unwrap_or_default().images;
    images.retain(|image| !image.repo_tags.is_empty() || !image.repo_digests.is_empty());
    images.sort_by_key(|image| std::cmp::Reverse(image.size));
    let entry = |image: &v1::Image| {
        let names: Vec<_> = image.repo_digests.iter().chain(&image.repo_tags).take(5).collect();
        json!({"names": names, "sizeBytes": image.size})
    };
    images.iter().take(IMAGES_MAX).map(entry).collect()
}
