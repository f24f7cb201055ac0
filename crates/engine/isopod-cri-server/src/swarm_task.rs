//! Makes the container of a swarm task a Docker container.
//!
//! A task's pod has two annotations with the settings that Kubernetes has no field for: one from its
//! template, and its own assignment. These bypass admission, so they count only in the namespace
//! `swarm`, on an engine that has joined a swarm. `isopod-swarm-model` writes both.

mod names;
mod templates;

use std::collections::BTreeMap;
use std::sync::Arc;

use isopod_cri::{Status, v1};
use isopod_engine::{
    CreateContainer, Engine, HealthStatus, Healthcheck, LogConfig, Mount, Overlay, OverlayNetwork,
    PodContainer, PodMember, RemoveContainer, TaskContainer, Ulimit,
};
use isopod_pods::{Claim, Loan, Pods, Sandbox, SandboxConfig, SwarmOptions};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use self::templates::{Context, Service};
use crate::service::Result;

const NAMESPACE: &str = "swarm";
const SETTINGS_ANNOTATION: &str = "isopod.io/swarm-task";
const ASSIGNMENT_ANNOTATION: &str = "swarm.isopod.io/assignment";
const ASSIGNMENT_VERSION: u32 = 1;
const ID_LABEL: &str = "swarm.isopod.io/task";
const SLOT_LABEL: &str = "swarm.isopod.io/slot";
/// The command of a task's probes, which the engine answers from Docker's health check.
const PROBE_COMMAND: &str = "isopod-task-health";
const SHORT_ID_DIGITS: usize = 12;

/// The content of [`SETTINGS_ANNOTATION`].
#[derive(Default, Deserialize)]
#[serde(default)]
struct Settings {
    service: Service,
    /// The container's name, if the pod is not a task but stands for a plain container.
    attachment: String,
    /// The container that such a pod lends its address to. Without one, a container joins the pod.
    loan: Option<Loan>,
    /// That container's networks that have subnets.
    claim: Option<Claim>,
    labels: BTreeMap<String, String>,
    /// A template.
    hostname: String,
    user: String,
    init: Option<bool>,
    stop_signal: String,
    sysctls: BTreeMap<String, String>,
    healthcheck: Option<Healthcheck>,
    mounts: Vec<Mount>,
    groups: Vec<String>,
    ulimits: Vec<Ulimit>,
    pids_limit: i64,
    oom_score_adj: i32,
    log: LogConfig,
}

/// The content of [`ASSIGNMENT_ANNOTATION`]. A leader of the first release writes none.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Assignment {
    version: u32,
    networks: Vec<OverlayNetwork>,
    /// Those of them that have subnets.
    claim: Option<Claim>,
    /// The names of the variables that the spec sets.
    variables: Vec<String>,
    /// The image's variables that the spec removes.
    unset: Vec<String>,
    /// Lines of `/etc/hosts`.
    hosts: Vec<String>,
    dns_servers: Vec<std::net::IpAddr>,
    dns_searches: Vec<String>,
    dns_options: Vec<String>,
    files: Vec<templates::File>,
    service_labels: Option<BTreeMap<String, String>>,
}

/// The part of `member.json` that the engine needs.
#[derive(Deserialize)]
struct Member {
    node_id: String,
}

/// A task on this node.
pub(crate) struct Task {
    settings: Settings,
    assignment: Option<Assignment>,
    context: Context,
}

fn parse<T: DeserializeOwned>(source: &str, text: &[u8]) -> Result<T> {
    serde_json::from_slice(text)
        .map_err(|error| Status::invalid_argument(format!("{source}: {error}")))
}

/// Returns the ID of a pod's first container. It is known before the sandbox, whose host name is its
/// start, so that a task can find its own container.
fn container_id(pod: &SandboxConfig) -> String {
    isopod_base::Digest::sha256(format!("task/{}", pod.uid).as_bytes()).hex().to_owned()
}

impl Task {
    /// Returns the task that a sandbox runs, if any.
    pub(crate) fn of(engine: &Engine, pod: &SandboxConfig) -> Result<Option<Self>> {
        let settings = pod.annotations.get(SETTINGS_ANNOTATION);
        let Some(settings) = settings.filter(|_| pod.namespace == NAMESPACE) else {
            return Ok(None);
        };
        let Ok(member) = std::fs::read(engine.config().data_root.join("swarm/member.json")) else {
            return Ok(None);
        };
        let member: Member = parse("member.json", &member)?;
        let settings: Settings = parse(SETTINGS_ANNOTATION, settings.as_bytes())?;

        let assignment = pod.annotations.get(ASSIGNMENT_ANNOTATION);
        let assignment: Option<Assignment> =
            assignment.map(|text| parse(ASSIGNMENT_ANNOTATION, text.as_bytes())).transpose()?;
        if assignment.as_ref().is_some_and(|it| it.version > ASSIGNMENT_VERSION) {
            return Err(Status::failed_precondition("the task needs a newer isopod on this node"));
        }

        let mut service = settings.service.clone();
        if let Some(labels) = assignment.as_ref().and_then(|it| it.service_labels.as_ref()) {
            service.labels.clone_from(labels);
        }
        let id = pod.labels.get(ID_LABEL).unwrap_or(&pod.uid);
        let slot = pod.labels.get(SLOT_LABEL).unwrap_or(&member.node_id);
        let context = Context::new(service, &member.node_id, id, slot);
        Ok(Some(Self { settings, assignment, context }))
    }

    /// Adds the task's settings to its sandbox.
    pub(crate) fn apply_to_sandbox(self, pod: &mut SandboxConfig) -> Result<SwarmOptions> {
        pod.hostname = self.context.expand(&self.settings.hostname)?;
        if pod.hostname.is_empty() && !pod.host_network {
            pod.hostname = container_id(pod)[..SHORT_ID_DIGITS].to_owned();
        }
        pod.sysctls.extend(self.settings.sysctls);

        let resolver = match &mut pod.dns {
            Some(dns) => names::configure(dns, self.assignment.as_ref())?,
            None => None,
        };
        let claim = self.settings.claim.or(self.assignment.and_then(|it| it.claim));
        Ok(SwarmOptions { resolver, loan: self.settings.loan, claim, addresses: Vec::new() })
    }

    /// Adds the task's settings to its container. Returns `None` if the pod is not a task's.
    pub(crate) async fn apply(
        mut self,
        engine: &Arc<Engine>,
        pods: &Pods,
        sandbox: &Sandbox,
        create: &mut CreateContainer,
        member: &mut PodMember,
    ) -> Result<Option<TaskContainer>> {
        let link = sandbox.link();
        let lines = self.assignment.as_ref().map(|assignment| &assignment.hosts[..]);
        names::write_hosts(engine, create, sandbox, link.as_ref(), lines)?;
        create.host.init = self.settings.init;
        if sandbox.config.host_network && !self.settings.hostname.is_empty() {
            // A pod on the node's network shares the node's host name too. A task need not.
            create.host.uts_mode = isopod_engine::UtsMode::Private;
            create.config.hostname = self.context.expand(&self.settings.hostname)?;
        }
        if !self.settings.attachment.is_empty() {
            // After a reboot the earlier container still has the name.
            let force = RemoveContainer { force: true, volumes: true };
            let container = &self.settings.attachment;
            if engine.inspector.pod_container(container).is_ok()
                && let Err(error) = engine.containers.remove_container(container, force).await
            {
                let error = error.full_message();
                tracing::warn!(container, error, "cannot remove an earlier attachment");
            }
            create.name = Some(self.settings.attachment);
            create.config.stop_signal = "SIGTERM".to_owned();
            return Ok(None);
        }

        if let Some(assignment) = &self.assignment {
            correct_environment(&mut create.config.env, assignment);
            let directory = pods.directory(&sandbox.id);
            self.context.expand_files(&assignment.files, create, &directory)?;
        }
        for variable in &mut create.config.env {
            *variable = self.context.expand(variable)?;
        }
        self.add_mounts(create)?;

        let mut networks = self.assignment.map(|it| it.networks).unwrap_or_default();
        if networks.iter().all(|network| network.domain.is_empty()) && link.is_some() {
            // Docker puts a task without overlay networks on the default bridge.
            let id = isopod_engine::predefined_network_id("bridge");
            networks.push(OverlayNetwork { id, name: "bridge".to_owned(), ..Default::default() });
        }
        apply_settings(self.settings, &self.context, create, member);

        let published = sandbox.publications().to_vec();
        Ok(Some(TaskContainer {
            id: container_id(&sandbox.config),
            overlay: Overlay { networks, link, published, has_gateway: false },
        }))
    }

    fn add_mounts(&mut self, create: &mut CreateContainer) -> Result<()> {
        create.host.mounts.retain(|mount| mount.target != "/dev/termination-log");
        for mut mount in std::mem::take(&mut self.settings.mounts) {
            let values = mount.volume_labels.values_mut().chain(mount.volume_options.values_mut());
            for text in values.chain([&mut mount.source, &mut mount.target]) {
                *text = self.context.expand(text)?;
            }
            create.host.mounts.retain(|earlier| earlier.target != mount.target);
            create.host.mounts.push(mount);
        }
        Ok(())
    }
}

/// Removes the variables that the agent adds for the Kubernetes API, since programs choose their
/// platform by them, and those that the spec unsets.
fn correct_environment(environment: &mut Vec<String>, assignment: &Assignment) {
    environment.retain(|entry| {
        let name = entry.split('=').next().unwrap_or_default();
        !name.starts_with("KUBERNETES_") || assignment.variables.iter().any(|own| own == name)
    });
    environment.extend_from_slice(&assignment.unset);
}

fn apply_settings(
    settings: Settings,
    context: &Context,
    create: &mut CreateContainer,
    member: &mut PodMember,
) {
    // As in Docker, a task without a memory limit may swap. A pod's container may not.
    member.resources.unified.remove("memory.swap.max");

    let name = context.task_name();
    create.name = Some(match member.attempt {
        0 => name.to_owned(),
        attempt => format!("{name}.{attempt}"),
    });
    // `docker ps` shows the image by the name in the configuration.
    create.config.image.clone_from(&member.user_image);
    create.config.labels = settings.labels;
    create.config.labels.extend(context.labels());
    create.config.user = settings.user;
    create.config.stop_signal = settings.stop_signal;
    create.config.healthcheck = settings.healthcheck;
    create.host.group_add.extend(settings.groups);
    create.host.resources.ulimits = settings.ulimits;
    create.host.oom_score_adj = settings.oom_score_adj;
    create.host.log = settings.log;

    // These two are for `docker inspect`. The sandbox has set the sysctls, and the engine takes a
    // capability with or without the prefix that Kubernetes leaves out.
    create.host.sysctls = settings.sysctls;
    for name in create.host.cap_add.iter_mut().chain(&mut create.host.cap_drop) {
        if name != "ALL" && !name.starts_with("CAP_") {
            name.insert_str(0, "CAP_");
        }
    }

    if create.host.log.driver == "none" {
        member.log_path.clear();
    }
    if settings.pids_limit > 0 {
        member.resources.pids = serde_json::from_value(json!({"limit": settings.pids_limit})).ok();
    }
    member.is_task = true;
}

/// Answers a task's probe: `ready` passes once it is healthy, and `live` until it is unhealthy.
pub(crate) fn probe(container: &PodContainer, command: &[String]) -> Option<v1::ExecSyncResponse> {
    let [program, kind] = command else { return None };
    if !container.member.is_task || program != PROBE_COMMAND {
        return None;
    }
    let status = container.state.health.as_ref().map_or(HealthStatus::Healthy, |it| it.status);
    let passes =
        status == HealthStatus::Healthy || kind == "live" && status == HealthStatus::Starting;
    let stdout = status.as_str().into();
    Some(v1::ExecSyncResponse { stdout, stderr: Vec::new(), exit_code: i32::from(!passes) })
}
