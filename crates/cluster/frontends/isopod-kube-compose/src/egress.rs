//! The networks that have a route to some TCP addresses only, as those of a preview may.

use std::net::SocketAddr;

use isopod_kube_types::core::Protocol;
use isopod_kube_types::networking::{IPBlock, NetworkPolicyEgressRule, NetworkPolicyPeer};
use isopod_kube_workload::{Object, Workload, policy_port};

use crate::{Converter, Result};

/// The entry of `driver_opts` that lists them, as for the engine's bridges.
pub(crate) const OPTION: &str = "io.isopod.network.egress";

impl Converter<'_> {
    /// Adds the addresses of a service's networks to its NetworkPolicy, if that limits its connections.
    pub(crate) fn open_egress(&self, workload: &Workload, objects: &mut [Object]) -> Result<()> {
        let mut rules = Vec::new();
        for key in workload.networks.iter().map(|attachment| &attachment.network) {
            // A preview makes production's networks internal, and they keep their options.
            let network = self.all.networks.get(key).filter(|it| !it.internal);
            let list = network.and_then(|it| it.driver_opts.get(OPTION));
            for entry in list.into_iter().flat_map(|list| list.split(',')) {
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
