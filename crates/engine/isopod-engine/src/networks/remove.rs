//! Removing networks.

use super::{NetworkService, bridge_of, key};
use crate::background::blocking;
use crate::error::{Error, ErrorKind, Result};
use crate::filters::{check_filters, labels_match};
use crate::trace::traced;
use crate::{Filters, Network};
use isopod_base::lock;
use isopod_base::times::Timestamp;
use isopod_journal::Batch;
use std::sync::Arc;

impl NetworkService {
    /// Removes a network that no running container is in.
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
        let active = self.network(&network.id)?.members.into_iter().filter_map(|member| {
            Some(format!("name:\"{}\" id:\"{}\"", member.name, &member.endpoint?.id[..12]))
        });
        let active: Vec<_> = active.collect();
        if !active.is_empty() {
            return Err(Error::new(
                ErrorKind::Forbidden,
                format_args!(
                    "error while removing network: network {} has active endpoints ({})",
                    network.name,
                    active.join(", ")
                ),
            ));
        }

        // From here on nobody can join it.
        let entry = self.lock().by_id.remove(&network.id);
        let outcome = self.delete_record_and_bridge(network);

        // As long as its record exists, so does the network.
        if let (Err(_), Some(entry)) = (&outcome, entry)
            && self.journal.get(&key(network)).is_some()
        {
            self.lock().by_id.insert(network.id.clone(), entry);
        }
        outcome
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
            let old =
                until.is_none_or(|until| network.created.unwrap_or_else(Timestamp::now) < until);
            if network.is_predefined()
                || !old
                || !labels_match(&network.labels, filters)
                || !self.network_users(&network).is_empty()
            {
                continue;
            }
            match self.remove_network(&network.id).await {
                Ok(()) => removed.push(network.name),
                Err(error) => {
                    tracing::debug!(network = %network.id, error = %error.full_message(), "the network was not pruned");
                }
            }
        }

        let attributes =
            std::collections::BTreeMap::from([("reclaimed".to_owned(), "0".to_owned())]);
        self.events.emit(crate::EventType::Network, "prune", "", attributes);
        Ok(removed)
    }
}
