//! Defaults that depend on the host.

use std::net::{IpAddr, Ipv4Addr, UdpSocket};

use isopod_cgroups::ServiceManager;

const DISCARD_PORT: u16 = 9;
/// The file that isopod-init creates before it stops the units for a reboot or a power-off.
const SHUTDOWN_FLAG: &str = "/run/isopod/shutting-down";

/// Returns whether isopod-init or systemd is stopping the whole machine.
pub(crate) async fn is_shutting_down() -> bool {
    if std::path::Path::new(SHUTDOWN_FLAG).exists() {
        return true;
    }
    // The connection fails on a machine without systemd.
    let is_stopping = || ServiceManager::connect(false)?.is_stopping();
    matches!(tokio::task::spawn_blocking(is_stopping).await, Ok(Ok(true)))
}

pub(crate) fn is_host_name(name: &str) -> bool {
    name.split('.').all(|label| {
        (1..64).contains(&label.len())
            && label.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-')
    })
}

pub(crate) fn hostname() -> String {
    rustix::system::uname().nodename().to_string_lossy().to_lowercase()
}

/// Returns the address to advertise for a listening address: itself, or if it is unspecified, that
/// of the interface with the default IPv4 route, or loopback.
pub(crate) fn advertise_address(bind: IpAddr) -> IpAddr {
    if !bind.is_unspecified() {
        return bind;
    }
    address_of_default_route().unwrap_or(Ipv4Addr::LOCALHOST.into())
}

/// Returns the address of the interface with the default IPv4 route.
pub(crate) fn address_of_default_route() -> Option<IpAddr> {
    let read = |name| std::fs::read_to_string(format!("/proc/net/{name}")).unwrap_or_default();
    let floating = isopod_kube_overlay::floating::held().unwrap_or_default();
    default_route_address(&read("route"), &read("fib_trie"), &floating).map(IpAddr::from)
}

/// Returns whether this machine may change what the outside world sees. A rehearsed recovery has
/// production's credentials, and must not.
pub(crate) fn is_production() -> bool {
    let is_rehearsal = isopod_network::is_rehearsal();
    let is_rehearsal = is_rehearsal.inspect_err(|error| tracing::warn!("{error}"));
    matches!(is_rehearsal, Ok(false))
}

/// Returns whether the machine has an address, and that is not loopback.
pub(crate) fn has_address(address: IpAddr) -> bool {
    // The kernel refuses a foreign source in `connect`, even where `ip_nonlocal_bind` lets `bind`
    // pass. Nothing is sent.
    let is_local = |socket: UdpSocket| socket.connect((address, DISCARD_PORT)).is_ok();
    !address.is_loopback() && UdpSocket::bind((address, 0)).is_ok_and(is_local)
}

fn default_route_address(routes: &str, trie: &str, floating: &[IpAddr]) -> Option<Ipv4Addr> {
    let number = |text: &str| u32::from_str_radix(text, 16).ok().map(u32::from_be);
    let routes: Vec<(&str, u32, u32)> = (routes.lines())
        .filter_map(|line| match line.split_whitespace().collect::<Vec<_>>()[..] {
            [interface, destination, _, _, _, _, _, mask, ..] => {
                Some((interface, number(destination)?, number(mask)?))
            }
            _ => None,
        })
        .collect();
    let (interface, ..) = routes.iter().find(|(_, _, mask)| *mask == 0)?;
    let locals =
        trie.lines().zip(trie.lines().skip(1)).filter(|(_, next)| next.contains("/32 host LOCAL"));
    let locals = locals.filter_map(|(line, _)| line.rsplit(' ').next()?.parse::<Ipv4Addr>().ok());
    let is_own =
        |address: &Ipv4Addr| !address.is_loopback() && !floating.contains(&(*address).into());
    let locals: Vec<_> = locals.filter(is_own).collect();
    let is_on_link = |address: &&Ipv4Addr| {
        routes.iter().any(|(own, network, mask)| {
            own == interface && *mask != 0 && address.to_bits() & mask == *network
        })
    };
    // Some clouds give an interface a /32 and no subnet route.
    locals.iter().find(is_on_link).or(locals.first()).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_route_selects_among_local_addresses() {
        let routes = "Iface Destination Gateway Flags RefCnt Use Metric Mask\n\
            docker0 000011AC 00000000 1 0 0 0 0000FFFF\neth0 00000000 010200C0 3 0 0 0 00000000\n\
            eth0 000200C0 00000000 1 0 0 0 00FFFFFF\n";
        let trie = ["127.0.0.1", "172.17.0.1", "192.0.2.5", "192.0.2.7"]
            .map(|ip| format!(" |-- {ip}\n   /32 host LOCAL\n"))
            .concat();
        let floating = [[192, 0, 2, 5].into()];
        assert_eq!(
            default_route_address(routes, &trie, &floating),
            Some(Ipv4Addr::new(192, 0, 2, 7))
        );
        assert_eq!(default_route_address("", &trie, &[]), None);
    }
}
