//! Saves one unit at one instant: reads it live, takes its locks, pauses all its writers once, and
//! captures what has changed.
//!
//! In a joint backup each machine takes these steps for the same namespace, and they meet between
//! them. None captures before all have paused, so all data is of the moment of that meeting.

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::Result;
use isopod_base::times::Timestamp;
use isopod_base::units::go_duration;
use isopod_restic::{Content, Part, Writer};

use super::inventory::{DumpCommand, Inventory};
use super::locks::Locks;
use super::releases::Releases;
use super::store::{Job, why_unreadable};
use super::units::Unit;
use super::writers::{self, Survey};
use crate::excluded::Exclusion;
use crate::manifest::{Data, Owner};
use crate::output::{note, with_progress};
use crate::pause::Pause;
use crate::rendezvous::{Party, Vote};
use crate::settings::Settings;

/// The number of times that data is read while new writers keep starting.
const ATTEMPTS: u32 = 3;
/// The number of times that one unit is begun while releases keep outdating it.
const MAX_BEGINNINGS: u32 = 10;
/// A round that reads or copies fewer bytes than this is so short that little changes meanwhile.
const SETTLED_BYTES: u64 = 16 << 20;
const MAX_CATCH_UPS: u32 = 3;
/// The time for which a paused application waits for its other nodes to pause.
const MAX_PAUSE_SKEW: Duration = Duration::from_secs(30);

pub(super) struct UnitJob<'a> {
    pub(super) job: &'a Job<'a>,
    pub(super) inventory: &'a Inventory,
    pub(super) unit: &'a Unit,
    /// The unit's releases, as the inventory describes them.
    pub(super) releases: &'a Releases,
    /// The number of this attempt at the unit, from 1. At `MAX_BEGINNINGS`, a further release is
    /// reported as a gap, and the unit is not begun again.
    pub(super) attempt: u32,
    /// Present if other machines save their share of the unit at the same instant.
    pub(super) party: Option<&'a Party>,
}

pub(super) enum Attempt {
    /// The unit is in the snapshot, with these gaps.
    Saved(Vec<String>),
    /// A release has outdated the inventory. The locks are still held, so that no other follows.
    Outdated,
}

/// The result of reading some data once.
enum Reading {
    Consistent,
    /// A writer was running, for this reason.
    Disturbed(String),
    /// The pause reached its limit, as it would again.
    TooSlow,
    /// The engine could not pause the writers, for this reason.
    Unpaused(String),
    /// The writers on other machines may not have been paused, for this reason.
    Alone(String),
}

/// The result of capturing data during a pause.
enum Capture {
    /// The known writers were paused for all of this time, and no other was running at its end.
    Paused(Range<Timestamp>),
    Flawed(Reading),
}

impl UnitJob<'_> {
    pub(super) fn run(&self, writer: &mut Writer<'_>, locks: &mut Locks) -> Result<Attempt> {
        // No dump may be older than the release that the server has noted.
        self.meet(Vote::Proceed)?;
        let mut gaps = Vec::new();
        for index in &self.unit.commands {
            gaps.extend(self.store_dump(writer, &self.inventory.commands[*index])?);
        }
        let read_bytes = self.preload(writer)?;
        self.meet(Vote::Proceed)?;
        self.catch_up(writer, read_bytes)?;

        if self.party.is_some() {
            // This waits for uploads, for which neither a release nor a paused node should wait.
            writer.go_offline()?;
            self.meet(Vote::Proceed)?;
        }

        let may_begin_again = self.attempt < MAX_BEGINNINGS;
        let mut doubts = self.lock(locks)?;
        let must_repeat = may_begin_again && self.is_outdated()?;
        if self.await_locks(Vote::object_if(must_repeat))? == Vote::Object {
            return self.abandon(writer);
        }

        let reading = self.store_data(writer)?;
        let is_outdated = self.is_outdated()?;
        // One machine cannot read again by itself: its data would be of another instant.
        let retries_jointly = self.party.is_some()
            && matches!(reading, Reading::Disturbed(_))
            && self.attempt < ATTEMPTS;
        let must_repeat = (may_begin_again && is_outdated) || retries_jointly;
        if self.meet(Vote::object_if(must_repeat))? == Vote::Object {
            return self.abandon(writer);
        }
        doubts.extend(self.doubt(reading));
        if is_outdated {
            doubts.push("its containers kept being replaced; back up between releases".to_owned());
        }

        // No release waits for the upload.
        locks.release(self.unit);
        writer.go_online()?;

        let names = self.names();
        gaps.extend(doubts.iter().map(|it| format!("{names}: the copy may be inconsistent: {it}")));
        Ok(Attempt::Saved(gaps))
    }

    /// Returns whether this is a share of a joint backup that another machine has started.
    fn is_follower(&self) -> bool {
        self.party.is_some() && self.job.settings.is_relayed()
    }

    /// Waits for the other machines, if any, and returns `Vote::Object` if any machine has objected.
    fn meet(&self, vote: Vote) -> Result<Vote> {
        // An absent machine has failed. The machine that started the backup records that as a gap.
        self.party.map_or(Ok(vote), |party| Ok(Vote::object_if(party.meet(vote)?.has_objection)))
    }

    /// Waits until the server has the unit's locks. A release that holds them now may need to save
    /// this node's data first, so releases may run on this node meanwhile.
    fn await_locks(&self, vote: Vote) -> Result<Vote> {
        if self.is_follower() && !self.inventory.is_for_release() {
            return self.job.state.yield_to_releases(|| self.meet(vote))?;
        }
        self.meet(vote)
    }

    /// Waits until the other machines have paused too. Returns [`Reading::Alone`] if that fails.
    fn await_pauses(&self) -> Option<Reading> {
        let error = self.party?.meet_within(Vote::Proceed, MAX_PAUSE_SKEW).err()?;
        Some(Reading::Alone(format!("{error:#}")))
    }

    /// Takes the unit's locks. Returns a reason for each kind of lock that could not be taken in time.
    fn lock(&self, locks: &mut Locks) -> Result<Vec<String>> {
        let mut doubts =
            Vec::from_iter(locks.acquire(self.job, self.unit, &self.inventory.manifest)?);

        // The server that started a joint backup locks for all. A release has its lock already.
        let is_locked_by_other = self.is_follower() || self.inventory.is_for_release();
        if !is_locked_by_other && let Some(cluster) = self.inventory.server() {
            doubts.extend(locks.acquire_on_cluster(cluster, self.job, self.unit)?);
        }
        Ok(doubts)
    }

    fn abandon(&self, writer: &mut Writer<'_>) -> Result<Attempt> {
        self.retract(writer).map(|()| Attempt::Outdated)
    }

    /// Takes the data out of the snapshot. It is stored first, so that the next reading builds on it.
    fn retract(&self, writer: &mut Writer<'_>) -> Result<()> {
        writer.go_online()?;
        for index in &self.unit.data {
            writer.remove(&self.all_data()[*index].saved_path());
        }
        Ok(())
    }

    fn is_outdated(&self) -> Result<bool> {
        let scopes = &self.unit.scopes;
        if scopes.is_empty() {
            return Ok(false);
        }

        Ok(Releases::observe_unit(self.job.engine, self.inventory, self.unit)? != *self.releases)
    }

    /// Returns the gap, if the command fails.
    fn store_dump(&self, writer: &mut Writer<'_>, command: &DumpCommand) -> Result<Option<String>> {
        let engine = self.job.engine.clone();
        let container_id = command.container_id.clone();
        let arguments = command.arguments.clone();
        let open = move || engine.exec(&container_id, arguments).map_err(io::Error::other);
        let part = Part::new(command.dump.saved_path(), Content::Stream(Box::new(open)));

        let name = command.dump.label();
        let step = format!("Saving {name}");
        let added = with_progress(self.job.repository, &step, || writer.add(vec![part]));
        Ok(why_unreadable(added)?.map(|reason| format!("{name}: {reason}")))
    }

    /// Reads the data live, so that the locks and the pause cover only the changes since then.
    /// Returns the number of bytes that it has read.
    fn preload(&self, writer: &mut Writer<'_>) -> Result<u64> {
        let data = &self.unit.data;
        let needs_lock = self.unit.projects().chain(self.unit.namespaces()).next().is_some();
        if data.is_empty() {
            return Ok(0);
        }
        // Without a lock and without writers, nobody waits for the one full reading.
        if !needs_lock && self.survey().writers(self.all_data(), data)?.is_empty() {
            return Ok(0);
        }
        self.measure("Reading", || writer.preload(self.parts(data)))
    }

    /// Reads what has changed during a long reading, in rounds that get shorter.
    fn catch_up(&self, writer: &mut Writer<'_>, mut read_bytes: u64) -> Result<()> {
        for _ in 0..MAX_CATCH_UPS {
            if read_bytes < SETTLED_BYTES {
                break;
            }
            let round = || writer.catch_up(self.parts(&self.unit.data));
            read_bytes = self.measure("Catching up with", round)?;
        }
        Ok(())
    }

    fn measure(
        &self,
        verb: &str,
        work: impl FnOnce() -> Result<(), isopod_restic::Error>,
    ) -> Result<u64> {
        let transferred = self.job.repository.transferred();
        let before = transferred.load(Ordering::Relaxed);
        with_progress(self.job.repository, &format!("{verb} {}", self.names()), work)?;
        Ok(transferred.load(Ordering::Relaxed) - before)
    }

    /// Reads the data, and again if a new writer has disturbed that, unless the backup is joint.
    /// `writer` may be left offline, and captured data joins the snapshot only when it goes online.
    fn store_data(&self, writer: &mut Writer<'_>) -> Result<Reading> {
        let mut reading = self.read(writer)?;
        for _ in 1..ATTEMPTS {
            if !matches!(reading, Reading::Disturbed(_)) || self.party.is_some() {
                break;
            }
            self.retract(writer)?;
            let read_bytes = self.preload(writer)?;
            self.catch_up(writer, read_bytes)?;
            reading = self.read(writer)?;
        }
        Ok(reading)
    }

    /// Returns why a reading may be inconsistent.
    fn doubt(&self, reading: Reading) -> Option<String> {
        match reading {
            Reading::Consistent => None,
            Reading::Disturbed(reason) | Reading::Alone(reason) => Some(reason),
            Reading::TooSlow => Some(format!(
                "the pause ended before it was read; raise --max-pause from {}, or use a backup \
                 command",
                go_duration(self.job.settings.max_pause)
            )),
            Reading::Unpaused(reason) => Some(format!(
                "{reason}; stop its containers for the backup, or label them \
                 isopod.io/backup-pause=false"
            )),
        }
    }

    /// Reads the unit's data once, with the containers that write to it paused.
    fn read(&self, writer: &mut Writer<'_>) -> Result<Reading> {
        let survey = self.survey();
        if !survey.writers(self.all_data(), &self.unit.data)?.is_empty() {
            // This waits for uploads, during which a writer may start. So the list is taken again.
            writer.go_offline()?;
        }

        let began = Timestamp::now();
        let writers = survey.writers(self.all_data(), &self.unit.data)?;
        if writers.is_empty() {
            let alone = self.await_pauses();
            self.add(writer, &self.unit.data)?;
            return match alone {
                Some(reading) => Ok(reading),
                None => self.judge(&self.unit.data, began..Timestamp::now()),
            };
        }

        // The project's own files change only under its lock, so they need not prolong the pause.
        let is_idle = |index: &usize| {
            matches!(self.all_data()[*index].owner, Owner::Host { .. })
                && !writers.iter().any(|writer| writer.data.contains(index))
        };
        let (idle, busy): (BTreeSet<_>, _) = self.unit.data.iter().copied().partition(is_idle);
        let capture = self.capture(writer, &writers, &busy)?;

        self.add(writer, &idle)?;
        let pause = match capture {
            Capture::Paused(pause) => pause,
            Capture::Flawed(reading) => return Ok(reading),
        };
        match self.judge_by_starts(&busy, pause)? {
            Reading::Consistent => self.judge(&idle, began..Timestamp::now()),
            disturbed => Ok(disturbed),
        }
    }

    /// Pauses the writers, captures the changes of their data, and unpauses them.
    fn capture(
        &self,
        writer: &mut Writer<'_>,
        writers: &[writers::Writer],
        data: &BTreeSet<usize>,
    ) -> Result<Capture> {
        let ids = Vec::from_iter(writers.iter().map(|writer| writer.id.as_str()));
        let names = BTreeSet::from_iter(writers.iter().map(|writer| writer.name.as_str()));
        let names = Vec::from_iter(names).join(", ");
        let step = format!("Saving {}, with {names} paused", self.names_of(data));

        writer.go_offline()?;
        let journal = self.job.state.pause_journal();
        let paused_at = Timestamp::now();
        // If the pause fails, the data is still captured, and reported as possibly inconsistent.
        let pause = Pause::begin(self.job.engine, &ids, &journal, self.job.settings.max_pause);
        let stopwatch = Instant::now();
        let alone = self.await_pauses();
        with_progress(self.job.repository, &step, || writer.capture(self.parts(data)))?;
        let running = self.survey().writers(self.all_data(), data)?;
        let resumed_at = Timestamp::now();

        let flaw = match pause {
            Err(error) => Some(Reading::Unpaused(format!("{error:#}"))),
            Ok(pause) => {
                let has_lasted = pause.release(&journal)?;
                if has_lasted {
                    note(format!("Unpaused after {:.2}s", stopwatch.elapsed().as_secs_f64()));
                    running
                        .first()
                        .map(|it| Reading::Disturbed(format!("{} kept starting", it.name)))
                } else {
                    Some(Reading::TooSlow)
                }
            }
        };
        Ok(match alone.or(flaw) {
            Some(reading) => Capture::Flawed(reading),
            None => Capture::Paused(paused_at..resumed_at),
        })
    }

    /// Judges a reading that took place during `time`, of data that had no writer at its start.
    fn judge(&self, data: &BTreeSet<usize>, time: Range<Timestamp>) -> Result<Reading> {
        if data.is_empty() {
            return Ok(Reading::Consistent);
        }
        match self.survey().writers(self.all_data(), data)?.first() {
            Some(late) => Ok(Reading::Disturbed(format!("{} kept starting", late.name))),
            None => self.judge_by_starts(data, time),
        }
    }

    /// Judges a reading by whether a writer was started during `time`, even if it has ended since.
    fn judge_by_starts(&self, data: &BTreeSet<usize>, time: Range<Timestamp>) -> Result<Reading> {
        Ok(match self.survey().writer_started_within(self.all_data(), data, time)? {
            Some(name) => Reading::Disturbed(format!("{name} kept running briefly")),
            None => Reading::Consistent,
        })
    }

    fn add(&self, writer: &mut Writer<'_>, data: &BTreeSet<usize>) -> Result<()> {
        if data.is_empty() {
            return Ok(());
        }
        let step = format!("Saving {}", self.names_of(data));
        Ok(with_progress(self.job.repository, &step, || writer.add(self.parts(data)))?)
    }

    fn parts(&self, data: &BTreeSet<usize>) -> Vec<Part> {
        parts(self.job.settings, self.all_data(), data)
    }

    fn survey(&self) -> Survey<'_> {
        Survey::new(self.job.engine, self.inventory)
    }

    /// Returns the data of all units, to which the indexes refer.
    fn all_data(&self) -> &[Data] {
        &self.inventory.manifest.data
    }

    /// Returns the names of the unit's data or, if it has none, of its dumps and namespaces.
    fn names(&self) -> String {
        if !self.unit.data.is_empty() {
            return self.names_of(&self.unit.data);
        }
        let commands = self.unit.commands.iter().map(|index| &self.inventory.commands[*index]);
        let namespaces = self.unit.namespaces().map(|name| format!("namespace/{name}"));
        Vec::from_iter(commands.map(|command| command.dump.label()).chain(namespaces)).join(", ")
    }

    fn names_of(&self, data: &BTreeSet<usize>) -> String {
        Vec::from_iter(data.iter().map(|index| self.all_data()[*index].name())).join(", ")
    }
}

/// Returns the parts for the data with these indexes.
pub(super) fn parts(settings: &Settings, all: &[Data], indexes: &BTreeSet<usize>) -> Vec<Part> {
    let part = |data: &Data| {
        let part =
            Part::new(data.saved_path(), Content::Files(data.path.clone())).skipping_unreadable();
        let patterns = settings.exclude_files.clone();
        if patterns.is_empty() {
            return part;
        }

        let exclusion = Exclusion { patterns, name: data.name(), trees: vec![data.path.clone()] };
        part.excluding(move |relative| exclusion.has(relative))
    };
    indexes.iter().map(|index| part(&all[*index])).collect()
}
