//! Seeded histories of three nodes, a controller and a store, checked against DESIGN.md's promises.
//!
//! A node's read, swap and action are separate events, so a fault or a pause of any length can fall
//! between them. While faults occur, clocks and the controller's survey are random.

mod kernel;

use std::time::Duration;

use isopod_replication::{
    Connection, Device, Disk, Handover, Health, Observation, REPLACE_AFTER, Refusal, Role, Roles,
    State, Step, Survey, decide, supervise,
};

use crate::kernel::{Image, Kernels, Link};

const NAMES: [&str; 3] = ["a", "b", "c"];
const HISTORIES: u64 = 10_000;
const EVENTS: usize = 600;
const RECOVERY_ROUNDS: u32 = 200;

/// Three sound nodes, of which the standby has had all its time.
const OVERDUE: Survey<'static> = Survey {
    primary: Health::Open,
    is_primary_sound: true,
    is_primary_failing: false,
    standby: Health::Open,
    is_standby_failing: false,
    spare: Some("c"),
    is_spare_fit: true,
    are_pods_settled: true,
    degraded_for: REPLACE_AFTER,
};

type Verdict = Result<(), &'static str>;

#[derive(Clone, Copy, PartialEq)]
enum Store {
    CompareAndSwap,
    LastWriteWins,
}

/// Roles with a revision of the record. In a write, it is the revision that the swap expects.
#[derive(Clone)]
struct Versioned {
    revision: u64,
    roles: Roles,
}

/// A node's progress through one step.
#[derive(Default)]
enum Phase {
    #[default]
    Idle,
    Read(Versioned),
    Swapping(Versioned, Step),
    Acting(Roles, Step),
}

struct World {
    random: u64,
    store: Store,
    record: Versioned,
    /// Writes that have timed out, and may still arrive.
    delayed: Vec<Versioned>,
    kernels: Kernels,
    phases: [Phase; 3],
    is_paused: [bool; 3],
    has_api: [bool; 3],
    takeovers: u64,
    /// The current standbys that a primary has replaced.
    dismissals: u64,
}

fn index(name: &str) -> usize {
    NAMES.iter().position(|it| *it == name).expect("a known node")
}

impl World {
    fn new(seed: u64, store: Store) -> Self {
        Self {
            random: seed,
            store,
            record: Versioned { revision: 0, roles: Roles::new("a", "b") },
            delayed: Vec::new(),
            kernels: Kernels::default(),
            phases: Default::default(),
            is_paused: [false; 3],
            has_api: [true; 3],
            takeovers: 0,
            dismissals: 0,
        }
    }

    /// Returns a random number below `limit`, from Knuth's MMIX generator.
    fn below(&mut self, limit: usize) -> usize {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005);
        self.random = self.random.wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 33) as usize % limit
    }

    fn any_duration(&mut self) -> Duration {
        match self.below(8) {
            0..=1 => REPLACE_AFTER,
            // This is between the two head starts.
            2 => Duration::from_secs(2),
            _ => Duration::ZERO,
        }
    }

    fn swap(&mut self, Versioned { revision, roles }: Versioned) -> bool {
        if self.store == Store::CompareAndSwap && revision != self.record.revision {
            return false;
        }
        // The API keeps the revision of an object that a write does not change.
        if roles == self.record.roles {
            return true;
        }
        self.takeovers += u64::from(roles.primary != self.record.roles.primary);
        let successor = self.record.roles.successor.as_ref();
        self.dismissals += u64::from(successor == Some(&roles.standby.node));
        self.record = Versioned { revision: self.record.revision + 1, roles };
        true
    }

    /// Moves a node on by one phase.
    fn advance(&mut self, node: usize, degraded_for: Duration) {
        self.phases[node] = match std::mem::take(&mut self.phases[node]) {
            Phase::Idle if self.has_api[node] => Phase::Read(self.record.clone()),
            Phase::Idle => Phase::Idle,
            Phase::Read(Versioned { revision, roles }) => {
                let step = decide(NAMES[node], &roles, &self.observe(node, degraded_for));
                match &step {
                    Step::Start(next)
                    | Step::Claim(next)
                    | Step::Record(next)
                    | Step::Reconnect(next) => {
                        Phase::Swapping(Versioned { revision, roles: next.clone() }, step)
                    }
                    Step::Wait => Phase::Idle,
                    _ => Phase::Acting(roles, step),
                }
            }
            Phase::Swapping(write, _) if !self.has_api[node] => {
                self.delayed.push(write);
                Phase::Idle
            }
            Phase::Swapping(write, step) => match self.swap(write.clone()) {
                true => Phase::Acting(write.roles, step),
                false => Phase::Idle,
            },
            Phase::Acting(roles, step) => {
                self.act(node, &roles, &step);
                Phase::Idle
            }
        };
    }

    fn observe(&mut self, node: usize, degraded_for: Duration) -> Observation {
        let is_in_use = self.below(2) == 0;
        let machine = &self.kernels.machines[node];
        let is_replicating = machine.device.is_some_and(|device| device.is_replicating());
        Observation {
            device: machine.device,
            seat: machine.has_image.then_some(machine.image.seat),
            link_epoch: machine.link.map(|link| link.epoch),
            highest_epoch: 0,
            degraded_for: if is_replicating { Duration::ZERO } else { degraded_for },
            is_in_use,
        }
    }

    fn act(&mut self, node: usize, roles: &Roles, step: &Step) {
        let kernels = &mut self.kernels;
        let machine = &mut kernels.machines[node];
        match *step {
            Step::Wait | Step::Record(_) | Step::Refuse(_) => {}
            Step::Start(_) => {
                let seat = roles.member(NAMES[node]).expect("only members start").seat;
                if !machine.has_image || machine.image.seat != seat {
                    machine.image = Image::blank(seat);
                    machine.has_image = true;
                }
                kernels.start(node);
            }
            Step::Connect { .. } | Step::Reconnect(_) => {
                let discards = *step == Step::Connect { discards: true };
                let [primary, standby] = roles.members().map(|member| index(&member.node));
                let peer = if node == primary { standby } else { primary };
                machine.link = Some(Link { peer, epoch: roles.epoch, discards });
                kernels.device(node).connection = Connection::Connecting;
            }
            Step::Demote if kernels.can_write(node) => {
                kernels.device(node).role = Role::Secondary;
                kernels.exchange_states();
            }
            Step::Demote => {}
            Step::Claim(_) => kernels.activate(node),
            Step::Disconnect => kernels.disconnect(node),
            Step::SkipInitialSync => kernels.skip_initial_sync(node),
            Step::Stop => kernels.stop(node),
            Step::Delete => kernels.machines[node].has_image = false,
        }
    }

    /// `failing` is a node that reports a copy which cannot serve.
    fn supervise(
        &self,
        health: [Health; 3],
        failing: Option<usize>,
        degraded_for: Duration,
    ) -> Option<Versioned> {
        let old = &self.record.roles;
        let [primary, standby] = old.members().map(|member| index(&member.node));
        let spare = (0..3).find(|node| ![primary, standby].contains(node)).expect("a third node");
        let survey = Survey {
            primary: health[primary],
            is_primary_sound: self.kernels.machines[primary].image.is_consistent,
            is_primary_failing: failing == Some(primary),
            standby: health[standby],
            is_standby_failing: failing == Some(standby),
            is_spare_fit: true,
            spare: (health[spare] == Health::Open).then_some(NAMES[spare]),
            are_pods_settled: false,
            degraded_for,
        };
        let roles = supervise(old, &survey);
        (roles != *old).then_some(Versioned { revision: self.record.revision, roles })
    }

    /// Returns whether both members replicate, the primary can write, and no step is under way.
    fn is_whole(&self) -> bool {
        let roles = &self.record.roles;
        let members = roles.members().map(|member| index(&member.node));
        let is_sound = |node: usize| {
            let is_busy = matches!(self.phases[node], Phase::Swapping(..) | Phase::Acting(..));
            !is_busy && self.kernels.machines[node].device.is_some_and(|it| it.is_replicating())
        };
        roles.state == State::Current
            && self.kernels.can_write(members[0])
            && members.into_iter().all(is_sound)
    }

    fn reboot(&mut self, node: usize) {
        self.kernels.stop(node);
        self.restart_daemon(node);
    }

    fn restart_daemon(&mut self, node: usize) {
        if let Phase::Swapping(write, _) = std::mem::take(&mut self.phases[node]) {
            self.delayed.push(write);
        }
    }

    fn fault(&mut self, node: usize) {
        match self.below(14) {
            0..=2 => self.kernels.cut(node),
            3 => self.reboot(node),
            4 => (0..3).for_each(|node| self.reboot(node)),
            5 => self.restart_daemon(node),
            6 => {
                self.kernels.cut(node);
                self.is_paused[node] = true;
            }
            7 => self.has_api[node] = false,
            8 => self.has_api = [false; 3],
            9 => {
                // Nothing is promised if the disk of the only current copy fails.
                let may_fail = self.is_whole() || self.record.roles.primary.node != NAMES[node];
                if may_fail && self.kernels.machines[node].device.is_some() {
                    self.kernels.set_disk(node, Disk::Diskless);
                }
            }
            10 => {
                self.delayed.extend(self.supervise([Health::Open; 3], Some(node), Duration::ZERO))
            }
            11 => {
                let mut health = [Health::Open; 3];
                health[index(&self.record.roles.standby.node)] = Health::Cordoned;
                self.delayed.extend(self.supervise(health, None, REPLACE_AFTER));
            }
            _ => {
                let mut health = [Health::Open; 3];
                health[node] = [Health::Cordoned, Health::Down, Health::Removed][self.below(3)];
                let degraded_for = self.any_duration();
                self.delayed.extend(self.supervise(health, None, degraded_for));
            }
        }
    }

    fn event(&mut self, faults_percent: usize) {
        let node = self.below(3);
        if self.below(100) < faults_percent {
            return self.fault(node);
        }
        match self.below(20) {
            0 => {
                self.is_paused[node] = false;
                self.has_api[node] = true;
            }
            1 if !self.delayed.is_empty() => {
                let chosen = self.below(self.delayed.len());
                let write = self.delayed.swap_remove(chosen);
                self.swap(write);
            }
            2 => self.kernels.finish_resync(),
            _ if self.is_paused[node] => {}
            3..=4 => self.kernels.time_out(node),
            5..=6 => self.kernels.handshake(node),
            7..=9 => self.kernels.write(node),
            _ => {
                let degraded_for = self.any_duration();
                for _ in 0..=self.below(3) {
                    self.advance(node, degraded_for);
                }
            }
        }
    }

    fn has_every_write(&self, node: usize) -> bool {
        self.kernels.acknowledged & !self.kernels.machines[node].image.writes == 0
    }

    fn check(&self) -> Verdict {
        let mut writers = (0..3).filter(|&node| self.kernels.can_write(node));
        let Some(writer) = writers.next() else { return Ok(()) };
        if writers.next().is_some() {
            return Err("two writers");
        }
        let has_disk =
            self.kernels.machines[writer].device.is_some_and(|it| it.disk != Disk::Diskless);
        if has_disk && !self.has_every_write(writer) {
            return Err("the writer lacks an acknowledged write");
        }
        Ok(())
    }

    /// Runs without faults until two copies have every write.
    fn recover(&mut self, lost: Option<usize>) -> Verdict {
        self.has_api = [true; 3];
        let health =
            [0, 1, 2].map(|node| if lost == Some(node) { Health::Down } else { Health::Open });
        for round in 0..RECOVERY_ROUNDS {
            for node in (0..3).filter(|node| lost != Some(*node)) {
                self.kernels.time_out(node);
                self.kernels.handshake(node);
                self.advance(node, Duration::from_secs(round.into()));
                self.check()?;
            }
            self.kernels.finish_resync();
            // Only now and then is a member overdue, so that its replacement has time to catch up.
            let degraded_for = if round % 50 == 20 { REPLACE_AFTER } else { Duration::ZERO };
            if let Some(write) = self.supervise(health, None, degraded_for) {
                self.swap(write);
            }

            if self.is_whole() {
                let members = self.record.roles.members();
                let is_complete = members.iter().all(|it| self.has_every_write(index(&it.node)));
                return is_complete.then_some(()).ok_or("a current copy lacks a write");
            }
        }
        Err("no recovery")
    }

    fn run(&mut self) -> Verdict {
        if self.below(4) > 0 {
            self.recover(None)?;
        }
        let faults_percent = 1 + self.below(8);
        for _ in 0..EVENTS {
            self.event(faults_percent);
            self.check()?;
        }
        self.recover(None)?;

        let lost = self.below(3);
        self.reboot(lost);
        self.recover(Some(lost))
    }
}

#[test]
fn histories_keep_the_promises() {
    let mut takeovers = 0;
    let mut dismissals = 0;
    let mut writes = 0;
    for seed in 0..HISTORIES {
        let mut world = World::new(seed, Store::CompareAndSwap);
        let verdict = world.run();
        assert_eq!(verdict, Ok(()), "seed {seed}: {:?} {:?}", world.record.roles, world.kernels);
        takeovers += world.takeovers;
        dismissals += world.dismissals;
        writes += u64::from(world.kernels.acknowledged.count_ones());
    }
    // Histories in which nothing happens would pass too.
    assert!(takeovers > HISTORIES / 2 && writes > 10 * HISTORIES, "{takeovers} {writes}");
    assert!(dismissals > HISTORIES / 50, "{dismissals}");
}

#[test]
fn histories_fail_without_the_compare_and_swap() {
    for violation in ["two writers", "the writer lacks an acknowledged write"] {
        let shows_it = |seed| World::new(seed, Store::LastWriteWins).run() == Err(violation);
        assert!((0..HISTORIES).any(shows_it), "{violation}");
    }
}

#[test]
fn a_restored_record_neither_promotes_nor_deletes_a_copy() {
    let roles = Roles { state: State::Current, ..Roles::new("a", "b") };
    let seen = Observation { seat: Some(0), highest_epoch: 1, ..Observation::default() };
    for node in NAMES {
        assert_eq!(decide(node, &roles, &seen), Step::Refuse(Refusal::RecordRolledBack));
    }
}

#[test]
fn a_restored_record_waits_for_both_members() {
    // `b` was cut off after the snapshot, and `a`, which has gone on alone, is down.
    let device = Device {
        role: Role::Secondary,
        disk: Disk::UpToDate,
        connection: Connection::StandAlone,
        is_frozen: false,
    };
    let seen = Observation {
        device: Some(device),
        seat: Some(0),
        degraded_for: Duration::from_secs(60),
        ..Observation::default()
    };
    assert!(matches!(decide("b", &current(), &seen), Step::Claim(_)));

    let Step::Record(roles) = decide("b", &current().restored(), &seen) else {
        panic!("no record")
    };
    assert_eq!(decide("b", &roles, &seen), Step::Refuse(Refusal::Unconfirmed));
    assert_eq!(supervise(&roles, &Survey { primary: Health::Down, ..OVERDUE }), roles);
    let ahead = Observation { highest_epoch: roles.epoch + 1, ..seen };
    assert_eq!(decide("a", &roles, &ahead), Step::Refuse(Refusal::RecordRolledBack));

    // If nothing has happened since the snapshot, nobody is asked.
    assert_eq!(decide("a", &roles, &seen), Step::Record(current()));
    assert!(roles.claimed_by("b").unconfirmed.is_empty());
}

#[test]
fn a_stale_standby_stays_while_the_primary_has_no_sound_copy() {
    let roles = Roles::new("a", "b").claimed_by("a");
    for (is_primary_sound, expected) in [(true, "c"), (false, "b")] {
        let survey = Survey { is_primary_sound, ..OVERDUE };
        assert_eq!(supervise(&roles, &survey).standby.node, expected);
    }
}

#[test]
fn a_missing_only_copy_is_not_replaced_by_a_blank_one() {
    let roles = Roles::new("a", "b").claimed_by("b");
    assert_eq!(decide("b", &roles, &Observation::default()), Step::Refuse(Refusal::NoData));
}

fn current() -> Roles {
    Roles { state: State::Current, ..Roles::new("a", "b") }
}

/// Returns a member's view of its sound copy, which has just dropped its link.
fn disconnected(role: Role, degraded_for: Duration) -> Observation {
    let connection = Connection::StandAlone;
    let is_frozen = role == Role::Primary;
    let device = Device { role, disk: Disk::UpToDate, connection, is_frozen };
    Observation { device: Some(device), seat: Some(0), degraded_for, ..Observation::default() }
}

#[test]
fn a_copy_that_cannot_serve_is_left_for_one_that_can() {
    let failing = Survey { is_primary_failing: true, ..OVERDUE };
    let drained = Survey { primary: Health::Cordoned, are_pods_settled: false, ..failing };
    let lost = Survey { primary: Health::Down, ..failing };
    for (survey, expected) in [
        (OVERDUE, None),
        (failing, Some(Handover::Forced)),
        (drained, Some(Handover::Forced)),
        (Survey { is_standby_failing: true, ..failing }, None),
        (Survey { is_standby_failing: true, ..lost }, Some(Handover::Forced)),
        (Survey { standby: Health::Down, ..failing }, None),
        (Survey { standby: Health::Cordoned, ..failing }, Some(Handover::Forced)),
    ] {
        assert_eq!(supervise(&current(), &survey).handover, expected, "{survey:?}");
    }
}

#[test]
fn an_unfit_standby_gives_way_only_late_and_to_a_fit_node() {
    let unfit = Survey { standby: Health::Cordoned, ..OVERDUE };
    for (survey, expected) in [
        (unfit, Some("c")),
        (OVERDUE, None),
        (Survey { degraded_for: REPLACE_AFTER / 2, ..unfit }, None),
        (Survey { is_spare_fit: false, ..unfit }, None),
        (Survey { is_primary_sound: false, ..unfit }, None),
    ] {
        let roles = supervise(&current(), &survey);
        assert_eq!(roles.successor.as_deref(), expected, "{survey:?}");
        assert_eq!(roles.standby.node, "b");
    }

    // Only the primary's claim makes the change.
    let roles = supervise(&current(), &unfit);
    for (node, role, standby) in [("a", Role::Primary, "c"), ("b", Role::Secondary, "a")] {
        let Step::Claim(next) = decide(node, &roles, &disconnected(role, REPLACE_AFTER)) else {
            panic!("{node} does not claim");
        };
        assert_eq!((next.standby.node.as_str(), next.successor), (standby, None));
    }
}

#[test]
fn a_claim_that_has_timed_out_cannot_arrive_after_a_reconnection() {
    // The standby has given up on its claim, and the resync could make its copy incomplete.
    let step = decide("b", &current(), &disconnected(Role::Secondary, Duration::ZERO));
    assert_eq!(step, Step::Reconnect(Roles { reconnections: 1, ..current() }));
}

#[test]
fn the_side_that_should_win_claims_first() {
    for (handover, waited_ms, expected) in [
        (None, 0, "a"),
        (None, 900, "a"),
        (None, 1000, "ab"),
        (Some(Handover::Forced), 0, "b"),
        (Some(Handover::Forced), 7000, "b"),
        (Some(Handover::Forced), 8000, "ab"),
    ] {
        let roles = Roles { handover, ..current() };
        let claims = |(node, role): (&'static str, Role)| {
            let seen = disconnected(role, Duration::from_millis(waited_ms));
            matches!(decide(node, &roles, &seen), Step::Claim(_)).then_some(node)
        };
        let claimants = [("a", Role::Primary), ("b", Role::Secondary)].map(claims);
        assert_eq!(String::from_iter(claimants.into_iter().flatten()), expected, "{waited_ms}");
    }
}
