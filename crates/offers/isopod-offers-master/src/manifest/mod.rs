//! Translates tasks and executors into a pod.
//!
//! The pod is created as the framework's user, so the API server's authorization and admission
//! decide what it may contain. A setting that no pod can express is refused by name.

mod command;
mod fetch;
mod health;
mod security;
mod volumes;

pub(crate) use health::HealthCheck;
use isopod_kube_planner::RESERVED_ANNOTATION;
use isopod_kube_schema::Object;
use isopod_offers_allocator::Quantities;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
pub(crate) use volumes::claim_name;

use crate::Settings;
use crate::agent::Agent;
use crate::framework::Framework;
use crate::message::{Fields, slug};
use crate::resources::{KUBERNETES_NAMES, Resources, quantity, resource_list, thousandths};

/// Keeps a pod until the master has stored its result.
pub(crate) const FINALIZER: &str = "offers.isopod.io/result";
pub(crate) const FRAMEWORK_LABEL: &str = "offers.isopod.io/framework";
pub(crate) const EXECUTOR_CONTAINER: &str = "executor";
const SANDBOX: &str = "/mnt/mesos/sandbox";
/// The memory above its allocation that Mesos gives a task for its executor.
const MEMORY_ALLOWANCE: u64 = 32_000;
const KILL_GRACE_MS: i64 = 3000;
const SHUTDOWN_GRACE_MS: i64 = 5000;
const PORTS_MAX: usize = 256;

/// The objects that run a workload.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Manifest {
    pub(crate) pod: Value,
    pub(crate) claims: Vec<Value>,
}

/// The circumstances of a launch.
pub(crate) struct Site<'a> {
    pub(crate) settings: &'a Settings,
    pub(crate) framework: &'a Framework,
    /// The Namespace object, or null.
    pub(crate) namespace: &'a Value,
    pub(crate) agent: &'a Agent,
    pub(crate) role: &'a str,
    /// The ExecutorInfo, or null.
    pub(crate) executor: &'a Value,
    /// The resources of the executor and all tasks.
    pub(crate) resources: &'a Resources,
}

/// A task or a custom executor, which becomes one container.
pub(crate) struct Process<'a> {
    name: String,
    /// The TaskInfo or ExecutorInfo. Both have `command` and `container`.
    info: &'a Value,
    resources: &'a Resources,
    is_executor: bool,
}

impl<'a> Process<'a> {
    pub(crate) fn task(name: String, info: &'a Value, resources: &'a Resources) -> Self {
        Self { name, info, resources, is_executor: false }
    }

    pub(crate) fn executor(info: &'a Value, resources: &'a Resources) -> Self {
        Self { name: EXECUTOR_CONTAINER.into(), info, resources, is_executor: true }
    }

    fn image(&self) -> Option<&'a str> {
        let container = &self.info["container"];
        container["docker"]["image"]
            .as_str()
            .or(container["mesos"]["image"]["docker"]["name"].as_str())
    }
}

impl Site<'_> {
    /// Refuses a field that reaches beyond the pod, for a caller without credentials.
    fn require_authentication(&self, field: &str) -> Result<(), String> {
        if self.framework.user.is_authenticated() {
            return Ok(());
        }
        Err(format!("{field}: this needs a framework that has authenticated"))
    }

    /// Returns the image and pull policy for a process that names no image.
    fn default_image(&self) -> Result<(&str, &'static str), String> {
        let configured =
            self.settings.default_image.as_deref().map(|image| (image, "IfNotPresent"));
        configured.or(self.node_image()).ok_or_else(|| {
            format!(
                "container: the node {} has no task image; name an image, or set --offers-image",
                self.agent.node.name()
            )
        })
    }

    fn node_image(&self) -> Option<(&str, &'static str)> {
        Some((self.agent.runtime.as_ref()?.image.as_deref()?, "Never"))
    }
}

pub(crate) fn memory_limit(requests: Quantities) -> u64 {
    requests.0[Quantities::MEM] + MEMORY_ALLOWANCE
}

/// Returns the time that an executor has to exit after SHUTDOWN.
pub(crate) fn shutdown_ms(executor: &Value) -> i64 {
    executor["shutdown_grace_period"].duration_ms().unwrap_or(SHUTDOWN_GRACE_MS)
}

fn push(list: &mut Value, item: Value) {
    match list {
        Value::Array(items) if items.contains(&item) => {}
        Value::Array(items) => items.push(item),
        absent => *absent = vec![item].into(),
    }
}

impl Manifest {
    pub(crate) fn new(
        site: &Site<'_>,
        name: &str,
        processes: &[Process<'_>],
    ) -> Result<Self, String> {
        let (node, info) = (&site.agent.node, &site.framework.info);
        let grace = |it: &Process<'_>| {
            it.info["kill_policy"]["grace_period"].duration_ms().unwrap_or(KILL_GRACE_MS)
        };
        let grace_seconds = (processes.iter().map(grace).max().unwrap_or_default() + 999) / 1000;
        let on_node = json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node.name()]}]});
        let mut pod = json!({
            "apiVersion": "v1", "kind": "Pod",
            "metadata": {
                "name": name, "namespace": site.framework.namespace, "finalizers": [FINALIZER],
                "labels": {FRAMEWORK_LABEL: slug(info["id"].id(), 63)},
                "annotations": {"offers.isopod.io/role": site.role},
                // With a controller, `kubectl drain` evicts the pod without --force.
                "ownerReferences": [{"apiVersion": "v1", "kind": "Node", "name": node.name(), "uid": node.uid(), "controller": true}],
            },
            "spec": {
                "restartPolicy": "Never", "automountServiceAccountToken": false, "enableServiceLinks": false,
                // A command that was PID 1 would not die of SIGTERM.
                "shareProcessNamespace": true, "terminationGracePeriodSeconds": grace_seconds.max(1),
                "affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [on_node]}}},
            },
        });
        let reserved = site.resources.reserved_requests();
        if !reserved.is_zero() {
            pod["metadata"]["annotations"][RESERVED_ANNOTATION] =
                resource_list(reserved).to_string().into();
        }
        let mut manifest = Self { pod, claims: Vec::new() };
        for (index, process) in processes.iter().enumerate() {
            let prefix = if process.is_executor { "executor." } else { "" };
            manifest
                .add_container(site, process, index)
                .map_err(|problem| format!("{prefix}{problem}"))?;
        }
        Ok(manifest)
    }

    fn add_container(
        &mut self,
        site: &Site<'_>,
        process: &Process<'_>,
        index: usize,
    ) -> Result<(), String> {
        let info = &process.info["container"];
        check_support(process.info)?;
        let (image, policy) = match process.image() {
            Some(image)
                if info["docker"]["force_pull_image"] == true
                    || info["mesos"]["image"]["cached"] == false =>
            {
                (image, "Always")
            }
            Some(image) => (image, "IfNotPresent"),
            None => site.default_image()?,
        };
        let mut container = json!({"name": process.name, "image": image, "imagePullPolicy": policy,
            "resources": resources(process)?, "securityContext": security::context(site, process)?});
        command::apply(site, process, &mut container)?;
        self.add_volumes(site, process, index, &mut container)?;
        for port in ports(site, process, index == 0)? {
            push(&mut container["ports"], port);
        }
        if let Some(check) = HealthCheck::new(&process.info["health_check"]) {
            container["readinessProbe"] = check.probe()?;
        }
        let spec = &mut self.pod["spec"];
        let login = &info["mesos"]["image"]["docker"]["config"];
        if !login.is_null() {
            let reference =
                command::secret_reference(site, "container.mesos.image.docker.config", login)?;
            push(&mut spec["imagePullSecrets"], json!({"name": reference["name"]}));
        }
        if let Some(hostname) =
            info["hostname"].as_str().or(site.executor["container"]["hostname"].as_str())
        {
            spec["hostname"] = hostname.into();
        }
        if let Some(fetcher) = fetch::container(site, process, &container)? {
            push(&mut spec["initContainers"], fetcher);
        }
        push(&mut spec["containers"], container);
        Ok(())
    }
}

fn check_support(info: &Value) -> Result<(), String> {
    const UNSUPPORTED: [&str; 10] = [
        "/check",
        "/container/docker/parameters",
        "/container/docker/volume_driver",
        "/container/mesos/image/appc",
        "/container/mesos/image/docker/credential",
        "/container/linux_info/seccomp/profile_name",
        "/container/linux_info/bounding_capabilities",
        "/container/rlimit_info",
        "/container/tty_info",
        "/health_check/http/statuses",
    ];
    let container = &info["container"];
    if let Some(path) = UNSUPPORTED.iter().find(|path| info.pointer(path).is_some()) {
        return Err(format!("{}: this field is not supported", path[1..].replace('/', ".")));
    }
    if container["docker"]["network"] == "NONE" {
        return Err("container.docker.network: NONE is not supported; use a NetworkPolicy".into());
    }
    if container["type"] == "DOCKER" && container["docker"].is_null() {
        return Err("container.docker: this field is required for the type DOCKER".into());
    }
    Ok(())
}

/// As in Mesos, CPUs are a share and memory is a hard limit, unless the task has `limits`.
fn resources(process: &Process<'_>) -> Result<Value, String> {
    let requests = process.resources.requests();
    let mut limits = Quantities([0, memory_limit(requests), 0, requests.0[Quantities::GPUS]]);
    for (name, scalar) in process.info["limits"].as_object().into_iter().flatten() {
        let index = Quantities::NAMES[..2].iter().position(|own| own == name);
        let index =
            index.ok_or_else(|| format!("limits.{name}: only cpus and mem can have a limit"))?;
        limits.0[index] = match thousandths(scalar) {
            _ if scalar["value"] == "Infinity" => 0,
            Some(limit) if limit >= requests.0[index] => limit,
            _ => return Err(format!("limits.{name}: it must be at least the task's resources")),
        };
    }
    let mut requested = resource_list(requests);
    // A missing request would default to the limit.
    for index in [Quantities::CPUS, Quantities::MEM] {
        requested[KUBERNETES_NAMES[index]] = quantity(index, requests.0[index]);
    }
    Ok(json!({"requests": requested, "limits": resource_list(limits)}))
}

/// Publishes the ports of a process on its node: as its mappings say, or else under the same number.
/// The first container also takes the ports and mappings of the default executor.
fn ports(site: &Site<'_>, process: &Process<'_>, is_first: bool) -> Result<Vec<Value>, String> {
    fn mappings(container: &Value) -> impl Iterator<Item = &Value> {
        let networks = container["network_infos"].items().iter().chain([&container["docker"]]);
        networks.flat_map(|network| network["port_mappings"].items())
    }
    let (held, mut own) = (site.resources.ports(), process.resources.ports());
    if held.iter().count() > PORTS_MAX {
        return Err(format!("resources: a pod can take at most {PORTS_MAX} ports"));
    }
    let shared = mappings(&site.executor["container"]).filter(|_| !process.is_executor);
    let mut ports = Vec::new();
    let mut publish = |host: u32, container: &Value, protocol: &str| {
        ports.push(json!({"hostPort": host, "containerPort": container, "protocol": protocol.to_uppercase()}));
    };
    if is_first {
        own = own.union(&Resources::parse("", site.executor["resources"].items())?.ports());
    }
    let mapped = shared
        .map(|it| (it, is_first))
        .chain(mappings(&process.info["container"]).map(|it| (it, true)));
    for (mapping, is_published) in mapped {
        let host = held.iter().find(|port| mapping["host_port"] == *port);
        let host = host.ok_or_else(|| {
            format!(
                "container: the host_port {} is not among the task's ports",
                mapping["host_port"]
            )
        })?;
        own = own.without(&[host].into_iter().collect());
        if is_published {
            publish(
                host,
                &mapping["container_port"],
                mapping["protocol"].as_str().unwrap_or("TCP"),
            );
        }
    }
    for port in own.iter().filter(|port| held.iter().any(|held| held == *port)) {
        ["TCP", "UDP"].iter().for_each(|protocol| publish(port, &port.into(), protocol));
    }
    Ok(ports)
}
