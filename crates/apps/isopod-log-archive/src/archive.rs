//! One application's logs: a directory for each service, with segments named `NUMBER.DAY`.

use std::cmp::Reverse;
use std::fs::{DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Duration;

use isopod_base::lock;
use isopod_base::times::Timestamp;

use crate::block::Stored;
use crate::{Block, Mask, Matches, Query, frames};

/// The directory of all applications' logs, in an engine's data root.
pub const ENGINE_DIRECTORY: &str = "logs-v2";
/// The line that stands for those which [`Archive::read`] leaves out. It has the time of their newest.
pub const CUT_NOTICE: &str =
    "[isopod: earlier lines are left out; `isopod search-logs --until TIME` has them]";
/// The unit in which old lines are deleted.
const SEGMENT_BYTES: u64 = 2 << 20;
const DAY_S: i64 = 24 * 3600;
const THREADS_MAX: usize = 4;
const EARLIER_AGE_MAX: Duration = Duration::from_hours(30 * 24);

/// The stored logs of one application on one machine.
#[derive(Clone, Debug)]
pub struct Archive {
    pub(crate) directory: PathBuf,
    /// The directory of isopod 0.3, which has a file `NANOSECONDS.log` for each removed container. They
    /// are not converted, since a failed upgrade returns to that version.
    earlier: PathBuf,
}

/// A file of blocks.
pub(crate) struct Segment {
    pub(crate) path: PathBuf,
    /// It counts up, whatever the clock does.
    number: usize,
    /// The day on which it was written, since 1970.
    pub(crate) day: i64,
    pub(crate) bytes: u64,
}

impl Archive {
    /// Names an archive, which need not exist, and the directory that isopod 0.3 had for it.
    #[must_use]
    pub fn new(directory: PathBuf, earlier: PathBuf) -> Self {
        Self { directory, earlier }
    }

    /// Names the archive of an engine's application. `name` must be a valid one.
    #[must_use]
    pub fn on_engine(data_root: &Path, name: &str) -> Self {
        let earlier = data_root.join(isopod_app::DIRECTORY).join(name).join("logs");
        Self::new(data_root.join(ENGINE_DIRECTORY).join(name), earlier)
    }

    /// Stores a block, unless it is empty. Releases wait for this, so nothing is synced.
    ///
    /// # Errors
    /// Fails if the block was not stored.
    pub fn append(&self, block: &Block, mask: &Mask, now: Timestamp) -> io::Result<()> {
        if block.last_time().is_none() {
            return Ok(());
        }
        let day = now.seconds().div_euclid(DAY_S);
        self.append_payload(&block.source().service, &block.encode(mask)?, day)
    }

    pub(crate) fn append_payload(&self, service: &str, payload: &[u8], day: i64) -> io::Result<()> {
        let directory = self.directory_of(service);
        DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
        let lock = File::open(&directory)?;
        lock.lock()?;

        let path = match segments(&directory)?.pop() {
            Some(last) if last.day == day && last.bytes < SEGMENT_BYTES => last.path,
            last => directory.join(format!("{}.{day}", last.map_or(1, |it| it.number + 1))),
        };
        frames::append(&path, payload).map(drop)
    }

    /// Returns the time of the last line that is stored of a container.
    ///
    /// # Errors
    /// Fails if a segment cannot be read.
    pub fn last_time(&self, service: &str, id: &str) -> io::Result<Option<Timestamp>> {
        for segment in segments(&self.directory_of(service))?.iter().rev() {
            let bytes = read_if_present(&segment.path)?;
            let heads = frames::decode(&bytes).filter_map(Stored::decode).map(|block| block.head);
            if let Some(head) = heads.filter(|head| head.source.id == id).last() {
                return Ok(Some(Timestamp::from_nanos(head.last_ns.into())));
            }
        }
        Ok(None)
    }

    /// Returns the services that have stored lines.
    ///
    /// # Errors
    /// Fails if the directory cannot be read.
    pub fn services(&self) -> io::Result<Vec<String>> {
        let paths = list(&self.directory)?;
        Ok(paths.iter().filter_map(|path| Some(path.file_name()?.to_str()?.to_owned())).collect())
    }

    /// Returns the newest lines that a query matches.
    ///
    /// # Errors
    /// Fails if a file cannot be read.
    pub fn search(&self, query: &Query) -> io::Result<Matches> {
        let mut matches = self.search_segments(query)?;
        let earlier = self.read_earlier(query.since)?;
        matches.add_text(&earlier, |_| None, query).map_err(io::Error::other)?;
        Ok(matches.finish(query))
    }

    /// Returns the end of each service's lines that a query matches, for [`crate::parse`]. The text may
    /// have other lines too. A service that has more begins with [`CUT_NOTICE`].
    ///
    /// # Errors
    /// Fails if a file cannot be read.
    pub fn read(&self, query: &Query) -> io::Result<Vec<u8>> {
        let mut text = self.read_earlier(query.since)?;
        for service in self.services()? {
            let query = Query { services: vec![service.clone()], ..query.clone() };
            self.search_segments(&query)?.finish(&query).write_text(&service, &mut text)?;
        }
        Ok(text)
    }

    /// Deletes all segments.
    ///
    /// # Errors
    /// Fails if one cannot be deleted.
    pub fn delete(&self) -> io::Result<()> {
        isopod_base::files::ignore_missing(std::fs::remove_dir_all(&self.directory))
    }

    /// Deletes the files of isopod 0.3 that are past their age.
    ///
    /// # Errors
    /// Fails if one cannot be deleted.
    pub fn expire_earlier(&self, now: Timestamp) -> io::Result<()> {
        let is_old = |time: Timestamp| time.elapsed_at(now) > EARLIER_AGE_MAX;
        let paths = list(&self.earlier)?;
        let mut old = paths.iter().filter(|path| stored_at(path).is_some_and(is_old));
        old.try_for_each(|path| isopod_base::files::ignore_missing(std::fs::remove_file(path)))
    }

    /// Returns the segments of a query's services, each service's oldest first.
    pub(crate) fn segments(&self, query: &Query) -> io::Result<Vec<Segment>> {
        let mut all = Vec::new();
        for service in self.services()?.iter().filter(|name| query.has_service(name)) {
            all.extend(segments(&self.directory_of(service))?);
        }
        Ok(all)
    }

    fn search_segments(&self, query: &Query) -> io::Result<Matches> {
        let mut all = self.segments(query)?;
        // The newest come first, so that the limit soon spares the others their decompression.
        all.sort_by_key(|segment| Reverse((segment.day, segment.number)));

        let threads = std::thread::available_parallelism().map_or(1, usize::from);
        let threads = threads.min(THREADS_MAX).min(all.len());
        let pending = Mutex::new(all.into_iter());
        let next = || lock(&pending).next();
        let work = || -> io::Result<Matches> {
            let mut matches = Matches::default();
            let mut bytes = Vec::new();
            while let Some(segment) = next() {
                frames::read_into(&mut bytes, &segment.path)?;
                matches.add_segment(&bytes, segment.number, query);
            }
            Ok(matches)
        };

        std::thread::scope(|scope| {
            let others =
                (1..threads).map(|_| std::thread::Builder::new().spawn_scoped(scope, work));
            let others = others.collect::<io::Result<Vec<_>>>()?;
            let mut matches = work()?;
            for other in others {
                matches.merge(other.join().expect("a search does not panic")?);
            }
            Ok(matches)
        })
    }

    fn read_earlier(&self, since: Option<Timestamp>) -> io::Result<Vec<u8>> {
        let mut text = Vec::new();
        for path in list(&self.earlier)? {
            if stored_at(&path).is_some_and(|stored| Some(stored) >= since) {
                let bytes = read_if_present(&path)?;
                // A power cut may have left the file short or zeroed.
                if bytes.ends_with(b"\n") && !bytes.starts_with(b"\0") {
                    text.extend(bytes);
                }
            }
        }
        Ok(text)
    }

    /// The name comes from a label, which may be any text.
    fn directory_of(&self, service: &str) -> PathBuf {
        let is_plain = !["", ".", ".."].contains(&service) && !service.contains(['/', '\0']);
        self.directory.join(if is_plain { service } else { "_" })
    }
}

/// Returns a service's segments, the oldest first.
pub(crate) fn segments(directory: &Path) -> io::Result<Vec<Segment>> {
    let segment = |path: PathBuf| {
        let (number, day) = path.file_name()?.to_str()?.split_once('.')?;
        // The budget may have deleted it just now.
        let bytes = path.metadata().ok()?.len();
        Some(Segment { number: number.parse().ok()?, day: day.parse().ok()?, bytes, path })
    };
    let mut all = Vec::from_iter(list(directory)?.into_iter().filter_map(segment));
    all.sort_by_key(|segment| segment.number);
    Ok(all)
}

/// Returns the sorted entries of a directory, which need not exist.
pub(crate) fn list(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = match directory.read_dir() {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            return Ok(Vec::new());
        }
        entries => entries?,
    };
    let mut paths = entries.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    paths.sort();
    Ok(paths)
}

pub(crate) fn read_if_present(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    frames::read_into(&mut bytes, path).map(|()| bytes)
}

fn stored_at(path: &Path) -> Option<Timestamp> {
    let nanos = path.file_name()?.to_str()?.strip_suffix(".log")?;
    nanos.parse().ok().map(Timestamp::from_nanos)
}
