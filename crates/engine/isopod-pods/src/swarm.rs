//! The sandboxes of a swarm: those of tasks, and those that lend their address to a container.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use isopod_engine::{
    ActiveEndpoint, Error, ErrorKind, OverlayDriver, OverlayLink, Result, SubnetAddress,
};
use isopod_netlink::{ACK, CREATE, REPLACE, Socket, Writer};
use isopod_network::{Namespace, Subnet, Translation};
use serde::{Deserialize, Serialize};

use crate::network::{attachment, gateway};
use crate::{Claim, Pods, Sandbox, failed};

const RTM_NEWROUTE: u16 = 24;
const RTA_DST: u16 = 1;
const RTA_GATEWAY: u16 = 5;
const AF_INET: u8 = 2;
const RT_TABLE_MAIN: u8 = 254;
const RTPROT_STATIC: u8 = 4;
const RTN_UNICAST: u8 = 1;

/// The settings of a swarm's sandbox beyond its [`crate::SandboxConfig`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SwarmOptions {
    /// The resolver at 127.0.0.11, if it is the pod's only one.
    pub resolver: Option<EmbeddedDns>,
    /// The container that gets the pod's address.
    pub loan: Option<Loan>,
    /// Its networks that have subnets.
    pub claim: Option<Claim>,
    /// Its addresses in those. It gets them as it starts, or with a loan when the container does.
    pub addresses: Vec<SubnetAddress>,
}

/// The sources of a task's names.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct EmbeddedDns {
    /// The address of cluster DNS.
    pub cluster: IpAddr,
    /// The domains of the task's networks, which are all that cluster DNS is asked for.
    pub domains: Vec<String>,
    /// The servers for all other names.
    pub upstream: Upstream,
}

/// The servers to which a task's resolver forwards.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Upstream {
    /// Those that the engine's containers use.
    Engine,
    /// These. With none, other names do not exist.
    Servers(Vec<IpAddr>),
}

/// The loan of a pod's address to a container outside pods.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Loan {
    /// The container's full ID.
    pub container_id: String,
    /// The ranges to route to the pod network, beside those of pods.
    pub routes: Vec<Subnet>,
}

impl Sandbox {
    /// Describes its interface, unless it has the node's network.
    pub fn link(&self) -> Option<OverlayLink> {
        let attachment = attachment(self, "eth0");
        let interface = ActiveEndpoint {
            id: self.id.clone(),
            interface: attachment.name,
            host_interface: attachment.host_name,
            mac: attachment.mac,
            addresses: attachment.addresses,
            gateways: self.addresses.iter().map(|own| gateway(own).address()).collect(),
            is_default: false,
        };
        let dns = self.config.dns.as_ref().and_then(|dns| dns.servers.first()?.parse().ok());
        let subnet_addresses = self.swarm.addresses.clone();
        (!self.addresses.is_empty()).then_some(OverlayLink { interface, dns, subnet_addresses })
    }
}

impl Pods {
    /// Returns the newest ready sandbox that lends its address to a container.
    fn lender(&self, container_id: &str) -> Option<Arc<Sandbox>> {
        let lends = |sandbox: &Arc<Sandbox>| sandbox.borrower() == Some(container_id);
        self.list().into_iter().filter(lends).max_by_key(|sandbox| sandbox.created_at_ns)
    }
}

impl OverlayDriver for Pods {
    fn endpoint_id(&self, container_id: &str) -> Option<String> {
        Some(self.lender(container_id)?.id.clone())
    }

    fn attach(&self, container_id: &str, namespace: &Namespace, name: &str) -> Result<OverlayLink> {
        let missing = || Error::new(ErrorKind::Conflict, "the container's pod has no address");
        let sandbox = self.lender(container_id).ok_or_else(missing)?;
        let mut link = sandbox.link().ok_or_else(missing)?;
        name.clone_into(&mut link.interface.interface);
        let (network, mut routes) = self.network_and_ranges()?;
        if let Some(claim) = &sandbox.swarm.claim {
            link.subnet_addresses = self.subnets.await_leases(claim)?;
            let is_on_link = |range: &Subnet| {
                link.subnet_addresses.iter().any(|own| own.address.network() == *range)
            };
            routes.extend(self.subnets.ranges(claim).into_iter().filter(|it| !is_on_link(it)));
        }
        network.lend(&sandbox, namespace, name, &link.subnet_addresses)?;
        self.subnets.install(&sandbox.id, namespace, &link.subnet_addresses)?;

        // The container's default route stays with its bridges.
        routes.extend(sandbox.swarm.loan.iter().flat_map(|loan| &loan.routes));
        let gateway = link.interface.gateway(false).ok_or_else(missing)?;
        let added = namespace.run(|| Ok(add_routes(&routes, gateway)))?;
        added.map_err(failed("route the container's overlay traffic"))?;
        link.interface.gateways.clear();
        Ok(link)
    }

    fn is_stopped(&self, sandbox_id: &str) -> bool {
        self.find(sandbox_id).ok().is_none_or(|sandbox| sandbox.stopped)
    }

    fn detach(&self, namespace: &Namespace) -> Result<()> {
        self.subnets.uninstall(namespace)
    }

    fn translation(&self, endpoint_id: &str) -> Option<Arc<Translation>> {
        self.subnets.translation(endpoint_id)
    }
}

/// Routes IPv4 ranges through a gateway, in the calling thread's namespace.
fn add_routes(ranges: &[Subnet], gateway: IpAddr) -> io::Result<()> {
    let socket = Socket::open(None)?;
    for range in ranges {
        let (IpAddr::V4(destination), IpAddr::V4(gateway)) = (range.network().address(), gateway)
        else {
            continue;
        };
        let mut request = Writer::default();
        request.message(RTM_NEWROUTE, ACK | CREATE | REPLACE, |body| {
            // A `struct rtmsg` with the universal scope and no flags.
            body.raw(&[
                AF_INET,
                range.prefix(),
                0,
                0,
                RT_TABLE_MAIN,
                RTPROT_STATIC,
                0,
                RTN_UNICAST,
            ]);
            body.raw(&[0; 4]);
            body.put(RTA_DST, &destination.octets());
            body.put(RTA_GATEWAY, &gateway.octets());
        });
        socket.execute(&request).map_err(|(_, error)| error)?;
    }
    Ok(())
}
