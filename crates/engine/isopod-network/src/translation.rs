//! Address translation inside a container, which gives it the subnets of its overlay networks.
//!
//! Between containers, packets carry only pod addresses and virtual IPs, here called targets. Each
//! namespace translates these to and from subnet addresses, so that its programs see only the latter.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use crate::nft::{self, Batch, DataType, Direction, Field, Hook, IPV4, Rule};
use crate::{Namespace, Protocol, Result, Subnet};

const TABLE: &str = "isopod-subnets";
const DESTINATION_NAT: i32 = -100;
const SOURCE_NAT: i32 = 100;
/// The map from a peer's subnet address to its target.
const TARGETS: &str = "targets";
/// The map from a peer's target to its subnet address.
const PEERS: &str = "peers";
/// The map from a peer's target to this container's address on their common network.
const OWN: &str = "own";

/// One container's view of its networks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Translation {
    /// Its address on the pod network.
    pub pod_address: Ipv4Addr,
    /// Its networks. A peer on several of them is known by its address on the first.
    pub networks: Vec<TranslatedNetwork>,
    /// Whether its peers know it. Until then it opens no connection to them, since they would see
    /// the pod address.
    pub is_announced: bool,
}

/// A network with subnets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TranslatedNetwork {
    /// All of its subnets.
    pub subnets: Vec<Subnet>,
    /// The container's address.
    pub own: Ipv4Addr,
    /// The target of each other address.
    pub peers: BTreeMap<Ipv4Addr, Ipv4Addr>,
}

impl Translation {
    /// Returns the subnet address that stands for a target.
    pub fn address_of(&self, target: Ipv4Addr) -> Option<Ipv4Addr> {
        self.pairs().find(|pair| pair.1 == target).map(|pair| pair.0)
    }

    /// Returns the target of a subnet address.
    pub fn target_of(&self, address: Ipv4Addr) -> Option<Ipv4Addr> {
        self.pairs().find(|pair| pair.0 == address).map(|pair| pair.1)
    }

    /// Returns each subnet address with its target, the container's own first.
    fn pairs(&self) -> impl Iterator<Item = (Ipv4Addr, Ipv4Addr)> {
        let own = self.networks.iter().map(|network| (network.own, self.pod_address));
        let peers = self.networks.iter().flat_map(|network| &network.peers);
        own.chain(peers.map(|(address, target)| (*address, *target)))
    }

    /// Replaces a namespace's rules. Open connections go on. `earlier` is what it had, if known.
    pub fn install(&self, namespace: &Namespace, earlier: Option<&Self>) -> Result<()> {
        let mut batch = without_table();
        batch.add_table();
        self.add_maps(&mut batch);
        self.add_rules(&mut batch);

        // A UDP flow keeps its first target for as long as it sends.
        let mut moved = BTreeMap::from_iter(earlier.into_iter().flat_map(Self::pairs));
        for (address, target) in self.pairs() {
            if moved.get(&address) == Some(&target) {
                moved.remove(&address);
            }
        }
        let is_stale = |flow: &nft::conntrack::Flow| {
            flow.original.protocol == Protocol::Udp.number()
                && matches!(flow.original.destination.ip(), IpAddr::V4(to) if moved.contains_key(&to))
        };

        namespace.run(|| {
            batch.commit("translate the addresses of overlay networks")?;
            if !moved.is_empty() {
                nft::conntrack::delete_where(&is_stale)?;
            }
            Ok(())
        })
    }

    /// Removes a namespace's rules, if it has any.
    pub fn remove(namespace: &Namespace) -> Result<()> {
        namespace.run(|| Ok(without_table().commit("remove the rules of overlay networks")?))
    }

    fn add_maps(&self, batch: &mut Batch) {
        let mut targets = BTreeMap::new();
        let mut peers = BTreeMap::new();
        let mut own = BTreeMap::new();
        for network in &self.networks {
            for (&address, &target) in &network.peers {
                targets.extend(self.is_announced.then_some((address, target)));
                peers.entry(target).or_insert(address);
                own.entry(target).or_insert(network.own);
            }
        }

        for (name, map) in [(TARGETS, targets), (PEERS, peers), (OWN, own)] {
            let elements =
                map.iter().map(|(key, data)| (key.octets().into(), data.octets().into()));
            batch.add_map(name, &[DataType::Ipv4], &[DataType::Ipv4]);
            batch.add_elements(name, &Vec::from_iter(elements));
        }
    }

    fn add_rules(&self, batch: &mut Batch) {
        let look_up = |rule: Rule, end, map| rule.load(&[Field::Address(end, false)]).look_up(map);
        let leaving = || Rule::new().other_interface(Direction::Destination, "lo");

        batch.add_chain("prerouting", "nat", Hook::Prerouting, DESTINATION_NAT);
        let arriving = Rule::new().network(Direction::Destination, &self.pod_address.octets(), 32);
        let rule = look_up(arriving, Direction::Source, OWN).translate(Direction::Destination);
        batch.add_rule("prerouting", &rule);

        batch.add_chain("input", "nat", Hook::Input, SOURCE_NAT);
        let rule = look_up(Rule::new(), Direction::Source, PEERS).translate(Direction::Source);
        batch.add_rule("input", &rule);

        batch.add_chain("output", "nat", Hook::Output, DESTINATION_NAT);
        let rule = look_up(Rule::new(), Direction::Destination, TARGETS);
        batch.add_rule("output", &rule.translate(Direction::Destination));

        batch.add_chain("postrouting", "nat", Hook::Postrouting, SOURCE_NAT);
        // A dropped packet leaves no tracking entry, so its retransmission meets the maps of then.
        batch.add_chain("unknown", "filter", Hook::Postrouting, 0);
        for network in &self.networks {
            let own = leaving().network(Direction::Source, &network.own.octets(), 32);
            batch.add_rule("postrouting", &own.masquerade());
            for subnet in &network.subnets {
                let rule = leaving().in_subnet(Direction::Destination, *subnet);
                batch.add_rule("unknown", &rule.drop());
            }
        }
    }
}

/// Starts a transaction that deletes the table, whether it exists or not.
fn without_table() -> Batch {
    let mut batch = Batch::new(IPV4, TABLE);
    batch.add_table();
    batch.delete_table();
    batch
}
