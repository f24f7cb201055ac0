//! A service's document, and its changes by create, update and rollback.

use std::collections::BTreeSet;

use isopod_base::times::Timestamp;
use isopod_kube_schema::Object;
use isopod_kube_workload::digest;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::schema::fill;
use crate::spec::{
    self, FIVE_SECONDS_NS, Port, PublishMode, ReplicatedJob, RestartPolicy, ServiceMode,
    ServiceSpec, UpdateConfig,
};
use crate::{Error, Record, Result};

const STOP_GRACE_PERIOD_NS: i64 = 10_000_000_000;
/// The published ports of those who name none.
const DYNAMIC_PORTS: std::ops::RangeInclusive<u64> = 30_000..=32_767;
/// The field that says whether the service has registry credentials. Clients do not see it.
pub const HAS_CREDENTIALS: &str = "HasCredentials";
/// The field with the IDs of the secrets and configs that are templates. Clients do not see it.
const TEMPLATES: &str = "Templates";
/// The field with the IDs of the only nodes that its encrypted networks allow. It is hidden too.
const HOMES: &str = "Homes";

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

/// Docker's `UpdateStatus`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct UpdateStatus {
    pub(crate) state: UpdateState,
    pub(crate) started_at: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) completed_at: Option<String>,
    pub(crate) message: String,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum UpdateState {
    /// The service has no `UpdateStatus`.
    #[default]
    #[serde(skip)]
    None,
    Updating,
    Paused,
    Completed,
    RollbackStarted,
    RollbackPaused,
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
        service.document["UpdateStatus"] = json!(self);
    }
}

impl Mode {
    /// Reads the mode of a spec.
    pub fn of(spec: &Value) -> Self {
        Self::from_spec(&spec::parse(&spec["Mode"]).unwrap_or_default())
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

impl<'a> Service<'a> {
    /// Returns its mode.
    pub fn mode(self) -> Mode {
        Mode::of(self.0.spec())
    }

    /// Returns its spec, which was checked before it was stored.
    pub(crate) fn spec(self) -> ServiceSpec {
        spec::parse(self.0.spec()).unwrap_or_default()
    }

    pub(crate) fn update_status(self) -> UpdateStatus {
        spec::parse(&self.0.document["UpdateStatus"]).unwrap_or_default()
    }

    pub(crate) fn state(self) -> UpdateState {
        self.update_status().state
    }

    /// Returns the `UpdateConfig` or, during a rollback, the `RollbackConfig`.
    pub(crate) fn update_config(self) -> UpdateConfig {
        spec::parse(&self.update_policy()).unwrap_or_else(|_| UpdateConfig::implicit())
    }

    pub(crate) fn restart_config(self) -> RestartPolicy {
        spec::parse(&self.restart_policy()).unwrap_or_default()
    }

    /// Returns [`Self::ports`] as types.
    pub(crate) fn allocated_ports(self) -> Vec<Port> {
        spec::parse(&self.0.document["Endpoint"]["Ports"]).unwrap_or_default()
    }

    /// Returns whether the secret or config with an ID is a template.
    pub(crate) fn is_template(self, id: &str) -> bool {
        self.0.document[TEMPLATES].items().iter().any(|known| known == id)
    }

    /// Returns the IDs of the nodes to which its networks confine it.
    pub(crate) fn homes(self) -> Vec<&'a str> {
        let homes = &self.0.document[HOMES];
        self.attachments().iter().filter_map(|it| homes[it["Target"].text()].as_str()).collect()
    }

    /// Returns its `TaskTemplate`.
    pub fn template(self) -> &'a Value {
        &self.0.spec()["TaskTemplate"]
    }

    /// Returns its `ContainerSpec`.
    pub fn container(self) -> &'a Value {
        &self.template()["ContainerSpec"]
    }

    /// Returns its network attachments, which old clients put at the top of the spec.
    pub fn attachments(self) -> &'a [Value] {
        self.template().get("Networks").unwrap_or(&self.0.spec()["Networks"]).items()
    }

    /// Returns its ports, each ingress port with its number.
    pub fn ports(self) -> &'a [Value] {
        self.0.document["Endpoint"]["Ports"].items()
    }

    /// Returns a digest that changes whenever its tasks must be replaced.
    pub fn revision(self) -> String {
        let spec = self.0.spec();
        let document = &self.0.document;
        let parts = json!([
            spec["TaskTemplate"],
            spec["Networks"],
            spec["EndpointSpec"]["Ports"],
            spec["EndpointSpec"]["Mode"] == "dnsrr",
            document["JobStatus"]["JobIteration"],
            document[HAS_CREDENTIALS],
        ]);
        digest(parts.to_string().as_bytes(), 16)
    }

    /// Returns the state of its update, or an empty string.
    pub fn update_state(self) -> &'a str {
        self.0.document["UpdateStatus"]["State"].text()
    }

    /// Returns the `UpdateConfig` or, during a rollback, the `RollbackConfig`, with defaults.
    pub fn update_policy(self) -> Value {
        let is_rollback = self.update_state().starts_with("rollback");
        let mut policy =
            self.0.spec()[if is_rollback { "RollbackConfig" } else { "UpdateConfig" }].clone();
        fill(&mut policy, &default_update_policy());
        policy
    }

    /// Returns the `RestartPolicy`, with defaults.
    pub fn restart_policy(self) -> Value {
        let mut policy = self.template()["RestartPolicy"].clone();
        fill(&mut policy, &default_restart_policy());
        policy
    }

    /// Returns the document that clients see.
    pub fn describe(self, with_defaults: bool) -> Value {
        let mut document = self.0.document.clone();
        for hidden in [HAS_CREDENTIALS, TEMPLATES, HOMES] {
            document.as_object_mut().map(|fields| fields.remove(hidden));
        }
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
            fill(&mut document["Spec"], &defaults);
        }
        document
    }
}

fn default_update_policy() -> Value {
    json!({"Parallelism": 1, "FailureAction": "pause", "Monitor": FIVE_SECONDS_NS,
        "MaxFailureRatio": 0, "Order": "stop-first"})
}

fn default_restart_policy() -> Value {
    json!({"Condition": "any", "Delay": FIVE_SECONDS_NS, "MaxAttempts": 0})
}

/// Notes the facts about other objects that the service's tasks depend on, for its spec and the
/// previous one. `files` are all secrets and configs. None of the facts can change later.
#[doc(hidden)]
pub fn note_references(service: &mut Record, files: &[Record], networks: &[Record]) {
    let specs = [service.spec(), &service.document["PreviousSpec"]];
    let specs = Vec::from_iter(specs.into_iter().flat_map(spec::parse::<ServiceSpec>));

    let containers = specs.iter().filter_map(|spec| spec.task_template.container_spec.as_ref());
    let is_template =
        |id: &&str| files.iter().any(|file| file.id() == *id && crate::file::is_template(file));
    let ids = containers.flat_map(|container| container.references().map(|it| it.id));
    // After a paused update, a slot may restart with a spec that is older than both.
    let earlier = service.document[TEMPLATES].items().iter().map(Value::text);
    let templates = BTreeSet::from_iter(ids.chain(earlier).filter(is_template));
    let templates = Value::from_iter(templates);

    let targets = Vec::from_iter(specs.iter().flat_map(ServiceSpec::attachments));
    let joined =
        networks.iter().filter(|network| targets.iter().any(|it| it.target == network.id()));
    let homes = joined.filter_map(|network| Some((network.id(), crate::network::home(network)?)));

    service.document[HOMES] = homes.collect();
    service.document[TEMPLATES] = templates;
}

/// Gives a spec the mode and the counts that Docker assumes.
pub fn default_mode(spec: &mut Value) {
    let mode = &mut spec["Mode"];
    if let Some(job) = mode.get_mut("ReplicatedJob") {
        let concurrency = job["MaxConcurrent"].as_u64().unwrap_or(1);
        fill(job, &json!({"MaxConcurrent": concurrency, "TotalCompletions": concurrency}));
    } else if mode.get("Global").or(mode.get("GlobalJob")).is_none() {
        fill(mode, &json!({"Replicated": {"Replicas": 1}}));
    }
}

/// Replaces a service's spec, and keeps the old one for a rollback.
pub fn update(service: &mut Record, spec: Value, now: Timestamp) -> Result<()> {
    if spec["Name"] != service.name() {
        return Err(Error::rpc(501, "Unimplemented", "renaming services is not supported"));
    }
    if Mode::of(&spec).name() != Service(service).mode().name() {
        return Err(Error::rpc(501, "Unimplemented", "service mode change is not allowed"));
    }
    service.document["PreviousSpec"] = service.spec().clone();
    service.document.as_object_mut().map(|fields| fields.remove("UpdateStatus"));
    service.revise(spec, now);
    Ok(())
}

/// Swaps a service's spec with its previous one, and starts the rollback.
pub fn roll_back(service: &mut Record, reason: &str, now: Timestamp) -> Result<()> {
    let Some(previous) = service.document.get("PreviousSpec").cloned() else {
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
    let spec = service.spec().get("EndpointSpec").cloned().unwrap_or(json!({}));
    let others = Vec::from_iter(services.iter().filter(|other| other.id() != service.id()));
    let mut ports = Service(service).spec().endpoint_spec.ports;
    let earlier = Service(service).allocated_ports();
    let taken = Vec::from_iter(others.iter().flat_map(|other| Service(other).allocated_ports()));

    let mut documents = spec["Ports"].items().to_vec();
    for (index, document) in documents.iter_mut().enumerate().take(ports.len()) {
        let port = &ports[index];
        if port.published_port != 0 {
            check_port(port, &others)?;
        } else if port.publish_mode == PublishMode::Ingress {
            // A port keeps the number that it was given before.
            let identity = |port: &Port| (port.protocol, port.target_port, port.publish_mode);
            let same = earlier.iter().filter(|old| identity(old) == identity(port));
            let is_free = |number: &u64| {
                DYNAMIC_PORTS.contains(number)
                    && taken.iter().chain(&ports).all(|other| other.published_port != *number)
            };
            let number = same.map(|old| old.published_port).chain(DYNAMIC_PORTS).find(is_free);
            let exhausted = || Error::precondition("all ports from 30000 to 32767 are published");
            ports[index].published_port = number.ok_or_else(exhausted)?;
            document["PublishedPort"] = ports[index].published_port.into();
        }
    }

    service.document["Endpoint"] = json!({"Spec": spec});
    if !documents.is_empty() {
        service.document["Endpoint"]["Ports"] = documents.into();
    }
    if Service(service).mode().is_job() {
        service.document["JobStatus"] = json!({
            "JobIteration": {"Index": service.version()}, "LastExecution": now.rfc3339_nanos(),
        });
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
