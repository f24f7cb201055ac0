//! The master's state as its APIs show it. Nothing here changes that state.
//!
//! Events and the master's responses are the types of `messages::state`. The older endpoints and an
//! agent's answers are only ever written, in one place each, so they are JSON literals.

mod agent;
mod endpoints;
mod metrics;
mod operator;
mod task;

use std::net::IpAddr;

pub use agent::{AgentQuery, Viewer};
pub(crate) use endpoints::ENDPOINTS;
use isopod_offers_wire::VERSION;
pub(crate) use task::{CompletedTask, task_message};

use crate::Settings;
use crate::allocator::Allocator;
use crate::maintenance::InverseOffers;
use crate::messages::state::{MasterAddress, MasterInfo};
use crate::state::State;

/// The facts about this master that do not change while it leads.
#[derive(Debug, Default)]
pub(crate) struct Identity {
    pub(crate) id: String,
    pub(crate) started_at: i64,
    pub(crate) settings: Settings,
}

impl Identity {
    pub(crate) fn master_info(&self) -> MasterInfo<'_> {
        let hostname = &self.settings.host;
        let port = self.settings.port;
        let ip = hostname.parse::<IpAddr>().ok();
        MasterInfo {
            id: &self.id,
            ip: if let Some(IpAddr::V4(ip)) = ip { u32::from_le_bytes(ip.octets()) } else { 0 },
            port,
            hostname,
            version: VERSION,
            address: MasterAddress { hostname, ip, port },
        }
    }
}

#[derive(Clone, Copy)]
pub(crate) struct View<'a> {
    identity: &'a Identity,
    state: &'a State,
    allocator: &'a Allocator,
    inverse_offers: &'a InverseOffers,
    now: i64,
}

impl<'a> View<'a> {
    pub(crate) fn new(
        identity: &'a Identity,
        state: &'a State,
        allocator: &'a Allocator,
        inverse_offers: &'a InverseOffers,
        now: i64,
    ) -> Self {
        Self { identity, state, allocator, inverse_offers, now }
    }

    /// Returns the names of the agents that have a node.
    fn agent_names(self) -> impl Iterator<Item = &'a str> {
        self.state.agents.existing().map(|(name, _)| name.as_str())
    }
}

fn seconds(time_ms: i64) -> f64 {
    time_ms as f64 / 1e3
}
