//! A service's document, and its changes by create, update and rollback.

use std::time::Duration;

use isopod_base::times::Timestamp;
use isopod_kube_schema::Object;
use isopod_kube_workload::digest;
use serde_json::{Value, json};

use crate::schema::fill;
use crate::{Error, Record, Result};

/// The default of `RestartPolicy.Delay` and `UpdateConfig.Monitor`.
const FIVE_SECONDS_NS: i64 = 5_000_000_000;
const STOP_GRACE_PERIOD_NS: i64 = 10_000_000_000;
/// The published ports of those who name none.
const DYNAMIC_PORTS: std::ops::RangeInclusive<i64> = 30_000..=32_767;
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

impl Mode {
    /// Reads the mode of a spec.
    pub fn of(spec: &Value) -> Self {
        let count = |value: &Value| u32::try_from(value.as_u64().unwrap_or(1)).unwrap_or(u32::MAX);
        match &spec["Mode"] {
            mode if mode["Global"].is_object() => Self::Global,
            mode if mode["GlobalJob"].is_object() => Self::GlobalJob,
            mode if mode["ReplicatedJob"].is_object() => Self::ReplicatedJob {
                completions: count(&mode["ReplicatedJob"]["TotalCompletions"]),
                concurrency: count(&mode["ReplicatedJob"]["MaxConcurrent"]),
            },
            mode => Self::Replicated(count(&mode["Replicated"]["Replicas"])),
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
        let (spec, document) = (self.0.spec(), &self.0.document);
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
        document.as_object_mut().map(|fields| fields.remove(HAS_CREDENTIALS));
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

/// Returns a duration in nanoseconds. A negative one counts as zero.
pub(crate) fn duration(nanoseconds: &Value) -> Duration {
    Duration::from_nanos(nanoseconds.as_u64().unwrap_or(0))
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
    service.document["UpdateStatus"] =
        json!({"State": "rollback_started", "StartedAt": now.rfc3339_nanos(), "Message": reason});
    Ok(())
}

/// Derives `Endpoint` and `JobStatus` from a new spec. `services` are all that exist.
pub fn allocate(service: &mut Record, services: &[Record], now: Timestamp) -> Result<()> {
    let spec = service.spec().get("EndpointSpec").cloned().unwrap_or(json!({}));
    let others = Vec::from_iter(services.iter().filter(|other| other.id() != service.id()));
    let mut ports = spec["Ports"].items().to_vec();
    for index in 0..ports.len() {
        let port = &ports[index];
        if port["PublishedPort"].int() != 0 {
            check_port(port, &others)?;
        } else if port["PublishMode"] == "ingress" {
            let is_same = |old: &&Value| {
                ["Protocol", "TargetPort", "PublishMode"].iter().all(|key| old[key] == port[key])
            };
            let earlier = Service(service).ports().iter().filter(is_same);
            let is_free = |number: &i64| {
                let taken = others.iter().flat_map(|other| Service(other).ports()).chain(&ports);
                DYNAMIC_PORTS.contains(number)
                    && !taken.into_iter().any(|other| other["PublishedPort"] == *number)
            };
            let number =
                earlier.map(|old| old["PublishedPort"].int()).chain(DYNAMIC_PORTS).find(is_free);
            let exhausted = || Error::precondition("all ports from 30000 to 32767 are published");
            ports[index]["PublishedPort"] = number.ok_or_else(exhausted)?.into();
        }
    }
    service.document["Endpoint"] = json!({"Spec": spec});
    if !ports.is_empty() {
        service.document["Endpoint"]["Ports"] = ports.into();
    }
    if Service(service).mode().is_job() {
        service.document["JobStatus"] = json!({
            "JobIteration": {"Index": service.version()}, "LastExecution": now.rfc3339_nanos(),
        });
    }
    Ok(())
}

/// Refuses a port that another service has. Two services may share one in host mode.
fn check_port(port: &Value, others: &[&Record]) -> Result<()> {
    for other in others {
        let conflict = Service(other).ports().iter().find(|taken| {
            ["PublishedPort", "Protocol"].iter().all(|key| taken[key] == port[key])
                && (taken["PublishMode"] == "ingress" || port["PublishMode"] == "ingress")
        });
        if let Some(taken) = conflict {
            let (number, name, id) = (&port["PublishedPort"], other.name(), other.id());
            let role =
                if taken["PublishMode"] == "host" { "a host-published" } else { "an ingress" };
            return Err(Error::invalid(format_args!(
                "port '{number}' is already in use by service '{name}' ({id}) as {role} port"
            )));
        }
    }
    Ok(())
}
