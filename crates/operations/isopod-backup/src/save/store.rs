//! Writes an inventory to the repository. What cannot be read becomes a gap, and the rest goes on.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use anyhow::Result;
use isopod_base::times::Timestamp;
use isopod_base::units::go_duration;
use isopod_restic::{Content, Error, Part, Repository, Snapshot, Writer};

use super::inventory::{DumpCommand, Inventory, matches};
use super::losses::{self, Previous};
use super::writers::{Survey, groups};
use crate::catalog::{Backup, Machine, PINNED_TAG};
use crate::cluster::Cluster;
use crate::engine::Engine;
use crate::manifest::{Data, LastCopy, MANIFEST, Manifest, Outcome};
use crate::output::{note, warn, with_progress};
use crate::pause::Pause;
use crate::settings::Settings;
use crate::state::State;

/// The types of file systems that hold nothing to save: tmpfs, proc, sysfs, devpts and cgroup2.
const VOLATILE_FILE_SYSTEMS: [i128; 5] = [0x0102_1994, 0x9fa0, 0x6265_6572, 0x1cd1, 0x6367_7270];
/// The number of times that data is read while new writers keep starting.
const ATTEMPTS: u32 = 3;

pub(super) struct Job<'a> {
    pub(super) settings: &'a Settings,
    pub(super) engine: &'a Engine,
    pub(super) repository: &'a Repository,
    pub(super) state: &'a State,
    pub(super) previous: Option<&'a Previous>,
    pub(super) backups: &'a [Backup],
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

impl Job<'_> {
    /// Returns the snapshot, and the reasons for which it is incomplete.
    pub(super) fn store(
        &self,
        mut writer: Writer<'_>,
        inventory: Inventory,
        machine: &Machine,
    ) -> Result<(Snapshot, Vec<String>)> {
        let Inventory { mut manifest, commands, cluster, .. } = inventory;
        if let Some(cluster) = &cluster {
            self.store_objects(&mut writer, cluster, &mut manifest)?;
        }
        for command in commands {
            self.store_dump(&mut writer, command, &mut manifest)?;
        }

        let node = manifest.cluster.as_ref().and_then(|cluster| cluster.node.clone());
        let survey = Survey { engine: self.engine, node: cluster.as_ref().zip(node.as_deref()) };
        self.store_data(&mut writer, &survey, &mut manifest)?;
        self.record_outcomes(&writer, &mut manifest);
        self.store_images(&mut writer, &mut manifest)?;
        self.record_losses(&mut manifest);

        let json = serde_json::to_vec_pretty(&manifest)?;
        writer.add(vec![Part::new(MANIFEST, Content::Bytes(json))])?;
        writer.warnings().for_each(warn);
        let mut tags = machine.tags(&manifest, self.settings.is_relayed());
        tags.extend(self.settings.pins.then(|| PINNED_TAG.to_owned()));
        let snapshot = writer.commit(&machine.host, &tags)?;
        Ok((snapshot, manifest.gaps))
    }

    fn store_objects(
        &self,
        writer: &mut Writer<'_>,
        cluster: &Cluster,
        manifest: &mut Manifest,
    ) -> Result<()> {
        let Some(saved) = manifest.cluster.as_mut().filter(|saved| saved.has_snapshot) else {
            return Ok(());
        };
        note("Saving the cluster's objects and keys");
        let parts =
            super::cluster::export(cluster, &self.settings.exclude, saved, &mut manifest.gaps);
        Ok(writer.add(parts)?)
    }

    fn store_dump(
        &self,
        writer: &mut Writer<'_>,
        command: DumpCommand,
        manifest: &mut Manifest,
    ) -> Result<()> {
        let DumpCommand { dump, container_id, arguments } = command;
        let engine = self.engine.clone();
        let open = move || engine.exec(&container_id, arguments).map_err(io::Error::other);
        let part = Part::new(dump.saved_path(), Content::Stream(Box::new(open)));

        let name = format!("dump/{}", dump.name);
        match self.add(writer, &format!("Saving {name}"), vec![part])? {
            None => manifest.dumps.push(dump),
            Some(reason) => manifest.gaps.push(format!("{name}: {reason}")),
        }
        Ok(())
    }

    fn store_images(&self, writer: &mut Writer<'_>, manifest: &mut Manifest) -> Result<()> {
        if manifest.images.is_empty() {
            return Ok(());
        }

        let step = format!("Saving the images ({})", manifest.images.len());
        with_progress(self.repository, &step, || {
            for image in std::mem::take(&mut manifest.images) {
                let engine = self.engine.clone();
                let wanted = image.clone();
                let content = Content::Immutable(Box::new(move || engine.save_image(&wanted)));
                match unreadable(writer.add(vec![Part::new(image.saved_path(), content)]))? {
                    None => manifest.images.push(image),
                    Some(reason) => manifest.gaps.push(format!("{}: {reason}", image.name())),
                }
            }
            Ok(())
        })
    }

    fn store_data(
        &self,
        writer: &mut Writer<'_>,
        survey: &Survey<'_>,
        manifest: &mut Manifest,
    ) -> Result<()> {
        let is_wanted = |index: &usize| manifest.data[*index].outcome == Outcome::Saved;
        let wanted: BTreeSet<_> = (0..manifest.data.len()).filter(is_wanted).collect();
        let busy = groups(&survey.writers(&manifest.data, &wanted)?);
        let idle = &wanted - &busy.iter().flatten().copied().collect();

        for group in busy {
            self.store_group(writer, survey, manifest, &group)?;
        }

        // One step takes all idle data. If a writer starts meanwhile, each goes alone.
        if idle.is_empty() {
            return Ok(());
        }
        if survey.writers(&manifest.data, &idle)?.is_empty() {
            match self.read(writer, survey, &manifest.data, &idle)? {
                Reading::Consistent => return Ok(()),
                _ => writer.retract()?,
            }
        }
        let late = groups(&survey.writers(&manifest.data, &idle)?);
        let rest = &idle - &late.iter().flatten().copied().collect();
        for group in late.into_iter().chain(rest.into_iter().map(|index| [index].into())) {
            self.store_group(writer, survey, manifest, &group)?;
        }
        Ok(())
    }

    fn store_group(
        &self,
        writer: &mut Writer<'_>,
        survey: &Survey<'_>,
        manifest: &mut Manifest,
        group: &BTreeSet<usize>,
    ) -> Result<()> {
        let mut attempt = 1;
        let reason = loop {
            match self.read(writer, survey, &manifest.data, group)? {
                Reading::Consistent => return Ok(()),
                Reading::Disturbed(_) if attempt < ATTEMPTS => writer.retract()?,
                Reading::Disturbed(reason) => {
                    break format!("the copy may be inconsistent: {reason}");
                }
                Reading::TooSlow => {
                    break format!(
                        "the copy may be inconsistent: the pause ended before it was read; raise \
                         --max-pause from {}, or use a backup command",
                        go_duration(self.settings.max_pause)
                    );
                }
                Reading::Unpaused(reason) => {
                    break format!(
                        "the copy may be inconsistent: {reason}; stop its containers for the backup, \
                         or label them isopod.io/backup-pause=false"
                    );
                }
            }
            attempt += 1;
        };
        manifest.gaps.push(format!("{}: {reason}", names(&manifest.data, group)));
        Ok(())
    }

    /// Adds data to the snapshot while its writers are paused.
    fn read(
        &self,
        writer: &mut Writer<'_>,
        survey: &Survey<'_>,
        data: &[Data],
        group: &BTreeSet<usize>,
    ) -> Result<Reading> {
        // The data is first read live, so that the pause covers only the changes since then.
        let mut writers = survey.writers(data, group)?;
        if !writers.is_empty() {
            let step = format!("Reading {}", names(data, group));
            with_progress(self.repository, &step, || writer.preload(self.parts(data, group)))?;
            writer.go_offline()?;
            writers = survey.writers(data, group)?;
        }

        let ids: Vec<_> = writers.iter().map(|writer| writer.id.as_str()).collect();
        let paused: BTreeSet<_> = writers.iter().map(|writer| writer.name.as_str()).collect();
        let mut step = format!("Saving {}", names(data, group));
        if !paused.is_empty() {
            step += &format!(", with {} paused", Vec::from_iter(paused).join(", "));
        }

        let journal = self.state.pause_journal();
        let begin = || Pause::begin(self.engine, &ids, &journal, self.settings.max_pause);
        let began = Timestamp::now();
        let pause = (!ids.is_empty()).then(begin).transpose();
        with_progress(self.repository, &step, || writer.add(self.parts(data, group)))?;
        let running = survey.writers(data, group)?;
        let ended = Timestamp::now();

        let reading = match pause.map(|pause| pause.map(|pause| pause.release(&journal))) {
            Err(error) => Reading::Unpaused(format!("{error:#}")),
            Ok(Some(Err(error))) => return Err(error),
            Ok(Some(Ok(false))) => Reading::TooSlow,
            Ok(_) => match running.into_iter().next().map(|it| it.name) {
                Some(name) => Reading::Disturbed(format!("{name} kept starting")),
                None => match survey.ended_writer(data, group, began..ended)? {
                    Some(name) => Reading::Disturbed(format!("{name} kept running briefly")),
                    None => Reading::Consistent,
                },
            },
        };
        writer.go_online()?;
        Ok(reading)
    }

    fn parts(&self, data: &[Data], group: &BTreeSet<usize>) -> Vec<Part> {
        let part = |data: &Data| {
            let part = Part::new(data.saved_path(), Content::Files(data.path.clone()))
                .skipping_unreadable();
            let patterns = self.settings.exclude_files.clone();
            if patterns.is_empty() {
                return part;
            }

            let name = data.name();
            part.excluding(move |relative| {
                let path = format!("{name}/{}", relative.display());
                patterns.iter().any(|pattern| matches(pattern, &path))
            })
        };
        group.iter().map(|index| part(&data[*index])).collect()
    }

    /// Records each data's size. An unreadable file or a file system inside it is a gap.
    fn record_outcomes(&self, writer: &Writer<'_>, manifest: &mut Manifest) {
        for data in manifest.data.iter_mut().filter(|data| data.outcome == Outcome::Saved) {
            let name = data.name();
            let report = writer.report(&data.saved_path()).cloned().unwrap_or_default();
            let mut gaps = report.unreadable;
            let more = report.unreadable_count.saturating_sub(gaps.len() as u64);
            gaps.extend((more > 0).then(|| format!("cannot read {more} more files")));

            for point in report.mount_points.iter().filter(|point| !is_volatile(point)) {
                let point = point.display().to_string();
                if !self.settings.exclude.iter().any(|pattern| matches(pattern, &point)) {
                    gaps.push(format!(
                        "{point} is another file system; leave it out with --exclude-files"
                    ));
                }
            }

            data.size_bytes = Some(report.size_bytes);
            data.is_partial = report.is_stored && !gaps.is_empty();
            if !report.is_stored {
                data.outcome = Outcome::Failed;
            }
            manifest.gaps.extend(gaps.iter().map(|gap| format!("{name}: {gap}")));
        }
    }

    fn record_losses(&self, manifest: &mut Manifest) {
        let Some(previous) = self.previous else { return };
        let is_released = |copy: &LastCopy| {
            self.settings.exclude.iter().any(|pattern| matches(pattern, &copy.name))
                || self.backups.iter().all(|backup| backup.snapshot.original_id() != copy.backup)
        };
        manifest.last_copies = losses::last_copies(previous, manifest, is_released);
        manifest.last_copies.iter().for_each(|copy| warn(copy.advice()));
    }

    /// Adds parts, or returns why they cannot be read. A failure of the repository is an error.
    fn add(&self, writer: &mut Writer<'_>, step: &str, parts: Vec<Part>) -> Result<Option<String>> {
        unreadable(with_progress(self.repository, step, || writer.add(parts)))
    }
}

fn unreadable(result: Result<(), Error>) -> Result<Option<String>> {
    match result {
        Ok(()) => Ok(None),
        Err(error @ Error::File { .. }) => Ok(Some(isopod_base::chain(&error).to_string())),
        Err(error) => Err(error.into()),
    }
}

fn is_volatile(mount_point: &Path) -> bool {
    rustix::fs::statfs(mount_point)
        .is_ok_and(|it| VOLATILE_FILE_SYSTEMS.contains(&it.f_type.into()))
}

fn names(data: &[Data], group: &BTreeSet<usize>) -> String {
    group.iter().map(|index| data[*index].name()).collect::<Vec<_>>().join(", ")
}
