//! Chooses the address by which each machine joins. It does no IO.
//!
//! A server's own default is the address of its default route. That is the public network on a
//! cloud, and the same address on all machines behind the NAT of Vagrant or QEMU. So the addresses
//! that the user has logged in by come first, and an address that two machines share is never
//! chosen.

use std::net::IpAddr;

use super::configuration::Configuration;

/// Prints a machine's network for [`Network::parse`].
pub(super) const SURVEY: &str = r#"echo "login ${SSH_CONNECTION:-}"
ip -o address show 2>/dev/null | sed 's/^/address /'
sed -n 's/^\([^[:space:]]*\)[[:space:]]*00000000[[:space:]].*/default \1/p' /proc/net/route"#;

/// The file for the result of [`Network::setting`], which [`Configuration`] leaves out.
pub(super) const SETTINGS: &str = "/etc/isopod/server.yaml.d/40-cluster-add-address.yaml";

/// The starts of the names of interfaces that lead only to a machine's own containers and guests.
const LOCAL_INTERFACES: [&str; 8] =
    ["br-", "cni", "docker", "flannel", "isopod", "kube", "lxc", "virbr"];

/// An address of global scope.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Address {
    interface: String,
    ip: IpAddr,
    prefix_bits: u32,
}

/// A machine's addresses, and the hints at the one to use.
#[derive(Debug, Clone, Default)]
pub(super) struct Network {
    addresses: Vec<Address>,
    default_interface: Option<String>,
    /// The machine's end of the SSH connection.
    pub(super) login: Option<IpAddr>,
    /// The other end, which is this command's machine.
    pub(super) client: Option<IpAddr>,
    /// Whether the user's own settings choose the address.
    pub(super) is_configured: bool,
    /// The address that the user has set, or that the machine has as a member.
    pub(super) fixed: Option<IpAddr>,
    /// Whether the machine is a member that must keep its address. If the cluster does not answer,
    /// `fixed` may be `None` all the same.
    pub(super) is_member: bool,
}

impl Network {
    pub(super) fn parse(answer: &str, configuration: &Configuration) -> Self {
        let mut network = Self::default();
        let ip = |text: &str| text.parse().ok().map(|ip: IpAddr| ip.to_canonical());

        for line in answer.lines() {
            match Vec::from_iter(line.split_whitespace())[..] {
                ["login", client, _, own, _] => {
                    network.client = ip(client);
                    network.login = ip(own);
                }
                ["address", _, interface, _, ref rest @ ..] if rest.contains(&"global") => {
                    network.addresses.extend(Address::parse(interface, rest[0]));
                }
                ["default", interface] => {
                    network.default_interface.get_or_insert_with(|| interface.to_owned());
                }
                _ => {}
            }
        }

        // A dual-stack node names two addresses, as a list or with a comma, and joins by the first.
        let node_ips = configuration.values("node-ip").iter().flat_map(|value| value.split(','));
        let node_ip = node_ips.map(str::trim).find(|value| !value.is_empty());
        let interface = configuration.value("flannel-iface");
        network.is_configured = node_ip.is_some() || interface.is_some();
        network.fixed = node_ip.and_then(ip).or_else(|| network.first_ipv4_on(interface?));
        network
    }

    /// Returns the line of `server.yaml` that selects an address, unless it is the default.
    ///
    /// An interface's name is preferred, since it holds after a new DHCP lease, and after a restore
    /// on another machine.
    pub(super) fn setting(&self, ip: IpAddr) -> Option<String> {
        if self.is_configured || self.default_address() == Some(ip) {
            return None;
        }
        Some(match self.interface_of(ip).filter(|name| self.first_ipv4_on(name) == Some(ip)) {
            Some(interface) => format!("flannel-iface: \"{interface}\"\n"),
            None => format!("node-ip: \"{ip}\"\n"),
        })
    }

    pub(super) fn has(&self, ip: IpAddr) -> bool {
        self.interface_of(ip).is_some()
    }

    fn default_address(&self) -> Option<IpAddr> {
        self.first_ipv4_on(self.default_interface.as_deref()?)
    }

    fn interface_of(&self, ip: IpAddr) -> Option<&str> {
        Some(&self.addresses.iter().find(|address| address.ip == ip)?.interface)
    }

    fn first_ipv4_on(&self, interface: &str) -> Option<IpAddr> {
        let is_match = |address: &&Address| address.interface == interface && address.ip.is_ipv4();
        Some(self.addresses.iter().find(is_match)?.ip)
    }
}

impl Address {
    /// Parses `10.0.0.2/24`. The address of a point-to-point link has no prefix. It gets 128 bits, so
    /// that in either family no other address is in its subnet.
    fn parse(interface: &str, text: &str) -> Option<Self> {
        let (ip, prefix) = text.split_once('/').unwrap_or((text, "128"));
        Some(Self {
            interface: interface.into(),
            ip: ip.parse().ok()?,
            prefix_bits: prefix.parse().ok()?,
        })
    }

    /// Tests whether another address is in this one's subnet.
    fn shares_subnet(&self, other: IpAddr) -> bool {
        let common_bits = match (self.ip, other) {
            (IpAddr::V4(own), IpAddr::V4(other)) => {
                (own.to_bits() ^ other.to_bits()).leading_zeros()
            }
            (IpAddr::V6(own), IpAddr::V6(other)) => {
                (own.to_bits() ^ other.to_bits()).leading_zeros()
            }
            _ => return false,
        };
        self.ip == other || common_bits >= self.prefix_bits
    }
}

/// The choice for one machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Choice {
    Address(IpAddr),
    /// Too little is known, so its settings stay.
    Unchanged,
    /// It has no address that the others are likely to reach.
    Impossible,
}

/// Returns the choice for each machine. The first is the server that the others join.
pub(super) fn choose(networks: &[Network]) -> Vec<Choice> {
    let machines = Vec::from_iter((0..networks.len()).map(|index| Candidates::of(networks, index)));

    let common = common_subnet(&machines);

    // Without a common subnet: if the first server is fixed to the address of its default route,
    // the other machines prefer the addresses of their default routes too.
    let follows_default = networks
        .first()
        .is_some_and(|first| first.fixed.is_some() && first.fixed == first.default_address());
    machines.iter().map(|machine| machine.choose(common, follows_default)).collect()
}

/// Returns an address in whose subnet every machine has a candidate, if there is such a subnet.
fn common_subnet(machines: &[Candidates<'_>]) -> Option<IpAddr> {
    let first = machines.first()?;
    let is_common = |anchor: &IpAddr| machines.iter().all(|it| it.in_subnet_of(*anchor).is_some());

    // A fixed address of the first server leaves no choice.
    if first.network.fixed.is_some() {
        return first.network.fixed.filter(is_common);
    }

    // The user has named the subnets of fixed addresses and of logins, so only those are tried.
    let named = Vec::from_iter(machines.iter().filter_map(|it| it.network.fixed.or(it.login())));
    if !named.is_empty() {
        return named.into_iter().find(is_common);
    }
    first.default_address().into_iter().chain(first.ipv4()).find(is_common)
}

/// A machine with the addresses that no other machine has. An address on one of the
/// [`LOCAL_INTERFACES`] counts only if it is that of the login or of the default route.
struct Candidates<'a> {
    network: &'a Network,
    unique: Vec<&'a Address>,
}

impl<'a> Candidates<'a> {
    fn of(networks: &'a [Network], index: usize) -> Self {
        let network = &networks[index];
        let is_candidate = |address: &&Address| {
            let is_local = LOCAL_INTERFACES.iter().any(|name| address.interface.starts_with(name));
            let is_named = [network.login, network.default_address()].contains(&Some(address.ip));
            let holders = networks.iter().filter(|other| other.has(address.ip));
            (is_named || !is_local) && holders.count() == 1
        };
        Self { network, unique: network.addresses.iter().filter(is_candidate).collect() }
    }

    fn choose(&self, common: Option<IpAddr>, follows_default: bool) -> Choice {
        let network = self.network;
        if let Some(fixed) = network.fixed {
            return Choice::Address(fixed);
        }
        if network.is_configured || network.is_member || network.addresses.is_empty() {
            return Choice::Unchanged;
        }

        let ipv4 = Vec::from_iter(self.ipv4());
        let sole_ipv4 = if let [only] = ipv4[..] { Some(only) } else { None };
        let followed_default = if follows_default { self.default_address() } else { None };
        let by_preference = [
            common.and_then(|anchor| self.in_subnet_of(anchor)),
            followed_default,
            self.login(),
            self.default_address(),
            sole_ipv4,
        ];
        by_preference.into_iter().flatten().next().map_or(Choice::Impossible, Choice::Address)
    }

    /// Returns the login's address. For a login by IPv6 it prefers the interface's IPv4 address: the
    /// host name may have resolved to IPv6 by chance, and a cluster's default is IPv4.
    fn login(&self) -> Option<IpAddr> {
        let login = self.network.login?;
        let interface = self.network.interface_of(login)?;
        let sibling = if login.is_ipv6() { self.network.first_ipv4_on(interface) } else { None };
        sibling.into_iter().chain([login]).find(|ip| self.is_unique(*ip))
    }

    fn default_address(&self) -> Option<IpAddr> {
        self.network.default_address().filter(|ip| self.is_unique(*ip))
    }

    fn ipv4(&self) -> impl Iterator<Item = IpAddr> {
        self.unique.iter().map(|address| address.ip).filter(IpAddr::is_ipv4)
    }

    /// Returns an address in the subnet of `anchor`.
    fn in_subnet_of(&self, anchor: IpAddr) -> Option<IpAddr> {
        let near = self.unique.iter().filter(|address| address.shares_subnet(anchor));
        let near = Vec::from_iter(near.map(|address| address.ip));
        let preferred = [self.login(), self.default_address()].into_iter().flatten();
        preferred.chain(near.iter().copied()).find(|ip| near.contains(ip))
    }

    fn is_unique(&self, ip: IpAddr) -> bool {
        self.unique.iter().any(|address| address.ip == ip)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses `LOGIN PREFIX...`, in which the prefixes are on eth0, which has the default route,
    /// eth1 and so on. `=ADDRESS` is the user's `node-ip`.
    fn network(text: &str) -> Network {
        let mut words = text.split_whitespace();
        let mut answer = format!("login 192.0.2.9 1 {} 22\ndefault eth0\n", words.next().unwrap());
        let mut yaml = String::new();
        for (index, word) in words.enumerate() {
            match word.strip_prefix('=') {
                Some(ip) => yaml = format!("node-ip: {ip}"),
                None => answer += &format!("address 2: eth{index} inet {word} scope global\n"),
            }
        }
        Network::parse(&answer, &configuration(&yaml))
    }

    fn configuration(yaml: &str) -> Configuration {
        Configuration::parse(&format!("server.yaml\0{yaml}\0")).unwrap()
    }

    #[test]
    fn machines_join_by_addresses_that_the_others_reach() {
        for (machines, expected) in [
            // The default route's address needs no setting.
            ("10.1.0.1 10.1.0.1/24 | 10.1.0.2 10.1.0.2/24", "- | -"),
            // Behind NAT, by a private address or a forwarded port.
            (
                "10.1.0.1 10.0.2.15/24 10.1.0.1/24 | 10.1.0.2 10.0.2.15/24 10.1.0.2/24",
                "eth1 | eth1",
            ),
            (
                "10.0.2.15 10.0.2.15/24 10.1.0.1/24 | 10.0.2.15 10.0.2.15/24 10.1.0.2/24",
                "eth1 | eth1",
            ),
            ("10.0.2.15 10.0.2.15/24 | 10.0.2.15 10.0.2.15/24", "impossible | impossible"),
            // On a cloud, by the private or by the public addresses.
            (
                "10.1.0.1 203.0.113.1/32 10.1.0.1/32 | 10.1.0.2 203.0.113.2/32 10.1.0.2/32",
                "eth1 | eth1",
            ),
            (
                "203.0.113.1 203.0.113.1/32 10.1.0.1/32 | 203.0.113.2 203.0.113.2/32 10.1.0.2/32",
                "- | -",
            ),
            // One login is enough to name the network.
            (
                "none 203.0.113.1/32 10.1.0.1/24 | 10.1.0.2 203.0.113.2/32 10.1.0.2/24",
                "eth1 | eth1",
            ),
            // The first server's address decides before the logins.
            (
                "none 10.1.0.1/24 10.2.0.1/24 =10.2.0.1 | 10.1.0.2 10.1.0.2/24 10.2.0.2/24",
                "- | eth1",
            ),
            ("none 203.0.113.1/32 =203.0.113.1 | 10.1.0.2 203.0.113.2/32 10.1.0.2/24", "- | -"),
            ("fd00::1 fd00::1/64 | fd00::2 fd00::2/64", "fd00::1 | fd00::2"),
            // Without the program `ip`.
            ("10.1.0.1 | 10.1.0.2", "- | -"),
        ] {
            let networks = Vec::from_iter(machines.split('|').map(network));
            let describe = |(network, choice): (&Network, Choice)| match choice {
                Choice::Impossible => "impossible".to_owned(),
                Choice::Unchanged => "-".to_owned(),
                Choice::Address(ip) => {
                    let setting = network.setting(ip).unwrap_or_default();
                    setting.split('"').nth(1).unwrap_or("-").to_owned()
                }
            };

            let found = Vec::from_iter(networks.iter().zip(choose(&networks)).map(describe));
            assert_eq!(found.join(" | "), expected, "{machines}");
        }
    }

    #[test]
    fn a_login_by_ipv6_stands_for_its_interface() {
        let dual_stack = |host: u8| {
            let mut network = network(&format!("fd00::{host} 10.1.0.{host}/24"));
            network.addresses.extend(Address::parse("eth0", &format!("fd00::{host}/64")));
            network
        };
        let expected = [1, 2].map(|host| Choice::Address([10, 1, 0, host].into()));
        assert_eq!(choose(&[1, 2].map(dual_stack)), expected);
    }

    #[test]
    fn the_first_of_two_configured_addresses_is_fixed() {
        for yaml in ["node-ip: 10.2.0.1,fd00::1", "node-ip:\n  - 10.2.0.1\n  - fd00::1"] {
            let network = Network::parse("", &configuration(yaml));
            assert_eq!(network.fixed, Some([10, 2, 0, 1].into()), "{yaml}");
        }
    }
}
