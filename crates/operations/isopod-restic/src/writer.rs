//! Builds one snapshot from several steps, so that its caller can pause writers around each.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use std::sync::Arc;

use rustic_core::jiff::Zoned;
use rustic_core::repofile::{SnapshotFile, SnapshotSummary};
use rustic_core::{BackupOptions, IndexedIdsStatus};

use crate::sizes::{self, Sizes};
use crate::source::{Context, Source};
use crate::{Error, Lock, Part, Repository, Result, Snapshot};

/// A snapshot in the making. Nothing of it is visible before [`Writer::commit`].
pub struct Writer<'a> {
    repository: &'a Repository,
    lock: &'a Lock,
    /// Absent only while it is loaded again, so that two never take memory together.
    indexed: Option<rustic_core::Repository<IndexedIdsStatus>>,
    began: Zoned,
    parent: Option<Snapshot>,
    /// The steps whose data is in the repository but not in the snapshot.
    preloaded: Vec<SnapshotFile>,
    added: Vec<SnapshotFile>,
    /// The sizes of the streams that the steps have read.
    stream_sizes: Sizes,

    warnings: BTreeSet<String>,
}

impl<'a> Writer<'a> {
    pub(crate) fn new(
        repository: &'a Repository,
        lock: &'a Lock,
        parent: Option<&Snapshot>,
    ) -> Result<Self> {
        repository.backend.begin(lock.lease());
        let mut writer = Self {
            repository,
            lock,
            indexed: None,
            began: Zoned::now(),
            parent: parent.cloned(),
            preloaded: Vec::new(),
            added: Vec::new(),
            stream_sizes: Sizes::new(),

            warnings: BTreeSet::new(),
        };
        writer.load_index()?;
        Ok(writer)
    }

    /// Stores parts without adding them, so that a later [`Writer::add`] reads only what changed.
    pub fn preload(&mut self, parts: Vec<Part>) -> Result<()> {
        let step = self.archive(parts)?;
        self.preloaded.push(step);
        self.load_index()
    }

    /// Stores parts, and adds them to the snapshot.
    pub fn add(&mut self, parts: Vec<Part>) -> Result<()> {
        if !parts.is_empty() {
            let step = self.archive(parts)?;
            self.added.push(step);
        }
        Ok(())
    }

    /// Takes the parts of the last [`Writer::add`] out of the snapshot again.
    pub fn retract(&mut self) -> Result<()> {
        self.preloaded.extend(self.added.pop());
        self.load_index()
    }

    /// Returns what was left out so far.
    pub fn warnings(&self) -> impl Iterator<Item = &str> {
        self.warnings.iter().map(String::as_str)
    }

    /// Writes the snapshot.
    pub fn commit(mut self, host: &str, tags: &[String]) -> Result<Snapshot> {
        self.load_index()?;
        let trees: Vec<_> = self.added.iter().map(|step| step.tree).collect();
        let mut summary = SnapshotSummary::default();
        // Steps share only the directories above their parts, and those are all alike.
        let merged = self.indexed().merge_trees(&trees, &|_, _| Ordering::Equal, &mut summary);
        let mut tree = self.repository.explained(merged)?;
        if !self.stream_sizes.is_empty() {
            self.load_index()?;
            tree = sizes::record(self.repository, self.indexed(), tree, &self.stream_sizes)?;
        }

        let mut file = SnapshotFile {
            tree,
            time: self.began.clone(),
            program_version: concat!("isopod ", env!("CARGO_PKG_VERSION")).to_owned(),
            parent: self.parent.as_ref().map(|parent| parent.0.id),
            hostname: host.to_owned(),
            summary: Some(self.summarize(summary)),
            ..SnapshotFile::default()
        };
        file.paths.add("/".to_owned());
        tags.iter().for_each(|tag| file.tags.add(tag.clone()));

        let backend = &self.repository.backend;
        backend.discard_drafts();
        self.repository.explained(self.indexed().save_snapshots(vec![file.clone()]))?;
        self.lock.verify()?;
        file.id = backend.publish()?.into();
        Ok(Snapshot(file))
    }

    fn summarize(&self, merge: SnapshotSummary) -> SnapshotSummary {
        let mut total = SnapshotSummary::default();
        total.backup_start = self.began.clone();
        total.data_added_packed = merge.data_added_packed;

        for step in self.preloaded.iter().chain(&self.added).flat_map(|step| &step.summary) {
            total.data_added += step.data_added;
            total.data_added_packed += step.data_added_packed;
        }
        for step in self.added.iter().flat_map(|step| &step.summary) {
            total.total_files_processed += step.total_files_processed;
            total.total_bytes_processed += step.total_bytes_processed;
        }
        total
    }

    fn archive(&mut self, parts: Vec<Part>) -> Result<SnapshotFile> {
        let backend = &self.repository.backend;
        let context = Context {
            backend: backend.clone(),
            report: Arc::default(),
            transferred: self.repository.transferred(),
            known_sizes: self.known_sizes(&parts),
        };
        let report = context.report.clone();

        let parents = self.preloaded.iter().chain(self.parent.iter().map(|parent| &parent.0));
        let mut options = BackupOptions::default();
        options.parent_opts.parents = parents.map(|file| file.id.to_hex().to_string()).collect();
        options.parent_opts.force = options.parent_opts.parents.is_empty();
        // rustic_core 0.13 has this inverted: it compares inodes only if told to ignore them.
        options.parent_opts.ignore_inode = true;

        let source = Source::new(parts, context);
        let step =
            self.indexed().archive(&options, &source, SnapshotFile::default(), &["/".into()]);

        let report = std::mem::take(&mut *isopod_base::lock(&report));
        if let Some(failure) = report.failure {
            return Err(failure);
        }
        let step = self.repository.explained(step)?;
        let stored = step.summary.as_ref().map_or(0, |summary| summary.total_files_processed);
        if stored != report.files || backend.is_closed() {
            return Err(Error::Format(format!(
                "only {stored} of {} files were stored",
                report.files
            )));
        }

        self.warnings.extend(report.warnings);
        self.stream_sizes.extend(report.stream_sizes);
        Ok(step)
    }

    /// Returns the sizes that the parent snapshot has recorded for the immutable parts.
    fn known_sizes(&self, parts: &[Part]) -> Sizes {
        let known = |part: &Part| {
            let root = self.parent.as_ref()?.0.tree;
            let node = self.indexed().node_from_path(root, &part.path).ok()?;
            (node.meta.size > 0).then(|| (part.path.clone(), node.meta.size))
        };
        parts.iter().filter(|part| part.is_immutable()).filter_map(known).collect()
    }

    fn load_index(&mut self) -> Result<()> {
        self.indexed = None;
        let loaded = self.repository.reopen().and_then(|it| it.to_indexed_ids());
        self.indexed = Some(self.repository.explained(loaded)?);
        Ok(())
    }

    fn indexed(&self) -> &rustic_core::Repository<IndexedIdsStatus> {
        self.indexed.as_ref().expect("a writer is not used after it has failed")
    }
}

impl Drop for Writer<'_> {
    fn drop(&mut self) {
        self.repository.backend.abandon();
    }
}
