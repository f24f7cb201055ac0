//! Which ports of a container are published where.

use super::NetworkService;
use crate::container_store::Record;
use crate::error::{Error, Result};
use crate::{ActiveEndpoint, ContainerNetworks};
use isopod_network::ports::host_ports;
use isopod_network::{BridgeOptions, ContainerPort, Protocol, Publication, PublishRequest};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::RangeInclusive;

/// The requested binding of a port: a host address, and the ports to choose from.
type HostBinding = (Option<IpAddr>, Option<RangeInclusive<u16>>);

/// Parses and checks a container's port bindings, without taking any port.
pub(crate) fn wanted(record: &Record) -> Result<BTreeMap<ContainerPort, Vec<HostBinding>>> {
    let mut ports: BTreeMap<ContainerPort, Vec<HostBinding>> = BTreeMap::new();
    for (text, bindings) in &record.host.port_bindings {
        let port: ContainerPort = text.parse()?;
        let wanted = ports.entry(port).or_default();
        for binding in bindings {
            let address = match binding.host_ip.as_str() {
                "" => None,
                text => Some(text.parse().map_err(|_| {
                    Error::invalid(format_args!("invalid IP address \"{text}\" for port {port}"))
                })?),
            };
            // A repeated binding counts once, unless it leaves the port to the engine.
            let range = host_ports(&binding.host_port)?;
            let is_ephemeral = range.is_none();
            let pair = (address, range);
            if is_ephemeral || !wanted.contains(&pair) {
                wanted.push(pair);
            }
        }
    }

    if record.host.publish_all_ports {
        for text in &record.config.exposed_ports {
            let wanted = ports.entry(text.parse()?).or_default();
            if wanted.is_empty() {
                wanted.push((None, None));
            }
        }
    }
    ports.retain(|_, wanted| !wanted.is_empty());
    Ok(ports)
}

impl NetworkService {
    /// Takes the ports that a container publishes, on the endpoint with its default gateway.
    pub(super) fn take_ports(
        &self,
        record: &Record,
        networks: &ContainerNetworks,
    ) -> Result<Vec<Publication>> {
        let Some((_, active)) = gateway(networks) else { return Ok(Vec::new()) };
        self.host_network.ports.take(&self.port_requests(record, networks)?).map_err(|error| {
            Error::internal(format_args!(
                "failed to set up container networking: driver failed programming external connectivity on endpoint {} ({}): {}",
                record.name, active.id, isopod_base::chain(&error)
            ))
        })
    }

    /// Resolves a container's port bindings against its addresses.
    pub(super) fn port_requests(
        &self,
        record: &Record,
        networks: &ContainerNetworks,
    ) -> Result<Vec<PublishRequest>> {
        let wanted = wanted(record)?;
        let Some((network_id, active)) = gateway(networks) else { return Ok(Vec::new()) };
        let network = self.find(network_id)?;
        if wanted.is_empty() || !network.has_host_bridge() {
            return Ok(Vec::new());
        }

        let default_host = BridgeOptions::parse(&network.options)?
            .host_binding
            .or(self.options.host_binding)
            .filter(|address| !address.is_unspecified());
        let mut requests = Vec::new();
        for (port, bindings) in wanted {
            for (address, host_ports) in bindings {
                let host = address.or(default_host);
                let can_proxy = port.protocol != Protocol::Sctp
                    && (host.is_some() || self.options.proxies_ipv6());
                let addresses = addresses(active, host, can_proxy);
                if addresses.is_empty() {
                    return Err(Error::invalid(format_args!(
                        "cannot publish port {port} on {}: the container has no address of that family in network {}",
                        host.map_or("all addresses".into(), |a| a.to_string()),
                        network.name
                    )));
                }
                requests.push(PublishRequest { addresses, host_ports, port });
            }
        }

        // Those with the widest choice come last, so that they take no port that another needs.
        requests.sort_by_key(|request| {
            request.host_ports.as_ref().map_or(usize::MAX, ExactSizeIterator::len)
        });
        Ok(requests)
    }
}

/// The endpoint with the default gateway, and the id of its network.
fn gateway(networks: &ContainerNetworks) -> Option<(&str, &ActiveEndpoint)> {
    networks.endpoints.values().find_map(|endpoint| {
        let active = endpoint.active.as_ref().filter(|active| active.is_default)?;
        Some((endpoint.network_id.as_str(), active))
    })
}

/// Pairs addresses of the host with the container's. With `can_proxy`, an IPv6 address of the host
/// can lead to the container's IPv4 address.
fn addresses(
    endpoint: &ActiveEndpoint,
    host: Option<IpAddr>,
    can_proxy: bool,
) -> Vec<(IpAddr, IpAddr)> {
    let pair = |host: IpAddr| {
        let same_family = endpoint.address(host.is_ipv6());
        let proxied = if can_proxy && host.is_ipv6() { endpoint.address(false) } else { None };
        // `::1` is proxied in any case, and more servers listen on IPv4 than on IPv6.
        let container =
            if host.is_loopback() { proxied.or(same_family) } else { same_family.or(proxied) };
        container.map(|container| (host, container.address()))
    };
    match host {
        Some(host) => pair(host).into_iter().collect(),
        None => {
            let all = [IpAddr::from([0; 4]), IpAddr::from([0; 16])];
            all.into_iter().filter_map(pair).collect()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::PortBinding;

    #[test]
    fn bindings_are_read() {
        let binding =
            |ip: &str, port: &str| PortBinding { host_ip: ip.into(), host_port: port.into() };
        let check = |port: &str, bindings: Vec<PortBinding>| {
            let mut record = Record::default();
            record.host.port_bindings.insert(port.into(), bindings);
            wanted(&record).map(|wanted| wanted.values().map(Vec::len).sum::<usize>())
        };
        assert_eq!(
            check("80/tcp", vec![binding("", "8080"), binding("", "8081")]).expect("two"),
            2
        );
        assert_eq!(check("80", vec![binding("", "8080"), binding("", "8080")]).expect("twice"), 1);
        assert_eq!(check("80", vec![]).expect("none"), 0);
        for (port, ip, host) in
            [("x", "", "1"), ("80", "1.2", "1"), ("80", "", "x"), ("80", "", "9-8")]
        {
            assert!(check(port, vec![binding(ip, host)]).is_err(), "{port} {ip} {host}");
        }
    }
}
