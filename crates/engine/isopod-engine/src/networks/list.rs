//! Networks for their users: lists, details.

use super::NetworkService;
use crate::container_store::Record;
use crate::error::{Error, Result};
use crate::filters::{check_filters, has_label};
use crate::{Filters, Network, NetworkDetails, NetworkDriver, NetworkMember, NetworkMode};
use std::collections::HashMap;

const FILTERS: [&str; 7] = ["dangling", "driver", "id", "label", "name", "scope", "type"];

impl NetworkService {
    /// Lists the networks that pass the filters.
    pub fn list(&self, filters: &Filters) -> Result<Vec<NetworkDetails>> {
        check_filters(filters, &FILTERS)?;
        let mut list = Vec::new();
        for network in self.all() {
            if self.network_matches(&network, filters)? {
                list.push(NetworkDetails { network, members: Vec::new() });
            }
        }
        self.add_members(&mut list);
        Ok(list)
    }

    /// Returns a network with its running containers.
    pub fn inspect(&self, name: &str) -> Result<NetworkDetails> {
        let mut details = NetworkDetails { network: self.find(name)?, members: Vec::new() };
        self.add_members(std::slice::from_mut(&mut details));
        Ok(details)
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

    /// Adds each network's running containers, in one pass over all containers.
    fn add_members(&self, list: &mut [NetworkDetails]) {
        let position_of = |driver| list.iter().position(|it| it.network.driver == driver);
        let (host, none) = (position_of(NetworkDriver::Host), position_of(NetworkDriver::Null));
        let ids = list.iter().map(|details| details.network.id.clone());
        let positions: HashMap<String, usize> = ids.zip(0..).collect();

        let mut add = |record: &Record| {
            if !record.state.status.is_alive() || record.plugin.is_some() {
                return;
            }
            let by_mode = match record.host.network_mode {
                NetworkMode::Host => host,
                NetworkMode::None => none,
                _ => None,
            };
            let by_endpoint = record.networks.endpoints.values().filter_map(|endpoint| {
                let position = *positions.get(&endpoint.network_id)?;
                let active = endpoint.active.as_ref().filter(|_| Some(position) != by_mode)?;
                Some((position, Some(active.clone())))
            });

            for (position, endpoint) in by_endpoint.chain(by_mode.map(|position| (position, None)))
            {
                let member = NetworkMember {
                    container_id: record.id.clone(),
                    name: record.name.clone(),
                    endpoint,
                };
                list[position].members.push(member);
            }
        };
        self.containers.all().iter().for_each(|container| container.look(&mut add));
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
