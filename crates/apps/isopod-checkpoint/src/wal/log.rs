//! The stored log of one service: copying it, and leading a checkpoint's data along it.

use std::fs::File;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::time::Duration;

use isopod_base::files::{self, FileError};
use isopod_base::times::Timestamp;
use serde::{Deserialize, Serialize};

use super::data_directory::{DataDirectory, Identity};
use super::frames::{Frame, FrameFile};
use super::record::{Position, Window};
use super::retention::{FRAMES_EXTENSION, frame_files, modified};
use crate::{Checkpoints, Error, Result, create_directory, stored};

const VERSION: u32 = 1;
const RUN_FILE: &str = "run.json";
/// Files expire whole, so none grows much beyond this size or age.
const FILE_BYTES_MAX: u64 = 64 << 20;
const FILE_AGE_MAX: Duration = Duration::from_secs(3600);

/// The write-ahead log of one service.
pub struct Log {
    /// The service's name.
    pub service: String,
    pub(super) directory: PathBuf,
    pub(super) store: Checkpoints,
}

/// A part of a log without a gap. A new one begins whenever the data was replaced, or records were missed.
pub struct Run {
    /// The time at which it began.
    pub began: Timestamp,
    header: RunHeader,
    directory: PathBuf,
    /// Its files of frames, the oldest first. There is at least one.
    files: Vec<PathBuf>,
    store: Checkpoints,
}

#[derive(Serialize, Deserialize)]
struct RunHeader {
    /// The version of all of the run's files.
    version: u32,
    data_directory: PathBuf,
    identity: Identity,
}

/// The result of [`Run::extend`].
pub enum Replay {
    /// The log does not lead from this data to that time.
    Impossible,
    /// No transaction has committed in between.
    Needless,
    /// PostgreSQL must now recover the data, up to this LSN.
    Until(u64),
}

impl Log {
    /// Returns its runs, the oldest first.
    pub fn runs(&self) -> Result<Vec<Run>> {
        let mut runs = Vec::new();
        for directory in files::list(&self.directory)? {
            runs.extend(Run::open(directory, &self.store)?);
        }
        runs.sort_by_key(|run| run.began);
        Ok(runs)
    }

    /// Copies the records that a server has written since the last call.
    pub fn collect(&self, data_directory: &Path) -> Result<()> {
        let _lock = self.lock()?;
        let live = DataDirectory::open(data_directory)?;
        let mut last = self.runs()?.pop();
        if let Some(run) = last.as_mut().filter(|run| run.data_directory() == data_directory)
            && run.follow(&live)?
        {
            return Ok(());
        }

        // The runs stay in order, although the clock may have been set back.
        let earliest = last.map(|run| Timestamp::from_nanos(run.began.nanos() + 1));
        let began = Timestamp::now().max(earliest.unwrap_or_default());
        let mut run = self.begin_run(began, data_directory, &live)?;
        tracing::info!(log = %self.directory.display(), "a run of the write-ahead log begins");
        run.follow(&live).map(drop)
    }

    /// Deletes the runs whose data has been deleted, since they have its rows.
    pub fn erase_runs_without_data(&self) -> Result<()> {
        let _lock = self.lock()?;
        for run in self.runs()?.iter().filter(|run| !run.data_directory().exists()) {
            files::remove_tree(&run.directory)?;
        }
        Ok(())
    }

    /// Returns the run that may have the records up to a time, and whether it is known to have all.
    pub fn run_at(&self, time: Timestamp) -> Result<Option<(Run, bool)>> {
        let _lock = self.lock()?;
        let mut runs = self.runs()?;
        let is_latest = runs.last().is_some_and(|run| run.began <= time);
        runs.retain(|run| run.began <= time);
        let Some(mut run) = runs.pop() else { return Ok(None) };

        // The data may have been deleted since, and the stored records are then all that there is.
        let live = DataDirectory::open(run.data_directory()).ok().filter(|_| is_latest);
        let is_current = live.map(|live| run.follow(&live)).transpose()? == Some(true);
        Ok((is_current || run.ended()? >= time).then_some((run, is_current)))
    }

    fn begin_run(&self, began: Timestamp, path: &Path, live: &DataDirectory) -> Result<Run> {
        let position = live.checkpoint_position()?;
        if !self.store.can_spare(0) {
            return Err(Error::NoRoom);
        }
        let directory = self.directory.join(began.nanos().to_string());
        create_directory(&directory)?;
        let header = RunHeader {
            version: VERSION,
            data_directory: path.to_owned(),
            identity: live.identity,
        };

        let mut run =
            Run { began, header, directory, files: Vec::new(), store: self.store.clone() };
        run.add_file(position, began)?.append(position, &[], position)?;
        stored::write(&run.directory.join(RUN_FILE), &run.header)?;
        Ok(run)
    }

    /// The site's server and its workers both append.
    fn lock(&self) -> Result<File> {
        create_directory(&self.directory)?;
        let locked = File::open(&self.directory).and_then(|file| file.lock().map(|()| file));
        Ok(locked.map_err(FileError::at("lock", &self.directory))?)
    }
}

impl Run {
    /// Returns `None` for the remains of a crash or of an expiry.
    fn open(directory: PathBuf, store: &Checkpoints) -> Result<Option<Self>> {
        let (path, files) = (directory.join(RUN_FILE), frame_files(&directory)?);
        let began = directory.file_name().and_then(|name| name.to_str()?.parse().ok());
        let Some(began) = began.filter(|_| path.exists() && !files.is_empty()) else {
            return Ok(None);
        };
        let header: RunHeader = stored::read(&path)?;
        if header.version != VERSION {
            return Err(Error::Unreadable(path));
        }
        Ok(Some(Self {
            began: Timestamp::from_nanos(began),
            header,
            directory,
            files,
            store: store.clone(),
        }))
    }

    /// Returns the directory of the host from which it was copied.
    #[must_use]
    pub fn data_directory(&self) -> &Path {
        &self.header.data_directory
    }

    /// Returns the time from which it still has all records.
    #[must_use]
    pub fn kept_since(&self) -> Timestamp {
        self.files.first().map_or(self.began, |file| creation_time(file))
    }

    /// Returns the time at which its last records were copied.
    pub fn ended(&self) -> Result<Timestamp> {
        self.files.last().map_or(Ok(self.began), |file| modified(file))
    }

    /// Adds the records up to a time to a copy of the data. `is_current` is from [`Log::run_at`].
    pub fn extend(&self, copy: &Path, time: Timestamp, is_current: bool) -> Result<Replay> {
        let copy = DataDirectory::open(copy)?;
        let base = copy.follow(copy.checkpoint_position()?, |_, _, _| Ok(()))?;
        let Some(base) = base.filter(|_| copy.identity == self.header.identity) else {
            return Ok(Replay::Impossible);
        };
        let Some(cut) = self.find_cut(base, time, is_current)? else {
            return Ok(Replay::Impossible);
        };
        if cut == base {
            return Ok(Replay::Needless);
        }
        // The recovery writes about as much again into the tables.
        if !self.store.can_spare(2 * (cut.end - base.end)) {
            return Err(Error::NoRoom);
        }

        self.visit(base, |frame, mut window| {
            window.bytes.truncate((cut.end - window.start) as usize);
            copy.write(&window)?;
            Ok(if frame.to.end < cut.end {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            })
        })?;
        Ok(Replay::Until(cut.end))
    }

    /// Fails unless PostgreSQL has recovered a copy up to exactly an LSN, and has then stopped.
    pub fn check_recovered(&self, copy: &Path, end: u64) -> Result<()> {
        let copy = DataDirectory::open(copy)?;
        let has_ended = copy.is_shut_down && copy.identity.timeline > self.header.identity.timeline;
        if has_ended && copy.switch_point()? == Some(end) {
            return Ok(());
        }
        Err(Error::Wal("PostgreSQL has not replayed the log up to that time".to_owned()))
    }

    /// Returns the last commit up to a time, or `base` if there is none after that. Whatever follows a
    /// commit is left out, since `DROP DATABASE` deletes its files before its own.
    fn find_cut(
        &self,
        base: Position,
        time: Timestamp,
        is_current: bool,
    ) -> Result<Option<Position>> {
        let (mut cut, mut is_complete) = (None, is_current);
        let mut previous = None;
        self.visit(base, |frame, window| {
            let records = window.records(Some(frame.from));
            let last = records.last().map_or(frame.from, |record| record.position);
            if last != frame.to || previous.replace(last).is_some_and(|it| it != frame.from) {
                return Err(Error::Unreadable(self.directory.clone()));
            }

            if frame.from == base {
                cut = Some(base);
            }
            for record in records {
                match record.commit_time {
                    _ if record.position == base => cut = Some(base),
                    Some(committed) if committed > time => {
                        is_complete = true;
                        return Ok(ControlFlow::Break(()));
                    }
                    Some(_) if cut.is_some() => cut = Some(record.position),
                    Some(_) | None => {}
                }
            }
            // Without the base in its first frame, the run is of another history.
            Ok(if cut.is_some() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
        })?;
        Ok(cut.filter(|_| is_complete))
    }

    /// Passes on the frames that do not end before a position.
    fn visit(
        &self,
        base: Position,
        mut take: impl FnMut(&Frame, Window) -> Result<ControlFlow<()>>,
    ) -> Result<()> {
        let Identity { segment_bytes, .. } = self.header.identity;
        for path in &self.files {
            let file = FrameFile::open(path, false)?;
            for frame in file.frames.iter().filter(|frame| frame.to.end >= base.end) {
                let window =
                    Window { start: frame.from.end, bytes: file.read(frame)?, segment_bytes };
                if take(frame, window)?.is_break() {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Appends the new records. Returns `false` if the live log does not continue this run.
    fn follow(&mut self, live: &DataDirectory) -> Result<bool> {
        if live.identity != self.header.identity {
            return Ok(false);
        }
        let Some((mut file, position)) = self.open_last_file()? else { return Ok(false) };

        let last = live.follow(position, |from, window, to| {
            if !self.store.can_spare(window.bytes.len() as u64) {
                return Err(Error::NoRoom);
            }
            let now = Timestamp::now();
            let is_old = self
                .files
                .last()
                .is_some_and(|it| creation_time(it).elapsed_at(now) > FILE_AGE_MAX);
            if is_old || file.size_bytes() > FILE_BYTES_MAX {
                file = self.add_file(from, now)?;
            }
            file.append(from, &window.bytes, to)
        })?;
        Ok(last.is_some())
    }

    /// Opens the last file that has a frame, and deletes those that a crash has left without one.
    fn open_last_file(&mut self) -> Result<Option<(FrameFile, Position)>> {
        while let Some(path) = self.files.last() {
            let file = FrameFile::open(path, false)?;
            if let Some(position) = file.frames.last().map(|frame| frame.to) {
                return Ok(Some((file, position)));
            }
            files::remove(path)?;
            self.files.pop();
        }
        Ok(None)
    }

    /// The name begins with the LSN, so the order of the files does not depend on the clock.
    fn add_file(&mut self, from: Position, time: Timestamp) -> Result<FrameFile> {
        let name = format!("{:016X}-{}.{FRAMES_EXTENSION}", from.end, time.nanos());
        let path = self.directory.join(name);
        let file = FrameFile::open(&path, true)?;
        files::sync_directory(&self.directory)?;
        self.files.push(path);
        Ok(file)
    }
}

fn creation_time(file: &Path) -> Timestamp {
    let nanos = file.file_stem().and_then(|stem| stem.to_str()?.split_once('-')?.1.parse().ok());
    Timestamp::from_nanos(nanos.unwrap_or_default())
}
