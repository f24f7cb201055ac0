//! The labels and annotations that a task's pod gets one by one, outside its template.
//!
//! Writing them replaces no pod. A pod gets its assignment with the patch that opens its gate, its
//! DNS names once it has a container, and its start time once it is first ready.

use std::collections::HashMap;

use isopod_kube_types::{Json, Meta};
use isopod_kube_workload::{dns_names, extension, network_domain, network_label};
use isopod_template::{Mode, Template};
use serde::Serialize;
use serde_json::json;

use crate::json::{parse, read_object};
use crate::labels::{self, NAMESPACE};
use crate::leases::{Claim, Holder};
use crate::pod::{PodPatch, TaskPod};
use crate::slots::{Plan, Step};
use crate::spec::{ContainerSpec, Pairs, PublishMode, TaskSpec};
use crate::{Observed, Record, Result, Service, Task, derive_id, network};

const VERSION: u32 = 1;
const SHORT_ID_DIGITS: usize = 12;

/// The content of [`labels::ASSIGNMENT`]. The engine's CRI server reads it.
#[derive(Serialize)]
struct Assignment<'a> {
    version: u32,
    networks: Vec<Network>,
    #[serde(skip_serializing_if = "Option::is_none")]
    claim: Option<Claim>,
    /// The names of the variables that the spec sets.
    variables: Vec<&'a str>,
    /// The image's variables that the spec removes.
    unset: Vec<&'a str>,
    hosts: &'a [String],
    dns_servers: &'a [String],
    dns_searches: &'a [String],
    dns_options: &'a [String],
    /// All secrets and configs, if any is a template.
    files: Vec<File<'a>>,
    /// The service's labels, if any file is a template.
    service_labels: Option<Pairs>,
}

#[derive(Serialize)]
struct Network {
    id: String,
    name: String,
    /// The DNS domain of its names. The ingress network has none.
    domain: String,
    internal: bool,
    aliases: Vec<String>,
}

#[derive(Serialize)]
struct File<'a> {
    /// `secret` or `config`, which is also the template function that returns it.
    kind: &'static str,
    /// The argument of that function.
    name: &'a str,
    path: String,
    is_template: bool,
}

/// Adds the pods' labels and annotations to a plan of [`crate::slots::plan`].
///
/// After an error the plan is still valid. A pod whose spec cannot be read stays behind its gate.
pub fn extend(plan: &mut Plan, observed: &Observed<'_>, networks: &[Record]) -> Result<()> {
    let pods: HashMap<_, _> =
        observed.task_pods().map(|pod| (pod.name().to_owned(), pod)).collect();

    let mut outcome = Ok(());
    plan.steps.retain_mut(|step| {
        let Step::PatchPod(name, json) = step else { return true };
        let mut patch: PodPatch = read_object(json);
        let Some(pod) = pods.get(name).filter(|_| patch.opens_gate()) else { return true };

        if let Err(error) = assign(observed.service, pod, networks, &mut patch) {
            outcome = Err(error);
            return false;
        }
        *json = patch.to_json();
        true
    });

    for task in observed.live.iter().filter(|task| task.ended.is_none()) {
        let pod = pods.get(&task.pod).filter(|pod| !pod.is_gated());
        let patch = pod.and_then(|pod| marks(observed, task, pod, networks));
        plan.steps.extend(patch.map(|patch| Step::PatchPod(task.pod.clone(), patch.to_json())));
    }
    outcome
}

fn assign(
    service: Service<'_>,
    pod: &TaskPod,
    networks: &[Record],
    patch: &mut PodPatch,
) -> Result<()> {
    // During an update, the pod may have an earlier spec than the service.
    let text = pod.annotation(labels::TASK_SPEC).unwrap_or_default();
    let task = parse(&serde_json::from_str(text).unwrap_or_default())?;
    let assignment = assignment(service, pod, &task, networks)?;

    patch.metadata.annotations.insert(labels::ASSIGNMENT, json!(assignment).to_string());
    patch.metadata.labels.insert(labels::EMBEDDED_DNS, "true");
    Ok(())
}

fn assignment<'a>(
    service: Service<'_>,
    pod: &TaskPod,
    task: &'a TaskSpec,
    networks: &[Record],
) -> Result<Assignment<'a>> {
    let container = task.container()?;
    let mut joined = Vec::from_iter(joined(pod, networks).map(|record| {
        let attachment = task.networks.iter().find(|it| it.target == record.id());
        Network {
            id: record.id().to_owned(),
            name: record.name().to_owned(),
            domain: network_domain(NAMESPACE, record.name()),
            internal: network::spec_of(record).internal,
            aliases: attachment.map(|it| it.aliases.clone()).unwrap_or_default(),
        }
    }));
    // A name that exists on several networks resolves on the first of the spec.
    joined.sort_by_key(|network| task.networks.iter().position(|it| it.target == network.id));

    if service.allocated_ports().iter().any(|port| port.publish_mode == PublishMode::Ingress) {
        let ingress = networks.iter().find(|record| network::spec_of(record).ingress);
        joined.extend(ingress.map(|record| Network {
            id: record.id().to_owned(),
            name: record.name().to_owned(),
            domain: String::new(),
            internal: false,
            aliases: Vec::new(),
        }));
    }

    let holder = Holder::task(&derive_id(pod.uid().as_bytes()));
    let claim = Claim::new(holder, joined.iter().map(|it| (it.id.as_str(), None)), networks);

    let files = files(service, container);
    let entries = || container.env.iter().map(String::as_str);
    Ok(Assignment {
        version: VERSION,
        networks: joined,
        claim,
        variables: entries().filter_map(|entry| Some(entry.split_once('=')?.0)).collect(),
        unset: entries().filter(|entry| !entry.is_empty() && !entry.contains('=')).collect(),
        hosts: &container.hosts,
        dns_servers: &container.dns_config.nameservers,
        dns_searches: &container.dns_config.search,
        dns_options: &container.dns_config.options,
        service_labels: (!files.is_empty()).then(|| service.spec().labels),
        files,
    })
}

fn joined<'a>(pod: &TaskPod, networks: &'a [Record]) -> impl Iterator<Item = &'a Record> {
    networks.iter().filter(|network| pod.label(&network_label(network.name())).is_some())
}

fn files<'a>(service: Service<'_>, container: &'a ContainerSpec) -> Vec<File<'a>> {
    let templates = service.templates();
    let mut files = Vec::from_iter(container.references().filter_map(|reference| {
        Some(File {
            kind: reference.kind.name(),
            name: &reference.file?.name,
            path: reference.path()?,
            is_template: templates.iter().any(|id| id == reference.id),
        })
    }));
    if !files.iter().any(|file| file.is_template) {
        files.clear();
    }
    files
}

/// Returns the patch that gives a started pod the annotations that it lacks.
fn marks(
    observed: &Observed<'_>,
    task: &Task,
    pod: &TaskPod,
    networks: &[Record],
) -> Option<PodPatch> {
    let mut patch = PodPatch::default();

    // The condition `Ready` forgets that it was true, and the update monitor must know.
    if let Some(started) = task.started
        && pod.annotation(labels::STARTED).is_none()
    {
        patch.metadata.annotations.insert(labels::STARTED, started.rfc3339_nanos());
    }

    if pod.label(extension::DNS_NAMES).is_none()
        && let Some(container) = task.container_id()
    {
        let short_id = container.get(..SHORT_ID_DIGITS).unwrap_or(&container).to_owned();
        let own = [Some(task.name(observed.service)), Some(short_id), hostname(observed, task)];
        let own = Vec::from_iter(own.into_iter().flatten());
        let names = joined(pod, networks).flat_map(|network| dns_names(&own, network.name()));
        let names = Vec::from_iter(names);
        if !names.is_empty() {
            patch.metadata.labels.insert(extension::DNS_NAMES, "true");
            patch.metadata.annotations.insert(extension::DNS_NAMES, names.join(" "));
        }
    }

    (patch != PodPatch::default()).then_some(patch)
}

/// Returns the host name of a task's spec, expanded as its node does it.
fn hostname(observed: &Observed<'_>, task: &Task) -> Option<String> {
    let hostname = parse::<TaskSpec>(&task.spec).ok()?.container_spec?.hostname;
    if !hostname.contains("{{") {
        return Some(hostname).filter(|name| !name.is_empty());
    }

    let service = observed.service;
    let node = observed.nodes.iter().find(|node| node.name() == task.node)?;
    let slot = if service.mode().is_global() { node.id() } else { &task.slot };
    let context = json!({
        "Service": {"ID": service.0.id(), "Name": service.0.name(), "Labels": service.spec().labels},
        "Node": {"ID": node.id(), "Hostname": node.hostname(), "Platform": node.platform()},
        "Task": {"ID": task.id, "Name": task.name(service), "Slot": slot},
    });
    let context = serde_json::from_value(context).ok()?;
    Template::parse(&hostname).ok()?.render(&context, "Context", Mode::Data).ok()
}
