//! Gives each node a part of every cluster CIDR.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use isopod_base::Cidr;
use isopod_kube_types::Meta;
use isopod_kube_types::core::Node;
use isopod_kube_types::networking::ServiceCIDR;

use crate::change::keys;
use crate::controller::Controller;
use crate::plan::Plan;
use crate::{Cache, Limits};

/// Every run allocates for the first node without a range only, on condition that the node is
/// unchanged. The next node's turn comes when the cache shows that write, so no range is given twice.
pub(crate) const POD_CIDR: Controller<Node> = Controller::new("cidrAllocator", reconcile)
    .only(|_, node| lacks_range(node))
    .triggered_by(|cache, change| {
        let is_relevant =
            change.is::<Node>() && (change.new.is_none() || change.versions_of().any(lacks_range));
        if is_relevant { keys(next_in_line(cache)) } else { Vec::new() }
    });

/// A block of addresses, with IPv4 in the high bits.
#[derive(Clone, Copy)]
pub(super) struct Block {
    is_v6: bool,
    first: u128,
    prefix: u32,
}

impl Block {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let network = text.parse::<Cidr>().ok()?.network();
        let (is_v6, first) = match network.address() {
            IpAddr::V4(address) => (false, u128::from(address.to_bits()) << 96),
            IpAddr::V6(address) => (true, address.to_bits()),
        };
        Some(Self { is_v6, first, prefix: network.length().into() })
    }

    pub(super) fn contains(self, address: IpAddr) -> bool {
        let bits = match address {
            IpAddr::V4(address) => u128::from(address.to_bits()) << 96,
            IpAddr::V6(address) => address.to_bits(),
        };
        address.is_ipv6() == self.is_v6 && (self.first..=self.last()).contains(&bits)
    }

    fn host_mask(self) -> u128 {
        u128::MAX.checked_shr(self.prefix).unwrap_or(0)
    }

    fn last(self) -> u128 {
        self.first | self.host_mask()
    }

    /// Returns the first range for a node in this block that overlaps none of `taken`.
    fn first_free(self, taken: &[Self], limits: &Limits) -> Option<String> {
        let prefix = if self.is_v6 { limits.node_prefix_v6 } else { limits.node_prefix_v4 };
        let mut free = Self { prefix: self.prefix.max(prefix), ..self };
        for other in taken.iter().filter(|other| other.is_v6 == self.is_v6) {
            if other.first <= free.last() && free.first <= other.last() {
                free.first = (other.last() | free.host_mask()).checked_add(1)?;
            }
        }
        let address: IpAddr = match self.is_v6 {
            true => Ipv6Addr::from_bits(free.first).into(),
            false => Ipv4Addr::from_bits((free.first >> 96) as u32).into(),
        };
        (free.first <= self.last()).then(|| format!("{address}/{}", free.prefix))
    }
}

/// Simulated nodes get no range, since thousands of them would leave none for real ones.
fn lacks_range(node: &Node) -> bool {
    node.spec.pod_cidr.is_empty() && node.label("isopod.io/simulated").is_none()
}

/// Returns the node whose turn it is. Nodes that appear later have higher revisions, and a node
/// that changes meanwhile fails the condition of the earlier write or shows its result.
fn next_in_line(cache: &Cache) -> Option<&Node> {
    cache.every::<Node>().filter(|node| lacks_range(node)).min_by_key(|node| node.revision())
}

fn reconcile<'a>(plan: &mut Plan<'a>, node: &'a Node) {
    let is_next = next_in_line(plan.cache).is_some_and(|next| next.name() == node.name());
    if plan.settings.cluster_cidrs.is_empty() || !is_next {
        return;
    }

    let nodes = plan.cache.every::<Node>();
    let assigned = nodes.flat_map(|own| own.spec.pod_cidrs.iter().chain([&own.spec.pod_cidr]));
    let services = plan.cache.every::<ServiceCIDR>().flat_map(|own| &own.spec.cidrs);
    let mut taken: Vec<Block> =
        assigned.chain(services).filter_map(|own| Block::parse(own)).collect();
    taken.sort_by_key(|block| block.first);

    let allocate = |cidr: &String| Block::parse(cidr)?.first_free(&taken, plan.limits);
    let Some(ranges) = plan.settings.cluster_cidrs.iter().map(allocate).collect::<Option<Vec<_>>>()
    else {
        let message = format!("Node {} status is now: CIDRNotAvailable", node.name());
        return plan.warn("CIDRNotAvailable", message);
    };
    plan.update(node, |new| {
        new.spec.pod_cidr = ranges[0].clone();
        new.spec.pod_cidrs = ranges;
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_of_another_size_avoids_the_existing_ones() {
        let taken =
            ["10.42.0.0/24", "10.42.1.0/24", "fd42::/64"].map(|it| Block::parse(it).unwrap());
        for (cluster, prefix, expected) in [
            ("10.42.0.0/16", 22, Some("10.42.4.0/22")),
            ("10.42.0.0/16", 26, Some("10.42.2.0/26")),
            ("10.42.0.0/16", 16, None),
            ("fd42::/56", 80, Some("fd42:0:0:1::/80")),
        ] {
            let limits =
                Limits { node_prefix_v4: prefix, node_prefix_v6: prefix, ..Limits::default() };
            let free = Block::parse(cluster).unwrap().first_free(&taken, &limits);
            assert_eq!(free.as_deref(), expected);
        }
    }
}
