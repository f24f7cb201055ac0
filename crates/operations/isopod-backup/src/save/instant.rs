//! Saves one unit at one instant: reads it live, takes its locks, pauses all its writers once, and
//! reads what has changed.

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;

use anyhow::Result;
use isopod_base::times::Timestamp;
use isopod_base::units::go_duration;
use isopod_restic::{Content, Part, Writer};

use super::inventory::{DumpCommand, Inventory, matches};
use super::locks::Locks;
use super::releases::Releases;
use super::store::{Job, unreadable};
use super::units::{Scope, Unit};
use super::writers::Survey;
use crate::manifest::{Data, Owner};
use crate::output::with_progress;
use crate::pause::Pause;

/// The number of times that data is read while new writers keep starting.
const ATTEMPTS: u32 = 3;

pub(super) struct UnitJob<'a> {
    pub(super) job: &'a Job<'a>,
    pub(super) inventory: &'a Inventory,
    pub(super) unit: &'a Unit,
    /// The unit's releases, as the inventory describes them.
    pub(super) releases: &'a Releases,
    /// Whether a later release ends the attempt. Otherwise it is a gap.
    pub(super) may_begin_again: bool,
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
}

impl UnitJob<'_> {
    pub(super) fn run(&self, writer: &mut Writer<'_>, locks: &mut Locks) -> Result<Attempt> {
        let mut gaps = Vec::new();
        for index in &self.unit.commands {
            gaps.extend(self.store_dump(writer, &self.inventory.commands[*index])?);
        }
        self.preload(writer)?;

        let mut doubts =
            Vec::from_iter(locks.acquire(self.job, self.unit, &self.inventory.manifest)?);
        if self.may_begin_again && self.is_outdated()? {
            return Ok(Attempt::Outdated);
        }

        doubts.extend(self.store_data(writer)?);
        if self.is_outdated()? {
            if self.may_begin_again {
                writer.go_online()?;
                return Ok(Attempt::Outdated);
            }
            doubts.push("its containers kept being replaced; back up between releases".to_owned());
        }

        // No release waits for the upload.
        locks.release();
        writer.go_online()?;

        let names = self.names();
        gaps.extend(doubts.iter().map(|it| format!("{names}: the copy may be inconsistent: {it}")));
        Ok(Attempt::Saved(gaps))
    }

    fn is_outdated(&self) -> Result<bool> {
        let scopes = &self.unit.scopes;
        if scopes.is_empty() {
            return Ok(false);
        }

        let has_namespace = scopes.iter().any(|scope| matches!(scope, Scope::Namespace(_)));
        let server = self.inventory.server().filter(|_| has_namespace);
        Ok(Releases::observe(self.job.engine, server)?.of(scopes) != *self.releases)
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
        Ok(unreadable(added)?.map(|reason| format!("{name}: {reason}")))
    }

    /// Reads the data live, so that the locks and the pause cover only the changes since then.
    fn preload(&self, writer: &mut Writer<'_>) -> Result<()> {
        let data = &self.unit.data;
        let is_locked = self.unit.projects().next().is_some();
        if data.is_empty() || !is_locked && self.survey().writers(self.all(), data)?.is_empty() {
            return Ok(());
        }

        let step = format!("Reading {}", self.names_of(data));
        Ok(with_progress(self.job.repository, &step, || writer.preload(self.parts(data)))?)
    }

    /// Adds the data to the snapshot, and returns why it may be inconsistent. Leaves the writer offline.
    fn store_data(&self, writer: &mut Writer<'_>) -> Result<Option<String>> {
        let mut attempt = 1;
        let doubt = loop {
            match self.read(writer)? {
                Reading::Consistent => return Ok(None),
                Reading::Disturbed(_) if attempt < ATTEMPTS => {}
                Reading::Disturbed(reason) => break reason,
                Reading::TooSlow => {
                    break format!(
                        "the pause ended before it was read; raise --max-pause from {}, or use a \
                         backup command",
                        go_duration(self.job.settings.max_pause)
                    );
                }
                Reading::Unpaused(reason) => {
                    break format!(
                        "{reason}; stop its containers for the backup, or label them \
                         isopod.io/backup-pause=false"
                    );
                }
            }

            self.unit.data.iter().for_each(|index| writer.remove(&self.all()[*index].saved_path()));
            writer.go_online()?;
            self.preload(writer)?;
            attempt += 1;
        };
        Ok(Some(doubt))
    }

    fn read(&self, writer: &mut Writer<'_>) -> Result<Reading> {
        let survey = self.survey();
        if !survey.writers(self.all(), &self.unit.data)?.is_empty() {
            // This waits for uploads, during which a writer may start. So the list is taken again.
            writer.go_offline()?;
        }

        let began = Timestamp::now();
        let writers = survey.writers(self.all(), &self.unit.data)?;
        if writers.is_empty() {
            self.add(writer, &self.unit.data, "")?;
            return self.judge(&self.unit.data, began..Timestamp::now());
        }

        // The project's own files change only under its lock, so they need not prolong the pause.
        let is_idle = |index: &usize| {
            matches!(self.all()[*index].owner, Owner::Host { .. })
                && !writers.iter().any(|writer| writer.data.contains(index))
        };
        let (idle, busy): (BTreeSet<_>, _) = self.unit.data.iter().copied().partition(is_idle);
        let ids = Vec::from_iter(writers.iter().map(|writer| writer.id.as_str()));
        let names = BTreeSet::from_iter(writers.iter().map(|writer| writer.name.as_str()));
        let remark = format!(", with {} paused", Vec::from_iter(names).join(", "));

        writer.go_offline()?;
        let journal = self.job.state.pause_journal();
        let paused_at = Timestamp::now();
        let pause = Pause::begin(self.job.engine, &ids, &journal, self.job.settings.max_pause);
        self.add(writer, &busy, &remark)?;
        let running = survey.writers(self.all(), &busy)?;
        let resumed_at = Timestamp::now();
        let has_lasted = match pause {
            Ok(pause) => Ok(pause.release(&journal)?),
            Err(error) => Err(format!("{error:#}")),
        };

        self.add(writer, &idle, "")?;
        match (has_lasted, running.first()) {
            (Err(reason), _) => Ok(Reading::Unpaused(reason)),
            (Ok(false), _) => Ok(Reading::TooSlow),
            (Ok(true), Some(late)) => {
                Ok(Reading::Disturbed(format!("{} kept starting", late.name)))
            }
            (Ok(true), None) => match self.judge_ended(&busy, paused_at..resumed_at)? {
                Reading::Consistent => self.judge(&idle, began..Timestamp::now()),
                disturbed => Ok(disturbed),
            },
        }
    }

    /// Judges the reading of data that had no writer at the start of a time.
    fn judge(&self, data: &BTreeSet<usize>, time: Range<Timestamp>) -> Result<Reading> {
        if data.is_empty() {
            return Ok(Reading::Consistent);
        }
        match self.survey().writers(self.all(), data)?.first() {
            Some(late) => Ok(Reading::Disturbed(format!("{} kept starting", late.name))),
            None => self.judge_ended(data, time),
        }
    }

    fn judge_ended(&self, data: &BTreeSet<usize>, time: Range<Timestamp>) -> Result<Reading> {
        Ok(match self.survey().ended_writer(self.all(), data, time)? {
            Some(name) => Reading::Disturbed(format!("{name} kept running briefly")),
            None => Reading::Consistent,
        })
    }

    fn add(&self, writer: &mut Writer<'_>, data: &BTreeSet<usize>, remark: &str) -> Result<()> {
        if data.is_empty() {
            return Ok(());
        }
        let step = format!("Saving {}{remark}", self.names_of(data));
        Ok(with_progress(self.job.repository, &step, || writer.add(self.parts(data)))?)
    }

    fn parts(&self, data: &BTreeSet<usize>) -> Vec<Part> {
        let part = |data: &Data| {
            let part = Part::new(data.saved_path(), Content::Files(data.path.clone()))
                .skipping_unreadable();
            let patterns = self.job.settings.exclude_files.clone();
            if patterns.is_empty() {
                return part;
            }

            let name = data.name();
            part.excluding(move |relative| {
                let path = format!("{name}/{}", relative.display());
                patterns.iter().any(|pattern| matches(pattern, &path))
            })
        };
        data.iter().map(|index| part(&self.all()[*index])).collect()
    }

    fn survey(&self) -> Survey<'_> {
        Survey::new(self.job.engine, self.inventory)
    }

    fn all(&self) -> &[Data] {
        &self.inventory.manifest.data
    }

    /// Returns the names of the unit's data or, if it has none, of its dumps.
    fn names(&self) -> String {
        if !self.unit.data.is_empty() {
            return self.names_of(&self.unit.data);
        }
        let commands = self.unit.commands.iter().map(|index| &self.inventory.commands[*index]);
        Vec::from_iter(commands.map(|command| command.dump.label())).join(", ")
    }

    fn names_of(&self, data: &BTreeSet<usize>) -> String {
        Vec::from_iter(data.iter().map(|index| self.all()[*index].name())).join(", ")
    }
}
