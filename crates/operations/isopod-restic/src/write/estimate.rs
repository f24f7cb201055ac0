//! Estimates how long [`Writer::capture`](super::Writer::capture) would take, without a repository.

use std::ffi::CStr;
use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, BorrowedFd};
use std::path::Path;
use std::time::{Duration, Instant};

use isopod_archive::{is_mount_point, list};
use rustic_core::jiff::{SignedDuration, Timestamp};
use rustix::fs::OFlags;

use super::archiver::MAX_DEPTH;
use super::busy::MIN_BUSY_BYTES;
use super::{Content, Part, blocks, scratch};
use crate::{Error, Result, local};

/// A large file that was written this recently is expected to be written during the backup too.
const BUSY_TIME: SignedDuration = SignedDuration::from_secs(600);
/// The share of each busy file whose comparison is timed, unless that is less than the minimum.
const SAMPLE_DIVISOR: u64 = 32;
const MIN_SAMPLE_BYTES: u64 = 16 << 20;

/// The expected work of a pause.
#[derive(Debug, Clone, Default)]
pub struct PauseEstimate {
    /// Its duration.
    pub time: Duration,
    /// The number of files and directories to look at.
    pub entry_count: u64,
    /// The size of the busy files that get a reflink.
    pub cloned_bytes: u64,
    /// The size of the busy files that must be read.
    pub compared_bytes: u64,
}

impl PauseEstimate {
    /// Walks the parts' files, and times a sample of each busy one.
    pub fn of(parts: &[Part]) -> Result<Self> {
        let mut estimate = Self::default();
        let began = Instant::now();
        for part in parts {
            let Content::Files(root) = &part.content else { continue };
            let (parent, name) = local::open_parent(root).map_err(Error::file("read", root))?;
            let walked = estimate.visit(part, parent.as_fd(), &name, Path::new(""));
            walked.map_err(Error::file("read", root))?;
        }
        estimate.time += began.elapsed();
        Ok(estimate)
    }

    fn visit(
        &mut self,
        part: &Part,
        parent: BorrowedFd<'_>,
        name: &CStr,
        relative: &Path,
    ) -> io::Result<()> {
        let Some(node) = local::inspect(parent, name)? else { return Ok(()) };
        self.entry_count += 1;

        let is_recent = |time| Timestamp::now().duration_since(time) < BUSY_TIME;
        if node.meta.size >= MIN_BUSY_BYTES && node.meta.ctime.is_none_or(is_recent) {
            return self.add_busy_file(parent, name, node.meta.size);
        }
        let depth = relative.components().count();
        let is_other_file_system = || depth > 0 && is_mount_point(parent, name);
        if !node.is_dir() || depth > MAX_DEPTH || is_other_file_system() {
            return Ok(());
        }

        let directory = local::open_directory(parent, name)?;
        for name in list(&directory)? {
            let relative = relative.join(local::os_str(&name));
            if part.is_excluded.as_ref().is_some_and(|is_excluded| is_excluded(&relative)) {
                continue;
            }
            match self.visit(part, directory.as_fd(), &name, &relative) {
                // The application has deleted or truncated it meanwhile.
                Err(it) if matches!(it.kind(), ErrorKind::NotFound | ErrorKind::UnexpectedEof) => {}
                visited => visited?,
            }
        }
        Ok(())
    }

    fn add_busy_file(&mut self, parent: BorrowedFd<'_>, name: &CStr, size: u64) -> io::Result<()> {
        if scratch::can_clone(parent, size) {
            self.cloned_bytes += size;
            return Ok(());
        }

        let file = local::open_file(parent, name, OFlags::RDONLY)?;
        let sampled = (size / SAMPLE_DIVISOR).max(MIN_SAMPLE_BYTES).min(size);
        let began = Instant::now();
        blocks::sample(&file, sampled)?;

        // The sample's own time is part of the walk's.
        self.time += began.elapsed().mul_f64((size - sampled) as f64 / sampled as f64);
        self.compared_bytes += size;
        Ok(())
    }
}
