//! The pod template.

use std::time::Duration;

use serde_json::{Value, json};

use crate::container::{self, numeric_id, seconds};
use crate::extension::{STOP_SIGNAL, USER};
use crate::names::{is_dns_label, is_resolvable};
use crate::storage::Volumes;
use crate::{
    Container, Field, Omission, Pairs, Workload, labels, network_domain, network_label, placement,
    unless_default,
};

const STOP_GRACE_PERIOD: Duration = Duration::from_secs(10);
/// A resolver uses three servers, and the first is the cluster's.
const DNS_SERVERS_MAX: usize = 2;
/// The parameters that a node allows without `allowed-unsafe-sysctls`.
const SAFE_SYSCTLS: [&str; 12] = [
    "kernel.shm_rmid_forced",
    "net.ipv4.ip_local_port_range",
    "net.ipv4.ip_local_reserved_ports",
    "net.ipv4.ip_unprivileged_port_start",
    "net.ipv4.ping_group_range",
    "net.ipv4.tcp_fin_timeout",
    "net.ipv4.tcp_keepalive_intvl",
    "net.ipv4.tcp_keepalive_probes",
    "net.ipv4.tcp_keepalive_time",
    "net.ipv4.tcp_rmem",
    "net.ipv4.tcp_syncookies",
    "net.ipv4.tcp_wmem",
];

pub(crate) fn template(workload: &Workload, omissions: &mut Vec<Omission>) -> Value {
    let container = &workload.container;
    let volumes = Volumes::of(&container.mounts, container.security.privileged);
    let mut annotations = annotations(workload, omissions);
    volumes.annotate(&mut annotations);
    let mut labels = labels(workload);
    labels.extend(workload.networks.iter().map(|it| (network_label(&it.network), "true".into())));

    let mut init_containers = Vec::new();
    for (name, init) in container::init_containers(workload) {
        let user = user_name(&init.user, omissions);
        if user.is_some() || annotations.contains_key(USER) {
            annotations.insert(format!("{USER}.{name}"), user.unwrap_or_default().to_owned());
        }
        let mut spec = container::process(&name, &init);
        spec["volumeMounts"] =
            Volumes::of(&container.mounts, init.security.privileged).mounts.into();
        init_containers.push(spec);
    }
    let mut main = container::spec(workload);
    main["volumeMounts"] = volumes.mounts.into();
    let grace = seconds(container.stop_grace_period.unwrap_or(STOP_GRACE_PERIOD));
    if container.init && container.host_pid {
        omissions.push(Omission::new(Field::Init, "the node's PID namespace has its own init"));
    }
    let mut spec = json!({
        "initContainers": init_containers,
        "containers": [main],
        "volumes": volumes.volumes,
        "hostname": hostname(workload, omissions),
        "hostAliases": host_aliases(container, omissions),
        "hostNetwork": unless_default(workload.host_network),
        "hostPID": unless_default(container.host_pid),
        "hostIPC": unless_default(container.host_ipc),
        "shareProcessNamespace": unless_default(container.init && !container.host_pid),
        "dnsConfig": dns_config(workload, omissions),
        "securityContext": security_context(workload, omissions),
        "imagePullSecrets": container.pull_secrets.iter().map(|name| json!({"name": name})).collect::<Value>(),
        "terminationGracePeriodSeconds": grace + container::drain_seconds(workload),
        // A Docker container gets neither a token nor variables such as `DB_PORT=tcp://...`.
        "automountServiceAccountToken": false,
        "enableServiceLinks": false,
    });
    placement::apply(workload, &mut spec, omissions);
    json!({"metadata": {"labels": labels, "annotations": annotations}, "spec": spec})
}

fn annotations(workload: &Workload, omissions: &mut Vec<Omission>) -> Pairs {
    let Container { user, stop_signal, .. } = &workload.container;
    let mut annotations = workload.pod_annotations.clone();
    annotations.extend(user_name(user, omissions).map(|name| (USER.to_owned(), name.to_owned())));
    if !stop_signal.is_empty() {
        annotations.insert(STOP_SIGNAL.to_owned(), stop_signal.to_ascii_uppercase());
    }
    annotations
}

/// Returns the user of `USER[:GROUP]` if it is a name, for which a pod's spec has no field.
fn user_name<'a>(user: &'a str, omissions: &mut Vec<Omission>) -> Option<&'a str> {
    let (name, group) = user.split_once(':').unwrap_or((user, ""));
    // A user's own group is its primary group in nearly every image.
    if !group.is_empty() && numeric_id(group).is_none() && group != name {
        omissions.push(Omission::new(Field::User, format!("the group {group:?} must be a number")));
    }
    (!name.is_empty() && numeric_id(name).is_none()).then_some(name)
}

fn hostname(workload: &Workload, omissions: &mut Vec<Omission>) -> Option<String> {
    let name = workload.container.hostname.to_ascii_lowercase();
    let reason = match name.as_str() {
        "" => return None,
        _ if workload.host_network => "the host network has the node's name",
        label if is_dns_label(label) => return Some(name),
        _ => "a pod's host name has only letters, digits and dashes",
    };
    omissions.push(Omission::new(Field::Hostname, reason));
    None
}

fn host_aliases(container: &Container, omissions: &mut Vec<Omission>) -> Value {
    let mut by_address = std::collections::BTreeMap::<_, Vec<String>>::new();
    for (name, address) in &container.hosts {
        let lower = name.to_ascii_lowercase();
        if lower.split('.').all(is_dns_label) {
            by_address.entry(address.to_string()).or_default().push(lower);
        } else {
            omissions.push(Omission::new(Field::Hosts, format!("{name:?} is not a DNS name")));
        }
    }
    by_address.into_iter().map(|(ip, names)| json!({"ip": ip, "hostnames": names})).collect()
}

fn dns_config(workload: &Workload, omissions: &mut Vec<Omission>) -> Value {
    let dns = &workload.container.dns;
    if !dns.servers.is_empty() {
        let reason = "the cluster's DNS is asked first, and forwards to the node's servers";
        omissions.push(Omission::new(Field::Dns, reason));
    }
    let own = workload.networks.iter().map(|it| network_domain(&workload.namespace, &it.network));
    let domains = dns.searches.iter().map(|it| it.trim_end_matches('.').to_ascii_lowercase());
    let option = |text: &String| match text.split_once(':') {
        Some((name, value)) => json!({"name": name, "value": value}),
        None => json!({"name": text}),
    };
    json!({
        "nameservers": dns.servers.iter().take(DNS_SERVERS_MAX).map(ToString::to_string).collect::<Value>(),
        "searches": own.chain(domains.filter(|it| is_resolvable(it))).collect::<Value>(),
        "options": dns.options.iter().map(option).collect::<Value>(),
    })
}

fn security_context(workload: &Workload, omissions: &mut Vec<Omission>) -> Value {
    let mut groups = Vec::new();
    let mut sysctls = Vec::new();
    for group in &workload.container.groups {
        match numeric_id(group) {
            Some(id) => groups.push(id),
            None => {
                omissions.push(Omission::new(Field::Groups, format!("{group:?} must be a number")))
            }
        }
    }
    for (name, value) in &workload.container.sysctls {
        if SAFE_SYSCTLS.contains(&name.as_str()) && !workload.host_network {
            sysctls.push(json!({"name": name, "value": value}));
        } else {
            omissions
                .push(Omission::new(Field::Sysctls, format!("nodes do not let a pod set {name}")));
        }
    }
    json!({"supplementalGroups": groups, "sysctls": sysctls})
}
