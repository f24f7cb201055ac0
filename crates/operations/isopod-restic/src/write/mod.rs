//! Builds one snapshot from several steps, so that its caller can pause writers around each.

mod archiver;
mod blocks;
mod busy;
mod estimate;
mod part;
mod scratch;
mod sections;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use rustic_core::jiff::Zoned;
use rustic_core::repofile::{Node, NodeType, SnapshotFile, SnapshotSummary};
use rustic_core::{FileType, TreeId};

use self::archiver::{Archiver, Pass, Reading};
use self::busy::BusyFiles;
pub use self::estimate::PauseEstimate;
pub use self::part::{Content, Opener, Part, Report, Section};
use crate::blobs::Blobs;
use crate::format::{Chunker, node};
use crate::index::Index;
use crate::packer::Packer;
use crate::trees::Trees;
use crate::{Error, Lock, Repository, Result, Snapshot};

/// The path that snapshots name. `restic forget` groups by it, so it must not be one that a user
/// backs up with restic.
const SNAPSHOT_PATH: &str = "/isopod";

/// A snapshot in the making. Nothing of it is visible before [`Writer::commit`].
pub struct Writer<'a> {
    lock: &'a Lock,
    archiver: Archiver,
    began: Zoned,
    parent: Option<Snapshot>,
    /// The latest reading of each part, whether or not it is in the snapshot.
    latest: BTreeMap<PathBuf, Node>,
    /// The parts in the snapshot, grouped as they were added.
    steps: Vec<Vec<StoredPart>>,
    /// The parts of [`Writer::capture`], until they become a step.
    captured: Vec<Reading>,
}

struct StoredPart {
    path: PathBuf,
    node: Option<Node>,
    report: Report,
}

impl<'a> Writer<'a> {
    /// The index must have been loaded under the lock.
    pub(crate) fn new(
        repository: &Repository,
        lock: &'a Lock,
        parent: Option<&Snapshot>,
        mut index: Index,
    ) -> Result<Self> {
        let files = repository.files.clone();

        // The data of a lost pack is read and stored again, so that this snapshot is whole.
        let broken = index.broken_packs(&files.list(FileType::Pack)?);
        index.forget(|copy| broken.contains(&copy.pack));
        let mut warnings = BTreeSet::new();
        if !broken.is_empty() || !index.damaged_files.is_empty() {
            let count = broken.len() + index.damaged_files.len();
            warnings.insert(format!(
                "the repository has missing or damaged files ({count}), which this backup does \
                 not need; older ones may, so repair it"
            ));
        }

        let polynomial = repository.inner.config().poly().map_err(|it| Error::library(&it))?;
        let archiver = Archiver {
            trees: Trees::new(Blobs::indexed(files, index)),
            packer: Packer::new(lock.guard()),
            chunker: Chunker::new(polynomial)?,
            transferred: repository.transferred(),
            is_hurried: false,
            added: HashSet::new(),
            added_bytes: 0,
            shared_bodies: HashMap::new(),
            warnings,
            busy: BusyFiles::default(),
        };
        Ok(Self {
            lock,
            archiver,
            began: Zoned::now(),
            parent: parent.cloned(),
            latest: BTreeMap::new(),
            steps: Vec::new(),
            captured: Vec::new(),
        })
    }

    /// Stores parts without adding them, so that a later [`Writer::add`] reads only what changed.
    pub fn preload(&mut self, parts: Vec<Part>) -> Result<()> {
        self.archiver.busy = BusyFiles::default();
        self.store(parts, Pass::Preload).map(drop)
    }

    /// Copies the changes since the last [`Writer::preload`], so that [`Writer::capture`] finds
    /// fewer. It is much faster than a preload, and can be repeated.
    pub fn catch_up(&mut self, parts: Vec<Part>) -> Result<()> {
        self.store(parts, Pass::CatchUp).map(drop)
    }

    /// Freezes the present content of preloaded parts as fast as possible, after which their files may
    /// change again. The next [`Writer::go_online`] adds them to the snapshot.
    pub fn capture(&mut self, parts: Vec<Part>) -> Result<()> {
        for part in parts {
            let reading = self.read(part, Pass::Capture)?;
            self.captured.push(reading);
        }
        Ok(())
    }

    /// Stores parts, and adds them to the snapshot.
    pub fn add(&mut self, parts: Vec<Part>) -> Result<()> {
        if !parts.is_empty() {
            let step = self.store(parts, Pass::Plain)?;
            self.steps.push(step);
        }
        Ok(())
    }

    /// Takes the parts that were added last out of the snapshot again: those of one [`Writer::add`],
    /// or the captured ones that one [`Writer::go_online`] has added.
    pub fn retract(&mut self) -> Result<()> {
        self.steps.pop();
        Ok(())
    }

    /// Takes the parts at or below a path out of the snapshot again. They stay preloaded.
    pub fn remove(&mut self, path: &Path) {
        self.captured.retain(|reading| !reading.path.starts_with(path));
        for step in &mut self.steps {
            step.retain(|part| !part.path.starts_with(path));
        }
    }

    /// Avoids requests to the repository for preloaded parts, until [`Writer::go_online`]. Their
    /// changes wait on the local disk, unless that is nearly full.
    pub fn go_offline(&mut self) -> Result<()> {
        self.archiver.is_hurried = true;
        self.archiver.packer.go_offline()
    }

    /// Uploads the changes since [`Writer::go_offline`].
    pub fn go_online(&mut self) -> Result<()> {
        self.archiver.is_hurried = false;
        if !self.archiver.packer.go_online()? {
            let warning = "the local disk had no room for the changes, so the pause had to wait \
                           for their upload";
            self.archiver.warnings.insert(warning.to_owned());
        }
        self.add_captured()
    }

    fn add_captured(&mut self) -> Result<()> {
        let captured = std::mem::take(&mut self.captured);
        if captured.is_empty() {
            return Ok(());
        }

        self.archiver.busy = BusyFiles::default();
        let step = captured.into_iter().map(|it| self.complete(it)).collect::<Result<_>>()?;
        self.steps.push(step);
        Ok(())
    }

    /// Returns the report on the part that was added at a path.
    pub fn report(&self, path: &Path) -> Option<&Report> {
        self.steps.iter().flatten().find(|part| part.path == path).map(|part| &part.report)
    }

    /// Returns the warnings so far, such as those about files that were left out.
    pub fn warnings(&self) -> impl Iterator<Item = &str> {
        self.archiver.warnings.iter().map(String::as_str)
    }

    /// Writes the snapshot.
    pub fn commit(mut self, host: &str, tags: &[String]) -> Result<Snapshot> {
        self.add_captured()?;
        let parts = self.steps.iter().flatten();
        let nodes = parts.clone().filter_map(|part| {
            Some((part.path.strip_prefix("/").unwrap_or(&part.path), part.node.as_ref()?))
        });
        let tree = self.save_directory(nodes.collect())?;

        let mut summary = SnapshotSummary::default();
        summary.total_files_processed = parts.clone().map(|part| part.report.file_count).sum();
        summary.total_bytes_processed = parts.map(|part| part.report.size_bytes).sum();
        summary.data_added = self.archiver.added_bytes;
        summary.data_added_packed = self.archiver.packer.finish()?;
        summary.backup_start = self.began.clone();
        summary.backup_end = Zoned::now();

        let mut file = SnapshotFile {
            tree,
            time: self.began,
            program_version: format!("isopod {}", isopod_base::version::current()),
            parent: self.parent.as_ref().map(|parent| parent.0.id),
            hostname: host.to_owned(),
            summary: Some(summary),
            ..SnapshotFile::default()
        };
        file.paths.add(SNAPSHOT_PATH.to_owned());
        tags.iter().for_each(|tag| file.tags.add(tag.clone()));

        file.id = self.lock.guard().write_json(FileType::Snapshot, &file)?.into();
        Ok(Snapshot(file))
    }

    fn store(&mut self, parts: Vec<Part>, pass: Pass) -> Result<Vec<StoredPart>> {
        let store = |part| self.read(part, pass).and_then(|reading| self.complete(reading));
        parts.into_iter().map(store).collect()
    }

    fn read(&mut self, part: Part, pass: Pass) -> Result<Reading> {
        let previous = self.previous(&part.path)?;
        let siblings = match (&part.content, part.path.parent()) {
            (Content::Immutable(_), Some(directory)) if previous.is_none() => {
                self.previous_entries(directory)?
            }
            _ => Vec::new(),
        };
        self.archiver.read(part, previous.as_ref(), &siblings, pass)
    }

    fn complete(&mut self, reading: Reading) -> Result<StoredPart> {
        let path = reading.path.clone();
        // A caller that skips unreadable files must read the report, which lists the mount points.
        let caller_reads_report = reading.skips_unreadable;
        let (node, report) = self.archiver.complete(reading)?;

        if !caller_reads_report {
            for point in &report.mount_points {
                let warning =
                    format!("{} is another file system, and is left out", point.display());
                self.archiver.warnings.insert(warning);
            }
        }
        if let Some(node) = &node {
            self.latest.insert(path.clone(), node.clone());
        }
        Ok(StoredPart { path, node, report })
    }

    /// Returns a part's node from its latest reading, or else from the parent snapshot. If the
    /// parent is damaged there, the part is simply read in full.
    fn previous(&self, path: &Path) -> Result<Option<Node>> {
        if let Some(node) = self.latest.get(path) {
            return Ok(Some(node.clone()));
        }
        let Some(parent) = &self.parent else { return Ok(None) };
        match self.archiver.trees.find(parent.0.tree, path) {
            Err(Error::NotInSnapshot(_) | Error::Damaged(_)) => Ok(None),
            node => node.map(Some),
        }
    }

    /// Returns the entries of a directory in the parent snapshot, unless they are missing or lost.
    fn previous_entries(&self, directory: &Path) -> Result<Vec<Node>> {
        let Some(directory) = self.previous(directory)? else { return Ok(Vec::new()) };
        Ok(self.archiver.trees.children(&directory)?.unwrap_or_default())
    }

    /// Saves the directory above some parts, given their paths relative to it.
    fn save_directory(&self, parts: Vec<(&Path, &Node)>) -> Result<TreeId> {
        let mut entries: BTreeMap<&OsStr, Vec<(&Path, &Node)>> = BTreeMap::new();
        for (path, node) in parts {
            let mut names = path.iter();
            let name = names
                .next()
                .ok_or_else(|| Error::Format(format!("the part {} overlaps another", node.name)))?;
            entries.entry(name).or_default().push((names.as_path(), node));
        }

        let mut nodes = Vec::new();
        for (name, below) in entries {
            nodes.push(match below[..] {
                [(rest, node)] if rest.as_os_str().is_empty() => node.clone(),
                _ => Node {
                    subtree: Some(self.save_directory(below)?),
                    ..node::synthetic(name, NodeType::Dir)
                },
            });
        }
        self.archiver.trees.save(nodes, &self.archiver.packer)
    }
}
