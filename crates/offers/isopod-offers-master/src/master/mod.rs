//! The master's entry points. Each hands its input to the parts that it concerns.
//!
//! No part can reach the master, or a part that it has not been handed.

mod calls;
mod observe;

use std::collections::BTreeMap;

use isopod_kube_types::Key;
use serde_json::Value;

use crate::allocator::Allocator;
use crate::cluster::Holds;
use crate::context::Context;
use crate::ids::IdGenerator;
use crate::maintenance::{InverseOffers, Maintenance};
use crate::outbox::Subscriber;
use crate::records::RecordId;
use crate::reservations::Reservations;
use crate::state::State;
use crate::subscriptions::Subscriptions;
use crate::supervisor::Supervisor;
use crate::views::{self, Identity, View};
use crate::{AgentQuery, Batch, Creation, RecordError, Refusal, Settings, Viewer};

/// The interval at which the driver sends heartbeats to schedulers and operators.
pub const HEARTBEAT_SECONDS: u64 = 15;
const TICK_MS: i64 = 250;
const SWEEP_MS: i64 = 1000;

/// A Mesos master. Times are milliseconds since the Unix epoch.
#[derive(Debug, Default)]
pub struct Master {
    identity: Identity,
    prefers_host_network: bool,
    state: State,
    allocator: Allocator,
    holds: Holds,
    inverse_offers: InverseOffers,
    context: Context,
    next_tick: i64,
    next_sweep: i64,
}

impl Master {
    /// The paths of [`Self::endpoint`].
    pub const ENDPOINTS: [&str; 13] = views::ENDPOINTS;

    /// Returns an empty master. `seed` must be random, since IDs derive from it.
    ///
    /// Before the first call or poll, [`Self::restore`] each record, and then observe a list of
    /// each kind.
    pub fn new(settings: Settings, seed: [u8; 32], now: i64) -> Self {
        let mut ids = IdGenerator::new(seed);
        let identity = Identity { id: ids.uuid(), started_at: now, settings };
        Self { identity, context: Context { now, ids, ..Context::default() }, ..Self::default() }
    }

    /// Puts the tasks that name no network on that of their node, as Mesos does.
    pub fn prefer_host_network(&mut self) {
        self.prefers_host_network = true;
    }

    /// Takes a stored record.
    pub fn restore(&mut self, bytes: &[u8]) -> Result<(), RecordError> {
        let (id, row) = RecordId::read(bytes)?;
        self.state.restore(id, row, self.context.now).map_err(RecordError::Damaged)
    }

    /// Links the restored records. A batch may have been stored in part, and then none of its
    /// effects has happened.
    pub fn finish_restore(&mut self) {
        self.allocator.recover(&self.state.frameworks);
        self.supervisor().finish_restore();
    }

    /// Sets the clock, which must not go back.
    pub fn advance(&mut self, now: i64) {
        self.context.now = now;
    }

    /// Returns the time at which [`Self::poll`] has work even without input.
    pub fn next_deadline(&self) -> i64 {
        self.allocator.next_round().map_or(self.next_tick, |round| round.min(self.next_tick))
    }

    /// Acts on the input and the time, and returns all output since the last poll.
    pub fn poll(&mut self) -> Batch {
        let now = self.context.now;
        if now >= self.next_tick {
            self.next_tick = now + TICK_MS;
            self.allocator.expire_filters(now);
            self.subscriptions().expire();
        }
        if now >= self.next_sweep {
            self.next_sweep = now + SWEEP_MS;
            self.sweep();
        }

        self.settle();
        self.allocator.allocate(&self.identity.id, &self.state, &mut self.context);

        let mut batch = Batch { effects: self.context.outbox.take(), ..Batch::default() };
        self.state.save(&mut batch);
        batch
    }

    /// Takes the news that a stream's connection has ended.
    pub fn disconnected(&mut self, stream: &str) {
        if let Some(Subscriber::Scheduler(framework)) = self.context.outbox.forget(stream) {
            self.subscriptions().disconnect(&framework);
        }
    }

    /// Takes the result of [`crate::Request::CreatePod`].
    pub fn created(&mut self, pod: &Key, result: Creation) {
        self.supervisor().created(pod, result);
    }

    /// Takes the news that the claim of a [`crate::Request::DeleteClaim`] no longer exists.
    pub fn claim_deleted(&mut self, claim: &Key) {
        self.reservations().claim_deleted(claim);
    }

    /// Answers a GET of one of [`Self::ENDPOINTS`]. The caller may read the state.
    pub fn endpoint(
        &mut self,
        path: &str,
        parameters: &BTreeMap<String, String>,
    ) -> Result<Value, Refusal> {
        self.settle();
        self.view().endpoint(path, parameters)
    }

    /// Answers a question about an agent.
    pub fn agent_query(
        &mut self,
        name: &str,
        viewer: &Viewer,
        query: AgentQuery,
    ) -> Result<Value, Refusal> {
        self.settle();
        self.view().agent_query(name, viewer, query)
    }

    /// Works off the queues: first the workloads, since they change the room on their agents.
    fn settle(&mut self) {
        while let Some(name) = self.context.stale_workloads.pop_first() {
            self.supervisor().sync(&name);
        }
        self.holds.search(&mut self.state, &mut self.context);

        while let Some(name) = self.context.stale_agents.pop_first() {
            self.allocator.recount(&name, &self.state, &mut self.context);
            self.publish(&name);
            if self.state.agents.forget_if_empty(&name) {
                self.state.tasks.forget_agent(&name);
                self.inverse_offers.forget_agent(&name);
            }
        }
    }

    /// Checks every timeout, and repeats whatever has had no result.
    fn sweep(&mut self) {
        let Self { state, context, .. } = self;
        context.outbox.expire_requests(context.now);
        context.stale_workloads.extend(state.workloads.keys().cloned());
        state.tasks.resend_due(context);
        self.allocator.expire_offers(context);
        state.pods.collect(&state.workloads, &state.agents, context);
        self.holds.expire(state, context);
        state.namespaces.publish_weights(&state.policy.weights, context);

        for name in self.state.agents.names() {
            self.maintenance().check_reachability(&name);
            self.maintenance().maintain(&name);
            self.reservations().resend(&name);
            self.publish(&name);
        }
    }

    fn publish(&mut self, agent: &str) {
        self.state.agents.publish(agent, &self.identity.settings.relay_url, &mut self.context);
    }

    fn view(&self) -> View<'_> {
        View::new(
            &self.identity,
            &self.state,
            &self.allocator,
            &self.inverse_offers,
            self.context.now,
        )
    }

    fn supervisor(&mut self) -> Supervisor<'_> {
        Supervisor::new(&mut self.state, &mut self.context)
    }

    fn reservations(&mut self) -> Reservations<'_> {
        Reservations::new(&mut self.state, &mut self.context)
    }

    fn maintenance(&mut self) -> Maintenance<'_> {
        let Self { state, allocator, inverse_offers, context, .. } = self;
        Maintenance { state, allocator, inverse_offers, context }
    }

    fn subscriptions(&mut self) -> Subscriptions<'_> {
        let Self { identity, state, allocator, inverse_offers, context, .. } = self;
        Subscriptions { identity, state, allocator, inverse_offers, context }
    }
}
