//! Networks whose bridge is in a namespace of its own, as those of `isopod backup verify`.
//!
//! Only the engine's process holds that namespace. When the engine restarts, containers lose their
//! interfaces in such a network until they are started again.

use std::collections::hash_map::Entry;

use isopod_base::lock;
use isopod_network::{Attachment, DetachedBridge, Namespace};

use super::{NetworkService, bridge_of};
use crate::error::Result;
use crate::{Network, NetworkDriver};

/// The driver name that requests a detached network. Requests use a driver and not an option,
/// because an older engine refuses an unknown driver but would ignore an unknown option.
pub(super) const DRIVER: &str = "detached";
/// The option that marks a detached network in its record, where the driver is `bridge`.
pub(super) const OPTION: &str = "isopod.io/detached";

impl Network {
    pub(super) fn is_detached(&self) -> bool {
        self.driver == NetworkDriver::Bridge
            && self.options.get(OPTION).is_some_and(|it| it == "true")
    }

    pub(super) fn has_host_bridge(&self) -> bool {
        self.driver == NetworkDriver::Bridge && !self.is_detached()
    }
}

impl NetworkService {
    /// Gives a container an interface. The bridge is created for the network's first container.
    pub(super) fn attach_detached(
        &self,
        network: &Network,
        container: &Namespace,
        attachment: &Attachment,
    ) -> Result<()> {
        let mut bridges = lock(&self.detached_bridges);
        let bridge = match bridges.entry(network.id.clone()) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(DetachedBridge::create(&bridge_of(network)?)?),
        };
        Ok(bridge.attach(container, attachment)?)
    }
}
