//! Networks for their users: lists, details.

use super::NetworkService;
use crate::container_store::Record;
use crate::error::{Error, Result};
use crate::filters::{check_filters, has_label};
use crate::{Filters, Network, NetworkDetails, NetworkDriver, NetworkMember, NetworkMode};

const FILTERS: [&str; 7] = ["dangling", "driver", "id", "label", "name", "scope", "type"];

impl NetworkService {
    /// Lists the networks that pass the filters.
    pub(crate) fn networks(&self, filters: &Filters) -> Result<Vec<NetworkDetails>> {
        check_filters(filters, &FILTERS)?;
        let mut list = Vec::new();
        for network in self.all() {
            if self.network_matches(&network, filters)? {
                list.push(self.network_details(network));
            }
        }
        Ok(list)
    }

    /// Returns a network with its running containers.
    pub(crate) fn network(&self, name: &str) -> Result<NetworkDetails> {
        Ok(self.network_details(self.find(name)?))
    }

    /// Containers that name a network, running or not, by id.
    pub(super) fn network_users(&self, network: &Network) -> Vec<String> {
        // A start falls back on the name, if the network was created after the container.
        let uses = |record: &Record| {
            let mut endpoints = record.networks.endpoints.iter();
            endpoints
                .any(|(name, endpoint)| endpoint.network_id == network.id || *name == network.name)
        };
        let users = self.containers.all().into_iter().filter(|container| container.look(uses));
        users.map(|container| container.id.clone()).collect()
    }

    fn network_details(&self, network: Network) -> NetworkDetails {
        let mut members = Vec::new();
        for container in self.containers.all() {
            let record = container.record();
            if !record.state.status.is_alive() {
                continue;
            }
            let endpoint = match (&record.host.network_mode, network.driver) {
                (NetworkMode::Host, NetworkDriver::Host)
                | (NetworkMode::None, NetworkDriver::Null) => None,
                _ => {
                    let mut own = record.networks.endpoints.into_values();
                    let found = own.find(|endpoint| endpoint.network_id == network.id);
                    match found.and_then(|endpoint| endpoint.active) {
                        Some(active) => Some(active),
                        None => continue,
                    }
                }
            };
            members.push(NetworkMember { container_id: record.id, name: record.name, endpoint });
        }
        NetworkDetails { network, members }
    }

    fn network_matches(&self, network: &Network, filters: &Filters) -> Result<bool> {
        for (key, values) in filters {
            let mut any = values.is_empty();
            for value in values {
                any |= match key.as_str() {
                    "driver" => network.driver.as_str() == value,
                    "id" => network.id.starts_with(value),
                    "name" => network.name.contains(value),
                    "scope" => value == "local",
                    "type" => match value.as_str() {
                        "builtin" => network.is_predefined(),
                        "custom" => !network.is_predefined(),
                        _ => {
                            return Err(Error::invalid(format_args!(
                                "invalid filter: 'type'='{value}'"
                            )));
                        }
                    },
                    "dangling" => {
                        let dangling = match value.as_str() {
                            "true" | "1" => true,
                            "false" | "0" => false,
                            _ => {
                                return Err(Error::invalid(format_args!(
                                    "invalid filter 'dangling={value}'"
                                )));
                            }
                        };
                        let unused =
                            !network.is_predefined() && self.network_users(network).is_empty();
                        unused == dangling
                    }
                    _ => has_label(&network.labels, value),
                };
            }
            let all_labels =
                key != "label" || values.iter().all(|value| has_label(&network.labels, value));
            if !any || !all_labels {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
