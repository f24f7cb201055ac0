//! Judges whether routes work: by the error rate of recent requests, by connecting to their
//! backends, and for a release by a probe.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use isopod_client::api::proxy::ProxyHealth;
use isopod_proxy::{Fault, Middleware, PROBE_TIMEOUT, Port, Probe, Protocol, Route, RouteHealth};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use crate::directory::Domains;
use crate::plan;
use crate::ports::Ports;

const CONNECT_TIMEOUT: Duration = Duration::from_millis(2500);

/// A route to judge.
pub(crate) struct Subject {
    pub(crate) route: Route,
    pub(crate) recent: RouteHealth,
    pub(crate) maintenance: Option<Maintenance>,
}

/// The `isopod proxy maintenance on` that covers a route.
pub(crate) struct Maintenance {
    target: String,
    since: Option<String>,
}

impl Maintenance {
    pub(crate) fn of(route: &Route, domains: &Domains) -> Option<Self> {
        let target = domains.maintenance.keys().find(|name| plan::is_named(route, name))?;
        Some(Self { target: target.clone(), since: domains.maintenance_since.get(target).cloned() })
    }
}

/// Returns the health of each route.
pub(crate) async fn judge_all(subjects: Vec<Subject>) -> Vec<ProxyHealth> {
    // A site without visitors has no errors, and may still be down.
    let mut attempts = JoinSet::new();
    for address in BTreeSet::from_iter(subjects.iter().flat_map(|it| it.route.endpoints.clone())) {
        attempts.spawn(async move { Some((address, connection_failure(address).await?)) });
    }
    let unreachable = BTreeMap::from_iter(attempts.join_all().await.into_iter().flatten());

    let judge = |Subject { route, recent, maintenance }| {
        let mut health = judge(&route, &recent, &unreachable);
        if let Some(Maintenance { target, since }) = maintenance {
            health.maintenance_target = Some(target);
            health.maintenance_since = since;
        }
        health
    };
    subjects.into_iter().map(judge).collect()
}

/// Returns the reason why a backend accepts no connection, or `None` if it accepts one.
async fn connection_failure(address: SocketAddr) -> Option<String> {
    match tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await {
        Ok(Ok(_)) => None,
        Ok(Err(error)) => Some(isopod_http::io_words(&error)),
        Err(_) => Some("no answer".to_owned()),
    }
}

fn judge(
    route: &Route,
    recent: &RouteHealth,
    unreachable: &BTreeMap<SocketAddr, String>,
) -> ProxyHealth {
    let RouteHealth { requests, errors, .. } = *recent;
    let redirect = redirect_of(route).map(|location| location.replace("$request_uri", ""));
    let is_in_maintenance =
        route.middlewares.iter().any(|it| matches!(it, Middleware::Maintenance(_)));

    let fault = if route.middlewares == [Middleware::Refuse] {
        Some("its route is refused".to_owned())
    } else if redirect.is_some() || is_in_maintenance {
        // The proxy answers these requests itself.
        None
    } else {
        backend_fault(route, recent, unreachable)
    };

    // Clients take `None` for a proxy that is too old, so "no probe" is reported as an empty path.
    let probe_target = Some(route.probe_targets().and_then(|it| it.public).unwrap_or_default());
    ProxyHealth {
        requests,
        errors,
        fault,
        failing_path: recent.failing_path.as_ref().map(ToString::to_string),
        redirect,
        is_in_maintenance,
        probe_target,
        ..ProxyHealth::default()
    }
}

/// Returns the reason why a route's backends count as down.
fn backend_fault(
    route: &Route,
    recent: &RouteHealth,
    unreachable: &BTreeMap<SocketAddr, String>,
) -> Option<String> {
    let RouteHealth { requests, errors, last_fault, .. } = recent;
    let Some(first) = route.endpoints.first() else {
        // A restart that has cost no request is no outage.
        let is_harmless = route.is_restarting && last_fault.is_none();
        return if is_harmless { None } else { Some(Fault::NoBackend.to_string()) };
    };
    if route.endpoints.iter().all(|it| unreachable.contains_key(it)) {
        return Some(format!("cannot connect to {first}: {}", unreachable[first]));
    }

    let fault = recent.outage()?;
    Some(format!(
        "{errors} of {requests} requests failed in five minutes, the last because: {fault}"
    ))
}

/// Returns the URL to which a route sends all requests.
pub(crate) fn redirect_of(route: &Route) -> Option<&str> {
    route.middlewares.iter().find_map(|step| match step {
        Middleware::Redirect { location, .. } => Some(location.as_str()),
        _ => None,
    })
}

/// Returns the request that goes straight to a route's endpoint.
pub(crate) fn direct_probe(
    route: &Route,
    address: SocketAddr,
    path: String,
    is_tls: bool,
) -> Probe {
    let host = match route.host.as_str() {
        "" => "localhost".to_owned(),
        host => host.replace('*', "probe"),
    };
    Probe { address, protocol: route.protocol, host, path, is_tls, is_through_proxy: false }
}

/// Returns the request that goes through the proxy's own port, if that is open.
pub(crate) fn routed_probe(direct: &Probe, path: String, ports: &Ports) -> Option<Probe> {
    let (wanted, protocol) = match direct.is_tls {
        true => (Port::Https, Protocol::Https),
        false => (Port::Http, Protocol::Http),
    };
    let (_, mut address, _) = ports.sockets().find(|(port, ..)| *port == wanted)?;
    if address.ip().is_unspecified() {
        address.set_ip(IpAddr::V4(Ipv4Addr::LOCALHOST));
    }
    Some(Probe { address, protocol, path, is_through_proxy: true, ..direct.clone() })
}

/// Returns the reason why a probe's outcome is a failure.
pub(crate) fn probe_failure(probe: &Probe, outcome: Result<u16, Fault>) -> Option<String> {
    let subject = match probe.is_through_proxy {
        true => "the proxy".to_owned(),
        false => probe.address.to_string(),
    };
    match outcome {
        Ok(status) if !isopod_diagnosis::is_site_failure(status) => None,
        Ok(status) => Some(format!("{subject} answered {status}")),
        Err(Fault::Refused) if !probe.is_through_proxy => Some(format!(
            "cannot connect to {subject}: connection refused; the program must listen on that port, \
             and on 0.0.0.0 rather than 127.0.0.1"
        )),
        Err(Fault::Timeout) => Some(format!(
            "{subject} did not answer {} within {} seconds; name a quicker page with health_path",
            probe.path,
            PROBE_TIMEOUT.as_secs()
        )),
        Err(fault) => Some(format!("{subject}: {fault}")),
    }
}

#[cfg(test)]
mod tests {
    use isopod_proxy::PathMatch;

    use super::*;

    #[test]
    fn a_route_is_down_if_nothing_listens_or_many_requests_fail() {
        let unreachable = BTreeMap::from([(([10, 0, 0, 1], 80).into(), "refused".to_owned())]);
        for (hosts, errors, last_fault, expected) in [
            (&[][..], 0, None, "no backend is ready"),
            (&[1], 0, None, "cannot connect to 10.0.0.1:80: refused"),
            (&[1, 2], 0, None, ""),
            (&[2], 4, Some(Fault::Timeout), ""),
            (&[2], 9, None, ""),
            (&[2], 9, Some(Fault::Timeout), "9 of 20 requests failed"),
        ] {
            let mut route = Route::new("web", "a.test", PathMatch::Fallback);
            route.endpoints.extend(hosts.iter().map(|&it| SocketAddr::from(([10, 0, 0, it], 80))));
            let mut recent = RouteHealth::default();
            (recent.requests, recent.errors, recent.last_fault) = (20, errors, last_fault);

            let fault = judge(&route, &recent, &unreachable).fault.unwrap_or_default();
            assert!(
                fault.starts_with(expected) && fault.is_empty() == expected.is_empty(),
                "{fault}"
            );
            route.middlewares.push(Middleware::maintenance(""));
            assert_eq!(judge(&route, &recent, &unreachable).fault, None);
        }
    }
}
