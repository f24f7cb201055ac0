//! Removing networks.

use super::{Entry, NetworkService, bridge_of, key};
use crate::background::blocking;
use crate::error::{Error, ErrorKind, Result};
use crate::filters::{check_filters, labels_match};
use crate::trace::traced;
use crate::{Filters, Network};
use isopod_base::lock;
use isopod_base::times::Timestamp;
use isopod_journal::Batch;
use std::sync::Arc;

/// The characters of an endpoint's ID that a message shows.
const SHORT_ID: usize = 12;

impl NetworkService {
    /// Removes a network that no running or starting container is in.
    pub(crate) async fn remove_network(self: &Arc<Self>, name: &str) -> Result<()> {
        let network = self.find(name)?;
        if network.is_predefined() {
            return Err(Error::new(
                ErrorKind::Forbidden,
                format_args!("{} is a pre-defined network and cannot be removed", network.name),
            ));
        }

        let service = Arc::clone(self);
        let target = network.clone();
        let removal = blocking(move || service.delete_network(&target));
        traced(super::span(&network), "remove the network", removal).await?;
        self.network_event(&network, "destroy", &[]);
        Ok(())
    }

    fn delete_network(&self, network: &Network) -> Result<()> {
        let _guard = lock(&self.creation_lock);
        let entry = self.unlist_if_unused(network)?;
        let outcome = self.delete_record_and_bridge(network);

        // As long as its record exists, so does the network.
        if let (Err(_), Some(entry)) = (&outcome, entry)
            && self.journal.get(&key(network)).is_some()
        {
            self.lock().by_id.insert(network.id.clone(), entry);
        }
        outcome
    }

    /// Takes a network out of the index, after which no container can join it.
    fn unlist_if_unused(&self, network: &Network) -> Result<Option<Entry>> {
        let members = self.inspect(&network.id)?.members.into_iter();
        let running = members.filter_map(|member| Some((member.endpoint?.id, member.name)));

        // Endpoints are activated under this lock, so none appears between the check and the removal.
        let mut index = self.lock();
        let Some(entry) = index.by_id.get(&network.id) else { return Ok(None) };
        let mut endpoints = entry.endpoints.clone();
        endpoints.extend(running);
        if endpoints.is_empty() {
            return Ok(index.by_id.remove(&network.id));
        }

        let described = endpoints
            .iter()
            .map(|(id, name)| format!("name:\"{name}\" id:\"{}\"", &id[..SHORT_ID]));
        Err(Error::new(
            ErrorKind::Forbidden,
            format_args!(
                "error while removing network: network {} has active endpoints ({})",
                network.name,
                Vec::from_iter(described).join(", ")
            ),
        ))
    }

    fn delete_record_and_bridge(&self, network: &Network) -> Result<()> {
        let batch = Batch::new().delete(key(network)).delete(super::services::key(network));
        self.journal.commit(batch)?;
        crate::failpoint::reach("network.unrecorded");

        lock(&self.detached_bridges).remove(&network.id);
        if network.has_host_bridge() {
            self.host_network.remove(&bridge_of(network)?)?;
        }
        Ok(())
    }

    /// Removes networks that no container names, by the filters `label label! until`; returns
    /// their names.
    pub(crate) async fn prune_networks(self: &Arc<Self>, filters: &Filters) -> Result<Vec<String>> {
        check_filters(filters, &["label", "label!", "until"])?;
        let until = crate::times::until(filters)?;
        let mut removed = Vec::new();
        for network in self.all() {
            let is_old =
                until.is_none_or(|until| network.created.unwrap_or_else(Timestamp::now) < until);
            let is_prunable = !network.is_predefined()
                && is_old
                && labels_match(&network.labels, filters)
                && self.network_users(&network).is_empty();
            if !is_prunable {
                continue;
            }
            match self.remove_network(&network.id).await {
                Ok(()) => removed.push(network.name),
                Err(error) => {
                    tracing::warn!(network = %network.id, error = %error.full_message(), "the network was not pruned");
                }
            }
        }

        let attributes =
            std::collections::BTreeMap::from([("reclaimed".to_owned(), "0".to_owned())]);
        self.events.emit(crate::EventType::Network, "prune", "", attributes);
        Ok(removed)
    }
}
