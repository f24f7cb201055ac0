//! A pod's sandbox configuration.

use std::collections::BTreeMap;
use std::path::Path;

use isopod_cri::v1;
use isopod_kube_pods::names::Resolver;
use isopod_kube_pods::resources::{CgroupLimits, to_amounts};
use isopod_kube_pods::{Pod, Role, sysctl_name};
use isopod_kube_types::Meta;
use isopod_kube_types::core::{ContainerPort, DnsPolicy, Protocol, Sysctl};

use super::{Error, linux_resources, pod_labels, security};
use crate::Options;
use crate::worker::Worker;

/// The files in which systemd-resolved, NetworkManager and Debian's dnsmasq list the servers behind
/// their loopback stubs.
const UPSTREAM_FILES: [&str; 3] = [
    "/run/systemd/resolve/resolv.conf",
    "/run/NetworkManager/no-stub-resolv.conf",
    "/run/dnsmasq/resolv.conf",
];

/// Returns the CRI configuration of a pod's sandbox.
pub(crate) fn sandbox(
    worker: &Worker,
    pod: &Pod,
    attempt: u32,
    users: v1::UserNamespace,
) -> Result<v1::PodSandboxConfig, Error> {
    let agent = &worker.agent;
    let spec = pod.spec();
    let domain = &agent.options.cluster_domain;
    let Resolver { servers, searches, options } = pod_resolver(worker, pod);

    let mut labels = BTreeMap::from_iter(pod.meta().labels.clone());
    labels.extend(pod_labels(pod));
    let sysctls = spec.security_context.iter().flat_map(|context| &context.sysctls);
    let sysctls =
        sysctls.map(|Sysctl { name, value, other: _ }| (sysctl_name(name), value.clone()));
    // The host port of a plain init container is not reserved, so another pod may have it.
    let holders = pod.containers().filter(|(role, _)| *role != Role::Init);
    let ports = holders.flat_map(|(_, container)| &container.ports);
    // A runtime that puts the pod into a virtual machine sizes that with the overhead.
    let overhead = to_amounts(&spec.overhead);
    let overhead = (!overhead.is_empty()).then(|| CgroupLimits::new(&overhead, &overhead));

    Ok(v1::PodSandboxConfig {
        metadata: Some(v1::PodSandboxMetadata {
            name: pod.name().to_owned(),
            uid: pod.uid().to_owned(),
            namespace: pod.namespace().to_owned(),
            attempt,
        }),
        hostname: if spec.host_network { String::new() } else { pod.hostname(domain)? },
        log_directory: worker.log_directory.display().to_string(),
        dns_config: Some(v1::DnsConfig { servers, searches, options }),
        port_mappings: ports.filter_map(port_mapping).collect(),
        labels,
        annotations: crate::node::sandbox_annotations(worker, pod),
        linux: Some(v1::LinuxPodSandboxConfig {
            cgroup_parent: agent.cgroups.parent(pod),
            security_context: Some(security::of_sandbox(spec, users)),
            sysctls: sysctls.collect(),
            overhead: overhead.map(linux_resources),
            resources: Some(linux_resources(pod.sandbox_limits())),
        }),
    })
}

/// Returns a pod's resolver settings, and warns if those that it inherits are missing or useless.
fn pod_resolver(worker: &Worker, pod: &Pod) -> Resolver {
    let options = &worker.agent.options;
    let spec = pod.spec();
    let cluster_dns: Vec<_> = options.cluster_dns.iter().map(ToString::to_string).collect();
    let host = host_resolver(options, spec.host_network);
    let resolver = pod.resolver(host, &cluster_dns, &options.cluster_domain);

    if let Some(message) = options.resolv_conf.as_deref().and_then(unreadable_file_warning) {
        worker.warning("", "UnreadableResolvConf", &message);
    }

    let is_inherited = spec.dns_policy != Some(DnsPolicy::None) && !spec.host_network;
    let is_stub = !resolver.servers.is_empty() && !has_remote_server(&resolver);
    if is_inherited && is_stub {
        let message = "The node's name server is on its loopback interface, which this pod cannot \
            reach. Name a file with other servers in --resolv-conf";
        worker.warning("", "UnreachableNameserver", message);
    }
    resolver
}

/// Returns the warning for a `--resolv-conf` that cannot be read. As with the kubelet, an empty
/// path means that pods inherit nothing.
fn unreadable_file_warning(path: &Path) -> Option<String> {
    if path.as_os_str().is_empty() {
        return None;
    }
    let error = std::fs::read(path).err()?;
    Some(format!("Cannot read the node's --resolv-conf {}: {error}", path.display()))
}

/// Returns the mapping of a port that is published on the node.
fn port_mapping(port: &ContainerPort) -> Option<v1::PortMapping> {
    // Only probes and Services use the name.
    let ContainerPort { host_port, container_port, protocol, host_ip, name: _, other: _ } = port;
    let protocol = match protocol {
        None | Some(Protocol::Tcp) => v1::Protocol::Tcp,
        Some(Protocol::Udp) => v1::Protocol::Udp,
        Some(Protocol::Sctp) => v1::Protocol::Sctp,
        // An unknown protocol gets no mapping, so that no TCP port is opened in its place.
        Some(Protocol::Other(_)) => return None,
    };
    Some(v1::PortMapping {
        protocol: protocol.into(),
        container_port: i32::try_from(*container_port).ok()?,
        host_port: i32::try_from(*host_port).ok().filter(|port| *port > 0)?,
        host_ip: host_ip.clone(),
    })
}

/// Returns the node's resolver settings. A pod with its own network cannot reach a loopback stub.
fn host_resolver(options: &Options, on_host: bool) -> Resolver {
    let read = |path: &Path| Resolver::parse(&crate::read_host_file(path));
    if let Some(path) = &options.resolv_conf {
        return read(path);
    }
    let host = read(Path::new("/etc/resolv.conf"));
    if on_host || has_remote_server(&host) {
        return host;
    }
    let mut upstreams = UPSTREAM_FILES.iter().map(|path| read(Path::new(path)));
    upstreams.find(has_remote_server).unwrap_or(host)
}

/// Returns whether a resolver has a server that is not on the loopback interface.
fn has_remote_server(resolver: &Resolver) -> bool {
    resolver.servers.iter().any(|server| !server.starts_with("127.") && server != "::1")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_resolv_conf_is_reported() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("resolv.conf");
        assert!(unreadable_file_warning(&path).is_some());

        std::fs::write(&path, "").unwrap();
        assert_eq!(unreadable_file_warning(&path), None);
        assert_eq!(unreadable_file_warning(Path::new("")), None);
    }
}
