//! A service as Kubernetes objects.
//!
//! `isopod-kube-workload` does the translation that compose shares. This module adds what makes a
//! pod a task: the scheduling gate, the single run, and the settings that only the engine knows.
//!
//! A controller replaces its pods when their template changes. So the template of a spec must stay
//! the same from one release to the next; `tests/plans/released.json` holds those of the first.

use isopod_kube_schema::Object;
use isopod_kube_workload as workload;
use serde_json::{Value, json};
use workload::{Field, Omission, WORKLOAD_LABEL, Workload, object_name};

use crate::engine_settings::{self, without_nulls};
use crate::labels::{self, NAMESPACE};
use crate::service::{HAS_CREDENTIALS, UpdateState};
use crate::spec::{
    self, EndpointMode, EndpointSpec, NetworkAttachment, Port, Protocol, PublishMode, ServiceSpec,
    TaskSpec, UpdateConfig, UpdateOrder, duration,
};
use crate::{Error, Mode, Node, Record, Result, Service, container, network, placement};

/// The command of a task's probes. The engine answers it from Docker's health check.
const PROBE_COMMAND: &str = "isopod-task-health";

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
    let spec: ServiceSpec = spec::parse(service.0.spec())?;
    let container = spec.task_template.container()?;
    let workload = describe(service, &spec, networks, nodes)?;
    if workload.host_network && container.sysctls.keys().any(|name| name.starts_with("net.")) {
        let field = Field::Sysctls.swarm_name();
        return Err(Error::unsupported(field, "on the host network they would change the node"));
    }

    let workload::Translation { mut objects, omissions } = workload::translate(&workload);
    if let Some(Omission { field, reason }) = omissions.iter().find(|it| !is_covered(it.field)) {
        return Err(Error::unsupported(field.swarm_name(), reason));
    }

    let check = container.healthcheck.as_ref().and_then(|check| check.test.first());
    let has_probes = check.is_none_or(|form| form != "NONE");
    let is_paused = matches!(service.state(), UpdateState::Paused | UpdateState::RollbackPaused);
    for object in &mut objects {
        let kind = object["kind"].text().to_owned();
        let spec = &mut object["spec"];
        if let Some(template) = spec.get_mut("template") {
            make_task(template, service, &workload, has_probes);
        }
        match kind.as_str() {
            "Service" if spec["type"] == "LoadBalancer" => {
                spec["allocateLoadBalancerNodePorts"] = false.into();
            }
            "Deployment" => {
                spec["paused"] = is_paused.into();
                widen(&mut spec["strategy"], tolerated);
            }
            "DaemonSet" if is_paused => spec["updateStrategy"]["type"] = "OnDelete".into(),
            "DaemonSet" => widen(&mut spec["updateStrategy"], tolerated),
            "Job" => spec["template"]["spec"]["restartPolicy"] = "Never".into(),
            _ => {}
        }
    }
    network::close_cluster_dns(&mut objects);
    Ok(objects)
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

/// Lets a rolling update pass the slots that will not become available.
fn widen(strategy: &mut Value, slots: usize) {
    let field =
        if strategy["rollingUpdate"]["maxSurge"] == 0 { "maxUnavailable" } else { "maxSurge" };
    if let Some(batch) = strategy["rollingUpdate"][field].as_u64() {
        strategy["rollingUpdate"][field] = (batch + slots as u64).min(i32::MAX as u64).into();
    } else if strategy["rollingUpdate"][field].is_null() {
        strategy.as_object_mut().map(|fields| fields.remove("rollingUpdate"));
    }
}

fn make_task(template: &mut Value, service: Service<'_>, workload: &Workload, has_probes: bool) {
    template["metadata"]["labels"][labels::REVISION] = service.revision().into();
    let spec = &mut template["spec"];
    spec["schedulingGates"] = json!([{"name": labels::GATE}]);

    // A pod that names its node cannot have a gate.
    if let Some(node) = spec.as_object_mut().and_then(|fields| fields.remove("nodeName")) {
        let required = "requiredDuringSchedulingIgnoredDuringExecution";
        spec["affinity"]["nodeAffinity"][required]["nodeSelectorTerms"][0]["matchFields"] =
            json!([{"key": "metadata.name", "operator": "In", "values": [node]}]);
    }
    if !workload.container.dns.servers.is_empty() {
        spec["dnsPolicy"] = "None".into();
    }
    if workload.placement.max_per_node > 1 {
        let mut constraints = spec["topologySpreadConstraints"].items().to_vec();
        constraints.push(limit_per_node(workload));
        spec["topologySpreadConstraints"] = constraints.into();
    }

    let container = &mut spec["containers"][0];
    container["terminationMessagePolicy"] = "FallbackToLogsOnError".into();
    if has_probes {
        let probe = |kind: &str, seconds: u32| {
            json!({"exec": {"command": [PROBE_COMMAND, kind]}, "periodSeconds": seconds,
                "timeoutSeconds": 30, "failureThreshold": 2})
        };
        container["readinessProbe"] = probe("ready", 1);
        container["livenessProbe"] = probe("live", 2);
    }
}

/// With fewer nodes than `minDomains`, the scheduler measures the skew from zero. The greatest skew
/// is then the greatest number of pods on a node.
fn limit_per_node(workload: &Workload) -> Value {
    json!({
        "maxSkew": workload.placement.max_per_node,
        "minDomains": i32::MAX,
        "topologyKey": "kubernetes.io/hostname",
        "whenUnsatisfiable": "DoNotSchedule",
        "labelSelector": {"matchLabels": {WORKLOAD_LABEL: workload.object_name}},
    })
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
        endpoint_spec: EndpointSpec { mode: endpoint_mode, ports: _ /* `service.ports()` */ },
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

    let (mut container, mut settings) =
        container::translate(task_template.container()?, resources)?;
    if service.0.document[HAS_CREDENTIALS] == true {
        container.pull_secrets.push(credentials_name(service.0));
    }
    // A change of labels replaces the tasks only if a template may use them.
    let uses_labels = service.container().to_string().contains(".Service.Labels");
    let service_labels = if uses_labels { json!(service_labels) } else { json!({}) };
    settings["service"] = json!({"ID": service.0.id(), "Name": name, "Labels": service_labels});
    settings["log"] = engine_settings::log(log_driver);

    let mut workload = Workload {
        name: name.clone(),
        object_name: object_name(name),
        namespace: NAMESPACE.to_owned(),
        labels: [(labels::SERVICE.to_owned(), service.0.id().to_owned())].into(),
        pod_annotations: annotations(service, settings),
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
            let admitted = nodes.iter().filter(|node| workload.placement.admits(&node.object));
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
        workload.placement.constraints.extend(network::home(&record).map(placement::on_node));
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

fn annotations(service: Service<'_>, settings: Value) -> workload::Pairs {
    let mut pairs = vec![
        (labels::TASK_SPEC, service.template().to_string()),
        (labels::SETTINGS, without_nulls(settings).to_string()),
        ("isopod.io/restart-policy", "Never".to_owned()),
    ];
    let iteration = service.0.document["JobStatus"]["JobIteration"].get("Index");
    pairs.extend(iteration.map(|index| (labels::ITERATION, index.to_string())));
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
