//! Chooses the address at which the proxy reaches a container. It does no IO.

use std::net::{IpAddr, Ipv4Addr};

use isopod_docker_types::{ContainerSummary, NetworkInspect};

const COMPOSE_NETWORK: &str = "com.docker.compose.network";
/// The drivers whose containers the host itself cannot reach.
const BYPASSING_DRIVERS: [&str; 2] = ["macvlan", "ipvlan"];

/// Returns the container that owns another's network namespace, such as a VPN client, or else that
/// container itself.
pub(crate) fn namespace_owner<'a>(
    summary: &'a ContainerSummary,
    all: &'a [ContainerSummary],
) -> &'a ContainerSummary {
    let owner = |summary: &&'a ContainerSummary| {
        let reference = summary.host_config.network_mode.strip_prefix("container:")?;
        let is_named =
            |it: &&ContainerSummary| it.names.iter().any(|name| name.get(1..) == Some(reference));
        all.iter().find(is_named).or_else(|| all.iter().find(|it| it.id.starts_with(reference)))
    };
    std::iter::successors(Some(summary), owner).take(all.len().max(1)).last().unwrap_or(summary)
}

/// Returns an address at which this process reaches all of a container's ports. `wanted` is the
/// name of a network, or its key in a compose file; it is an error if the container is not on that.
pub(crate) fn choose(
    summary: &ContainerSummary,
    wanted: Option<&str>,
    networks: &[NetworkInspect],
) -> Result<Option<IpAddr>, String> {
    if summary.host_config.network_mode == "host" {
        return Ok(Some(Ipv4Addr::LOCALHOST.into()));
    }
    let details = |name: &str| networks.iter().find(|network| network.name == name);

    let mut joined = Vec::from_iter(&summary.network_settings.networks);
    if let Some(wanted) = wanted {
        let key_of = |name: &str| details(name)?.labels.get(COMPOSE_NETWORK).map(String::as_str);
        joined.retain(|(name, _)| *name == wanted || key_of(name) == Some(wanted));
        if joined.is_empty() {
            return Err(format!("it is not on the network {wanted}"));
        }
    }
    // An internal network has no gateway, and the host may have no address in it.
    joined.sort_by_key(|(name, endpoint)| {
        let is_bypassing = details(name).is_some_and(|it| BYPASSING_DRIVERS.contains(&&*it.driver));
        (is_bypassing, endpoint.gateway.is_empty())
    });
    let mut addresses =
        joined.into_iter().flat_map(|(_, it)| [&it.ip_address, &it.global_ipv6_address]);
    Ok(addresses.find_map(|address| address.parse().ok()))
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn the_address_is_that_of_the_namespace_on_a_network_that_the_host_reaches() {
        let endpoint = |address| json!({"IPAddress": address, "Gateway": "10.0.0.1"});
        let joined = json!({"a_lan": endpoint("10.1.0.2"), "p_back": endpoint("10.2.0.2")});
        let all: Vec<ContainerSummary> = from_value(json!([
            {"Id": "aa11", "Names": ["/vpn"], "NetworkSettings": {"Networks": joined}},
            {"Id": "bb22", "HostConfig": {"NetworkMode": "container:aa11"}},
            {"Id": "cc33", "HostConfig": {"NetworkMode": "container:vpn"}},
        ]))
        .unwrap();
        let networks: Vec<NetworkInspect> = from_value(json!([
            {"Name": "a_lan", "Driver": "macvlan", "Labels": {COMPOSE_NETWORK: "lan"}},
            {"Name": "p_back", "Driver": "bridge"},
        ]))
        .unwrap();

        for summary in &all {
            let find = |wanted| choose(namespace_owner(summary, &all), wanted, &networks);
            assert_eq!(find(None), Ok("10.2.0.2".parse().ok()));
            assert_eq!(find(Some("lan")), Ok("10.1.0.2".parse().ok()));
            assert_eq!(find(Some("a_lan")), Ok("10.1.0.2".parse().ok()));
            assert_eq!(find(Some("back")), Err("it is not on the network back".into()));
        }
    }
}
