//! A service as Kubernetes objects.
//!
//! `isopod-kube-workload` does the translation that compose shares. This module adds what makes a
//! pod a task: the scheduling gate, the single run, and the settings that only the engine knows.
//!
//! A controller replaces its pods when their template changes. So the template of a spec must stay
//! the same from one release to the next; `tests/plans/released.json` holds those of the first,
//! and `tests/plans/objects.json` whole translations.

use isopod_kube_types::IntOrString;
use isopod_kube_types::apps::UpdateStrategyType;
use isopod_kube_types::core::{
    DnsPolicy, ExecAction, NodeSelectorOperator, NodeSelectorRequirement, PodSchedulingGate,
    PodSpec, PodTemplateSpec, Probe, RestartPolicy, ServiceType, TerminationMessagePolicy,
    TopologySpreadConstraint, UnsatisfiableAction,
};
use isopod_kube_workload as workload;
use serde_json::{Value, json};
use workload::{Field, Object, Omission, Workload, object_name};

use crate::document::{CREDENTIALS, DIRTY_SLOTS};
use crate::engine_settings::{self, ServiceIdentity, Settings};
use crate::json::parse;
use crate::labels::{self, NAMESPACE};
use crate::service::UpdateState;
use crate::spec::{
    EndpointMode, EndpointSpec, NetworkAttachment, Pairs, Port, Protocol, PublishMode, ServiceSpec,
    TaskSpec, UpdateConfig, UpdateOrder, duration,
};
use crate::{Error, Mode, Node, Record, Result, Service, container, network, placement};

/// The command of a task's probes. The engine answers it from Docker's health check.
const PROBE_COMMAND: &str = "isopod-task-health";
/// The annotation by which a Deployment that is scaled down in a rollout keeps its ready pods.
const KEEP_READY: &str = "isopod.io/keep-ready-pods";

/// Returns the name of the Secret with a service's registry credentials.
pub fn credentials_name(service: &Record) -> String {
    format!("registry-{}", service.id())
}

/// Returns a service's objects, or refuses a field that they cannot honour.
///
/// `tolerated` is the number of slots whose new task has failed without stopping the update.
pub fn translate(
    service: Service<'_>,
    networks: &[Record],
    nodes: &[Node],
    tolerated: usize,
) -> Result<Vec<Value>> {
    let spec: ServiceSpec = parse(service.0.spec())?;
    let container = spec.task_template.container()?;
    let workload = describe(service, &spec, networks, nodes)?;
    if workload.host_network && container.sysctls.keys().any(|name| name.starts_with("net.")) {
        let field = Field::Sysctls.swarm_name();
        return Err(Error::unsupported(field, "on the host network they would change the node"));
    }

    let (mut objects, omissions) = workload::objects(&workload);
    if let Some(Omission { field, reason }) = omissions.iter().find(|it| !is_covered(it.field)) {
        return Err(Error::unsupported(field.swarm_name(), reason));
    }

    let check = container.healthcheck.as_ref().and_then(|check| check.test.first());
    let has_probes = check.is_none_or(|form| form != "NONE");
    let is_paused = matches!(service.state(), UpdateState::Paused | UpdateState::RollbackPaused);
    for object in &mut objects {
        if let Some(template) = object.template_mut() {
            make_task(template, service, &workload, has_probes);
        }
        adapt(object, is_paused, tolerated);
        if let Object::Deployment(deployment) = object
            && keeps_running_tasks(service)
        {
            deployment.metadata.annotations.insert(KEEP_READY, "true");
        }
    }
    network::close_cluster_dns(&mut objects);
    Ok(objects.into_iter().map(Object::encode).collect())
}

/// Returns whether an update that also scales down must choose between running and failed tasks.
/// With `start-first`, a slot has both.
fn keeps_running_tasks(service: Service<'_>) -> bool {
    DIRTY_SLOTS.get(&service.0.document).is_some()
        && service.update_config().order != UpdateOrder::StartFirst
}

/// Gives an object the state of the service's update, and the settings in which swarm differs.
fn adapt(object: &mut Object, is_paused: bool, tolerated: usize) {
    match object {
        Object::Service(service) if service.spec.r#type == Some(ServiceType::LoadBalancer) => {
            service.spec.allocate_load_balancer_node_ports = Some(false);
        }
        Object::Deployment(deployment) => {
            let spec = &mut deployment.spec;
            spec.paused = is_paused;
            // Even `false` is applied, so that it overrides a `kubectl rollout pause`.
            spec.other.insert("paused", false.into());
            if let Some(rolling) = &mut spec.strategy.rolling_update {
                widen([&mut rolling.max_surge, &mut rolling.max_unavailable], tolerated);
            }
        }
        Object::DaemonSet(daemon_set) => {
            let strategy = &mut daemon_set.spec.update_strategy;
            if is_paused {
                strategy.r#type = Some(UpdateStrategyType::OnDelete);
            } else if let Some(rolling) = &mut strategy.rolling_update {
                widen([&mut rolling.max_surge, &mut rolling.max_unavailable], tolerated);
            }
        }
        // Each attempt is a task, and so a pod, of its own.
        Object::Job(job) => job.spec.template.spec.restart_policy = Some(RestartPolicy::Never),
        _ => {}
    }
}

/// Returns whether the engine or [`make_task`] provides a field that a plain pod cannot.
fn is_covered(field: Field) -> bool {
    matches!(
        field,
        Field::Dns
            | Field::Groups
            | Field::Hostname
            | Field::Hosts
            | Field::MaxPerNode
            | Field::Sysctls
            | Field::User
    )
}

/// Lets a rolling update pass the slots that will not become available. One of the two bounds is
/// the size of a batch, and the other is zero.
fn widen(bounds: [&mut Option<IntOrString>; 2], slots: usize) {
    let slots = i64::try_from(slots).unwrap_or(i64::MAX);
    for bound in bounds {
        if let Some(IntOrString::Int(batch @ 1..)) = bound {
            *batch = batch.saturating_add(slots).min(i32::MAX.into());
        }
    }
}

fn make_task(
    template: &mut PodTemplateSpec,
    service: Service<'_>,
    workload: &Workload,
    has_probes: bool,
) {
    template.metadata.labels.insert(labels::REVISION, service.revision());

    let spec = &mut template.spec;
    let gate = PodSchedulingGate { name: labels::GATE.to_owned(), ..Default::default() };
    spec.scheduling_gates.push(gate);
    select_node_by_affinity(spec);
    if !workload.container.dns.servers.is_empty() {
        spec.dns_policy = Some(DnsPolicy::None);
    }
    if workload.placement.max_per_node > 1 {
        spec.topology_spread_constraints.push(limit_per_node(workload));
    }

    for container in &mut spec.containers {
        container.termination_message_policy =
            Some(TerminationMessagePolicy::FallbackToLogsOnError);
        if has_probes {
            container.readiness_probe = Some(probe("ready", 1).into());
            container.liveness_probe = Some(probe("live", 2).into());
        }
    }
}

/// A pod that names its node cannot have a gate, so it selects the node as a DaemonSet's does.
fn select_node_by_affinity(spec: &mut PodSpec) {
    if spec.node_name.is_empty() {
        return;
    }
    let by_name = NodeSelectorRequirement {
        key: "metadata.name".to_owned(),
        operator: Some(NodeSelectorOperator::In),
        values: vec![std::mem::take(&mut spec.node_name)],
        ..Default::default()
    };

    let affinity = spec.affinity.get_or_insert_default().node_affinity.get_or_insert_default();
    let terms = &mut affinity.required.get_or_insert_default().node_selector_terms;
    terms.resize_with(1, Default::default);
    terms[0].match_fields.push(by_name);
}

fn probe(kind: &str, period_seconds: i64) -> Probe {
    let command = vec![PROBE_COMMAND.to_owned(), kind.to_owned()];
    Probe {
        exec: Some(ExecAction { command, ..Default::default() }.into()),
        period_seconds,
        timeout_seconds: 30,
        failure_threshold: 2,
        ..Default::default()
    }
}

/// With fewer nodes than `minDomains`, the scheduler measures the skew from zero. The greatest skew
/// is then the greatest number of pods on a node.
fn limit_per_node(workload: &Workload) -> TopologySpreadConstraint {
    TopologySpreadConstraint {
        max_skew: workload.placement.max_per_node.into(),
        min_domains: Some(i32::MAX.into()),
        topology_key: "kubernetes.io/hostname".to_owned(),
        when_unsatisfiable: Some(UnsatisfiableAction::DoNotSchedule),
        label_selector: Some(workload.selector().into()),
        ..Default::default()
    }
}

fn describe(
    service: Service<'_>,
    spec: &ServiceSpec,
    networks: &[Record],
    nodes: &[Node],
) -> Result<Workload> {
    let ServiceSpec {
        name,
        labels: service_labels,
        task_template,
        mode,
        update_config: _, // One of these two is `service.update_config()`.
        rollback_config: _,
        networks: _, // It is `spec.attachments()`.
        endpoint_spec:
            EndpointSpec { mode: endpoint_mode, ports: _ /* `service.allocated_ports()` */ },
    } = spec;
    let TaskSpec {
        container_spec: _, // It is `task_template.container()`.
        plugin_spec: _,    // Validation refuses these three.
        network_attachment_spec: _,
        runtime: _,
        resources,
        restart_policy: _, // The plans of `slots` carry it out.
        placement: _,      // It is `placement::of()`.
        networks: _,
        log_driver,
        force_update: _, // It only changes the revision.
    } = task_template;

    let container_spec = task_template.container()?;
    let (mut container, container_settings) = container::translate(container_spec, resources)?;
    if CREDENTIALS.get(&service.0.document) == Some(true) {
        container.pull_secrets.push(credentials_name(service.0));
    }

    // A change of labels replaces the tasks only if a template may use them.
    let uses_labels = json!(container_spec).to_string().contains(".Service.Labels");
    let service_labels = if uses_labels { service_labels.clone() } else { Pairs::new() };
    let settings = Settings {
        service: ServiceIdentity { id: service.0.id(), name, labels: service_labels },
        log: engine_settings::log(log_driver),
        container: container_settings,
    };

    let mut workload = Workload {
        name: name.clone(),
        object_name: object_name(name),
        namespace: NAMESPACE.to_owned(),
        labels: [(labels::SERVICE.to_owned(), service.0.id().to_owned())].into(),
        pod_annotations: annotations(service, &settings),
        container,
        update: update_policy(&service.update_config()),
        placement: placement::of(task_template)?,
        endpoint_mode: match endpoint_mode {
            EndpointMode::Vip => workload::EndpointMode::Vip,
            EndpointMode::Dnsrr => workload::EndpointMode::DnsRoundRobin,
        },
        ports: service.allocated_ports().iter().map(port).collect(),
        ..Workload::default()
    };
    attach(&mut workload, spec.attachments(), networks)?;

    workload.mode = match Mode::from_spec(mode) {
        Mode::Replicated(count) => workload::Mode::Replicated(count),
        Mode::Global => workload::Mode::Global,
        Mode::ReplicatedJob { completions, concurrency } => {
            workload::Mode::ReplicatedJob { completions, concurrency }
        }
        Mode::GlobalJob => {
            let admitted =
                nodes.iter().filter(|node| workload.placement.admits_labels(&node.labels()));
            workload::Mode::GlobalJob(admitted.map(|node| node.name().to_owned()).collect())
        }
    };
    Ok(workload)
}

fn attach(
    workload: &mut Workload,
    attachments: &[NetworkAttachment],
    networks: &[Record],
) -> Result<()> {
    for NetworkAttachment { target, aliases, driver_opts: _ /* Validation reports them. */ } in
        attachments
    {
        let record = network::resolve(networks, target)?;
        let network = network::spec_of(&record);
        workload
            .placement
            .constraints
            .extend(network::home(&record).as_ref().map(placement::at_home));
        match network.driver.as_str() {
            "host" => workload.host_network = true,
            "overlay" => workload.networks.push(workload::Attachment {
                network: network.name,
                aliases: aliases.clone(),
                internal: network.internal,
            }),
            // A task on `bridge` is like one without a network.
            _ => {}
        }
    }
    if workload.host_network && attachments.len() > 1 {
        return Err(Error::invalid("a service on the host network cannot have other networks"));
    }

    // The task's resolver needs the cluster's DNS. The assignment names the servers to forward to.
    if !workload.networks.is_empty() {
        workload.container.dns.servers.clear();
    }
    Ok(())
}

fn update_policy(config: &UpdateConfig) -> workload::UpdatePolicy {
    let UpdateConfig {
        parallelism,
        delay,
        order,
        failure_action: _, // `rollout` carries these three out.
        monitor: _,
        max_failure_ratio: _,
    } = config;
    workload::UpdatePolicy {
        parallelism: u32::try_from(*parallelism).unwrap_or(0),
        delay: duration(*delay),
        start_first: *order == UpdateOrder::StartFirst,
        ..Default::default()
    }
}

fn annotations(service: Service<'_>, settings: &Settings<'_>) -> Pairs {
    let mut pairs = vec![
        (labels::TASK_SPEC, service.template_text()),
        (labels::SETTINGS, settings.encode()),
        ("isopod.io/restart-policy", "Never".to_owned()),
    ];
    pairs.extend(service.iteration().map(|it| (labels::ITERATION, it.index.to_string())));
    pairs.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
}

fn port(port: &Port) -> workload::Port {
    let Port {
        name: _, /* It is informational. */
        protocol,
        target_port,
        published_port,
        publish_mode,
    } = port;
    workload::Port {
        target: u16::try_from(*target_port).unwrap_or(0),
        published: u16::try_from(*published_port).unwrap_or(0),
        protocol: match protocol {
            Protocol::Tcp => workload::Protocol::Tcp,
            Protocol::Udp => workload::Protocol::Udp,
            Protocol::Sctp => workload::Protocol::Sctp,
        },
        mode: match publish_mode {
            PublishMode::Ingress => workload::PublishMode::Ingress,
            PublishMode::Host => workload::PublishMode::Host(None),
        },
    }
}
