//! The sets and chains of the table. They depend on the features in use, not on single Services.

use std::collections::BTreeSet;
use std::net::{Ipv6Addr, SocketAddr};
use std::time::Duration;

use isopod_netfilter::Direction::{Destination, Source};
use isopod_netfilter::{Field, Hook, Register, Rule, Subnet, octets};

use super::claims::{Frontend, Route};
use crate::table::suffix;
use crate::{Layout, Node, TCP};

/// The bit in the mark of a Service connection's first packet. kube-proxy uses the same, so other
/// software leaves it free.
pub const MARK: u32 = 0x4000;

/// Before the engine's published ports and masquerading, at -100 and 100.
const DNAT_PRIORITY: i32 = -110;
const SNAT_PRIORITY: i32 = 90;
/// Before the host's firewall at 0, which may accept by the mark.
const FILTER_PRIORITY: i32 = -10;
/// The most clients that an affinity map remembers. Further ones get no affinity.
const AFFINITY_SIZE: u32 = 65_535;

/// The shape of a frontend's key. Each has its own sets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Kind {
    /// Whether the frontend is a port on all of the node's addresses. Such a key has no address.
    pub(super) on_node: bool,
    /// Whether the frontend is a whole address. Its key and its endpoints have no port.
    pub(super) all_ports: bool,
    pub(super) v6: bool,
}

/// Something that needs a rule of its own, however many frontends use it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Feature {
    /// A choice among this many endpoints.
    Choice { kind: Kind, is_external: bool, count: u32 },
    /// Session affinity with this timeout.
    Affinity { kind: Kind, seconds: u64 },
    /// A frontend that only these clients may use.
    SourceRanges { frontend: Frontend, ranges: Vec<Subnet>, admits_cluster: bool },
}

impl Kind {
    pub(super) fn of(frontend: Frontend) -> Self {
        let Frontend { address, port, .. } = frontend;
        Self { on_node: address.is_unspecified(), all_ports: port == 0, v6: address.is_ipv6() }
    }

    /// Returns all kinds, those with an address first, since they take precedence.
    pub(super) fn all() -> impl Iterator<Item = Self> {
        let shapes = [(false, false), (false, true), (true, false)].into_iter();
        shapes.flat_map(|(on_node, all_ports)| {
            [false, true].map(|v6| Self { on_node, all_ports, v6 })
        })
    }

    pub(super) fn set(self, name: &str) -> String {
        let prefix = match self {
            Self { on_node: true, .. } => "node-",
            Self { all_ports: true, .. } => "address-",
            _ => "",
        };
        format!("{prefix}{name}{}", suffix(self.v6))
    }

    pub(super) fn frontends_set(self, is_external: bool) -> String {
        self.set(if is_external { "external-frontends" } else { "frontends" })
    }

    pub(super) fn endpoints_map(self, is_external: bool) -> String {
        self.set(if is_external { "external-endpoints" } else { "endpoints" })
    }

    pub(super) fn sticky_set(self, seconds: u64) -> String {
        format!("{}-{seconds}", self.set("sticky"))
    }

    fn key(self) -> Vec<Field> {
        let fields = [Field::Address(Destination, self.v6), Field::Protocol, Field::Port];
        self.select(&fields)
    }

    /// Returns the fields that this kind has, of an address and what follows it.
    fn select(self, fields: &[Field]) -> Vec<Field> {
        if self.all_ports { &fields[..1] } else { &fields[usize::from(self.on_node)..] }.to_vec()
    }

    /// Returns the key of a packet whose destination has been translated.
    fn original_key(self) -> Vec<Field> {
        let address = Field::OriginalAddress(Destination, self.v6);
        self.select(&[address, Field::Protocol, Field::OriginalPort])
    }

    fn client(self) -> [Field; 1] {
        [Field::Address(Source, self.v6)]
    }

    fn endpoint(self) -> Vec<Field> {
        Self { on_node: false, ..self }.select(&[Field::Address(Destination, self.v6), Field::Port])
    }

    fn rule(self) -> Rule {
        Rule::new().family(self.v6)
    }

    /// Starts a rule for packets that may be for a frontend of this kind.
    fn candidates(self) -> Rule {
        match self {
            Self { on_node: false, .. } => self.rule(),
            Self { v6: false, .. } => self.rule().destination_is_local(),
            // The kernel does not route packets from ::1.
            _ => (self.rule().other_address(Destination, &Ipv6Addr::LOCALHOST.octets()))
                .destination_is_local(),
        }
    }

    fn translate(self, key: &[Field], map: &str) -> Rule {
        let port = Register::word(if self.v6 { 4 } else { 1 });
        let rule = self.rule().load(key).look_up(map);
        if self.all_ports { rule.load_port(port) } else { rule }.change_destination(self.v6, port)
    }
}

/// Returns a route's lists of endpoints, each with whether it is for external clients only.
pub(super) fn pools(route: &Route) -> impl Iterator<Item = (bool, &Vec<SocketAddr>)> {
    let external = route.external_endpoints.iter().map(|endpoints| (true, endpoints));
    [(false, &route.endpoints)].into_iter().chain(external)
}

pub(super) fn features(frontend: Frontend, route: &Route) -> Vec<Feature> {
    let kind = Kind::of(frontend);
    let choices = pools(route).filter(|(_, endpoints)| endpoints.len() > 1).map(
        |(is_external, endpoints)| Feature::Choice {
            kind,
            is_external,
            count: endpoints.len() as u32,
        },
    );
    let affinity = route.affinity_seconds.map(|seconds| Feature::Affinity { kind, seconds });
    let ranges = route.source_ranges.clone().map(|ranges| Feature::SourceRanges {
        frontend,
        ranges,
        admits_cluster: route.admits_cluster,
    });
    choices.chain(affinity).chain(ranges).collect()
}

pub(super) fn hairpin_set(v6: bool) -> String {
    format!("hairpin{}", suffix(v6))
}

pub(super) fn layout(
    features: &[&Feature],
    node: &Node,
    service_cidrs: &[Subnet],
    cluster_sources: &[Subnet],
) -> Layout {
    let mut layout = Layout::default();
    layout.hook("nat-prerouting", "nat", Hook::Prerouting, DNAT_PRIORITY);
    layout.hook("nat-output", "nat", Hook::Output, DNAT_PRIORITY);
    add_source_ranges(&mut layout, features, cluster_sources);
    for kind in Kind::all() {
        add_affinity(&mut layout, kind, features);
        for is_external in [true, false] {
            add_translation(&mut layout, kind, is_external, features, node);
        }
    }
    add_masquerading(&mut layout, node);
    add_rejection(&mut layout, service_cidrs);
    layout
}

fn add_source_ranges(layout: &mut Layout, features: &[&Feature], cluster_sources: &[Subnet]) {
    const CHAIN: &str = "source-ranges";
    const CLUSTER_ONLY: &str = "cluster-only";
    let mut restricted = Vec::from_iter(features.iter().filter_map(|feature| match feature {
        Feature::SourceRanges { frontend, ranges, admits_cluster } => {
            Some((Kind::of(*frontend), frontend, ranges, *admits_cluster))
        }
        _ => None,
    }));
    restricted.sort_unstable();

    layout.chain(CHAIN);
    if restricted.iter().any(|&(.., admits_cluster)| admits_cluster) {
        for &source in cluster_sources {
            let rule = Rule::new().family(source.is_v6()).in_subnet(Source, source);
            layout.add_rule(CLUSTER_ONLY, rule.return_to_caller());
        }
        layout.add_rule(CLUSTER_ONLY, Rule::new().drop());
    }
    for (kind, frontend, ranges, admits_cluster) in restricted {
        let mut rule = kind.candidates().protocol(frontend.protocol).port(frontend.port);
        if !kind.on_node {
            let address = octets(frontend.address);
            rule = rule.network(Destination, &address, 8 * address.len() as u8);
        }
        for &range in ranges.iter().filter(|range| range.is_v6() == kind.v6) {
            layout.add_rule(CHAIN, rule.clone().in_subnet(Source, range).return_to_caller());
        }
        layout.add_rule(CHAIN, if admits_cluster { rule.goto(CLUSTER_ONLY) } else { rule.drop() });
    }
    for chain in ["nat-prerouting", "nat-output"] {
        layout.add_rule(chain, Rule::new().jump(CHAIN));
    }
}

/// Adds the chain that picks an endpoint, and the rules that lead to it.
fn add_translation(
    layout: &mut Layout,
    kind: Kind,
    is_external: bool,
    features: &[&Feature],
    node: &Node,
) {
    let frontends = kind.frontends_set(is_external);
    let endpoints = kind.endpoints_map(is_external);
    let chain = format!("pick-{endpoints}");
    let slot_key = |count| [kind.key(), vec![Field::Random(count)]].concat();
    layout.add_set(&frontends, &kind.key(), &[]);
    layout.add_set(&endpoints, &slot_key(1), &kind.endpoint());

    let mut entry = kind.candidates().in_set(&kind.key(), &frontends);
    if is_external {
        entry =
            node.pod_cidrs_of(kind.v6).fold(entry, |rule, pods| rule.outside_subnet(Source, pods));
    } else {
        layout.add_rule("nat-output", entry.clone().goto(&chain));
    }
    layout.add_rule("nat-prerouting", entry.goto(&chain));

    layout.add_rule(&chain, Rule::new().set_mark(MARK, true));
    let affinity = kind.set("affinity");
    if layout.sets.contains_key(&affinity) {
        layout
            .add_rule(&chain, kind.translate(&[&kind.client(), &*kind.key()].concat(), &affinity));
    }
    let mut counts = BTreeSet::from([1]);
    counts.extend(features.iter().filter_map(|feature| match **feature {
        Feature::Choice { kind: k, is_external: e, count } if (k, e) == (kind, is_external) => {
            Some(count)
        }
        _ => None,
    }));
    // Rejection sampling. A frontend with n endpoints fills the slots below n. A draw from a larger
    // range misses or hits each of them equally often, and the draw from exactly n always hits.
    for &count in counts.iter().rev() {
        layout.add_rule(&chain, kind.translate(&slot_key(count), &endpoints));
    }
    layout.add_rule(&chain, Rule::new().drop());
}

/// Adds the rules that remember a client's endpoint once it has been picked.
fn add_affinity(layout: &mut Layout, kind: Kind, features: &[&Feature]) {
    const CHAIN: &str = "remember-endpoint";
    let map = kind.set("affinity");
    let key = kind.original_key();
    let client_key = [&kind.client(), &*key].concat();
    layout.chain(CHAIN);
    for feature in features {
        let Feature::Affinity { kind: other, seconds } = **feature else { continue };
        if other != kind {
            continue;
        }
        layout.add_set(&map, &client_key, &kind.endpoint()).dynamic_size = Some(AFFINITY_SIZE);
        layout.add_set(&kind.sticky_set(seconds), &key, &[]);
        let mut rule = kind.rule().in_set(&key, &kind.sticky_set(seconds));
        if kind.on_node {
            // Another Service may have the same port at an address of its own.
            let other = Kind { on_node: false, ..kind };
            rule = rule.outside_set(&other.original_key(), &other.frontends_set(false));
        }
        let timeout = Duration::from_secs(seconds);
        layout.add_rule(CHAIN, rule.update_map(&map, &client_key, &kind.endpoint(), timeout));
    }
}

/// Hides the client's address only where the reply would otherwise not pass this node.
fn add_masquerading(layout: &mut Layout, node: &Node) {
    const CHAIN: &str = "translated";
    layout.hook("nat-input", "nat", Hook::Input, SNAT_PRIORITY);
    layout.add_rule("nat-input", Rule::new().marked(MARK).jump("remember-endpoint"));
    layout.hook("nat-postrouting", "nat", Hook::Postrouting, SNAT_PRIORITY);
    layout.add_rule("nat-postrouting", Rule::new().marked(MARK).goto(CHAIN));
    // A tunnel's outer packet would inherit the mark.
    layout.add_rule(CHAIN, Rule::new().set_mark(MARK, false).jump("remember-endpoint"));
    layout.add_rule(CHAIN, Rule::new().destination_is_local().accept());
    let from_loopback = Rule::new().family(false).network(Source, &[127, 0, 0, 0], 8);
    layout.add_rule(CHAIN, from_loopback.masquerade());
    for v6 in [false, true] {
        let source = Field::Address(Source, v6);
        let destination = Field::Address(Destination, v6);
        let rule = || Rule::new().family(v6);
        let hairpin = hairpin_set(v6);
        layout.add_set(&hairpin, &[source, destination], &[]);
        layout.add_rule(CHAIN, rule().in_set(&[source, destination], &hairpin).masquerade());
        layout.add_rule(CHAIN, rule().in_set(&[destination, destination], &hairpin).accept());
        for pods in node.pod_cidrs_of(v6) {
            layout.add_rule(CHAIN, rule().in_subnet(Source, pods).accept());
            layout.add_rule(CHAIN, rule().in_subnet(Destination, pods).accept());
        }
    }
    layout.add_rule(CHAIN, Rule::new().masquerade());
}

/// Refuses connections that found no endpoint. Linux 5.10 cannot reject in a NAT chain.
fn add_rejection(layout: &mut Layout, service_cidrs: &[Subnet]) {
    const CHAIN: &str = "untranslated";
    for (name, hook) in [
        ("filter-input", Hook::Input),
        ("filter-forward", Hook::Forward),
        ("filter-output", Hook::Output),
    ] {
        layout.hook(name, "filter", hook, FILTER_PRIORITY);
        layout.add_rule(name, Rule::new().new_connection().jump(CHAIN));
    }
    layout.add_rule(CHAIN, Rule::new().destination_changed().return_to_caller());
    for kind in Kind::all() {
        let rejected = kind.set("rejected");
        layout.add_set(&rejected, &kind.key(), &[]);
        layout.add_rule(CHAIN, kind.candidates().in_set(&kind.key(), &rejected).goto("refuse"));
        // Only a flow's first packet passes the NAT chains, but the host's firewall sees them all.
        let is_ours = (kind.rule().new_connection().destination_changed())
            .in_set(&kind.original_key(), &kind.frontends_set(false));
        layout.add_rule("filter-input", is_ours.set_mark(MARK, true));
    }
    for &cidr in service_cidrs {
        let rule = Rule::new().family(cidr.is_v6()).in_subnet(Destination, cidr);
        layout.add_rule(CHAIN, rule.goto("refuse"));
    }
    layout.add_rule("refuse", Rule::new().protocol(TCP).reject_with_reset());
    layout.add_rule("refuse", Rule::new().reject());
}
