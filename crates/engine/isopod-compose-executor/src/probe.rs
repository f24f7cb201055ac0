//! Checks that a container can be reached from outside it.
//!
//! A health check runs inside the container, so it passes for a server that listens on 127.0.0.1
//! or on another port than its route names.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use isopod_client::Client;
use isopod_compose::Service;
use isopod_docker_types::ContainerInspect;

use crate::error::{Error, Result};
use crate::execute::Executor;
use crate::wait::Limits;

const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// The time in which a container must become reachable after its health check has passed.
const GRACE_WHEN_HEALTHY: Duration = Duration::from_secs(10);
/// The time in which a container without a health check must become reachable.
const GRACE_WITHOUT_CHECK: Duration = Duration::from_secs(60);

/// Waits until a container answers the proxy on all its routes, and listens where its
/// `predecessor` does. Returns the reason if it does not.
pub(crate) async fn await_reachable(
    executor: &Executor<'_>,
    service: &Service,
    id: &str,
    predecessor: &ContainerInspect,
    limits: Limits<'_>,
) -> Result<Option<String>> {
    let began = Instant::now();
    loop {
        let container = executor.client.containers().inspect(id).await?;
        // Process IDs mean something only on the engine's machine.
        let is_on_server = executor.supervision.is_on_server;
        let closed_port = if is_on_server { port_fault(predecessor, &container) } else { None };
        let fault = match closed_port {
            Some(fault) => Some(fault),
            None => route_fault(executor.client, &container).await?,
        };
        let Some(fault) = fault else { return Ok(None) };

        let has_check = container.state.health.as_ref().is_some_and(|it| it.status != "none");
        let default = match executor.patience(&service.name) {
            Some(patience) => patience.for_routes(has_check),
            None if has_check => GRACE_WHEN_HEALTHY,
            None => GRACE_WITHOUT_CHECK,
        };
        let grace = service.duration("deploy.update_config.monitor").unwrap_or_default();
        let is_late = began.elapsed() > grace.max(default) || limits.is_late();
        if is_late || !container.state.running {
            return Ok(Some(fault));
        }
        if limits.is_canceled() {
            return Err(Error::Canceled);
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Lets the proxy send a request for each of a container's routes, and returns the first failure.
pub async fn route_fault(client: &Client, container: &ContainerInspect) -> Result<Option<String>> {
    if !container.config.labels.keys().any(|label| label.starts_with("isopod.proxy.")) {
        return Ok(None);
    }

    let probes = match client.proxy().probe(&container.id).await {
        // An earlier isopod refuses the field, a limited socket the route, and dockerd lacks it.
        Err(error) if matches!(error.status(), Some(400 | 403 | 404)) => return Ok(None),
        probes => probes?,
    };
    let mut probes = probes.into_iter();
    Ok(probes.find_map(|probe| Some(format!("does not serve {}: {}", probe.url, probe.failure?))))
}

/// Finds a port that other services reach in the old container, and cannot in the new one.
fn port_fault(old: &ContainerInspect, new: &ContainerInspect) -> Option<String> {
    let read = |container: &ContainerInspect| {
        // A process that has ended has no tables. They then count as empty: the old container has no
        // port to compare, and the new one misses its declared ports, so the caller tries again.
        let pid = u32::try_from(container.state.pid).unwrap_or_default();
        Listeners::parse(&isopod_diagnosis::tcp_tables(pid).unwrap_or_default())
    };
    let is_declared = |port: u16| new.config.exposed_ports.contains_key(&format!("{port}/tcp"));
    read(new).fault(&read(old), is_declared)
}

/// The TCP ports on which a network namespace listens.
#[derive(Debug, Default)]
struct Listeners {
    open: BTreeSet<u16>,
    loopback: BTreeSet<u16>,
}

impl Listeners {
    /// Reads the lines of `/proc/net/tcp` and `tcp6`.
    fn parse(tables: &str) -> Self {
        let mut listeners = Self::default();
        for socket in isopod_diagnosis::Listeners::parse(tables).0 {
            let ports = if socket.ip().is_loopback() {
                &mut listeners.loopback
            } else {
                &mut listeners.open
            };
            ports.insert(socket.port());
        }
        listeners
    }

    /// Describes a port that is open in `old` and not here. A release may give up a port on purpose,
    /// so a port counts only if it is still declared, or has moved to the loopback address.
    fn fault(&self, old: &Self, is_declared: impl Fn(u16) -> bool) -> Option<String> {
        old.open.difference(&self.open).find_map(|port| {
            if self.loopback.contains(port) {
                Some(format!(
                    "listens on port {port} only at its loopback address, where no other \
                     container reaches it: listen on 0.0.0.0"
                ))
            } else {
                is_declared(*port).then(|| format!("does not listen on its port {port}"))
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_endian = "little")]
    fn a_port_that_closes_is_a_fault_only_if_it_is_declared_or_local() {
        let listening = |address: &str| Listeners::parse(&format!("0: {address} 0:0 0A 0"));
        let old = listening("00000000:1F40");
        for (new, is_declared, expected) in [
            ("00000000:1F40", true, None),
            ("00000000000000000000000000000000:1F40", true, None),
            ("0100007F:1F40", false, Some("loopback")),
            ("00000000000000000000000001000000:1F40", false, Some("loopback")),
            ("0000000000000000FFFF00000100007F:1F40", false, Some("loopback")),
            ("00000000:1F41", true, Some("does not listen on its port 8000")),
            ("00000000:1F41", false, None),
        ] {
            let fault = listening(new).fault(&old, |_| is_declared);
            assert_eq!(fault.is_some(), expected.is_some(), "{new}: {fault:?}");
            assert!(fault.unwrap_or_default().contains(expected.unwrap_or_default()), "{new}");
        }
    }
}
