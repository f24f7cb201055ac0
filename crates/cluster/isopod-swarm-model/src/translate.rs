//! A service as Kubernetes objects.
//!
//! `isopod-kube-workload` does the translation that compose shares. This module adds what makes a
//! pod a task: the scheduling gate, the single run, and the settings that only the engine knows.

use std::net::IpAddr;

use isopod_kube_schema::Object;
use isopod_kube_workload as workload;
use serde_json::{Value, json};
use workload::{Field, MountSource, Omission, PublishMode, Store, Workload, object_name};

use crate::labels::{self, NAMESPACE};
use crate::service::{HAS_CREDENTIALS, duration};
use crate::{
    Error, Kind, Mode, Node, Record, Result, Service, engine_settings, network, placement,
};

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
    let workload = describe(service, networks, nodes)?;
    if workload.host_network && service.container()["Sysctls"].to_string().contains("\"net.") {
        let field = Field::Sysctls.swarm_name();
        return Err(Error::unsupported(field, "on the host network they would change the node"));
    }
    let workload::Translation { mut objects, omissions } = workload::translate(&workload);
    let is_covered = |omission: &&Omission| match omission.field {
        Field::Groups | Field::Hostname | Field::Sysctls | Field::User => true,
        Field::Dns => workload.networks.is_empty(),
        _ => false,
    };
    if let Some(Omission { field, reason }) = omissions.iter().find(|it| !is_covered(it)) {
        return Err(Error::unsupported(field.swarm_name(), reason));
    }
    let is_paused = service.update_state().ends_with("paused");
    for object in &mut objects {
        let kind = object["kind"].text().to_owned();
        let spec = &mut object["spec"];
        if let Some(template) = spec.get_mut("template") {
            make_task(template, service, &workload);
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
    Ok(objects)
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

fn make_task(template: &mut Value, service: Service<'_>, workload: &Workload) {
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
    let container = &mut spec["containers"][0];
    container["terminationMessagePolicy"] = "FallbackToLogsOnError".into();
    if service.container()["Healthcheck"]["Test"][0] != "NONE" {
        let probe = |kind: &str, seconds: u32| {
            json!({"exec": {"command": [PROBE_COMMAND, kind]}, "periodSeconds": seconds,
                "timeoutSeconds": 30, "failureThreshold": 2})
        };
        container["readinessProbe"] = probe("ready", 1);
        container["livenessProbe"] = probe("live", 2);
    }
}

fn describe(service: Service<'_>, networks: &[Record], nodes: &[Node]) -> Result<Workload> {
    let (record, policy) = (service.0, service.update_policy());
    let placement = placement::of(service.template())?;
    let mut workload = Workload {
        name: record.name().to_owned(),
        object_name: object_name(record.name()),
        namespace: NAMESPACE.to_owned(),
        labels: [(labels::SERVICE.to_owned(), record.id().to_owned())].into(),
        pod_annotations: annotations(service),
        container: container(service)?,
        mode: match service.mode() {
            Mode::Replicated(count) => workload::Mode::Replicated(count),
            Mode::Global => workload::Mode::Global,
            Mode::ReplicatedJob { completions, concurrency } => {
                workload::Mode::ReplicatedJob { completions, concurrency }
            }
            Mode::GlobalJob => {
                let admitted = nodes.iter().filter(|node| placement.admits(&node.object));
                workload::Mode::GlobalJob(admitted.map(|node| node.name().to_owned()).collect())
            }
        },
        update: workload::UpdatePolicy {
            parallelism: u32::try_from(policy["Parallelism"].int()).unwrap_or(0),
            delay: duration(&policy["Delay"]),
            start_first: policy["Order"] == "start-first",
            ..Default::default()
        },
        placement,
        ports: service.ports().iter().map(port).collect(),
        ..Workload::default()
    };
    if record.spec()["EndpointSpec"]["Mode"] == "dnsrr" {
        workload.endpoint_mode = workload::EndpointMode::DnsRoundRobin;
    }
    for attachment in service.attachments() {
        let network = network::resolve(networks, attachment["Target"].text())?;
        match network.spec()["Driver"].text() {
            "host" => workload.host_network = true,
            "overlay" => workload.networks.push(workload::Attachment {
                network: network.name().to_owned(),
                aliases: strings(&attachment["Aliases"]),
                internal: network.spec()["Internal"] == true,
            }),
            _ => {}
        }
    }
    if workload.host_network && service.attachments().len() > 1 {
        return Err(Error::invalid("a service on the host network cannot have other networks"));
    }
    Ok(workload)
}

fn annotations(service: Service<'_>) -> workload::Pairs {
    let mut pairs = vec![
        (labels::TASK_SPEC, service.template().to_string()),
        ("isopod.io/swarm-task", engine_settings::of(service).to_string()),
        ("isopod.io/restart-policy", "Never".to_owned()),
    ];
    let iteration = service.0.document["JobStatus"]["JobIteration"].get("Index");
    pairs.extend(iteration.map(|index| (labels::ITERATION, index.to_string())));
    pairs.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
}

pub(crate) fn strings(list: &Value) -> Vec<String> {
    list.items().iter().map(|item| item.text().to_owned()).collect()
}

fn container(service: Service<'_>) -> Result<workload::Container> {
    let (spec, resources) = (service.container(), &service.template()["Resources"]);
    let text = |field: &str| spec[field].text().to_owned();
    let amounts = |amounts: &Value| workload::Resources {
        nano_cpus: amounts["NanoCPUs"].int().unsigned_abs(),
        memory_bytes: amounts["MemoryBytes"].int().unsigned_abs(),
    };
    let variables = spec["Env"].items().iter().filter_map(|entry| entry.text().split_once('='));
    let has_credentials = service.0.document[HAS_CREDENTIALS] == true;
    let servers = spec["DNSConfig"]["Nameservers"].items().iter().map(|it| address(it.text()));
    Ok(workload::Container {
        image: text("Image"),
        pull_policy: workload::PullPolicy::Missing,
        pull_secrets: Vec::from_iter(has_credentials.then(|| credentials_name(service.0))),
        entrypoint: strings(&spec["Command"]),
        arguments: strings(&spec["Args"]),
        environment: variables.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
        working_directory: text("Dir"),
        user: text("User"),
        hostname: text("Hostname"),
        hosts: hosts(&spec["Hosts"])?,
        dns: workload::Dns {
            servers: servers.collect::<Result<_>>()?,
            searches: strings(&spec["DNSConfig"]["Search"]),
            options: strings(&spec["DNSConfig"]["Options"]),
        },
        tty: spec["TTY"] == true,
        stdin: spec["OpenStdin"] == true,
        read_only: spec["ReadOnly"] == true,
        security: workload::Security {
            add_capabilities: strings(&spec["CapabilityAdd"]),
            drop_capabilities: strings(&spec["CapabilityDrop"]),
            no_new_privileges: spec["Privileges"]["NoNewPrivileges"] == true,
            seccomp_unconfined: spec["Privileges"]["Seccomp"]["Mode"] == "unconfined",
            apparmor_unconfined: spec["Privileges"]["AppArmor"]["Mode"] == "disabled",
            privileged: false,
        },
        stop_grace_period: spec.get("StopGracePeriod").map(duration),
        limits: amounts(&resources["Limits"]),
        reservations: amounts(&resources["Reservations"]),
        mounts: files(spec),
        ..Default::default()
    })
}

pub(crate) fn address(text: &str) -> Result<IpAddr> {
    text.parse().map_err(|_| Error::invalid(format_args!("{text:?} is not an IP address")))
}

/// Parses lines of `/etc/hosts`.
fn hosts(lines: &Value) -> Result<Vec<(String, IpAddr)>> {
    let mut entries = Vec::new();
    for line in lines.items() {
        let mut words = line.text().split_whitespace();
        let address = address(words.next().unwrap_or_default())?;
        entries.extend(words.map(|name| (name.to_owned(), address)));
    }
    Ok(entries)
}

/// Returns the mounts of a container's secrets and configs.
fn files(container: &Value) -> Vec<workload::Mount> {
    let secrets = container["Secrets"].items().iter().map(|reference| {
        let name = Kind::Secret.object_name(reference["SecretName"].text());
        (Store::Secret(name), "/run/secrets", &reference["File"])
    });
    let configs = container["Configs"].items().iter().map(|reference| {
        let name = Kind::Config.object_name(reference["ConfigName"].text());
        (Store::ConfigMap(name), "/", &reference["File"])
    });
    let mount = |(store, directory, file): (Store, &str, &Value)| {
        let id = |field: &str| file[field].text().parse().unwrap_or(0);
        let mode = u32::try_from(file["Mode"].int()).unwrap_or(0o444);
        let content = workload::File { mode, uid: id("UID"), gid: id("GID"), ..Default::default() };
        workload::Mount {
            source: MountSource::File(store, content),
            target: std::path::Path::new(directory).join(file["Name"].text()).display().to_string(),
            read_only: true,
        }
    };
    secrets.chain(configs).filter(|(.., file)| file.is_object()).map(mount).collect()
}

fn port(port: &Value) -> workload::Port {
    let number = |field: &str| u16::try_from(port[field].int()).unwrap_or(0);
    workload::Port {
        target: number("TargetPort"),
        published: number("PublishedPort"),
        protocol: protocol(port["Protocol"].text()),
        mode: if port["PublishMode"] == "host" {
            PublishMode::Host(None)
        } else {
            PublishMode::Ingress
        },
    }
}

pub(crate) fn protocol(name: &str) -> workload::Protocol {
    match name {
        "udp" => workload::Protocol::Udp,
        "sctp" => workload::Protocol::Sctp,
        _ => workload::Protocol::Tcp,
    }
}
