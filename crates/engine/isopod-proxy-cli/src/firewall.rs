//! Finds out whether the host's firewall keeps visitors from the sites.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use isopod_client::api::proxy::ProxyFirewall;
use isopod_closed_ports::find_closed_ports;
use isopod_proxy::{Middleware, Port, Route};

use crate::plan::Plan;

/// The ports that the proxy has open to other machines.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct PublicPorts {
    all: Vec<u16>,
    /// The ports on which a site is served. If all sites use HTTPS, the HTTP port may be closed on
    /// purpose.
    needed: Vec<u16>,
}

impl PublicPorts {
    pub(crate) fn of(plan: &Plan, addresses: &BTreeMap<Port, SocketAddr>) -> Self {
        let mut ports = Self::default();
        for port in [Port::Http, Port::Https] {
            let Some(address) = addresses.get(&port).filter(|it| !it.ip().is_loopback()) else {
                continue;
            };
            let is_served =
                |route: &Route| plan.port_of(route) == port && has_remote_visitors(route);
            ports.all.push(address.port());
            if plan.routes.iter().any(is_served) {
                ports.needed.push(address.port());
            }
        }
        ports
    }

    /// Returns the closed ports, if a site needs one of them.
    pub(crate) async fn examine(self) -> Option<ProxyFirewall> {
        let Self { all, needed } = self;
        if needed.is_empty() {
            return None;
        }

        let closed = match tokio::task::spawn_blocking(move || find_closed_ports(&all)).await {
            Ok(closed) => closed?,
            Err(error) => {
                tracing::warn!("cannot examine the host's firewall: {error}");
                return None;
            }
        };
        let is_blocked = needed.iter().any(|port| closed.closed_ports.contains(port));
        is_blocked.then_some(closed)
    }
}

/// Returns whether a route's requests come from other machines. Requests from a tunnel or a proxy
/// on this machine do not pass the firewall.
fn has_remote_visitors(route: &Route) -> bool {
    let is_local = route.host == "localhost" || route.host.ends_with(".localhost");
    let loopback = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
    let mut fronts = route.trusted_proxies.iter().chain(&route.proxy_protocol);
    let has_local_front = fronts.any(|range| loopback.iter().any(|&it| range.contains(it)));

    !is_local && !has_local_front && route.middlewares != [Middleware::Refuse]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::{Container, Options, plan};

    #[test]
    fn a_port_is_needed_if_a_site_for_other_machines_is_on_it() {
        for (labels, bound, needed) in [
            ("domain=a.test", [0, 0, 0, 0], &[8443][..]),
            ("domain=a.test tls=off", [0, 0, 0, 0], &[80]),
            ("domain=a.test trusted_proxies=192.0.2.0/24", [192, 0, 2, 1], &[8443]),
            ("domain=a.test trusted_proxies=127.0.0.1", [0, 0, 0, 0], &[]),
            ("domain=a.localhost", [0, 0, 0, 0], &[]),
            ("domain=a.test", [127, 0, 0, 1], &[]),
        ] {
            let pairs = labels.split(' ').filter_map(|pair| pair.split_once('='));
            let own = pairs.map(|(key, value)| (format!("isopod.proxy.{key}"), value.to_owned()));
            let web =
                Container { service: "web".into(), labels: own.collect(), ..Container::default() };
            let plan =
                plan(&[web], Options { reads_traefik_labels: false, https_port: 8443 }, None);

            let addresses = [(Port::Http, (bound, 80).into()), (Port::Https, (bound, 8443).into())];
            assert_eq!(PublicPorts::of(&plan, &addresses.into()).needed, needed, "{labels}");
        }
    }
}
