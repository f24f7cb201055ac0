//! The simulation: time, messages, faults, and what must hold in the end.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use isopod_mvcc::{Command, Request};
use isopod_store::{Member, Membership, Store, StoreError};
use isopod_testkit::register::{self, Operation};
use raft::eraftpb::MessageType;

use super::client::{self, Call, KEYS, Work, poll};
use super::damage::flip_a_value;
use super::node::{Node, Outbox, Sent, url};
use crate::random::Random;

/// Time passes in steps of this.
const STEP: Duration = Duration::from_millis(5);
const CLIENTS: usize = 4;
/// Most members that a cluster comes to have.
const MOST: usize = 6;
/// The node that is the witness, where there is one.
pub(crate) const WITNESS: usize = 2;

/// A simulation's parameters.
#[derive(Debug, Clone)]
pub(crate) struct Plan {
    pub(crate) founders: usize,
    /// The budget for compacted history that stays readable.
    pub(crate) history_bytes: u64,
    /// Whether members join and leave.
    pub(crate) changes: bool,
    /// One message in so many is lost, and as many come twice.
    pub(crate) loss: u64,
    /// Whether values change by themselves, which members find out by comparing.
    pub(crate) flips: bool,
    /// Whether members compare their data, and do so before they serve.
    pub(crate) compares: bool,
    /// Most bytes of entries that the witness keeps for others; none if there is no witness.
    pub(crate) witness: Option<u64>,
    /// Whether some keys need not wait for the disk.
    pub(crate) relaxed: bool,
    /// Whether those may be lost with the power of a member that is alone.
    pub(crate) may_lose: bool,
    pub(crate) duration: Duration,
    /// Broken on purpose: the witness votes for whoever asks, whatever that one lacks.
    pub(crate) votes_blindly: bool,
    /// Broken on purpose: syncs make nothing durable.
    pub(crate) syncs_lie: bool,
    /// Broken on purpose: reads do not ask whether the state is the newest.
    pub(crate) stale_reads: bool,
    /// Broken on purpose: watches lack one event in fifty.
    pub(crate) loses_events: bool,
}

impl Plan {
    pub(crate) fn of(seed: u64) -> Self {
        Self {
            founders: if seed.is_multiple_of(3) { 5 } else { 3 },
            history_bytes: [0, 6 << 10, 1 << 20][seed as usize % 5 % 3],
            changes: seed.is_multiple_of(2),
            loss: [1000, 50, 10][seed as usize / 2 % 3],
            flips: seed % 4 == 1 || seed % 8 == 2,
            compares: seed % 4 == 1 || seed % 8 == 2,
            witness: None,
            relaxed: seed % 5 == 4,
            may_lose: false,
            duration: Duration::from_secs(30),
            votes_blindly: false,
            syncs_lie: false,
            stale_reads: false,
            loses_events: false,
        }
    }

    /// Two members with data and a witness. Of two nobody can tell who is right, so no values change.
    pub(crate) fn with_witness(seed: u64) -> Self {
        let witness = Some(if seed % 5 == 4 { 16 << 10 } else { 256 << 20 });
        Self { founders: 3, flips: false, witness, ..Self::of(seed) }
    }

    fn node(&self, number: usize, outbox: &Outbox, random: &mut Random) -> Node {
        let mut node = Node::new(number, self.founders, outbox, 90 + random.below(21));
        node.compare(self.compares);
        if let Some(bytes) = self.witness.filter(|_| number == WITNESS) {
            node.config.witness = true;
            node.config.witness_log_bytes = bytes;
        }
        node.relax(self.relaxed);
        if self.syncs_lie {
            node.disk.lie_about_syncs();
        }
        node
    }

    /// A cluster that begins with one member, and now and then has only one again.
    pub(crate) fn alone(seed: u64) -> Self {
        Self {
            founders: 1,
            changes: true,
            flips: false,
            compares: false,
            relaxed: true,
            may_lose: true,
            ..Self::of(seed)
        }
    }
}

pub(crate) struct World {
    plan: Plan,
    random: Random,
    now: Duration,
    /// Counts calls and returns.
    moment: u64,
    nodes: Vec<Node>,
    outbox: Outbox,
    /// Messages by when they arrive.
    flights: BTreeMap<(Duration, u64), (usize, u64, Sent)>,
    flight: u64,
    /// Nodes that do not hear those of the other value.
    sides: Vec<bool>,
    clients: Vec<Option<Call>>,
    operations: Vec<Vec<Operation>>,
    /// The times at which a sole member lost power.
    losses: Vec<u64>,
    next_value: u64,
    admin: Option<Work<Option<Member>>>,
    /// The last node of which a value changed by itself.
    flipped: Option<usize>,
    /// Whether the members gave up to find out which of them that is.
    is_divided: bool,
    /// Whether faults happen.
    is_rough: bool,
}

impl World {
    pub(crate) fn new(seed: u64, plan: Plan) -> Self {
        let mut random = Random::new(seed);
        let outbox = Outbox::default();
        let nodes: Vec<Node> =
            (0..MOST).map(|number| plan.node(number, &outbox, &mut random)).collect();
        Self {
            sides: vec![false; nodes.len()],
            plan,
            random,
            now: Duration::ZERO,
            moment: 0,
            nodes,
            outbox,
            flights: BTreeMap::new(),
            flight: 0,
            clients: (0..CLIENTS).map(|_| None).collect(),
            operations: vec![Vec::new(); KEYS],
            losses: Vec::new(),
            next_value: 0,
            admin: None,
            flipped: None,
            is_divided: false,
            is_rough: true,
        }
    }

    /// Runs to the end; a number that sums up what happened.
    pub(crate) fn run(mut self) -> Result<u64, String> {
        for number in 0..self.plan.founders {
            self.start(number)?;
        }
        while self.now < self.plan.duration && !self.is_divided {
            self.cause_trouble()?;
            self.administer();
            self.admit()?;
            self.call();
            self.step()?;
        }
        self.settle()?;
        for (key, operations) in self.operations.iter().enumerate() {
            let may_lose = self.plan.may_lose && client::is_relaxed(key);
            let losses = if may_lose { &self.losses[..] } else { &[] };
            register::check(operations, losses)
                .map_err(|error| format!("key {key}, losses {losses:?}: {error}"))?;
        }
        let numbers = self.operations.iter().flatten().flat_map(|it| [it.value, it.returned]);
        Ok(numbers.fold(self.moment, |sum, number| sum.wrapping_mul(31).wrapping_add(number)))
    }

    fn moment(&mut self) -> u64 {
        self.moment += 1;
        self.moment
    }

    /// Changes a value on the node's disk, unless that has happened elsewhere and was not found yet:
    /// most members must be right.
    fn flip(&mut self, number: usize) {
        let is_sound =
            |number: usize| self.store(number).is_some_and(|it| it.check_trust().is_ok());
        let may = self.plan.flips && self.is_rough && self.flipped.is_none_or(is_sound);
        if may && self.random.one_in(2) && flip_a_value(&self.nodes[number].disk) {
            self.flipped = Some(number);
        }
    }

    fn start(&mut self, number: usize) -> Result<(), String> {
        self.flip(number);
        let run = self.random.next();
        let now = self.now;
        let node = &mut self.nodes[number];
        node.next_tick = now + node.tick_interval();
        node.set_time(now);
        node.config.history_bytes = self.plan.history_bytes;
        if !node.start(run)? {
            node.restart = Some(now + Duration::from_millis(500));
            self.crash(number);
            return Ok(());
        }
        self.work(number, false)
    }

    /// Lets a member do what there is to do; also what is due with a heartbeat.
    fn work(&mut self, number: usize, tick: bool) -> Result<(), String> {
        let node = &mut self.nodes[number];
        let Some(up) = &mut node.up else { return Ok(()) };
        up.introduce();
        let outcome = if tick { up.stepped.tick() } else { up.stepped.step() };
        up.check_watch(self.plan.loses_events)?;
        match outcome {
            Ok(()) => return Ok(()),
            // One is right, one is not, and the third has not got that far: a person must choose.
            Err(StoreError::Divided(_)) if self.flipped.is_some() => self.is_divided = true,
            Err(StoreError::Removed) => node.removed = Some(up.store.member_id()),
            Err(error) if !node.is_troubled => {
                return Err(format!("{} failed: {error}", node.config.name));
            }
            Err(_) => {}
        }
        self.cut_power(number);
        Ok(())
    }

    /// Ends the process without a warning; the disk is as it was.
    fn kill(&mut self, number: usize) {
        let pause = Duration::from_millis(self.random.below(1000));
        self.nodes[number].stop();
        self.nodes[number].restart = Some(self.now + pause);
    }

    fn cut_power(&mut self, number: usize) {
        self.nodes[number].stop();
        self.crash(number);
        let pause = Duration::from_millis(self.random.below(3000));
        let node = &mut self.nodes[number];
        node.restart = node.removed.is_none().then_some(self.now + pause);
        node.is_troubled = node.disk.is_limited();
    }

    /// Stops a node, which loses its unsynced writes.
    fn crash(&mut self, number: usize) {
        if self.nodes[number].was_alone {
            let now = self.moment();
            self.losses.push(now);
        }
        self.nodes[number].disk.crash(&mut self.random);
    }

    fn step(&mut self) -> Result<(), String> {
        self.now += STEP;
        for number in 0..self.nodes.len() {
            let now = self.now;
            let node = &mut self.nodes[number];
            node.set_time(now);
            if node.up.is_some() && node.next_tick <= now {
                node.next_tick = now + node.tick_interval();
                self.work(number, true)?;
            } else if node.restart.is_some_and(|restart| restart <= now) {
                self.start(number)?;
            }
        }
        self.take_off();
        while let Some(first) = self.flights.first_entry() {
            if first.key().0 > self.now {
                break;
            }
            let (from, to, sent) = first.remove();
            self.arrive(from, to, sent)?;
        }
        self.take_off();
        self.hang_up()
    }

    /// Decides the fate of what members sent.
    fn take_off(&mut self) {
        let sent = std::mem::take(&mut *self.outbox.lock().unwrap());
        for (from, to, sent) in sent {
            let lost = self.is_rough && self.random.one_in(self.plan.loss);
            if let Sent::Message(message) = &sent {
                // A network may repeat what consensus says, but no proposal (type 2) and nothing
                // that is not of consensus (kind 1): see `isopod_store::Network`.
                let repeatable = message[0] == 1 && message[1] != 2;
                if self.is_rough && repeatable && self.random.one_in(self.plan.loss) {
                    self.fly(from, to, Sent::Message(message.clone()));
                }
                if lost {
                    continue;
                }
            }
            self.fly(from, to, sent);
        }
    }

    fn fly(&mut self, from: usize, to: u64, sent: Sent) {
        let slow = self.is_rough && self.random.one_in(50);
        let millis = if slow { self.random.below(2000) } else { self.random.below(20) };
        self.flight += 1;
        let arrival = (self.now + Duration::from_millis(millis), self.flight);
        self.flights.insert(arrival, (from, to, sent));
    }

    fn store(&self, number: usize) -> Option<&Store> {
        self.nodes[number].up.as_ref().map(|up| &up.store)
    }

    fn node_of(&self, id: u64) -> Option<usize> {
        (0..self.nodes.len())
            .find(|number| self.store(*number).is_some_and(|it| it.member_id() == id))
    }

    fn arrive(&mut self, from: usize, to: u64, sent: Sent) -> Result<(), String> {
        let reached = self.node_of(to).filter(|number| self.sides[*number] == self.sides[from]);
        let (Some(sender), receiver) = (self.store(from).cloned(), reached) else { return Ok(()) };
        let Some(receiver) = receiver else {
            match sent {
                Sent::Message(_) => sender.unreachable(to),
                Sent::State(_) => sender.snapshot_sent(to, false),
            }
            return self.work(from, false);
        };
        let store = self.store(receiver).unwrap().clone();
        if store.membership().removed.contains(&sender.member_id()) {
            sender.removed();
            return self.work(from, false);
        }
        match sent {
            Sent::Message(mut message) => {
                if self.plan.votes_blindly && receiver == WITNESS {
                    message = boast(&message);
                }
                store.receive(sender.member_id(), &message).unwrap();
            }
            Sent::State(state) => {
                let breaks = self.is_rough && self.random.one_in(4);
                let incoming = store.receive_snapshot(sender.member_id(), state.id());
                let taken = incoming.is_some_and(|mut incoming| {
                    let rest = state.blocks().skip(incoming.blocks() as usize);
                    let some = rest.take(if breaks { 2 } else { usize::MAX });
                    some.map(|block| incoming.push(block)).all(|pushed| pushed.is_ok())
                        && (breaks || incoming.finish().is_ok())
                });
                if breaks && taken {
                    // The sender connects again, and goes on.
                    self.fly(from, to, Sent::State(state));
                } else {
                    sender.snapshot_sent(to, taken);
                    self.work(from, false)?;
                }
            }
        }
        self.work(receiver, false)
    }

    fn hang_up(&mut self) -> Result<(), String> {
        for client in 0..self.clients.len() {
            let Some(call) = &mut self.clients[client] else { continue };
            let now = self.moment + 1;
            let Some(ended) = call.ended(now) else { continue };
            self.moment();
            if let Some((key, operation)) = ended {
                self.operations[key].push(operation);
            }
            self.clients[client] = None;
        }
        // A client that polls for the first time, or again, may ask for more.
        (0..self.nodes.len()).try_for_each(|number| self.work(number, false))
    }

    fn call(&mut self) {
        for client in 0..self.clients.len() {
            if self.clients[client].is_some() || !self.random.one_in(5) {
                continue;
            }
            let number = self.random.below(self.nodes.len() as u64) as usize;
            let Some(store) = self.store(number).cloned() else { continue };
            let key = self.random.below(KEYS as u64) as usize;
            let now = self.moment();
            self.clients[client] = Some(if self.random.one_in(2) {
                self.next_value += 1;
                Call::write(store, key, self.next_value, now)
            } else {
                Call::read(store, key, !self.plan.stale_reads, now)
            });
        }
    }

    fn cause_trouble(&mut self) -> Result<(), String> {
        if !self.random.one_in(150) {
            return Ok(());
        }
        let number = self.random.below(self.nodes.len() as u64) as usize;
        match self.random.below(7) {
            0 | 1 => self.sides.fill_with(|| self.random.one_in(2)),
            2 | 3 => self.sides.fill(false),
            4 if self.nodes[number].up.is_some() => {
                match self.plan.relaxed && self.random.one_in(2) {
                    true => self.kill(number),
                    false => self.cut_power(number),
                }
            }
            5 => {
                let node = &mut self.nodes[number];
                node.is_troubled = true;
                node.disk.fail_after(self.random.below(200));
            }
            _ => {
                let node = &mut self.nodes[number];
                let full = !node.disk.is_limited();
                node.disk.set_capacity(full.then_some(160 << 10));
                node.is_troubled |= full;
            }
        }
        Ok(())
    }

    /// Changes the members, hands leadership on, forgets old revisions.
    fn administer(&mut self) {
        if let Some(work) = &mut self.admin {
            if poll(work).is_some() {
                self.admin = None;
            }
            return;
        }
        if !self.random.one_in(200) {
            return;
        }
        let number = self.random.below(self.nodes.len() as u64) as usize;
        let other = self.random.below(self.nodes.len() as u64) as usize;
        let Some(store) = self.store(number).cloned() else { return };
        let learner = self.random.one_in(2);
        let members = store.members();
        let at = |number| members.iter().find(|member| member.peer_urls == url(number));
        let known = at(other).cloned();
        let salt = self.random.next();
        let fewest = self.plan.founders.min(3);
        let kind = self.random.below(if self.plan.changes { 6 } else { 2 });
        self.admin = Some(Box::pin(async move {
            match (kind, known) {
                (0, _) => {
                    let revision = store.with_state(isopod_mvcc::State::revision) - 5;
                    let compact = Command::internal(Request::Compact(revision));
                    store.propose(compact).await.map(|_| None)
                }
                (1, Some(member)) => store.move_leader(member.id).await.map(|()| None),
                (2, Some(member)) if members.len() > fewest => {
                    store.member_remove(member.id).await.map(|()| None)
                }
                (3, Some(member)) => store.member_promote(member.id).await.map(|()| None),
                (_, None) => store.member_add(url(other), learner, salt).await.map(Some),
                _ => Ok(None),
            }
        }));
    }

    /// The members as the node knows them that has applied most.
    fn newest_members(&self) -> Option<Arc<Membership>> {
        let stores = (0..self.nodes.len()).filter_map(|number| self.store(number));
        Some(stores.max_by_key(|store| store.status().applied)?.membership())
    }

    /// Members connect to each other anew: one that was removed is told, though it had nothing to
    /// say.
    fn greet(&self) {
        let Some(newest) = self.newest_members() else { return };
        let stores = (0..self.nodes.len()).filter_map(|number| self.store(number));
        stores.filter(|it| newest.removed.contains(&it.member_id())).for_each(Store::removed);
    }

    /// Starts nodes that the cluster knows and that never ran.
    fn admit(&mut self) -> Result<(), String> {
        let Some(newest) = self.newest_members() else { return Ok(()) };
        for number in 0..self.nodes.len() {
            let node = &self.nodes[number];
            let Some(member) = newest.at(&url(number)) else { continue };
            // One that was removed may come back under another id, with nothing on its disk.
            if node.up.is_none() && node.restart.is_none() && node.removed != Some(member.id) {
                let mut node = self.plan.node(number, &self.outbox, &mut self.random);
                node.config.joins = Some(newest.as_ref().clone());
                self.nodes[number] = node;
                self.start(number)?;
            }
        }
        Ok(())
    }

    /// Everything heals: the members must come to the same state, which holds all that was
    /// acknowledged.
    fn settle(&mut self) -> Result<(), String> {
        self.is_rough = false;
        self.sides.fill(false);
        for node in &mut self.nodes {
            node.disk.set_capacity(None);
            node.disk.recover();
            node.is_troubled = false;
        }
        let deadline = self.now + Duration::from_secs(60);
        while !self.agrees() && !self.is_divided {
            if self.now > deadline {
                return Err(format!("the members do not agree: {}", self.describe()));
            }
            self.admit()?;
            self.greet();
            self.step()?;
        }
        if self.is_divided {
            return Ok(());
        }
        for number in 0..self.nodes.len() {
            for key in 0..KEYS {
                let Some(store) = self.store(number).cloned() else { continue };
                let now = self.moment();
                self.clients[0] = Some(Call::read(store, key, true, now));
                while self.clients[0].is_some() {
                    self.step()?;
                }
            }
        }
        Ok(())
    }

    /// Lets time pass without faults.
    pub(crate) fn pass(&mut self, time: Duration) -> Result<(), String> {
        let end = self.now + time;
        while self.now < end {
            self.step()?;
        }
        Ok(())
    }

    /// Starts the founders, and keeps all faults away but those that are asked for.
    pub(crate) fn begin_calmly(&mut self) -> Result<(), String> {
        self.is_rough = false;
        (0..self.plan.founders).try_for_each(|number| self.start(number))?;
        self.pass(Duration::from_secs(5))
    }

    /// A member that runs.
    pub(crate) fn member(&self, number: usize) -> &Store {
        self.store(number).unwrap()
    }

    /// Cuts a node off from the others, or connects it again.
    pub(crate) fn isolate(&mut self, number: usize, isolated: bool) {
        self.sides[number] = isolated;
    }

    /// Takes a node's power, and gives it back.
    pub(crate) fn switch(&mut self, number: usize, on: bool) -> Result<(), String> {
        if on {
            return self.start(number);
        }
        self.cut_power(number);
        self.nodes[number].restart = None;
        Ok(())
    }

    /// Has a client do something at a node: what comes of it within ten seconds.
    pub(crate) fn ask<T>(
        &mut self,
        number: usize,
        ask: impl FnOnce(Store) -> Work<T>,
    ) -> Result<Option<Result<T, StoreError>>, String> {
        let Some(store) = self.store(number).cloned() else { return Ok(None) };
        let mut work = ask(store);
        let end = self.now + Duration::from_secs(10);
        while self.now < end {
            if let Some(outcome) = poll(&mut work) {
                return Ok(Some(outcome));
            }
            self.work(number, false)?;
            self.step()?;
        }
        Ok(None)
    }

    /// Whether all members run, nothing is under way, and their states are the same.
    fn agrees(&self) -> bool {
        let stores: Vec<&Store> = (0..self.nodes.len()).filter_map(|it| self.store(it)).collect();
        let with_data = || stores.iter().filter(|store| !store.status().witness);
        let Some(first) = with_data().next() else { return false };
        let members = first.membership();
        let view = |store: &Store| {
            let status = store.status();
            (status.applied, status.leader, store.membership())
        };
        let hash = |store: &Store| {
            store.with_state(|state| {
                let mut scan = state.hash_scan_after(0, state.retained_revision()).unwrap();
                (state.hash_next(&mut scan, usize::MAX), state.timeline().clone())
            })
        };
        let expected = view(first);
        let data = hash(first);
        expected.1 != 0
            && self.clients.iter().all(Option::is_none)
            && stores.len() == members.members.len()
            && stores.iter().all(|it| view(it) == expected)
            && with_data().all(|it| it.check_trust().is_ok() && hash(it) == data)
    }

    fn describe(&self) -> String {
        let each = |number| match self.store(number) {
            Some(store) => {
                let status = store.status();
                let members = store.membership();
                let members = members.members.values();
                let members: Vec<_> = members.map(|it| (it.id, &it.name, it.learner)).collect();
                format!("\n{number}: {status:?} {members:?}")
            }
            None => format!("\n{number}: removed {:?}", self.nodes[number].removed),
        };
        (0..self.nodes.len()).map(each).collect()
    }
}

/// A vote that is asked for by somebody who claims to have the longest log of all. The bytes are in
/// `DESIGN.md`.
fn boast(message: &Bytes) -> Bytes {
    const ASKS: [u8; 2] = [MessageType::MsgRequestVote as u8, MessageType::MsgRequestPreVote as u8];
    let mut bytes = message.to_vec();
    if bytes[0] == 1 && ASKS.contains(&bytes[1]) {
        // The term and the index of the last entry.
        bytes[27..43].fill(0x7f);
    }
    bytes.into()
}
