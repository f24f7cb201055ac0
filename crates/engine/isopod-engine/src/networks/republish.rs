//! Publishing and withdrawing ports of a container that exists, and may run.
//!
//! Rules change before the record does. An engine that is killed in between has acknowledged
//! nothing, and the next one makes the rules again from the record.

use super::NetworkService;
use super::publish::wanted;
use crate::container_store::Record;
use crate::error::{Error, Result};
use crate::{NetworkMode, PortBinding, UpdateContainer};
use isopod_network::{ContainerPort, Publication, PublishRequest};

/// The record with the bindings that an update leaves it with; `None` if that names no port.
pub(crate) fn rebound(record: &Record, update: &UpdateContainer) -> Result<Option<Record>> {
    if update.publish.is_empty() && update.withdraw.is_empty() {
        return Ok(None);
    }
    if !matches!(record.host.network_mode, NetworkMode::Named(_)) {
        return Err(Error::invalid(format_args!(
            "container {} has no ports to publish: its network mode is {}, expected a bridge network",
            record.name, record.host.network_mode
        )));
    }

    let mut record = record.clone();
    for (port, patterns) in &update.withdraw {
        for pattern in patterns {
            unbind(&mut record, port.parse()?, pattern)?;
        }
    }
    for (port, bindings) in &update.publish {
        let port = port.parse::<ContainerPort>()?.to_string();
        let bound = record.host.port_bindings.entry(port.clone()).or_default();
        bound.retain(|binding| !bindings.contains(binding));
        bound.extend_from_slice(bindings);
        record.config.exposed_ports.insert(port);
    }
    Ok(Some(record))
}

/// Takes away the bindings of a port that are like `pattern`.
fn unbind(record: &mut Record, port: ContainerPort, pattern: &PortBinding) -> Result<()> {
    let before = wanted(record)?;
    let is_port = |text: &String| text.parse().is_ok_and(|other: ContainerPort| other == port);
    let fits = |pattern: &str, text: &str| pattern.is_empty() || pattern == text;
    record.host.port_bindings.retain(|text, bindings| {
        bindings.retain(|one| {
            !(is_port(text)
                && fits(&pattern.host_ip, &one.host_ip)
                && fits(&pattern.host_port, &one.host_port))
        });
        !bindings.is_empty()
    });

    let is_meant = *pattern == PortBinding::default() || wanted(record)? != before;
    if is_meant && record.host.publish_all_ports && !record.host.port_bindings.keys().any(is_port) {
        // Or it would be published again, on any port.
        record.config.exposed_ports.retain(|text| !is_port(text));
    }
    if wanted(record)? == before {
        return Err(Error::invalid(format_args!(
            "container {} has no such binding of port {port}: name it as it was published, or by {port} alone",
            record.name
        )));
    }
    Ok(())
}

impl NetworkService {
    /// Changes what is published from the bindings of `before` to those of `after`, wholly or not
    /// at all, and returns it. Bindings that both have keep their ports of the host.
    pub(crate) fn republish(&self, before: &Record, after: &Record) -> Result<Vec<Publication>> {
        let mut missing = self.port_requests(after, &before.networks)?;
        let mut unclaimed = before.networks.published.clone();
        let (mut kept, mut gone) = (Vec::new(), Vec::new());
        for request in self.port_requests(before, &before.networks)? {
            let claimed = claim(&request, &mut unclaimed);
            match missing.iter().position(|other| *other == request) {
                Some(place) if !claimed.is_empty() => {
                    missing.remove(place);
                    kept.extend(claimed);
                }
                _ => gone.extend(claimed),
            }
        }
        gone.extend(unclaimed);

        // First, so that a port of the host can move to another one of the container.
        self.withdraw_ports(&gone)?;
        let host_network = &self.host_network;
        let taken = host_network.ports.take(&missing).map_err(Error::from);
        match taken.and_then(|taken| self.publish_ports(taken)) {
            Ok(added) => Ok([kept, added].concat()),
            Err(error) => {
                host_network.retake(&gone);
                host_network.publish(&gone)?;
                Err(error)
            }
        }
    }

    /// Publishes ports that were taken, or gives them back.
    pub(super) fn publish_ports(&self, taken: Vec<Publication>) -> Result<Vec<Publication>> {
        if let Err(error) = self.host_network.publish(&taken) {
            // The first error is the one to report.
            let _ = self.host_network.withdraw(&taken);
            self.host_network.ports.release(&taken);
            return Err(error.into());
        }
        Ok(taken)
    }

    /// Withdraws ports, and gives them back.
    pub(super) fn withdraw_ports(&self, published: &[Publication]) -> Result<()> {
        self.host_network.withdraw(published)?;
        self.host_network.ports.release(published);
        Ok(())
    }
}

/// Takes out of `published` what a request got: one port of the host, on each of its addresses.
fn claim(request: &PublishRequest, published: &mut Vec<Publication>) -> Vec<Publication> {
    let serves = |one: &Publication| {
        (one.container_port, one.protocol) == (request.port.port, request.port.protocol)
            && request.addresses.contains(&(one.host, one.container))
            && request.host_ports.as_ref().is_none_or(|ports| ports.contains(&one.host_port))
    };
    let port = published.iter().find(|one| serves(one)).map(|one| one.host_port);
    published.extract_if(.., |one| serves(one) && Some(one.host_port) == port).collect()
}
