//! Translates tasks and executors into a pod.
//!
//! Every message is destructured without `..`, so a new field does not compile until it is used,
//! refused by name, or reported as ignored. The pod is created as the framework's user, so the API
//! server's authorization and admission have the last word on what it may contain.

mod command;
mod container;
mod fetch;
mod health;
mod network;
mod parameters;
mod pod;
mod process;
mod security;
mod site;
mod volumes;

use std::collections::BTreeMap;

pub(crate) use health::HealthCheck;
use isopod_kube_planner::RESERVED_ANNOTATION;
use isopod_kube_types::core::{
    Affinity, Container, Node, NodeAffinity, NodeSelector, NodeSelectorOperator,
    NodeSelectorRequirement, NodeSelectorTerm, PersistentVolumeClaim, Pod, PodSecurityContext,
    PodSpec, RestartPolicy, SecurityContext,
};
use isopod_kube_types::meta::{ObjectMeta, OwnerReference};
use isopod_kube_types::{Json, Kind, Map, Meta, lean};
pub(crate) use process::{Process, memory_limit, shutdown_ms};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
pub(crate) use site::Site;
pub(crate) use volumes::claim_name;

use crate::error::Checked;
use crate::messages::PortMapping;
use crate::names::slug;
use crate::resources::reserved_annotation;
use crate::sandboxes::{SANDBOXES_ANNOTATION, SandboxList};

/// Keeps a pod until the master has stored its result.
pub(crate) const FINALIZER: &str = "offers.isopod.io/result";
pub(crate) const FRAMEWORK_LABEL: &str = "offers.isopod.io/framework";
pub(crate) const EXECUTOR_CONTAINER: &str = "executor";
const SANDBOX: &str = "/mnt/mesos/sandbox";
const ROLE_ANNOTATION: &str = "offers.isopod.io/role";
const IGNORED_ANNOTATION: &str = "offers.isopod.io/ignored";
/// isopod's engine sends the stop signal of such a pod to every process, as Mesos' `killtree` does.
const STOP_ALL_ANNOTATION: &str = "isopod.io/stop-all-processes";
/// On isopod's nodes, pods with the same value share their network and the volume `group`.
const POD_GROUP_ANNOTATION: &str = "isopod.io/pod-group";
/// The most settings that are reported as ignored.
const IGNORED_MAX: usize = 32;

/// The objects that run a workload, encoded as they are stored and sent to the API server.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Manifest {
    pub(crate) pod: Value,
    pub(crate) claims: Vec<Value>,
    /// The settings that have no effect, each with its reason.
    #[serde(skip)]
    pub(crate) ignored: Vec<String>,
    /// The names of the claims that hold persistent volumes, as opposed to Docker's.
    #[serde(skip)]
    pub(crate) persistent_claims: Vec<String>,
}

/// A pod in the making.
struct Translation<'a> {
    site: &'a Site<'a>,
    spec: PodSpec,
    security: PodSecurityContext,
    annotations: Map,
    claims: Vec<PersistentVolumeClaim>,
    ignored: Vec<String>,
    /// The path of the message that is being translated, for [`Self::ignore`].
    prefix: &'static str,
    network: network::Network,
    /// The port mappings of the default executor.
    shared_mappings: Vec<&'a PortMapping>,
    /// The labels of Docker's `--label`.
    docker_labels: BTreeMap<&'a str, &'a str>,
    /// The mount points of named volumes, which get the image's files while they are empty.
    populated: Vec<String>,
}

/// A container in the making, with the settings that take effect only once all are known.
#[derive(Default)]
struct Draft<'a> {
    container: Container,
    security: SecurityContext,
    /// Its position in the pod.
    index: usize,
    is_docker: bool,
    /// Whether the process names an image.
    has_image: bool,
    /// The user and the entrypoint of Docker's parameters.
    user: Option<&'a str>,
    entrypoint: Option<&'a str>,
    mappings: Vec<&'a PortMapping>,
}

impl Manifest {
    pub(crate) fn new<'a>(
        site: &'a Site<'a>,
        name: &str,
        processes: &[Process<'a>],
    ) -> Checked<Self> {
        let mut translation = Translation::new(site, processes);
        if let Some(executor) = site.default_executor() {
            translation.prefix = "executor.";
            translation.add_default_executor(executor).map_err(|it| it.within("executor"))?;
        }

        for (index, process) in processes.iter().enumerate() {
            translation.prefix = if process.is_executor { "executor." } else { "" };
            let parent = if process.is_executor { "executor" } else { "" };
            translation.add_process(process, index).map_err(|error| error.within(parent))?;
        }
        translation.choose_network();
        Ok(translation.finish(name, processes))
    }

    pub(crate) fn container_count(&self) -> usize {
        lean::Pod::from_json(&self.pod).map_or(0, |pod| pod.spec.containers.len())
    }
}

impl<'a> Translation<'a> {
    fn new(site: &'a Site<'a>, processes: &[Process<'a>]) -> Self {
        let grace_ms = processes.iter().map(|process| process.kill_grace_ms).max();
        let grace_seconds = ((grace_ms.unwrap_or_default() + 999) / 1000).max(1);
        let spec = PodSpec {
            restart_policy: Some(RestartPolicy::Never),
            automount_service_account_token: Some(false),
            enable_service_links: Some(false),
            // A command that was PID 1 would not die of SIGTERM.
            share_process_namespace: Some(true),
            termination_grace_period_seconds: Some(grace_seconds),
            affinity: Some(Box::new(affinity_for(site.node.name()))),
            ..PodSpec::default()
        };
        Self {
            site,
            spec,
            security: PodSecurityContext::default(),
            annotations: Map::new(),
            claims: Vec::new(),
            ignored: Vec::new(),
            prefix: "",
            network: network::Network::Unspecified,
            shared_mappings: Vec::new(),
            docker_labels: BTreeMap::new(),
            populated: Vec::new(),
        }
    }

    /// Reports a setting that has no effect.
    fn ignore(&mut self, field: &str, reason: &str) {
        if self.ignored.len() < IGNORED_MAX {
            let field = &field[..field.floor_char_boundary(200)];
            pod::insert(&mut self.ignored, format!("{}{field} ({reason})", self.prefix));
        }
    }

    fn annotate(&mut self, key: &str, value: impl Into<String>) {
        self.annotations.insert(key, value);
    }

    fn add_process(&mut self, process: &Process<'a>, index: usize) -> Checked<()> {
        process.check_support()?;
        let mut draft = Draft { index, ..Draft::default() };
        draft.container.name.clone_from(&process.name);
        draft.container.resources = process.requirements()?;

        self.add_provided_variables(process, &mut draft)?;
        self.add_sandbox(process, &mut draft)?;
        if let Some(info) = process.container {
            self.add_container_info(info, &mut draft).map_err(|it| it.within("container"))?;
        }
        if !draft.has_image {
            self.use_default_image(&mut draft)?;
        }

        let no_command = Default::default();
        let command = process.command.unwrap_or(&no_command);
        self.add_command(command, &mut draft).map_err(|error| error.within("command"))?;
        self.add_ports(process, &mut draft)?;
        if let Some(check) = process.health_check {
            self.add_probe(check, &mut draft).map_err(|error| error.within("health_check"))?;
        }

        // Docker's containerizer signals only the first process.
        if !draft.is_docker {
            self.annotate(STOP_ALL_ANNOTATION, "true");
        }
        draft.container.security_context = Some(Box::new(std::mem::take(&mut draft.security)));
        self.add_fetcher(&command.uris, &draft).map_err(|error| error.within("command"))?;
        self.spec.containers.push(draft.container);
        Ok(())
    }

    fn finish(mut self, name: &str, processes: &[Process<'a>]) -> Manifest {
        let site = self.site;
        self.annotate(ROLE_ANNOTATION, site.role);
        self.annotate(SANDBOXES_ANNOTATION, json!(SandboxList::new(site, processes)).to_string());
        if let Some(reserved) = reserved_annotation(site.resources.reserved_requests()) {
            self.annotate(RESERVED_ANNOTATION, reserved);
        }
        if !self.docker_labels.is_empty() {
            self.annotate(parameters::LABELS_ANNOTATION, json!(self.docker_labels).to_string());
        }
        if !self.populated.is_empty() {
            self.annotate(volumes::POPULATE_ANNOTATION, json!(self.populated).to_string());
        }
        if !self.ignored.is_empty() {
            self.annotate(IGNORED_ANNOTATION, self.ignored.join("; "));
        }

        // With a controller, `kubectl drain` evicts the pod without --force.
        let owner = OwnerReference {
            api_version: Node::API_VERSION.into(),
            kind: Node::KIND.into(),
            name: site.node.name().into(),
            uid: site.node.uid().into(),
            controller: Some(true),
            ..OwnerReference::default()
        };
        let metadata = ObjectMeta {
            finalizers: vec![FINALIZER.into()],
            labels: Map::from([(FRAMEWORK_LABEL, slug(&site.framework.info.id.value, 63))]),
            annotations: self.annotations,
            owner_references: vec![owner],
            ..ObjectMeta::named(&site.framework.namespace, name)
        };
        let spec = PodSpec { security_context: Some(Box::new(self.security)), ..self.spec };

        let names = self.claims.iter().map(|claim| claim.name().to_owned());
        Manifest {
            pod: Pod { metadata, spec, ..Pod::default() }.to_json(),
            claims: self.claims.iter().map(Json::to_json).collect(),
            persistent_claims: names.filter(|name| !volumes::is_named_volume(name)).collect(),
            ignored: self.ignored,
        }
    }
}

/// Returns the affinity that pins a pod to a node, so that the pod scheduler still admits it there.
fn affinity_for(node: &str) -> Affinity {
    let name = NodeSelectorRequirement {
        key: "metadata.name".into(),
        operator: Some(NodeSelectorOperator::In),
        values: vec![node.to_owned()],
        ..NodeSelectorRequirement::default()
    };
    let term = NodeSelectorTerm { match_fields: vec![name], ..NodeSelectorTerm::default() };
    let selector = NodeSelector { node_selector_terms: vec![term], ..NodeSelector::default() };
    let affinity = NodeAffinity { required: Some(selector.into()), ..NodeAffinity::default() };
    Affinity { node_affinity: Some(affinity.into()), ..Affinity::default() }
}
