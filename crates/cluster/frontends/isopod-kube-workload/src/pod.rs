//! The pod template.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use isopod_kube_types::Map;
use isopod_kube_types::core::{
    self, HostAlias, LocalObjectReference, PodDNSConfig, PodDNSConfigOption, PodSecurityContext,
    PodSpec, PodTemplateSpec, Sysctl,
};
use isopod_kube_types::is_safe_sysctl;
use isopod_kube_types::meta::ObjectMeta;

use crate::container::{self, literals, numeric_id, seconds};
use crate::extension::{STOP_SIGNAL, USER};
use crate::names::{is_dns_label, is_resolvable};
use crate::storage::Volumes;
use crate::{
    Container, Dns, Field, InitContainer, Mount, Omission, Pairs, Workload, network_domain,
    network_label, placement, stated,
};

/// Docker's default.
const STOP_GRACE_PERIOD: Duration = Duration::from_secs(10);
/// The number of a container's own name servers that are kept. A resolver uses only three servers,
/// and the first is the cluster's.
const DNS_SERVERS_MAX: usize = 2;

/// Translates a workload's container to a pod template. Settings that a pod cannot have are added
/// to `omissions`.
pub(crate) fn template(workload: &Workload, omissions: &mut Vec<Omission>) -> PodTemplateSpec {
    let Container {
        image,
        pull_policy,
        pull_secrets,
        entrypoint,
        arguments,
        environment,
        working_directory,
        user,
        groups,
        hostname,
        hosts,
        dns,
        tty,
        stdin,
        read_only,
        init,
        host_pid,
        host_ipc,
        security,
        sysctls,
        stop_signal,
        stop_grace_period,
        pre_start,
        post_start,
        pre_stop,
        health_check,
        limits,
        reservations,
        mounts,
    } = &workload.container;

    let volumes = Volumes::of(mounts, security.privileged);
    let mut metadata = metadata(workload, user_name(user, omissions), stop_signal);
    volumes.annotate(&mut metadata.annotations);
    let annotations = &mut metadata.annotations;
    let init_containers = init_containers(workload, pre_start, mounts, annotations, omissions);

    let drain_seconds = container::drain_seconds(workload);
    let mut main = core::Container {
        name: workload.object_name.clone(),
        image: image.clone(),
        image_pull_policy: Some(container::pull_policy(*pull_policy)),
        command: literals(entrypoint),
        args: literals(arguments),
        env: container::variables(environment),
        working_dir: working_directory.clone(),
        tty: *tty,
        stdin: *stdin,
        ports: container::host_ports(workload),
        resources: container::resources(*limits, *reservations),
        security_context: Some(container::security_context(security, user, *read_only).into()),
        lifecycle: stated(container::lifecycle(post_start, pre_stop, drain_seconds)),
        volume_mounts: volumes.mounts,
        ..Default::default()
    };
    if let Some(check) = health_check {
        container::add_probes(check, &mut main);
    }

    if *init && *host_pid {
        omissions.push(Omission::new(Field::Init, "the node's PID namespace has its own init"));
    }
    let grace_seconds = seconds(stop_grace_period.unwrap_or(STOP_GRACE_PERIOD));
    let reference =
        |name: &String| LocalObjectReference { name: name.clone(), ..Default::default() };
    let mut spec = PodSpec {
        init_containers,
        containers: vec![main],
        volumes: volumes.volumes,
        hostname: pod_hostname(workload, hostname, omissions),
        host_aliases: host_aliases(hosts, omissions),
        host_network: workload.host_network,
        host_pid: *host_pid,
        host_ipc: *host_ipc,
        // In a shared PID namespace the pause process is PID 1, and reaps zombies as an init does.
        share_process_namespace: (*init && !host_pid).then_some(true),
        dns_config: stated(dns_config(workload, dns, omissions)),
        security_context: stated(security_context(workload, groups, sysctls, omissions)),
        image_pull_secrets: pull_secrets.iter().map(reference).collect(),
        termination_grace_period_seconds: Some(grace_seconds + drain_seconds),
        // A Docker container gets neither a token nor variables such as `DB_PORT=tcp://...`.
        automount_service_account_token: Some(false),
        enable_service_links: Some(false),
        ..Default::default()
    };
    (spec.affinity, spec.topology_spread_constraints) = placement::rules(workload, omissions);
    PodTemplateSpec { metadata, spec, ..Default::default() }
}

fn metadata(workload: &Workload, user: Option<&str>, stop_signal: &str) -> ObjectMeta {
    let mut labels = workload.metadata("").labels;
    labels.extend(workload.networks.iter().map(|it| (network_label(&it.network), "true")));

    let mut annotations = Map::from_iter(&workload.pod_annotations);
    annotations.extend(user.map(|name| (USER, name)));
    if !stop_signal.is_empty() {
        annotations.insert(STOP_SIGNAL, stop_signal.to_ascii_uppercase());
    }
    ObjectMeta { labels, annotations, ..Default::default() }
}

/// Returns the init containers, and notes their users in the pod's annotations.
fn init_containers(
    workload: &Workload,
    hooks: &[InitContainer],
    mounts: &[Mount],
    annotations: &mut Map,
    omissions: &mut Vec<Omission>,
) -> Vec<core::Container> {
    let mut containers = Vec::new();
    for (index, hook) in hooks.iter().enumerate() {
        let name = format!("{}-init-{index}", workload.object_name);

        // Without an annotation of its own, the hook would run as the main container's user.
        let user = user_name(&hook.user, omissions);
        if user.is_some() || annotations.contains_key(USER) {
            annotations.insert(format!("{USER}.{name}"), user.unwrap_or_default());
        }

        let mut container = container::init_container(name, hook);
        container.volume_mounts = Volumes::of(mounts, hook.privileged).mounts;
        containers.push(container);
    }
    containers
}

/// Returns the user of `USER[:GROUP]` if it is a name, for which a pod's spec has no field.
fn user_name<'a>(user: &'a str, omissions: &mut Vec<Omission>) -> Option<&'a str> {
    let (name, group) = user.split_once(':').unwrap_or((user, ""));
    // A group with the user's name is no omission: nearly every image makes it the primary group.
    if !group.is_empty() && numeric_id(group).is_none() && group != name {
        omissions.push(Omission::new(Field::User, format!("the group {group:?} must be a number")));
    }
    (!name.is_empty() && numeric_id(name).is_none()).then_some(name)
}

fn pod_hostname(workload: &Workload, hostname: &str, omissions: &mut Vec<Omission>) -> String {
    let name = hostname.to_ascii_lowercase();
    let reason = match name.as_str() {
        "" => return name,
        _ if workload.host_network => "the host network has the node's name",
        label if is_dns_label(label) => return name,
        _ => "a pod's host name has only letters, digits and dashes",
    };
    omissions.push(Omission::new(Field::Hostname, reason));
    String::new()
}

/// Formats an address for the API, which refuses the IPv4-mapped form that Docker accepts.
fn api_address(address: &IpAddr) -> String {
    address.to_canonical().to_string()
}

fn host_aliases(hosts: &[(String, IpAddr)], omissions: &mut Vec<Omission>) -> Vec<HostAlias> {
    let mut by_address = BTreeMap::<_, Vec<String>>::new();
    for (name, address) in hosts {
        let lower = name.to_ascii_lowercase();
        if lower.split('.').all(is_dns_label) {
            by_address.entry(api_address(address)).or_default().push(lower);
        } else {
            omissions.push(Omission::new(Field::Hosts, format!("{name:?} is not a DNS name")));
        }
    }

    let alias = |(ip, hostnames)| HostAlias { ip, hostnames, ..Default::default() };
    by_address.into_iter().map(alias).collect()
}

fn dns_config(workload: &Workload, dns: &Dns, omissions: &mut Vec<Omission>) -> PodDNSConfig {
    let Dns { servers, searches, options } = dns;
    if !servers.is_empty() {
        let reason = "the cluster's DNS is asked first, and forwards to the node's servers";
        omissions.push(Omission::new(Field::Dns, reason));
    }

    let network_domains =
        workload.networks.iter().map(|it| network_domain(&workload.namespace, &it.network));
    let domains = searches.iter().map(|it| it.trim_end_matches('.').to_ascii_lowercase());
    // No query for a name in a malformed domain could succeed, so nothing is lost without it.
    let domains = domains.filter(|it| is_resolvable(it));

    let option = |text: &String| {
        let parts = text.split_once(':');
        PodDNSConfigOption {
            name: parts.map_or(text.as_str(), |(name, _)| name).to_owned(),
            value: parts.map(|(_, value)| value.to_owned()),
            ..Default::default()
        }
    };
    PodDNSConfig {
        nameservers: servers.iter().take(DNS_SERVERS_MAX).map(api_address).collect(),
        searches: network_domains.chain(domains).collect(),
        options: options.iter().map(option).collect(),
        ..Default::default()
    }
}

fn security_context(
    workload: &Workload,
    groups: &[String],
    sysctls: &Pairs,
    omissions: &mut Vec<Omission>,
) -> PodSecurityContext {
    let mut context = PodSecurityContext::default();
    for group in groups {
        match numeric_id(group) {
            Some(id) => context.supplemental_groups.push(id),
            None => {
                omissions.push(Omission::new(Field::Groups, format!("{group:?} must be a number")));
            }
        }
    }

    for (name, value) in sysctls {
        // Each safe sysctl belongs to the network or the IPC namespace, which must be the pod's own.
        let affects_host = if name.starts_with("net.") {
            workload.host_network
        } else {
            workload.container.host_ipc
        };
        if is_safe_sysctl(name) && !affects_host {
            let sysctl = Sysctl { name: name.clone(), value: value.clone(), ..Default::default() };
            context.sysctls.push(sysctl);
        } else {
            let reason = format!("nodes do not let a pod set {name}");
            omissions.push(Omission::new(Field::Sysctls, reason));
        }
    }
    context
}
