//! The networks that have a route to some TCP addresses only, as those of a preview may.

use std::net::SocketAddr;

use isopod_kube_types::core::Protocol;
use isopod_kube_types::networking::{IPBlock, NetworkPolicyEgressRule, NetworkPolicyPeer};
use isopod_kube_workload::{Object, Workload, policy_port};

use crate::{Converter, Result};

/// The entry of `driver_opts` that lists them, as for the engine's bridges.
pub(crate) const OPTION: &str = "io.isopod.network.egress";
/// The annotation by which a NetworkPolicy also keeps its pods from the programs of their node.
const ISOLATE_NODE: &str = "isopod.io/isolate-node";

impl Converter<'_> {
    /// Adds the addresses of a service's networks to its NetworkPolicy, if that limits its connections.
    pub(crate) fn open_egress(&self, workload: &Workload, objects: &mut [Object]) -> Result<()> {
        let mut rules = Vec::new();
        let mut is_limited = false;
        for key in workload.networks.iter().map(|attachment| &attachment.network) {
            let Some(network) = self.all.networks.get(key) else { continue };
            let Some(list) = network.driver_opts.get(OPTION) else { continue };
            is_limited = true;
            if network.internal || list == "none" {
                continue;
            }

            for entry in list.split(',') {
                let invalid =
                    format!("its option {OPTION} has {entry:?}, which is not ADDRESS:PORT");
                let address = entry
                    .parse()
                    .map_err(|_| self.refusal(&format!("networks.{key}"), &invalid))?;
                rules.push(rule(address));
            }
        }

        for object in objects {
            if let Object::NetworkPolicy(policy) = object
                && !policy.spec.egress.is_empty()
            {
                policy.spec.egress.append(&mut rules);
                if is_limited {
                    policy.metadata.annotations.insert(ISOLATE_NODE, "true");
                }
            }
        }
        Ok(())
    }
}

fn rule(address: SocketAddr) -> NetworkPolicyEgressRule {
    let cidr = format!("{}/{}", address.ip(), if address.is_ipv4() { 32 } else { 128 });
    let block = IPBlock { cidr, ..Default::default() };
    NetworkPolicyEgressRule {
        to: vec![NetworkPolicyPeer { ip_block: Some(block.into()), ..Default::default() }],
        ports: vec![policy_port(address.port(), Protocol::Tcp)],
        ..Default::default()
    }
}
