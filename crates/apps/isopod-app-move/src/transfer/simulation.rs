//! Generated histories of a cluster whose machines are added, drained, cut off, lost and replaced.
//!
//! Each driver observes, acts and records in separate events. Anything can happen in between, and
//! each can be the last before a kill. The model assumes that a request does not stay in flight
//! until the next transfer begins.

use std::collections::BTreeMap;

use super::protocol::{Action, Binding, NodeState, Observation, Side, next};
use crate::{Kind, Phase};

const VOLUMES: usize = 2;
const MACHINES_MAX: usize = 7;
const EVENTS: u32 = 1500;

/// The IDs of the writes that a directory holds, or `None` if it is a torn copy.
type Content = Option<Vec<u32>>;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Power {
    On,
    /// Its pods run, but nobody reaches it.
    CutOff,
    Off,
}

#[derive(Clone, Debug)]
struct Machine {
    power: Power,
    is_member: bool,
    /// Its Node, which follows its power with a delay.
    node: NodeState,
    disk: [Content; VOLUMES],
    /// Whether the container of each volume's pod runs.
    runs: [bool; VOLUMES],
    driver: Driver,
}

/// The progress of a server's step, with the record as it was observed.
#[derive(Clone, Debug)]
enum Driver {
    Idle,
    Decided(Record, Action, Vec<Option<Object>>),
    Acted(Record, Phase),
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct Object {
    uid: u32,
    node: usize,
    transfer: u32,
}

#[derive(Clone, Copy, Debug)]
struct Pod {
    node: usize,
    is_terminating: bool,
}

#[derive(Clone, Debug)]
struct Record {
    id: u32,
    revision: u32,
    kind: Kind,
    phase: Phase,
    source: usize,
    target: usize,
    volumes: Vec<usize>,
    /// The backup that the command has named.
    backup: [Vec<u32>; VOLUMES],
}

struct World {
    seed: u64,
    random: u64,
    serial: u32,
    machines: Vec<Machine>,
    objects: [Option<Object>; VOLUMES],
    pods: [Option<Pod>; VOLUMES],
    record: Option<Record>,
    /// The writes that each volume must have.
    acknowledged: [Vec<u32>; VOLUMES],
    backup: [Vec<u32>; VOLUMES],
    /// Counts the outcomes, and the kills by phase.
    coverage: BTreeMap<String, u32>,
}

impl Machine {
    fn new() -> Self {
        Self {
            power: Power::On,
            is_member: true,
            node: NodeState::Ready,
            disk: Default::default(),
            runs: [false; VOLUMES],
            driver: Driver::Idle,
        }
    }

    fn is_up(&self) -> bool {
        self.power == Power::On && self.is_member
    }
}

impl World {
    fn new(seed: u64) -> Self {
        let mut machines = vec![Machine::new(); 3];
        machines[0].disk = [Some(Vec::new()), Some(Vec::new())];
        Self {
            seed,
            random: seed,
            serial: 1,
            machines,
            objects: [Some(Object { uid: 0, node: 0, transfer: 0 }); VOLUMES],
            pods: [None; VOLUMES],
            record: None,
            acknowledged: Default::default(),
            backup: Default::default(),
            coverage: BTreeMap::new(),
        }
    }

    /// Returns a number below `bound`, by SplitMix64.
    fn below(&mut self, bound: usize) -> usize {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = (self.random ^ (self.random >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % bound as u64) as usize
    }

    fn next_serial(&mut self) -> u32 {
        self.serial += 1;
        self.serial
    }

    fn count(&mut self, what: String) {
        *self.coverage.entry(what).or_default() += 1;
    }

    fn event(&mut self, has_faults: bool) {
        let machine = self.below(self.machines.len());
        let volume = self.below(VOLUMES);
        match self.below(200) {
            0..100 => self.drive(machine, has_faults),
            100..125 => self.run_agent(machine, volume),
            125..135 => self.schedule(volume),
            135..160 => self.write(machine, volume),
            160..175 => self.notice(machine),
            _ if !has_faults => self.power_on(machine),
            175..182 => self.request(machine),
            182..185 => self.backup = self.acknowledged.clone(),
            185..191 => self.kill(machine),
            191 => self.fail(machine, Power::Off),
            192 => self.fail(machine, Power::CutOff),
            193..198 => self.power_on(machine),
            _ if self.machines.len() < MACHINES_MAX => self.machines.push(Machine::new()),
            _ => {}
        }
    }

    fn kill(&mut self, machine: usize) {
        let driver = std::mem::replace(&mut self.machines[machine].driver, Driver::Idle);
        if let Driver::Decided(record, ..) | Driver::Acted(record, _) = driver {
            self.count(format!("{:?} killed in {:?}", record.kind, record.phase));
        }
    }

    /// A driver that is cut off keeps what it has decided, and may do it much later.
    fn fail(&mut self, machine: usize, power: Power) {
        if power == Power::Off {
            self.kill(machine);
            self.machines[machine].runs = [false; VOLUMES];
        }
        self.machines[machine].power = power;
    }

    /// A machine that returns and finds its Node deleted stops its pods.
    fn power_on(&mut self, machine: usize) {
        let machine = &mut self.machines[machine];
        machine.power = Power::On;
        if machine.node == NodeState::Deleted {
            machine.runs = [false; VOLUMES];
        }
    }

    fn notice(&mut self, machine: usize) {
        let machine = &mut self.machines[machine];
        if machine.node != NodeState::Deleted {
            machine.node = if machine.is_up() { NodeState::Ready } else { NodeState::Down };
        }
    }

    /// The scheduler's cache may be stale, so it can choose any node.
    fn schedule(&mut self, volume: usize) {
        let any = self.below(self.machines.len());
        let is_current = self.below(4) > 0;
        let node = match self.objects[volume] {
            Some(object) if is_current => object.node,
            _ => any,
        };
        if self.pods[volume].is_none() && self.machines[node].node == NodeState::Ready {
            self.pods[volume] = Some(Pod { node, is_terminating: false });
        }
    }

    /// An agent starts a pod only if the volume's object names its node.
    fn run_agent(&mut self, index: usize, volume: usize) {
        let machine = &mut self.machines[index];
        if !machine.is_up() {
            // A removed server ends its pods.
            machine.runs[volume] &= machine.power != Power::On;
            return;
        }

        let is_here = self.objects[volume].is_some_and(|object| object.node == index);
        match self.pods[volume].filter(|pod| pod.node == index) {
            None => machine.runs[volume] = false,
            Some(pod) if pod.is_terminating && machine.runs[volume] => machine.runs[volume] = false,
            Some(pod) if pod.is_terminating => self.pods[volume] = None,
            Some(_) if is_here => machine.runs[volume] = true,
            // Somebody deletes a pod that cannot start.
            Some(_) if !machine.runs[volume] => self.pods[volume] = None,
            Some(_) => {}
        }
    }

    fn write(&mut self, machine: usize, volume: usize) {
        let writes = |it: &Machine| it.is_up() && it.runs[volume];
        let writers = self.machines.iter().filter(|it| writes(it)).count();
        assert!(writers <= 1, "seed {}: two writers", self.seed);

        // A machine that is being replaced was declared lost, and its later writes are not kept.
        let is_lost = |it: &Record| {
            it.kind == Kind::Replace && it.source == machine && it.phase == Phase::Stopping
        };
        if !writes(&self.machines[machine]) || self.record.as_ref().is_some_and(is_lost) {
            return;
        }

        let id = self.next_serial();
        let content = &mut self.machines[machine].disk[volume];
        assert_eq!(content.as_ref(), Some(&self.acknowledged[volume]), "seed {}", self.seed);
        self.acknowledged[volume].push(id);
        *content = Some(self.acknowledged[volume].clone());
    }

    /// Drains the node of a volume if it is ready, and replaces it otherwise.
    fn request(&mut self, target: usize) {
        let volume = self.below(VOLUMES);
        let is_free = self.record.as_ref().is_none_or(|record| record.phase.is_final());
        let Some(Object { node: source, .. }) = self.objects[volume].filter(|_| is_free) else {
            return;
        };
        if source == target || self.machines[target].node != NodeState::Ready {
            return;
        }

        let is_ready = self.machines[source].node == NodeState::Ready;
        let is_on_source = |it: &usize| self.objects[*it].is_some_and(|it| it.node == source);
        let volumes = (0..VOLUMES).filter(is_on_source).collect();
        let id = self.next_serial();
        self.record = Some(Record {
            id,
            revision: id,
            kind: if is_ready { Kind::Drain } else { Kind::Replace },
            phase: Phase::Preparing,
            source,
            target,
            volumes,
            backup: self.backup.clone(),
        });

        // Requests are no longer in flight, but work on a disk may still be.
        for machine in &mut self.machines {
            let is_local = |action: &Action| {
                matches!(action, Action::Prepare | Action::Copy | Action::Finish | Action::Discard)
            };
            if matches!(&machine.driver, Driver::Decided(_, action, _) if !is_local(action)) {
                machine.driver = Driver::Idle;
            }
        }
    }

    fn drive(&mut self, machine: usize, has_faults: bool) {
        if !self.machines[machine].is_up() {
            return;
        }

        let driver = std::mem::replace(&mut self.machines[machine].driver, Driver::Idle);
        self.machines[machine].driver = match driver {
            Driver::Idle => self.decide(machine),
            Driver::Decided(record, action, seen) => {
                // A request can take effect and still fail, and a copy can fail half way.
                let fails = has_faults && self.below(25) == 0;
                let has_effect = !fails || self.below(2) == 0;
                let is_done = has_effect && self.act(&record, action, &seen, fails) && !fails;
                let phase = match is_done {
                    true => {
                        action.completes_phase().then(|| record.phase.after_success(record.kind))
                    }
                    false => record.phase.after_failure(record.kind),
                };
                phase.map_or(Driver::Idle, |phase| Driver::Acted(record, phase))
            }
            Driver::Acted(record, phase) => {
                self.save(&record, phase);
                Driver::Idle
            }
        };
    }

    fn decide(&self, machine: usize) -> Driver {
        let Some(record) = self.record.clone() else { return Driver::Idle };
        let seen = Vec::from_iter(record.volumes.iter().map(|volume| self.objects[*volume]));
        let binding = |object: &Option<Object>| match object {
            Some(object) if object.transfer == record.id => Binding::New,
            Some(_) => Binding::Old,
            None => Binding::Absent,
        };
        let mut pods = record.volumes.iter().filter_map(|volume| self.pods[*volume]);

        let action = next(&Observation {
            kind: record.kind,
            phase: record.phase,
            is_target: machine == record.target,
            target: self.machines[record.target].node,
            source: self.machines[record.source].node,
            source_is_member: self.machines[record.source].is_member,
            bindings: seen.iter().map(binding).collect(),
            has_pods: pods.any(|pod| pod.node == record.source),
        });
        if action == Action::Wait { Driver::Idle } else { Driver::Decided(record, action, seen) }
    }

    /// Returns whether the action has succeeded.
    fn act(
        &mut self,
        record: &Record,
        action: Action,
        seen: &[Option<Object>],
        is_torn: bool,
    ) -> bool {
        let Record { source, target, .. } = *record;
        match action {
            Action::Wait | Action::Advance => {}
            Action::Abort(_) => return false,
            Action::Prepare | Action::Copy | Action::Finish | Action::Discard => {
                return self.change_disk(record, action, is_torn);
            }
            Action::Detach(index) => {
                self.objects[record.volumes[index]].take_if(|it| Some(*it) == seen[index]);
            }
            Action::Attach(index, side) => {
                let node = if side == Side::Source { source } else { target };
                let object = Object { uid: self.next_serial(), node, transfer: record.id };
                self.objects[record.volumes[index]].get_or_insert(object);
            }
            Action::EvictPods => {
                for pod in self.pods.iter_mut().flatten().filter(|pod| pod.node == source) {
                    pod.is_terminating = true;
                }
            }
            Action::RemoveMember => self.machines[source].is_member = false,
            Action::DeleteNode => self.machines[source].node = NodeState::Deleted,
            Action::DeletePods => {
                for pod in &mut self.pods {
                    pod.take_if(|pod| pod.node == source);
                }
            }
        }
        true
    }

    fn change_disk(&mut self, record: &Record, action: Action, is_torn: bool) -> bool {
        let source = self.machines[record.source].clone();
        for &volume in &record.volumes {
            let is_in_use = self.objects[volume].is_some_and(|it| it.node == record.target);
            assert!(!is_in_use, "seed {}: {action:?} of a volume in use", self.seed);

            self.machines[record.target].disk[volume] = match (action, record.kind) {
                _ if is_torn => None,
                (Action::Copy, Kind::Replace) => Some(record.backup[volume].clone()),
                (Action::Finish, _) if !source.runs[volume] => source.disk[volume].clone(),
                _ => None,
            };
        }
        let needs_source = matches!(action, Action::Copy | Action::Finish);
        source.is_up() || !needs_source || record.kind == Kind::Replace
    }

    /// Stores a phase, unless the record has changed since it was observed.
    fn save(&mut self, seen: &Record, phase: Phase) {
        let revision = self.next_serial();
        let Some(record) = self.record.as_mut().filter(|it| it.revision == seen.revision) else {
            return;
        };
        record.revision = revision;
        record.phase = phase;

        // This is the only loss that is allowed.
        if (seen.kind, phase) == (Kind::Replace, Phase::Stopping) {
            for &volume in &seen.volumes {
                self.acknowledged[volume].clone_from(&seen.backup[volume]);
                self.backup[volume].clone_from(&seen.backup[volume]);
            }
        }
        if phase.is_final() {
            self.count(format!("{:?} {phase:?}", seen.kind));
        }
    }

    /// Ends the faults, and expects the transfer to end with every volume whole.
    fn settle(&mut self) {
        for _ in 0..20 * EVENTS {
            let is_idle =
                self.machines.iter().all(|it| !it.is_up() || matches!(it.driver, Driver::Idle));
            let is_up = self.machines.iter().all(|machine| machine.power == Power::On);
            if is_idle && is_up && self.record.as_ref().is_none_or(|it| it.phase.is_final()) {
                for (volume, object) in self.objects.iter().enumerate() {
                    let node =
                        object.unwrap_or_else(|| panic!("seed {}: no object", self.seed)).node;
                    let content = self.machines[node].disk[volume].as_ref();
                    assert_eq!(content, Some(&self.acknowledged[volume]), "seed {}", self.seed);
                    assert!(self.machines[node].is_member, "seed {}: on a removed node", self.seed);
                }
                return;
            }
            self.event(false);
        }
        panic!("seed {}: stuck in {:?}", self.seed, self.record);
    }
}

#[test]
fn no_history_has_two_writers_or_loses_more_than_the_writes_since_the_named_backup() {
    let mut coverage = BTreeMap::<String, u32>::new();
    for seed in 0..1000 {
        let mut world = World::new(seed);
        (0..EVENTS).for_each(|_| world.event(true));
        world.settle();
        for (what, count) in world.coverage {
            *coverage.entry(what).or_default() += count;
        }
    }

    // Both outcomes of both kinds, and a kill in each of their 8 and 7 phases.
    println!("{coverage:#?}");
    assert_eq!(coverage.len(), 4 + 8 + 7, "{coverage:#?}");
}
