//! A service's document, and its changes by create, update and rollback.

use std::collections::{BTreeMap, BTreeSet};

use isopod_base::times::Timestamp;
use isopod_kube_workload::digest;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::document::{
    CREDENTIALS, DIRTY_SLOTS, ENDPOINT, Endpoint, HOMES, Home, JOB_STATUS, JobStatus,
    PREVIOUS_SPEC, SPEC, TEMPLATES, UPDATE_STATUS, Version,
};
use crate::json::{edit, fill, parse, view};
use crate::spec::{
    EndpointMode, FIVE_SECONDS_NS, Port, PublishMode, ReplicatedJob, ServiceMode, ServiceSpec,
    UpdateConfig,
};
use crate::{Error, Record, Result};

const STOP_GRACE_PERIOD_NS: i64 = 10_000_000_000;
/// The published ports of those who name none.
const DYNAMIC_PORTS: std::ops::RangeInclusive<u64> = 30_000..=32_767;
/// The field that says whether the service has registry credentials. Clients do not see it.
pub const HAS_CREDENTIALS: &str = "HasCredentials";

/// A view of a service's record.
#[derive(Debug, Clone, Copy)]
pub struct Service<'a>(pub &'a Record);

/// The kind and number of a service's tasks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// This many tasks.
    Replicated(u32),
    /// One task on each node.
    Global,
    /// Tasks that run to completion.
    ReplicatedJob {
        /// The number that must succeed.
        completions: u32,
        /// The number that run at once.
        concurrency: u32,
    },
    /// One task on each node, run to completion.
    GlobalJob,
}

/// The parts of a spec whose text counts, as they are stored.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Verbatim {
    task_template: Value,
    networks: Value,
    endpoint_spec: Option<Value>,
}

/// The same for an `EndpointSpec`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct VerbatimEndpoint {
    mode: EndpointMode,
    ports: Value,
}

/// A spec's mode alone. The planners ask for it for every task.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ModeOnly {
    mode: ServiceMode,
}

/// Docker's `UpdateStatus`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct UpdateStatus {
    /// The stage of the update.
    pub state: UpdateState,
    pub(crate) started_at: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) completed_at: Option<String>,
    pub(crate) message: String,
}

/// The stage of a service's update or rollback.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UpdateState {
    /// The service has no `UpdateStatus`.
    #[default]
    #[serde(skip)]
    None,
    /// Tasks are being replaced.
    Updating,
    /// Too many new tasks have failed.
    Paused,
    /// All tasks are replaced.
    Completed,
    /// Tasks return to the previous spec.
    RollbackStarted,
    /// Too many of those have failed.
    RollbackPaused,
    /// All tasks have the previous spec.
    RollbackCompleted,
}

impl UpdateStatus {
    pub(crate) fn new(state: UpdateState, message: &str, now: Timestamp) -> Self {
        let message = message.to_owned();
        Self { state, started_at: now.rfc3339_nanos(), completed_at: None, message }
    }

    pub(crate) fn began(&self) -> Option<Timestamp> {
        Timestamp::parse(&self.started_at).ok()
    }

    pub(crate) fn store(&self, service: &mut Record) {
        UPDATE_STATUS.set(&mut service.document, self.clone());
    }
}

impl Mode {
    /// Reads the mode of a spec.
    pub fn of(spec: &Value) -> Self {
        Self::from_spec(&view::<ModeOnly>(spec).mode)
    }

    pub(crate) fn from_spec(mode: &ServiceMode) -> Self {
        let ServiceMode { replicated, global, replicated_job, global_job } = mode;
        let count = |count: Option<u64>| u32::try_from(count.unwrap_or(1)).unwrap_or(u32::MAX);
        if global.is_some() {
            Self::Global
        } else if global_job.is_some() {
            Self::GlobalJob
        } else if let Some(ReplicatedJob { max_concurrent, total_completions }) = *replicated_job {
            Self::ReplicatedJob {
                completions: count(total_completions),
                concurrency: count(max_concurrent),
            }
        } else {
            Self::Replicated(count(replicated.as_ref().and_then(|it| it.replicas)))
        }
    }

    /// Returns the name that filters use.
    pub fn name(self) -> &'static str {
        match self {
            Self::Replicated(_) => "replicated",
            Self::Global => "global",
            Self::ReplicatedJob { .. } => "replicated-job",
            Self::GlobalJob => "global-job",
        }
    }

    /// Returns whether tasks run to completion.
    pub fn is_job(self) -> bool {
        matches!(self, Self::ReplicatedJob { .. } | Self::GlobalJob)
    }

    /// Returns whether each node is a slot.
    pub fn is_global(self) -> bool {
        matches!(self, Self::Global | Self::GlobalJob)
    }
}

impl Service<'_> {
    /// Returns its mode.
    pub fn mode(self) -> Mode {
        Mode::of(self.0.spec())
    }

    /// Returns its spec, which was checked before it was stored.
    pub fn spec(self) -> ServiceSpec {
        view(self.0.spec())
    }

    /// Returns its spec, and the previous one if it has one.
    pub fn specs(self) -> Vec<ServiceSpec> {
        [self.0.spec(), PREVIOUS_SPEC.json(&self.0.document)].into_iter().flat_map(parse).collect()
    }

    pub(crate) fn update_status(self) -> UpdateStatus {
        UPDATE_STATUS.get(&self.0.document).unwrap_or_default()
    }

    pub(crate) fn state(self) -> UpdateState {
        self.update_status().state
    }

    /// Returns the `UpdateConfig` or, during a rollback, the `RollbackConfig`.
    pub(crate) fn update_config(self) -> UpdateConfig {
        let spec = self.spec();
        let config = match self.state() {
            UpdateState::RollbackStarted
            | UpdateState::RollbackPaused
            | UpdateState::RollbackCompleted => spec.rollback_config,
            _ => spec.update_config,
        };
        config.unwrap_or_else(UpdateConfig::implicit)
    }

    /// Returns its ports, each ingress port with its number.
    pub fn allocated_ports(self) -> Vec<Port> {
        view(&ENDPOINT.get(&self.0.document).unwrap_or_default().ports)
    }

    /// Returns the IDs of its secrets and configs that are templates.
    pub(crate) fn templates(self) -> Vec<String> {
        TEMPLATES.get(&self.0.document).unwrap_or_default()
    }

    /// Returns the nodes to which its networks confine it.
    pub(crate) fn homes(self) -> Vec<Home> {
        let homes = HOMES.get(&self.0.document).unwrap_or_default();
        self.spec().attachments().iter().filter_map(|it| homes.get(&it.target).cloned()).collect()
    }

    /// Returns the iteration of a job.
    pub(crate) fn iteration(self) -> Option<Version> {
        Some(JOB_STATUS.get(&self.0.document)?.job_iteration)
    }

    /// Returns the text of its `TaskTemplate`.
    pub(crate) fn template_text(self) -> String {
        view::<Verbatim>(self.0.spec()).task_template.to_string()
    }

    /// Returns a digest that changes whenever its tasks must be replaced. It is a label of the pod
    /// template, so its input must stay the same from one release to the next.
    pub fn revision(self) -> String {
        let Verbatim { task_template, networks, endpoint_spec } = view(self.0.spec());
        let VerbatimEndpoint { mode, ports } = view(&endpoint_spec.unwrap_or_default());
        let parts = json!([
            task_template,
            networks,
            ports,
            mode == EndpointMode::Dnsrr,
            self.iteration(),
            CREDENTIALS.get(&self.0.document),
        ]);
        digest(parts.to_string().as_bytes(), 16)
    }

    /// Returns the document that clients see.
    pub fn describe(self, with_defaults: bool) -> Value {
        let mut document = self.0.document.clone();
        CREDENTIALS.remove(&mut document);
        TEMPLATES.remove(&mut document);
        HOMES.remove(&mut document);
        DIRTY_SLOTS.remove(&mut document);

        if with_defaults {
            let defaults = json!({
                "TaskTemplate": {
                    "ContainerSpec": {"StopGracePeriod": STOP_GRACE_PERIOD_NS, "DNSConfig": {}},
                    "Resources": {},
                    "RestartPolicy": default_restart_policy(),
                    "Placement": {},
                },
                "UpdateConfig": default_update_policy(),
                "RollbackConfig": default_update_policy(),
            });
            fill(SPEC.json_mut(&mut document), &defaults);
        }
        document
    }
}

pub(crate) fn default_update_policy() -> Value {
    json!({"Parallelism": 1, "FailureAction": "pause", "Monitor": FIVE_SECONDS_NS,
        "MaxFailureRatio": 0, "Order": "stop-first"})
}

pub(crate) fn default_restart_policy() -> Value {
    json!({"Condition": "any", "Delay": FIVE_SECONDS_NS, "MaxAttempts": 0})
}

/// Notes the facts about other objects that the service's tasks depend on, for its spec and the
/// previous one. `files` are all secrets and configs. None of the facts can change later.
pub fn note_references(service: &mut Record, files: &[Record], networks: &[Record]) {
    let specs = Service(service).specs();

    let containers = specs.iter().filter_map(|spec| spec.task_template.container_spec.as_ref());
    let is_template =
        |id: &&str| files.iter().any(|file| file.id() == *id && crate::file::is_template(file));
    let ids = containers.flat_map(|container| container.references().map(|it| it.id));
    // After a paused update, a slot may restart with a spec that is older than both.
    let earlier = Service(service).templates();
    let ids = ids.chain(earlier.iter().map(String::as_str));
    let templates = BTreeSet::from_iter(ids.filter(is_template).map(str::to_owned));

    let targets = Vec::from_iter(specs.iter().flat_map(ServiceSpec::attachments));
    let joined =
        networks.iter().filter(|network| targets.iter().any(|it| it.target == network.id()));
    let home = |network: &Record| Some((network.id().to_owned(), crate::network::home(network)?));

    HOMES.set(&mut service.document, BTreeMap::from_iter(joined.filter_map(home)));
    TEMPLATES.set(&mut service.document, Vec::from_iter(templates));
}

/// Gives a spec the mode and the counts that Docker assumes.
pub fn default_mode(spec: &mut Value) {
    edit(spec, |spec: &mut ServiceSpec| {
        let ServiceMode { replicated, global, replicated_job, global_job } = &mut spec.mode;
        if let Some(ReplicatedJob { max_concurrent, total_completions }) = replicated_job {
            total_completions.get_or_insert(*max_concurrent.get_or_insert(1));
        } else if global.is_none() && global_job.is_none() {
            replicated.get_or_insert_default().replicas.get_or_insert(1);
        }
    });
}

/// Replaces a service's spec, and keeps the old one for a rollback.
pub fn update(service: &mut Record, spec: Value, now: Timestamp) -> Result<()> {
    if parse::<ServiceSpec>(&spec)?.name != service.name() {
        return Err(Error::rpc(501, "Unimplemented", "renaming services is not supported"));
    }
    if Mode::of(&spec).name() != Service(service).mode().name() {
        return Err(Error::rpc(501, "Unimplemented", "service mode change is not allowed"));
    }

    let previous = service.spec().clone();
    PREVIOUS_SPEC.set(&mut service.document, previous);
    UPDATE_STATUS.remove(&mut service.document);
    DIRTY_SLOTS.remove(&mut service.document);
    service.revise(spec, now);
    Ok(())
}

/// Swaps a service's spec with its previous one, and starts the rollback.
pub fn roll_back(service: &mut Record, reason: &str, now: Timestamp) -> Result<()> {
    let Some(previous) = PREVIOUS_SPEC.get(&service.document) else {
        let id = service.id();
        return Err(Error::precondition(format_args!(
            "service {id} does not have a previous spec"
        )));
    };
    update(service, previous, now)?;
    UpdateStatus::new(UpdateState::RollbackStarted, reason, now).store(service);
    Ok(())
}

/// Derives `Endpoint` and `JobStatus` from a new spec. `services` are all that exist.
pub fn allocate(service: &mut Record, services: &[Record], now: Timestamp) -> Result<()> {
    let spec = view::<Verbatim>(service.spec()).endpoint_spec.unwrap_or(json!({}));
    let mut ports = view::<VerbatimEndpoint>(&spec).ports;
    edit(&mut ports, |ports: &mut Vec<Port>| number_ports(ports, service, services))?;
    ENDPOINT.set(&mut service.document, Endpoint { spec, ports, virtual_ips: None });

    if Service(service).mode().is_job() {
        let job_iteration = Version { index: service.version() };
        let status = JobStatus { job_iteration, last_execution: now.rfc3339_nanos() };
        JOB_STATUS.set(&mut service.document, status);
    }
    Ok(())
}

/// Checks a service's published ports, and gives a number to each ingress port that has none.
fn number_ports(ports: &mut [Port], service: &Record, services: &[Record]) -> Result<()> {
    let others = Vec::from_iter(services.iter().filter(|other| other.id() != service.id()));
    let earlier = Service(service).allocated_ports();
    let taken = Vec::from_iter(others.iter().flat_map(|other| Service(other).allocated_ports()));

    for index in 0..ports.len() {
        let port = &ports[index];
        if port.published_port != 0 {
            check_port(port, &others)?;
        } else if port.publish_mode == PublishMode::Ingress {
            // A port keeps the number that it was given before.
            let identity = |port: &Port| (port.protocol, port.target_port, port.publish_mode);
            let same = earlier.iter().filter(|old| identity(old) == identity(port));
            let is_free = |number: &u64| {
                DYNAMIC_PORTS.contains(number)
                    && taken.iter().chain(&*ports).all(|other| other.published_port != *number)
            };
            let number = same.map(|old| old.published_port).chain(DYNAMIC_PORTS).find(is_free);
            let exhausted = || Error::precondition("all ports from 30000 to 32767 are published");
            ports[index].published_port = number.ok_or_else(exhausted)?;
        }
    }
    Ok(())
}

/// Refuses a port that another service has. Two services may share one in host mode.
fn check_port(port: &Port, others: &[&Record]) -> Result<()> {
    for other in others {
        let conflict = Service(other).allocated_ports().into_iter().find(|taken| {
            (taken.published_port, taken.protocol) == (port.published_port, port.protocol)
                && [taken.publish_mode, port.publish_mode].contains(&PublishMode::Ingress)
        });
        if let Some(taken) = conflict {
            let role = match taken.publish_mode {
                PublishMode::Host => "a host-published",
                PublishMode::Ingress => "an ingress",
            };
            return Err(Error::invalid(format_args!(
                "port '{}' is already in use by service '{}' ({}) as {role} port",
                port.published_port,
                other.name(),
                other.id(),
            )));
        }
    }
    Ok(())
}
