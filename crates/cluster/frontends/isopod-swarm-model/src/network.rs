//! Overlay networks. One is a label of pods and a DNS domain; `subnets` adds its addresses.

use isopod_base::times::Timestamp;
use isopod_kube_types::meta::{LabelSelectorOperator, LabelSelectorRequirement};
use isopod_kube_types::networking::{NetworkPolicy, NetworkPolicySpec, PolicyType};
use isopod_kube_workload::Object;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::document::{CREATED_AT, HOME, Home};
use crate::json::{parse, view};
use crate::node::has_wireguard;
use crate::spec::{ConfigFrom, Ipam, IpamConfig, NetworkSpec, Pairs};
use crate::subnets::{self, Pool};
use crate::validation::check_name;
use crate::{Error, Kind, Node, Record, Result, derive_id, labels, select};

pub(crate) const SHARED: &str = "all tasks share the cluster's pod network";
const ADVICE: &str = "Set `flannel-backend: wireguard-native` in /etc/isopod/server.yaml on every \
    manager, and restart the managers and then the workers";

/// The parts of a spec that clients read back as they sent them. A predefined network has none.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Verbatim {
    #[serde(rename = "IPAM")]
    ipam: isopod_docker_types::Ipam,
    options: Option<Pairs>,
    pub(crate) labels: Option<Pairs>,
}

/// Returns a network's spec, which was checked before it was stored.
pub fn spec_of(network: &Record) -> NetworkSpec {
    view(network.spec())
}

/// Returns the nodes that may use an encrypted network.
pub(crate) fn home(network: &Record) -> Option<Home> {
    HOME.get(&network.document)
}

/// Returns whether a network relies on the cluster's WireGuard.
pub fn needs_wireguard(network: &Record) -> bool {
    home(network) == Some(Home::WireGuard)
}

/// Keeps the promise of the option `encrypted`, that nobody between the nodes can read the traffic.
/// Such a network spans only nodes with WireGuard, or else never leaves its one node.
pub fn confine(network: &mut Record, nodes: &[Node]) -> Result<()> {
    if !spec_of(network).is_encrypted() {
        return Ok(());
    }

    let plain = Vec::from_iter(nodes.iter().filter(|node| !has_wireguard(&node.object)));
    let home = match nodes {
        [_, ..] if plain.is_empty() => Home::WireGuard,
        [node] => Home::Node(node.id().to_owned()),
        _ => {
            let names = Vec::from_iter(plain.iter().map(|node| node.hostname())).join(", ");
            let reason = format!("these nodes do not encrypt their traffic: {names}. {ADVICE}");
            return Err(Error::unsupported("The option encrypted", reason));
        }
    };
    HOME.set(&mut network.document, home);
    Ok(())
}

/// Checks that a container on a Kubernetes Node may join a network that needs WireGuard.
pub fn check_wireguard(network: &Record, node: &Value) -> Result<()> {
    if has_wireguard(node) {
        return Ok(());
    }
    let message = format!(
        "Could not attach to network {}: it is encrypted, and this node's traffic is not. {ADVICE}",
        network.name()
    );
    Err(Error::new(403, message))
}

/// Returns the warnings for a service or container that joins a network.
pub fn warnings(network: &Record) -> Vec<String> {
    let spec = spec_of(network);
    let name = &spec.name;
    let mut warnings = Vec::new();
    if !subnets::pools(network).is_empty() && !subnets::has_leases(network) {
        warnings.push(format!(
            "addresses on network {name} are not from its subnet: create it again, with a subnet \
             outside the cluster's ranges"
        ));
    }
    if let Some(Home::Node(node)) = home(network) {
        warnings.push(format!(
            "network {name} is encrypted, and traffic between nodes is not, so only node {node} \
             runs its tasks"
        ));
    }
    warnings
}

/// Returns the networks `host` and `bridge`, which services may name though no list shows them.
pub fn predefined() -> [Record; 2] {
    ["host", "bridge"].map(|name| {
        let spec = json!({"Name": name, "Driver": name});
        Record::new(Kind::Network, name, &derive_id(name.as_bytes()), spec, Timestamp::default())
    })
}

/// Finds the network that a service names.
pub fn resolve(networks: &[Record], term: &str) -> Result<Record> {
    let all = networks.iter().cloned().chain(predefined()).collect();
    let network = select(Kind::Network, all, term, |it| (it.id(), it.name()))?;
    if spec_of(&network).ingress {
        let name = network.name();
        return Err(Error::invalid(format_args!(
            "Service cannot be explicitly attached to the ingress network {name:?}"
        )));
    }
    Ok(network)
}

/// Checks a request to create a network. Returns a warning, or an empty string.
pub fn check(spec: &Value, existing: &[Record]) -> Result<String> {
    let spec: NetworkSpec = parse(spec)?;
    let NetworkSpec {
        name,
        driver,
        scope: _, // An overlay's scope is always the swarm.
        enable_ipv4,
        enable_ipv6,
        ipam: Ipam { driver: ipam_driver, options: ipam_options, config: ranges },
        internal: _, // These two take effect when something joins the network.
        attachable: _,
        ingress,
        config_only,
        config_from: ConfigFrom { network: config_from },
        options,
        labels: _,
    } = &spec;
    if ["host", "bridge", "none", "default"].contains(&name.as_str()) {
        let message = format!("{name} is a pre-defined network and cannot be created");
        return Err(Error::new(403, message));
    }
    check_name(name)?;

    let refusals = [
        (driver != "overlay", "Driver", "a network of the swarm must be an overlay"),
        (!["", "default"].contains(&ipam_driver.as_str()), "IPAM.Driver", SHARED),
        (
            *enable_ipv4 == Some(false),
            "EnableIPv4=false",
            "IPv4 cannot be disabled in a Swarm scoped network",
        ),
        (*enable_ipv6, "EnableIPv6", SHARED),
        (*config_only, "ConfigOnly", SHARED),
        (!config_from.is_empty(), "ConfigFrom", SHARED),
        (
            *ingress && spec.is_encrypted(),
            "The option encrypted",
            "every node serves ingress ports",
        ),
    ];
    if let Some((_, field, reason)) = refusals.iter().find(|(applies, ..)| *applies) {
        return Err(Error::unsupported(field, reason));
    }
    ranges.iter().try_for_each(|range| Pool::parse(range).map(drop))?;
    if let Some(other) = existing.iter().find(|other| *ingress && spec_of(other).ingress) {
        let id = other.id();
        return Err(Error::exists(format_args!("ingress network ({id}) is already present")));
    }

    let ineffective = [
        (options.keys().any(|option| option != "encrypted"), "Options"),
        (!ipam_options.is_empty(), "IPAM.Options"),
    ];
    let fields = ineffective.into_iter().filter(|(is_given, _)| *is_given);
    let warnings = fields.map(|(_, field)| format!("{field} has no effect: {SHARED}"));
    Ok(Vec::from_iter(warnings).join("; "))
}

/// Takes cluster DNS, which forwards any name, away from pods that have only internal networks.
///
/// Their engine resolves for them. Pods that an earlier release started still ask cluster DNS, so a
/// second policy keeps the rule for those.
pub(crate) fn close_cluster_dns(objects: &mut Vec<Object>) {
    let found = objects.iter_mut().enumerate().find_map(|(index, object)| match object {
        // The rule for cluster DNS is the last.
        Object::NetworkPolicy(policy) => Some((index, policy.spec.egress.pop()?, policy)),
        _ => None,
    });
    let Some((index, rule, policy)) = found else { return };

    let mut metadata = policy.metadata.clone();
    metadata.name.push_str("--dns");
    let mut pod_selector = policy.spec.pod_selector.clone();
    pod_selector.match_expressions.push(LabelSelectorRequirement {
        key: labels::EMBEDDED_DNS.to_owned(),
        operator: Some(LabelSelectorOperator::DoesNotExist),
        ..Default::default()
    });

    let spec = NetworkPolicySpec {
        pod_selector,
        policy_types: vec![PolicyType::Egress],
        egress: vec![rule],
        ..Default::default()
    };
    objects.insert(index, NetworkPolicy { metadata, spec, ..Default::default() }.into());
}

/// Returns the document that clients see. `pod_range` is the cluster's.
pub fn describe(network: &Record, pod_range: &str) -> Value {
    let spec = spec_of(network);
    let Verbatim { mut ipam, options, labels } = view(network.spec());
    "default".clone_into(&mut ipam.driver);
    ipam.config.retain(|range| !range.subnet.is_empty());
    if subnets::has_leases(network) {
        for (range, pool) in ipam.config.iter_mut().zip(subnets::pools(network)) {
            range.gateway = pool.gateway.to_string();
        }
    }
    if ipam.config.is_empty() {
        // Each node is the gateway of its own part of the range. This is the first part's.
        let subnet = pod_range.to_owned();
        let pool = Pool::parse(&IpamConfig { subnet: subnet.clone(), ..Default::default() });
        let gateway = pool.ok().flatten().map(|pool| pool.gateway.to_string()).unwrap_or_default();
        ipam.config.push(isopod_docker_types::IpamConfig { subnet, gateway, ..Default::default() });
    }

    json!({
        "Name": spec.name,
        "Id": network.id(),
        "Created": CREATED_AT.json(&network.document),
        "Scope": "swarm",
        "Driver": spec.driver,
        "EnableIPv4": true,
        "EnableIPv6": false,
        "IPAM": ipam,
        "Internal": spec.internal,
        "Attachable": spec.attachable,
        "Ingress": spec.ingress,
        "ConfigFrom": {"Network": ""},
        "ConfigOnly": false,
        "Containers": null,
        "Options": options,
        "Labels": labels,
    })
}
