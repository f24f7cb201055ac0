//! The rules of containers' networks, in a table of our own.
//!
//! A packet passes every table of the machine. Ours only ever drops, or changes addresses: it
//! cannot let through what the host's own firewall drops (see [`crate::host_firewall`]).
//!
//! Which port is published where is in maps, so that publishing one is adding an element; the
//! rules are few and change only with the networks, and then all at once.

use crate::error::Result;
use crate::forwarding::Guard;
use crate::links::{BRIDGE_GROUP, octets};
use crate::nft::Subnet;
use crate::nft::{self, Batch, DataType, Direction, Hook, INET, Register, Rule};
use crate::ports::{Protocol, Publication};
use crate::teardown::NODE_TUNNELS;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

/// A network's facts for the firewall rules.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Zone {
    /// Its bridge.
    pub bridge: String,
    /// Its subnets.
    pub subnets: Vec<Subnet>,
    /// Nothing leaves it, nothing comes in.
    pub internal: bool,
    /// The only TCP addresses that it reaches, on the host or beyond, if those are limited.
    pub egress: Option<Vec<SocketAddr>>,
    /// Whether the source of what leaves it is changed to the host's.
    pub masquerade: bool,
    /// The address it is changed to; otherwise that of the interface that it leaves by.
    pub source_v4: Option<IpAddr>,
    /// Likewise of IPv6.
    pub source_v6: Option<IpAddr>,
    /// IPv4 gateway mode, which decides how containers are reached from outside.
    pub gateway_v4: GatewayMode,
    /// Likewise in IPv6.
    pub gateway_v6: GatewayMode,
}

/// The mode by which containers are reached from outside their network.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum GatewayMode {
    /// By published ports of the host only.
    #[default]
    Nat,
    /// Likewise, or at their own address and any port.
    NatUnprotected,
    /// At their own address, at published ports only; nothing is changed on the way.
    Routed,
}

const PREROUTING: &str = "prerouting";
const OUTPUT: &str = "output";
const POSTROUTING: &str = "postrouting";
const FORWARD: &str = "forward";
const INPUT: &str = "input";
const SPOOFED: &str = "raw";
const DESTINATION_NAT: i32 = -100;
const SOURCE_NAT: i32 = 100;
const RAW: i32 = -300;
/// The first and last ICMPv6 type of neighbour discovery.
const NEIGHBOUR_DISCOVERY: (u8, u8) = (133, 136);
const LOOPBACK_V6: [u8; 16] = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1];
const MULTICAST_V6: [u8; 16] = [0xff, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];

/// The maps of published ports: whether by address, whether IPv6, and the name.
const MAPS: [(bool, bool, &str); 4] = [
    (true, false, "published4"),
    (false, false, "published4-any"),
    (true, true, "published6"),
    (false, true, "published6-any"),
];
/// Ports of containers that are open to those who reach them at their own address.
const OPEN: [(bool, &str); 2] = [(false, "open4"), (true, "open6")];

/// Our table.
#[derive(Debug)]
pub(crate) struct Firewall {
    table: String,
    pub(crate) guard: Guard,
    /// Whether the host forwards IPv6 only for us, so that other forwarded packets are dropped.
    pub(crate) guards_ipv6: bool,
    /// The pod CIDRs of the whole cluster, if the zones hold pods.
    pub(crate) cluster: Option<Vec<Subnet>>,
    /// Whether the administrator writes all rules. Then there is no table.
    pub(crate) is_off: bool,
}

impl Firewall {
    pub(crate) fn new(table: String) -> Self {
        Self { table, guard: Guard::Off, guards_ipv6: false, cluster: None, is_off: false }
    }

    /// Puts everything in the place of whatever is there.
    pub(crate) fn rebuild(&self, zones: &[Zone], published: &[Publication]) -> Result<()> {
        crate::rehearsal::maintain()?;
        if self.is_off {
            return self.remove();
        }

        let mut batch = self.batch();
        batch.add_table();
        batch.delete_table();
        batch.add_table();
        batch.add_chain(SPOOFED, "filter", Hook::Prerouting, RAW);
        batch.add_chain(PREROUTING, "nat", Hook::Prerouting, DESTINATION_NAT);
        batch.add_chain(OUTPUT, "nat", Hook::Output, DESTINATION_NAT);
        batch.add_chain(FORWARD, "filter", Hook::Forward, 0);
        batch.add_chain(INPUT, "filter", Hook::Input, 0);
        batch.add_chain(POSTROUTING, "nat", Hook::Postrouting, SOURCE_NAT);
        for (by_address, v6, map) in MAPS {
            let address = if v6 { DataType::Ipv6 } else { DataType::Ipv4 };
            let key = [address, DataType::Protocol, DataType::Service];
            batch.add_map(map, &key[usize::from(!by_address)..], &[address, DataType::Service]);
        }
        for (v6, map) in OPEN {
            let address = if v6 { DataType::Ipv6 } else { DataType::Ipv4 };
            let key = [address, DataType::Protocol, DataType::Service];
            batch.add_map(map, &key, &[DataType::Service]);
        }
        self.add_rules(&mut batch, zones);
        add_publications(&mut batch, published);
        Ok(batch.commit("create the firewall rules")?)
    }

    /// Whether our table exists and has not been flushed.
    pub(crate) fn exists(&self) -> Result<bool> {
        Ok(self.is_off || !nft::ruleset::rules(INET, &self.table, Some(FORWARD))?.is_empty())
    }

    /// Replaces the rules; what is published stays.
    pub(crate) fn set_zones(&self, zones: &[Zone]) -> Result<()> {
        let mut batch = self.batch();
        for chain in [SPOOFED, PREROUTING, OUTPUT, FORWARD, INPUT, POSTROUTING] {
            batch.flush_chain(chain);
        }
        self.add_rules(&mut batch, zones);
        self.commit(batch, "update the firewall rules")
    }

    /// Publishes ports.
    pub(crate) fn publish(&self, published: &[Publication]) -> Result<()> {
        if published.is_empty() {
            return Ok(());
        }
        let mut batch = self.batch();
        add_publications(&mut batch, published);
        self.commit(batch, "publish ports")
    }

    /// Withdraws ports that are published; `staying` are those of the same containers that are
    /// not.
    pub(crate) fn withdraw(
        &self,
        published: &[Publication],
        staying: &[Publication],
    ) -> Result<()> {
        if published.is_empty() {
            return Ok(());
        }
        let mut batch = self.batch();
        delete_publications(&mut batch, published, staying);
        self.commit(batch, "unpublish ports")
    }

    /// Withdraws `from` and publishes `to` in one transaction.
    pub(crate) fn redirect(&self, from: &[Publication], to: &[Publication]) -> Result<()> {
        let mut batch = self.batch();
        delete_publications(&mut batch, from, &[]);
        add_publications(&mut batch, to);
        self.commit(batch, "move published ports")
    }

    /// Removes everything, if there is anything.
    pub(crate) fn remove(&self) -> Result<()> {
        let mut batch = self.batch();
        batch.delete_table();
        match batch.commit("delete the firewall rules") {
            Err(error) if matches!(error.errno(), Some(libc::ENOENT | libc::EPERM)) => Ok(()),
            done => Ok(done?),
        }
    }

    fn commit(&self, batch: Batch, action: &str) -> Result<()> {
        if self.is_off { Ok(()) } else { Ok(batch.commit(action)?) }
    }

    fn batch(&self) -> Batch {
        Batch::new(INET, &self.table)
    }

    fn add_rules(&self, batch: &mut Batch, zones: &[Zone]) {
        use Direction::{Destination, Source};
        for chain in [PREROUTING, OUTPUT] {
            for (by_address, v6, map) in MAPS {
                let rule = Rule::new().family(v6);
                let rule = if v6 && !by_address {
                    // The kernel does not route from ::1, so the proxy serves that address.
                    rule.other_address(Destination, &LOOPBACK_V6)
                } else {
                    rule
                };
                let rule = if by_address {
                    let after = if v6 { 4 } else { 1 };
                    rule.load_address(Destination, v6, Register::FIRST)
                        .load_protocol(Register::word(after))
                        .load_port(Register::word(after + 1))
                } else {
                    rule.destination_is_local()
                        .load_protocol(Register::word(0))
                        .load_port(Register::word(1))
                };
                let port = Register::word(if v6 { 4 } else { 1 });
                batch.add_rule(chain, &rule.look_up(map).change_destination(v6, port));
            }
        }
        // Containers have an MTU of 1500, and the way out may carry less, as on OpenStack or through
        // a VPN. The far side often gets no ICMP about that, so the handshake must tell it. This
        // follows each packet's route, and so also holds for a second uplink, or a later change.
        for direction in [Source, Destination] {
            let ours = Rule::new().in_group(direction, BRIDGE_GROUP);
            batch.add_rule(FORWARD, &ours.clamp_mss());
        }
        batch.add_rule(FORWARD, &Rule::new().known_connection().accept());
        for zone in zones {
            // The bridge routes for 127.0.0.1, so that ports published there work; its containers
            // must not reach the host's loopback that way.
            let to_loopback = Rule::new().interface(Source, &zone.bridge).family(false).network(
                Destination,
                &[127, 0, 0, 0],
                8,
            );
            batch.add_rule(SPOOFED, &to_loopback.drop());
            let bridge = |direction| Rule::new().interface(direction, &zone.bridge);
            batch.add_rule(FORWARD, &bridge(Source).interface(Destination, &zone.bridge).accept());
            if zone.internal {
                batch.add_rule(FORWARD, &bridge(Source).drop());
                batch.add_rule(FORWARD, &bridge(Destination).drop());
            }
            if let Some(addresses) = &zone.egress {
                limit_egress(batch, &zone.bridge, addresses);
            }
        }
        for zone in zones.iter().filter(|zone| !zone.internal) {
            self.add_forwarding(batch, zone);
            if let Some(cluster) = &self.cluster {
                keep_cluster_sources(batch, zone, cluster);
            }
            add_source_changes(batch, zone);
        }
        if self.guards_ipv6 && self.guard != Guard::All {
            guard_ipv6(batch, zones);
        }
        self.add_guard(batch, zones);
    }

    /// Drops what the host would not forward if we had not enabled forwarding.
    fn add_guard(&self, batch: &mut Batch, zones: &[Zone]) {
        use Direction::{Destination, Source};
        let (guarded, except) = match &self.guard {
            Guard::Off => return,
            Guard::All => (Rule::new(), [].as_slice()),
            Guard::Ipv4 { except } => {
                // With br_netfilter, frames that other software bridges pass the forward hook too.
                batch.add_rule(FORWARD, &Rule::new().between_bridges().accept());
                (Rule::new().family(false), except.as_slice())
            }
        };
        for interface in zones.iter().map(|zone| &zone.bridge).chain(except) {
            batch.add_rule(FORWARD, &Rule::new().interface(Source, interface).accept());
        }
        // Other engines of this machine have rules of their own for their bridges.
        let foreign =
            guarded.outside_group(Source, BRIDGE_GROUP).outside_group(Destination, BRIDGE_GROUP);
        batch.add_rule(FORWARD, &foreign.drop());
    }

    /// Adds the rules for traffic that enters a network from outside.
    fn add_forwarding(&self, batch: &mut Batch, zone: &Zone) {
        use Direction::Destination;
        for (v6, mode) in [(false, zone.gateway_v4), (true, zone.gateway_v6)] {
            let into = || Rule::new().interface(Destination, &zone.bridge).family(v6);
            match mode {
                GatewayMode::Nat => {
                    batch.add_rule(FORWARD, &into().destination_changed().accept());
                }
                GatewayMode::NatUnprotected => batch.add_rule(FORWARD, &into().accept()),
                GatewayMode::Routed => {
                    let after = if v6 { 4 } else { 1 };
                    let open = into()
                        .load_address(Destination, v6, Register::FIRST)
                        .load_protocol(Register::word(after))
                        .load_port(Register::word(after + 1))
                        .look_up(OPEN[usize::from(v6)].1);
                    batch.add_rule(FORWARD, &open.accept());
                    let ping = if v6 { libc::IPPROTO_ICMPV6 } else { libc::IPPROTO_ICMP };
                    batch.add_rule(FORWARD, &into().protocol(ping as u8).accept());
                }
            }
        }
        batch.add_rule(FORWARD, &Rule::new().interface(Destination, &zone.bridge).drop());
    }
}

/// Drops the forwarded IPv6 packets that involve neither our bridges nor a cluster's tunnels.
fn guard_ipv6(batch: &mut Batch, zones: &[Zone]) {
    use Direction::{Destination, Source};
    let ipv6 = || Rule::new().family(true);

    // With br_netfilter, frames that other software bridges pass the forward hook too.
    batch.add_rule(FORWARD, &ipv6().between_bridges().accept());
    for zone in zones.iter().filter(|zone| zone.subnets.iter().any(Subnet::is_v6)) {
        batch.add_rule(FORWARD, &ipv6().interface(Source, &zone.bridge).accept());
    }
    for (_, tunnel) in NODE_TUNNELS {
        batch.add_rule(FORWARD, &ipv6().interface(Source, tunnel).accept());
        batch.add_rule(
            FORWARD,
            &ipv6().interface(Destination, tunnel).destination_changed().accept(),
        );
    }
    let foreign =
        ipv6().outside_group(Source, BRIDGE_GROUP).outside_group(Destination, BRIDGE_GROUP);
    batch.add_rule(FORWARD, &foreign.drop());
}

/// Lets a bridge connect only to some TCP addresses, also on the host. Another network's container is none.
fn limit_egress(batch: &mut Batch, bridge: &str, addresses: &[SocketAddr]) {
    use Direction::{Destination, Source};
    let leaving = || Rule::new().interface(Source, bridge);

    // The host's own connections, such as the proxy's, need their replies.
    let (first, last) = NEIGHBOUR_DISCOVERY;
    let icmp = leaving().protocol(libc::IPPROTO_ICMPV6 as u8);
    batch.add_rule(INPUT, &icmp.icmp_types(first, last).accept());
    batch.add_rule(INPUT, &leaving().known_connection().accept());

    for address in addresses {
        let (v6, prefix) = if address.is_ipv6() { (true, 128) } else { (false, 32) };
        let to_host = leaving().family(v6).network(Destination, &octets(address.ip()), prefix);
        let to_port = to_host.protocol(libc::IPPROTO_TCP as u8).port(address.port());
        batch.add_rule(INPUT, &to_port.clone().accept());
        batch.add_rule(FORWARD, &to_port.outside_group(Destination, BRIDGE_GROUP).accept());
    }
    for chain in [INPUT, FORWARD] {
        batch.add_rule(chain, &leaving().reject());
    }
}

/// Exempts traffic between pods from the masquerading rules that follow.
fn keep_cluster_sources(batch: &mut Batch, zone: &Zone, cluster: &[Subnet]) {
    use Direction::{Destination, Source};
    let within = |rule: Rule, direction, subnet: &Subnet| {
        rule.network(direction, &octets(subnet.network().address()), subnet.prefix())
    };
    for subnet in &zone.subnets {
        let v6 = subnet.is_v6();
        let from = || within(Rule::new().family(v6), Source, subnet);
        // A pod may reach itself by its host port. Without br_netfilter, no reply across the
        // bridge is translated back unless the request was masqueraded.
        let back = from().interface(Destination, &zone.bridge).destination_changed();
        let switch = if v6 { "bridge-nf-call-ip6tables" } else { "bridge-nf-call-iptables" };
        let back = if crate::sysctl::read(&["bridge", switch]).as_deref() == Some("1") {
            let after = if v6 { 4 } else { 1 };
            back.load_address(Destination, v6, Register::FIRST)
                .load_protocol(Register::word(after))
                .load_port(Register::word(after + 1))
                .look_up(OPEN[usize::from(v6)].1)
        } else {
            back
        };
        batch.add_rule(POSTROUTING, &back.masquerade());
        for target in cluster.iter().filter(|other| other.is_v6() == v6).chain([subnet]) {
            batch.add_rule(POSTROUTING, &within(from(), Destination, target).accept());
        }
        let multicast: (&[u8], u8) = if v6 { (&MULTICAST_V6, 8) } else { (&[224, 0, 0, 0], 4) };
        batch
            .add_rule(POSTROUTING, &from().network(Destination, multicast.0, multicast.1).accept());
    }
}

fn add_source_changes(batch: &mut Batch, zone: &Zone) {
    use Direction::{Destination, Source};
    for subnet in &zone.subnets {
        let v6 = subnet.is_v6();
        let (mode, source) =
            if v6 { (zone.gateway_v6, zone.source_v6) } else { (zone.gateway_v4, zone.source_v4) };
        if mode == GatewayMode::Routed {
            continue;
        }
        let network = octets(subnet.network().address());
        let from = || Rule::new().family(v6).network(Source, &network, subnet.prefix());
        // Back into the network by way of the host's address: were the source kept, the answer
        // would take the short way, unchanged, and nobody would know it.
        let back = from().interface(Destination, &zone.bridge).destination_changed();
        batch.add_rule(POSTROUTING, &back.masquerade());
        if zone.masquerade {
            let out = from().other_interface(Destination, &zone.bridge);
            let out = match source {
                Some(address) => out.change_source(&octets(address)),
                None => out.masquerade(),
            };
            batch.add_rule(POSTROUTING, &out);
        }
    }
    // From the host's loopback addresses, which mean something else on the other side.
    let from_loopback = Rule::new().interface(Destination, &zone.bridge).family(false).network(
        Source,
        &[127, 0, 0, 0],
        8,
    );
    batch.add_rule(POSTROUTING, &from_loopback.masquerade());
}

fn of_family(published: &[Publication], v6: bool) -> impl Iterator<Item = &Publication> {
    published.iter().filter(move |one| one.is_nat() && one.container.is_ipv6() == v6)
}

fn of_map(
    published: &[Publication],
    by_address: bool,
    v6: bool,
) -> impl Iterator<Item = &Publication> {
    of_family(published, v6).filter(move |one| one.host.is_unspecified() != by_address)
}

fn add_publications(batch: &mut Batch, published: &[Publication]) {
    for (by_address, v6, map) in MAPS {
        let elements: Vec<_> = of_map(published, by_address, v6)
            .map(|one| {
                let mut data = octets(one.container);
                data.extend(word(&one.container_port.to_be_bytes()));
                (host_key(one), data)
            })
            .collect();
        batch.add_elements(map, &elements);
    }
    for (v6, map) in OPEN {
        let keys: BTreeSet<_> = of_family(published, v6).map(container_key).collect();
        let elements: Vec<_> = keys.into_iter().map(|key| (key, word(&[0, 0]))).collect();
        batch.add_elements(map, &elements);
    }
}

fn delete_publications(batch: &mut Batch, published: &[Publication], staying: &[Publication]) {
    for (by_address, v6, map) in MAPS {
        let keys: Vec<_> = of_map(published, by_address, v6).map(host_key).collect();
        batch.delete_elements(map, &keys);
    }
    for (v6, map) in OPEN {
        let mut keys: BTreeSet<_> = of_family(published, v6).map(container_key).collect();
        for key in of_family(staying, v6).map(container_key) {
            keys.remove(&key);
        }
        batch.delete_elements(map, &Vec::from_iter(keys));
    }
}

/// Fills up to a register.
fn word(bytes: &[u8]) -> Vec<u8> {
    let mut word = bytes.to_vec();
    word.resize(4, 0);
    word
}

fn key(address: Option<IpAddr>, protocol: Protocol, port: u16) -> Vec<u8> {
    let mut key = address.map(octets).unwrap_or_default();
    key.extend(word(&[protocol.number()]));
    key.extend(word(&port.to_be_bytes()));
    key
}

fn host_key(one: &Publication) -> Vec<u8> {
    let address = Some(one.host).filter(|address| !address.is_unspecified());
    key(address, one.protocol, one.host_port)
}

fn container_key(one: &Publication) -> Vec<u8> {
    key(Some(one.container), one.protocol, one.container_port)
}
