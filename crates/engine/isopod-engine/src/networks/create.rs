//! Creates user-defined networks, and the predefined `bridge`, `host` and `none`.

use super::{DEFAULT_BRIDGE, Entry, NetworkService, bridge_name, bridge_of, detached, key};
use crate::background::blocking;
use crate::error::{Error, Result};
use crate::trace::traced;
use crate::{
    CreateNetwork, EventType, Network, NetworkDriver, NetworkMode, NetworkSubnet, SubnetRequest,
};
use isopod_base::times::Timestamp;
use isopod_base::{Digest, lock};
use isopod_journal::Batch;
use isopod_network::{BridgeOptions, HostNetwork, MacvlanOptions, Subnet, pools, restricts_access};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

const BRIDGE_NAME: &str = "com.docker.network.bridge.name";
/// The name of dockerd's default bridge.
const DOCKER_BRIDGE: &str = "docker0";

/// Returns the ID of a predefined network, which is the same on every engine.
#[must_use]
pub fn predefined_id(name: &str) -> String {
    Digest::sha256(format!("isopod network {name}").as_bytes()).hex().to_owned()
}

impl NetworkService {
    /// Reports whether a mode names the default network of an engine that has none.
    pub(crate) fn is_disabled(&self, mode: &NetworkMode) -> bool {
        !self.options.default_bridge && matches!(mode, NetworkMode::Named(name) if name == "bridge")
    }

    pub(super) fn add_predefined(&self) -> Result<()> {
        for (name, driver) in [("host", NetworkDriver::Host), ("none", NetworkDriver::Null)] {
            let network = Network {
                id: predefined_id(name),
                name: name.into(),
                driver,
                created: Some(Timestamp::now()),
                ipv4: true,
                ..Network::default()
            };
            self.lock().by_id.insert(network.id.clone(), Entry::new(network, false));
        }

        let id = predefined_id("bridge");
        if !self.options.default_bridge {
            self.lock().by_id.remove(&id);
            return Ok(());
        }
        let recorded = self.lock().by_id.get(&id).map(|entry| entry.network.clone());
        let network = self.default_network(id, recorded)?;
        let known = self.lock().by_id.get(&network.id).is_some_and(|e| e.network == network);
        if !known {
            self.lock().by_id.insert(network.id.clone(), Entry::new(network, false));
        }
        Ok(())
    }

    /// Returns the default network. The engine's settings take precedence. Whatever they leave unset
    /// is taken from the record, so that a restart changes no address.
    fn default_network(&self, id: String, recorded: Option<Network>) -> Result<Network> {
        let options = &self.options;
        let ipv6 = options.ipv6 || self.host_network.has_only_ipv6()?;
        let subnets = self.default_subnets(recorded.as_ref(), ipv6)?;
        let name = match (&options.bridge_name, &recorded) {
            (Some(name), _) => name.clone(),
            (None, Some(recorded)) => {
                recorded.options.get(BRIDGE_NAME).cloned().unwrap_or_else(|| DEFAULT_BRIDGE.into())
            }
            (None, None) => free_bridge_name(&self.host_network)?,
        };

        let binding = options.host_binding.unwrap_or_else(|| IpAddr::from([0; 4]));
        let text = |on: bool| on.to_string();
        let options = BTreeMap::from(
            [
                ("com.docker.network.bridge.default_bridge", text(true)),
                ("com.docker.network.bridge.enable_icc", text(options.icc)),
                ("com.docker.network.bridge.enable_ip_masquerade", text(options.masquerade)),
                ("com.docker.network.bridge.host_binding_ipv4", binding.to_string()),
                (BRIDGE_NAME, name),
                ("com.docker.network.driver.mtu", options.mtu.unwrap_or(1500).to_string()),
            ]
            .map(|(key, value)| (key.to_owned(), value)),
        );
        Ok(Network {
            id,
            name: "bridge".into(),
            driver: NetworkDriver::Bridge,
            created: recorded.and_then(|network| network.created).or(Some(Timestamp::now())),
            ipv4: true,
            ipv6,
            subnets,
            options,
            ..Network::default()
        })
    }

    /// Returns the default network's subnets, one for each enabled family.
    fn default_subnets(
        &self,
        recorded: Option<&Network>,
        ipv6: bool,
    ) -> Result<Vec<NetworkSubnet>> {
        let options = &self.options;
        let old = |v6: bool| {
            let subnets = recorded.into_iter().flat_map(|network| &network.subnets);
            subnets.map(|s| s.subnet).find(|subnet| subnet.is_v6() == v6)
        };

        let mut subnets = Vec::new();
        let mut taken = self.own_subnets();
        for (v6, address, range, gateway) in [
            (false, options.bridge_address, options.fixed_range, options.default_gateway),
            (true, options.bridge_address_v6, options.fixed_range_v6, options.default_gateway_v6),
        ] {
            if v6 && !ipv6 {
                continue;
            }
            let subnet = match settled_subnet(address, range, old(v6)) {
                Some(subnet) => subnet,
                None => self.choose_subnet(v6, &taken)?,
            };
            taken.push(subnet);
            let range = range.and_then(|range| usable_range(subnet, range));
            let gateway = gateway
                .or(address.map(|address| address.address()))
                .or_else(|| Some(first_address(subnet)));
            subnets.push(NetworkSubnet { subnet, range, gateway, auxiliary: BTreeMap::new() });
        }
        Ok(subnets)
    }

    /// Returns the subnets that this engine's networks occupy on the host.
    fn own_subnets(&self) -> Vec<Subnet> {
        let index = self.lock();
        let on_host = index.by_id.values().filter(|e| !e.network.is_detached());
        on_host.flat_map(|e| &e.network.subnets).map(|s| s.subnet).collect()
    }

    /// Chooses a free subnet of a family from the address pools.
    fn choose_subnet(&self, v6: bool, taken: &[Subnet]) -> Result<Subnet> {
        let mut pools = self.options.pools.clone();
        if v6 {
            pools.push(pools::local_pool(self.seed));
        }
        Ok(pools::choose_on_host(&pools, v6, taken)?)
    }

    /// Checks a request and chooses what it leaves open.
    fn plan(&self, request: CreateNetwork) -> Result<Network> {
        let driver = parse_driver(&request.driver)?;
        check_name(&request.name)?;
        if !matches!(request.ipam_driver.as_str(), "" | "default") {
            return Err(Error::not_found(format_args!(
                "could not find plugin {0} in v1 plugin registry: plugin \"{0}\" not found",
                request.ipam_driver
            )));
        }

        let mut options = request.options;
        if request.driver == detached::DRIVER {
            options.insert(detached::OPTION.to_owned(), "true".to_owned());
        }
        for (key, value) in self.options.driver_options.get(driver.as_str()).into_iter().flatten() {
            options.entry(key.clone()).or_insert_with(|| value.clone());
        }
        let mut network = Network {
            id: isopod_base::id::full(),
            name: request.name,
            driver,
            created: Some(Timestamp::now()),
            ipv4: request.ipv4.unwrap_or(true),
            ipv6: request.ipv6.unwrap_or(false),
            internal: request.internal,
            attachable: request.attachable,
            subnets: Vec::new(),
            ipam_options: request.ipam_options,
            options,
            labels: request.labels,
        };
        // On a host without IPv4, a network without IPv6 would have no way out.
        if request.ipv6.is_none() && network.has_host_bridge() && !network.internal {
            network.ipv6 = self.host_network.has_only_ipv6()?;
        }
        if !network.ipv4 && !network.ipv6 {
            return Err(Error::invalid("IPv4 or IPv6 must be enabled"));
        }
        check_guards(&network)?;
        self.check_driver(&network)?;
        network.subnets = self.plan_subnets(&network, &request.subnets)?;
        check_gateways(&network)?;
        Ok(network)
    }

    /// Checks the driver's options: a bridge needs an unused name, and a macvlan network a parent.
    fn check_driver(&self, network: &Network) -> Result<()> {
        match network.driver {
            NetworkDriver::Bridge => {
                let options = BridgeOptions::parse(&network.options)?;
                let name = bridge_name(network, &options);
                let index = self.lock();
                // The other networks' options were validated when those were created.
                let twin = index.by_id.values().find(|entry| {
                    network.has_host_bridge()
                        && entry.network.has_host_bridge()
                        && BridgeOptions::parse(&entry.network.options)
                            .is_ok_and(|other| bridge_name(&entry.network, &other) == name)
                });
                match twin {
                    Some(twin) => Err(Error::new(
                        crate::ErrorKind::Forbidden,
                        format_args!(
                            "cannot create network {} ({name}): conflicts with network {} ({name}): networks have same bridge name",
                            network.id, twin.network.id
                        ),
                    )),
                    None => Ok(()),
                }
            }
            NetworkDriver::Macvlan => {
                let options = MacvlanOptions::parse(&network.options)?;
                let parent = options.parent.ok_or_else(|| {
                    Error::invalid(
                        "a macvlan network needs a parent interface: --opt parent=INTERFACE",
                    )
                })?;
                if self.host_network.has_interface(&parent)? {
                    Ok(())
                } else {
                    Err(Error::invalid(format_args!(
                        "invalid subinterface vlan name {parent}: no such interface on the host"
                    )))
                }
            }
            NetworkDriver::Host | NetworkDriver::Null => Ok(()),
        }
    }

    /// Checks the requested subnets, and chooses a subnet for each enabled family that has none.
    fn plan_subnets(
        &self,
        network: &Network,
        requests: &[SubnetRequest],
    ) -> Result<Vec<NetworkSubnet>> {
        let mut subnets: Vec<NetworkSubnet> = Vec::new();
        let own = if network.is_detached() { Vec::new() } else { self.own_subnets() };
        for request in requests {
            let Some(text) = &request.subnet else { continue };
            let subnet = parse_subnet(network, text)?;
            let mut others = own.iter().chain(subnets.iter().map(|other| &other.subnet));
            if let Some(other) = others.find(|other| other.overlaps(&subnet)) {
                return Err(Error::new(
                    crate::ErrorKind::Forbidden,
                    format_args!(
                        "invalid pool request: Pool overlaps with other one on this address space: {subnet} with {other}"
                    ),
                ));
            }
            subnets.push(complete_subnet(subnet, request)?);
        }

        // A gateway or a range cannot be inside a subnet that the engine has yet to choose.
        let default = SubnetRequest::default();
        let without_subnet =
            requests.iter().find(|request| request.subnet.is_none() && **request != default);
        let needs_explicit_subnet = without_subnet
            .is_some_and(|request| request.gateway.is_some() || request.range.is_some());

        // Choose a subnet for each enabled family that has none.
        for v6 in [false, true] {
            let enabled = if v6 { network.ipv6 } else { network.ipv4 };
            if !enabled || subnets.iter().any(|subnet| subnet.subnet.is_v6() == v6) {
                continue;
            }
            let mut taken = self.own_subnets();
            taken.extend(subnets.iter().map(|subnet| subnet.subnet));
            let subnet = self.choose_subnet(v6, &taken)?;
            if needs_explicit_subnet && !v6 {
                return Err(Error::invalid("--gateway and --ip-range require --subnet"));
            }
            subnets.push(complete_subnet(subnet, &default)?);
        }

        // Scripts read the IPv4 subnet as `index .IPAM.Config 0`.
        subnets.sort_by_key(|subnet| subnet.subnet.is_v6());
        Ok(subnets)
    }
}

/// Returns the default network's subnet, if `bip`, `fixed-cidr` or the record determines it.
fn settled_subnet(
    bridge_address: Option<Subnet>,
    range: Option<Subnet>,
    recorded: Option<Subnet>,
) -> Option<Subnet> {
    // Containers get their addresses from the range, and reach the gateway only within its subnet.
    let kept = recorded.filter(|subnet| range.is_none_or(|range| subnet.covers(&range)));
    bridge_address.or(kept).or(range).map(|subnet| subnet.network())
}

/// Returns `fixed-cidr` if it lies in the default network's subnet. Any other is only logged:
/// dockerd starts with such settings too, and an error would keep every container down.
fn usable_range(subnet: Subnet, range: Subnet) -> Option<Subnet> {
    if !subnet.covers(&range) {
        tracing::warn!(%range, %subnet, "ignoring a fixed-cidr that is not within the subnet of bip");
        return None;
    }
    Some(range)
}

/// Parses the name of a driver with which users can create networks.
fn parse_driver(name: &str) -> Result<NetworkDriver> {
    let driver = match name {
        "" | "default" | "bridge" | detached::DRIVER => NetworkDriver::Bridge,
        "macvlan" => NetworkDriver::Macvlan,
        "host" | "null" => {
            return Err(Error::new(
                crate::ErrorKind::Forbidden,
                format_args!("only one instance of \"{name}\" network is allowed"),
            ));
        }
        other => {
            return Err(Error::not_found(format_args!(
                "could not find plugin {other} in v1 plugin registry: plugin \"{other}\" not found (drivers: bridge, macvlan)"
            )));
        }
    };
    Ok(driver)
}

/// Parses a requested subnet, and checks it against the network's address families.
fn parse_subnet(network: &Network, text: &str) -> Result<Subnet> {
    let subnet: Subnet = text.parse().map_err(Error::invalid)?;
    if subnet.network() != subnet {
        return Err(Error::invalid(format_args!(
            "invalid subnet {subnet}: it should be {}",
            subnet.network()
        )));
    }
    if !subnet.is_v6() && !network.ipv4 {
        return Err(Error::invalid(format_args!(
            "invalid subnet {subnet}: the network has no IPv4 (--ipv4=true enables it)"
        )));
    }
    // Docker accepts this, and compose files and docker-py rely on it.
    if subnet.is_v6() && !network.ipv6 {
        tracing::warn!(network = network.name, %subnet, "the subnet is unused without --ipv6");
    }
    Ok(subnet)
}

/// Checks a request's range, gateway and auxiliary addresses, and adds them to its subnet.
fn complete_subnet(subnet: Subnet, request: &SubnetRequest) -> Result<NetworkSubnet> {
    let inside = |what: &str, text: &str| -> Result<IpAddr> {
        let address: IpAddr = text.parse().map_err(|_| {
            Error::invalid(format_args!("invalid {what} address {text}: not an IP address"))
        })?;
        if subnet.contains(address) {
            Ok(address)
        } else {
            Err(Error::invalid(format_args!(
                "invalid {what} address {address}: it is not in the subnet {subnet}"
            )))
        }
    };
    let range = match &request.range {
        Some(text) => {
            let range: Subnet = text.parse().map_err(Error::invalid)?;
            if !subnet.covers(&range) {
                return Err(Error::invalid(format_args!(
                    "invalid ip-range {range}: it is not in the subnet {subnet}"
                )));
            }
            Some(range)
        }
        None => None,
    };
    let mut auxiliary = BTreeMap::new();
    for (name, text) in &request.auxiliary {
        auxiliary.insert(name.clone(), inside("auxiliary", text)?);
    }
    let gateway = match &request.gateway {
        Some(text) => Some(inside("gateway", text)?),
        None => {
            let free = |address: &IpAddr| !auxiliary.values().any(|taken| taken == address);
            let first = first_address(range.unwrap_or(subnet));
            [first, first_address(subnet)].into_iter().find(free)
        }
    };
    Ok(NetworkSubnet { subnet, range, gateway, auxiliary })
}

impl Network {
    /// Returns the keys of the options that its driver stores without applying them.
    pub fn ignored_options(&self) -> Result<Vec<String>> {
        let mut keys = match self.driver {
            NetworkDriver::Bridge => BridgeOptions::parse(&self.options)?.unknown,
            NetworkDriver::Macvlan => MacvlanOptions::parse(&self.options)?.unknown,
            _ => Vec::new(),
        };
        keys.retain(|key| key != detached::OPTION);
        Ok(keys)
    }
}

/// Refuses an option that would restrict access, if the driver does not apply it.
fn check_guards(network: &Network) -> Result<()> {
    let ignored = network.ignored_options()?;
    match ignored.iter().find(|key| restricts_access(key, &network.options[*key])) {
        Some(key) => Err(Error::invalid(format_args!(
            "the {} driver does not support the option {key}, which would restrict access: remove it",
            network.driver.as_str()
        ))),
        None => Ok(()),
    }
}

/// Refuses a routed bridge network in which an auxiliary address has taken the gateway's place.
fn check_gateways(network: &Network) -> Result<()> {
    let needs_gateway = network.has_host_bridge() && !network.internal;
    match network.subnets.iter().find(|subnet| subnet.gateway.is_none()) {
        Some(subnet) if needs_gateway => Err(Error::invalid(format_args!(
            "invalid auxiliary address {}: the gateway needs it (--gateway sets another)",
            first_address(subnet.subnet)
        ))),
        _ => Ok(()),
    }
}

/// The first address that a host can have.
fn first_address(subnet: Subnet) -> IpAddr {
    // Point-to-point subnets reserve no network address (RFC 3021, RFC 6164).
    let skips_network_address =
        if subnet.is_v6() { subnet.prefix() < 127 } else { subnet.prefix() < 31 };
    let network = subnet.network().address();
    match network {
        IpAddr::V4(address) => {
            IpAddr::V4((address.to_bits() + u32::from(skips_network_address)).into())
        }
        IpAddr::V6(address) => {
            IpAddr::V6((address.to_bits() + u128::from(skips_network_address)).into())
        }
    }
}

fn free_bridge_name(host_network: &HostNetwork) -> Result<String> {
    for number in 0..100 {
        let name = format!("isopod{number}");
        if !host_network.has_interface(&name)? {
            return Ok(name);
        }
    }
    Ok(DEFAULT_BRIDGE.into())
}

/// Checks a new network's name. Like Docker, this accepts nearly every name, even with spaces.
fn check_name(name: &str) -> Result<()> {
    if name.contains(char::is_control) || name.starts_with("container:") {
        return Err(Error::invalid(format_args!(
            "invalid network name {name:?}: it must not contain control characters or start with \"container:\""
        )));
    }
    if matches!(name, "bridge" | "host" | "none" | "default") {
        return Err(Error::new(
            crate::ErrorKind::Forbidden,
            format_args!("operation is not permitted on predefined {name} network"),
        ));
    }
    Ok(())
}

impl NetworkService {
    /// Creates the default bridge before any container needs it, as dockerd does: the host's
    /// services bind to its address. A new bridge is called `docker0` if that name is free, since
    /// administrators' firewall rules use it.
    pub(crate) fn create_default_bridge(&self) -> Result<()> {
        let _guard = lock(&self.creation_lock);
        // The default network is missing only if the settings turn it off.
        let Ok(mut network) = self.find("bridge") else { return Ok(()) };
        let is_new = self.journal.get(&key(&network)).is_none();
        if is_new
            && self.options.bridge_name.is_none()
            && !self.host_network.has_interface(DOCKER_BRIDGE)?
        {
            network.options.insert(BRIDGE_NAME.to_owned(), DOCKER_BRIDGE.to_owned());
            let entry = Entry::new(network.clone(), false);
            self.lock().by_id.insert(network.id.clone(), entry);
        }

        self.journal.commit(self.record(&network.id, Batch::new()))?;
        self.mark_recorded(&network.id);
        Ok(self.host_network.ensure(&bridge_of(&network)?)?)
    }

    /// Makes a network and its bridge.
    pub async fn create_network(self: &Arc<Self>, request: CreateNetwork) -> Result<Network> {
        let service = Arc::clone(self);
        let span = tracing::info_span!("network", name = %request.name);
        let creation = blocking(move || service.make_network(request));
        let network = traced(span, "create the network", creation).await?;
        self.network_event(&network, "create", &[]);
        Ok(network)
    }

    fn make_network(&self, request: CreateNetwork) -> Result<Network> {
        // The lock keeps two creations from choosing the same subnet.
        let _guard = lock(&self.creation_lock);
        if Network::is_predefined_name(&request.name) {
            return Err(Error::new(
                crate::ErrorKind::Forbidden,
                format_args!("operation is not permitted on predefined {} network", request.name),
            ));
        }
        if self.lock().by_id.values().any(|e| e.network.name == request.name) {
            return Err(Error::conflict(format_args!(
                "network with name {} already exists",
                request.name
            )));
        }

        // The record comes first: the next start creates a bridge that is missing.
        let network = self.plan(request)?;
        tracing::debug!(network = %network.id, subnets = ?network.subnets, "creating the network");
        let bytes = serde_json::to_vec(&network).expect("plain data");
        self.journal.commit(Batch::new().put(key(&network), bytes))?;
        crate::failpoint::reach("network.recorded");

        if network.has_host_bridge()
            && let Err(error) = self.create_bridge(&network)
        {
            self.undo_creation(&network);
            return Err(error);
        }

        let entry = Entry::new(network.clone(), true);
        self.lock().by_id.insert(network.id.clone(), entry);
        Ok(network)
    }

    fn create_bridge(&self, network: &Network) -> Result<()> {
        Ok(self.host_network.ensure(&bridge_of(network)?)?)
    }

    /// Removes the incomplete bridge and the record of a network that could not be created.
    fn undo_creation(&self, network: &Network) {
        // With invalid options, no bridge has been created.
        if let Ok(bridge) = bridge_of(network)
            && let Err(error) = self.host_network.remove(&bridge)
        {
            tracing::debug!(error = %isopod_base::chain(&error), "failed to remove the incomplete bridge");
        }
        if let Err(error) = self.journal.commit(Batch::new().delete(key(network))) {
            tracing::warn!(network = %network.id, error = %isopod_base::chain(&error), "failed to delete the record; the network returns at the next start");
        }
    }

    /// Reports a network's event.
    pub(super) fn network_event(&self, network: &Network, action: &str, more: &[(&str, String)]) {
        let mut attributes = BTreeMap::from([
            ("name".to_owned(), network.name.clone()),
            ("type".to_owned(), network.driver.as_str().to_owned()),
        ]);
        attributes.extend(more.iter().map(|(key, value)| ((*key).to_owned(), value.clone())));
        self.events.emit(EventType::Network, action, &network.id, attributes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_recorded_subnet_stays_only_if_it_covers_the_range() {
        let subnet = |text: &str| text.parse::<Subnet>().ok();
        for (bip, range, expected) in [
            ("", "", "172.17.0.0/16"),
            ("", "172.17.5.0/24", "172.17.0.0/16"),
            ("", "10.9.0.0/24", "10.9.0.0/24"),
            ("10.9.0.1/16", "10.9.0.0/24", "10.9.0.0/16"),
        ] {
            let settled = settled_subnet(subnet(bip), subnet(range), subnet("172.17.0.0/16"));
            assert_eq!(settled, subnet(expected), "{bip}, {range}");
        }
    }

    #[test]
    fn a_range_beyond_the_subnet_is_not_used() {
        let subnet = |text: &str| text.parse::<Subnet>().expect("a subnet");
        for (range, is_used) in [
            ("10.9.1.0/24", true),
            ("10.9.1.128/25", true),
            ("10.9.0.0/16", false),
            ("10.8.0.0/24", false),
        ] {
            let usable = usable_range(subnet("10.9.1.0/24"), subnet(range));
            assert_eq!(usable.is_some(), is_used, "{range}");
        }
    }

    #[test]
    fn an_auxiliary_address_cannot_displace_the_gateway_of_a_bridge() {
        for (driver, address, gateway, is_valid) in [
            (NetworkDriver::Bridge, "10.9.0.1", None, false),
            (NetworkDriver::Bridge, "10.9.0.1", Some("10.9.0.254"), true),
            (NetworkDriver::Bridge, "10.9.0.2", None, true),
            (NetworkDriver::Macvlan, "10.9.0.1", None, true),
        ] {
            let request = SubnetRequest {
                gateway: gateway.map(str::to_owned),
                auxiliary: BTreeMap::from([("router".to_owned(), address.to_owned())]),
                ..SubnetRequest::default()
            };
            let subnet: Subnet = "10.9.0.0/24".parse().expect("a subnet");
            let subnets = vec![complete_subnet(subnet, &request).expect("addresses in the subnet")];
            let network = Network { driver, subnets, ..Network::default() };
            assert_eq!(check_gateways(&network).is_ok(), is_valid, "{request:?}");
        }
    }

    #[test]
    fn an_ignored_option_is_refused_only_if_it_restricts_access() {
        for (driver, key, is_valid) in [
            (NetworkDriver::Bridge, "mtu", true),
            (NetworkDriver::Bridge, "io.isopod.network.egress", true),
            (NetworkDriver::Bridge, "io.isopod.network.egres", false),
            (NetworkDriver::Bridge, "com.docker.network.bridge.firewalld_zone", false),
            (NetworkDriver::Macvlan, "io.isopod.network.egress", false),
        ] {
            let options = BTreeMap::from([(key.to_owned(), "none".to_owned())]);
            let network = Network { driver, options, ..Network::default() };
            assert_eq!(check_guards(&network).is_ok(), is_valid, "{key}");
        }
    }
}
