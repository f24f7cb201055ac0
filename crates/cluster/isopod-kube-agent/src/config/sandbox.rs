//! A pod's sandbox configuration.

use std::path::Path;

use isopod_cri::v1;
use isopod_kube_client::Object;
use isopod_kube_pods::names::{self, Resolver};
use isopod_kube_pods::resources::CgroupLimits;
use isopod_kube_pods::{Fields, Pod, sysctl_name};
use serde_json::Value;

use super::{linux_resources, pod_labels, security};
use crate::Options;
use crate::worker::Worker;

/// The file in which systemd-resolved lists the servers behind its loopback stub.
const RESOLVED_UPSTREAMS: &str = "/run/systemd/resolve/resolv.conf";

pub(crate) fn sandbox(
    worker: &Worker,
    pod: &Pod,
    attempt: u32,
) -> Result<v1::PodSandboxConfig, String> {
    let (agent, on_host) = (&worker.agent, pod.spec().flag("hostNetwork"));
    let domain = &agent.options.cluster_domain;
    let cluster_dns: Vec<_> = agent.options.cluster_dns.iter().map(ToString::to_string).collect();
    let Resolver { servers, searches, options } =
        host_resolver(&agent.options, on_host).for_pod(pod, &cluster_dns, domain);
    let mut labels = pod.metadata().string_map("labels");
    labels.extend(pod_labels(pod));
    let sysctls = pod.spec()["securityContext"]["sysctls"].items().iter();
    let ports = pod.containers().flat_map(|(_, spec)| spec["ports"].items());
    Ok(v1::PodSandboxConfig {
        metadata: Some(v1::PodSandboxMetadata {
            name: pod.name().to_owned(),
            uid: pod.uid().to_owned(),
            namespace: pod.namespace().to_owned(),
            attempt,
        }),
        hostname: if on_host { String::new() } else { names::hostname(pod, domain)? },
        log_directory: worker.log_directory.display().to_string(),
        dns_config: Some(v1::DnsConfig { servers, searches, options }),
        port_mappings: ports.filter(|port| port["hostPort"].int() > 0).map(port_mapping).collect(),
        labels,
        annotations: pod.metadata().string_map("annotations"),
        linux: Some(v1::LinuxPodSandboxConfig {
            cgroup_parent: agent.cgroups.parent(pod),
            security_context: Some(security::of_sandbox(pod)),
            sysctls: sysctls
                .map(|it| (sysctl_name(it["name"].text()), it["value"].text().to_owned()))
                .collect(),
            overhead: None,
            resources: Some(linux_resources(CgroupLimits::of_pod(pod))),
        }),
    })
}

fn port_mapping(port: &Value) -> v1::PortMapping {
    let number = |field| i32::try_from(port[field].int()).unwrap_or(0);
    v1::PortMapping {
        protocol: v1::Protocol::from_str_name(port["protocol"].text()).unwrap_or_default().into(),
        container_port: number("containerPort"),
        host_port: number("hostPort"),
        host_ip: port["hostIP"].text().to_owned(),
    }
}

/// Returns the node's resolver settings. A pod with its own network cannot reach a loopback stub.
fn host_resolver(options: &Options, on_host: bool) -> Resolver {
    let read = |path: &Path| Resolver::parse(&std::fs::read_to_string(path).unwrap_or_default());
    if let Some(path) = &options.resolv_conf {
        return read(path);
    }
    let host = read(Path::new("/etc/resolv.conf"));
    let is_stub = host.servers.iter().all(|server| server.starts_with("127.") || server == "::1");
    let upstreams = Path::new(RESOLVED_UPSTREAMS);
    if is_stub && !on_host && upstreams.exists() { read(upstreams) } else { host }
}
