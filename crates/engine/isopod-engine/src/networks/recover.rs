//! Brings the host's network in line with the records, when an engine starts and after changes of
//! the firewall.

use super::{NetworkService, bridge_name, bridge_of};
use crate::Network;
use crate::background::blocking;
use crate::error::Result;
use isopod_network::{BridgeOptions, Watch};
use std::collections::BTreeMap;
use std::sync::Arc;

impl NetworkService {
    /// Compares bridges, interfaces and rules with the records of networks and running containers,
    /// repairs what differs and removes what is left over.
    pub(crate) async fn reconcile_networks(self: &Arc<Self>) -> Result<()> {
        let service = Arc::clone(self);
        blocking(move || service.reconcile_now()).await?;
        self.resume_names().await;
        Ok(())
    }

    /// Follows changes of the host's firewall: a reload often removes our rules too.
    pub(crate) fn watch_rules(self: &Arc<Self>) {
        if self.config.rootless {
            // A rootless engine's rules are in its own namespace, where no other program has any.
            return;
        }
        let service = Arc::downgrade(self);
        let watch = move || {
            let watch = Watch::open()?;
            // The first repair waits for no event: the firewall may have changed before the
            // subscription began.
            let mut is_first = true;
            while service.strong_count() > 0 {
                let may_have_changed = is_first || watch.wait()?;
                is_first = false;
                if !may_have_changed {
                    continue;
                }
                let Some(service) = service.upgrade() else { break };
                match service.host_network.repair() {
                    Ok(true) => tracing::warn!(
                        "restored the firewall rules, which another program had removed"
                    ),
                    Ok(false) => {}
                    Err(error) => {
                        tracing::error!(error = %isopod_base::chain(&error), "cannot restore the firewall rules")
                    }
                }
            }
            Ok::<(), isopod_network::Error>(())
        };

        let watching = std::thread::Builder::new().name("rules".into()).spawn(move || {
            if let Err(error) = watch() {
                tracing::warn!(error = %isopod_base::chain(&error), "stopped watching the firewall rules");
            }
        });
        if let Err(error) = watching {
            tracing::warn!(%error, "cannot watch the firewall rules");
        }
    }

    fn reconcile_now(&self) -> Result<()> {
        let mut ports = BTreeMap::new();
        let mut published = Vec::new();
        let mut in_use = std::collections::BTreeSet::new();
        for container in self.containers.all() {
            let record = container.record();
            if !record.state.status.is_alive() {
                continue;
            }
            self.retake(&record.networks);
            published.extend(record.networks.published.iter().copied());
            for endpoint in record.networks.endpoints.values() {
                let Some(active) = &endpoint.active else { continue };
                in_use.insert(endpoint.network_id.clone());
                if !active.host_interface.is_empty()
                    && let Some(bridge) = self.bridge_interface(&endpoint.network_id)
                {
                    ports.insert(active.host_interface.clone(), bridge);
                }
            }
        }

        let mut known = Vec::new();
        let mut wanted = Vec::new();
        for network in self.all() {
            if !network.has_host_bridge() {
                continue;
            }
            let bridge = bridge_of(&network)?;
            if self.is_wanted(&network, in_use.contains(&network.id), &bridge.zone.bridge) {
                wanted.push(bridge.clone());
            }
            known.push(bridge);
        }

        tracing::debug!(
            bridges = wanted.len(),
            ports = published.len(),
            "reconciling the host's network"
        );
        self.resume_services();
        Ok(self.host_network.reconcile(&wanted, &known, &ports, &published)?)
    }

    /// Returns whether a network's bridge should exist. The default network's bridge is created when
    /// its first container starts, and every other bridge together with its network.
    fn is_wanted(&self, network: &Network, in_use: bool, bridge: &str) -> bool {
        if in_use || !network.is_predefined() {
            return true;
        }

        // After a failed lookup, the next container's start still sets the bridge up.
        let recorded = self.lock().by_id.get(&network.id).is_some_and(|e| e.recorded);
        recorded && self.host_network.has_interface(bridge).unwrap_or(false)
    }

    /// Returns the name of a network's bridge, or `None` if the network is gone. Invalid options
    /// give `None` too; [`Self::reconcile_now`] reports those when it calls `bridge_of`.
    fn bridge_interface(&self, network_id: &str) -> Option<String> {
        let network = self.find(network_id).ok()?;
        let options = BridgeOptions::parse(&network.options).ok()?;
        Some(bridge_name(&network, &options))
    }
}
