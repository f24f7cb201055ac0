//! The variables by which a container of the default network learns of those that it is linked to
//! (docker's "legacy container links").

use super::NetworkService;
use crate::container_store::{Record, split_link};
use isopod_network::ContainerPort;
use std::net::IpAddr;

/// The links that show in files and variables. In networks of one's own they are names for the
/// name service instead.
pub(super) fn legacy(record: &Record) -> &[String] {
    if record.networks.endpoints.contains_key("bridge") { &record.host.links } else { &[] }
}

impl NetworkService {
    /// `KEY=value` for all linked containers that run.
    pub(crate) fn link_variables(&self, record: &Record) -> Vec<String> {
        let of_link = |link: &String| {
            let (name, alias) = split_link(link);
            let other = self.containers.find(name).ok()?.record();
            let active = other.networks.endpoints.get("bridge")?.active.as_ref()?;
            Some(variables(&record.name, alias, active.address(false)?.address(), &other))
        };
        legacy(record).iter().filter_map(of_link).flatten().collect()
    }
}

fn variables(name: &str, alias: &str, address: IpAddr, other: &Record) -> Vec<String> {
    let prefix = alias.to_uppercase().replace('-', "_");
    let mut ports: Vec<ContainerPort> =
        other.config.exposed_ports.iter().filter_map(|port| port.parse().ok()).collect();
    ports.sort_by_key(|port| (port.protocol, port.port));
    let mut all = vec![format!("{prefix}_NAME=/{name}/{alias}")];
    if let Some(ContainerPort { port, protocol }) = ports.first() {
        all.push(format!("{prefix}_PORT={protocol}://{address}:{port}"));
    }
    for ContainerPort { port, protocol } in ports {
        let key = format!("{prefix}_PORT_{port}_{protocol}").to_uppercase();
        all.push(format!("{key}={protocol}://{address}:{port}"));
        all.push(format!("{key}_ADDR={address}"));
        all.push(format!("{key}_PORT={port}"));
        all.push(format!("{key}_PROTO={protocol}"));
    }
    let is_passed_on = |entry: &&String| {
        entry.split_once('=').is_some_and(|(key, _)| !matches!(key, "HOME" | "PATH"))
    };
    all.extend(
        other.config.env.iter().filter(is_passed_on).map(|entry| format!("{prefix}_ENV_{entry}")),
    );
    all
}
