//! The segments that nobody writes to: the full ones, and the one that is laid out ahead.

use isopod_base::lock;
use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use super::LogError;
use super::segment::{self, Header};
use crate::disk::{Disk, DiskFile};

/// A handle for the disk worker, so that the thread that appends waits neither for a new segment
/// nor for the deletion of old ones.
#[derive(Debug, Clone)]
pub struct Segments {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    segment_bytes: u64,
    /// Full ones, oldest first. Locked for moments only.
    sealed: Mutex<VecDeque<Sealed>>,
    /// Size of the spare; 0 without one. Locked for as long as it is being laid out.
    spare_bytes: Mutex<u64>,
}

/// A segment that is full.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Sealed {
    pub(crate) number: u64,
    pub(crate) size_bytes: u64,
    /// The last entry before the segment that follows it.
    pub(crate) last_index: u64,
}

impl Segments {
    /// Takes over the spare that an earlier run left, if it is of use.
    pub(crate) fn new(disk: Arc<dyn Disk>, dir: &Path, segment_bytes: u64) -> Self {
        let left = disk.open(&segment::spare_path(dir)).and_then(|file| file.size_bytes());
        let left = left.ok().filter(|left| *left == segment_bytes);
        let spare_bytes = Mutex::new(left.unwrap_or(0));
        let dir = dir.to_path_buf();
        let sealed = Mutex::default();
        Self { shared: Arc::new(Shared { disk, dir, segment_bytes, sealed, spare_bytes }) }
    }

    /// Lays out the next segment unless one waits.
    pub fn prepare_spare(&self) -> io::Result<()> {
        let mut waiting = lock(&self.shared.spare_bytes);
        if *waiting == 0 {
            let Shared { disk, segment_bytes, .. } = self.shared.as_ref();
            segment::lay_out(disk.as_ref(), &self.spare_path(), *segment_bytes)?;
            *waiting = *segment_bytes;
        }
        Ok(())
    }

    /// Bytes that the spare has; 0 without one, and while one is being laid out.
    #[must_use]
    pub fn spare_bytes(&self) -> u64 {
        self.shared.spare_bytes.try_lock().map_or(0, |waiting| *waiting)
    }

    /// Makes the segment that `header` describes, durably, of the spare if that has `needed_bytes`.
    /// Nobody lays out the next spare before this one has a name of its own.
    pub(crate) fn begin(
        &self,
        header: &Header,
        needed_bytes: u64,
    ) -> Result<(Box<dyn DiskFile>, PathBuf, u64), LogError> {
        let Shared { disk, dir, .. } = self.shared.as_ref();
        let spare = self.spare_path();
        let path = segment::path(dir, header.number);

        let mut waiting = lock(&self.shared.spare_bytes);
        let size_bytes = std::mem::take(&mut *waiting);
        let taken = match size_bytes >= needed_bytes {
            true => disk.open(&spare).map(|file| (file, size_bytes)),
            false => segment::lay_out(disk.as_ref(), &spare, needed_bytes)
                .map(|file| (file, needed_bytes)),
        };
        let (file, size_bytes) = taken.map_err(|source| match source.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                LogError::NoSpace { path: path.clone(), source }
            }
            _ => LogError::io("lay out", &path)(source),
        })?;

        // The header is durable before the name, so a file with a segment's name always has one.
        file.write_at(&header.encode(), 0).map_err(LogError::io("write to", &spare))?;
        file.sync().map_err(LogError::io("sync", &spare))?;
        disk.rename(&spare, &path).map_err(LogError::io("rename", &spare))?;
        disk.sync_dir(dir).map_err(LogError::unknown("sync", dir))?;
        Ok((file, path, size_bytes))
    }

    /// Adds a segment that is full, behind the others.
    pub(crate) fn seal(&self, sealed: Sealed) {
        lock(&self.shared.sealed).push_back(sealed);
    }

    /// Bytes of the full segments.
    #[must_use]
    pub(crate) fn sealed_bytes(&self) -> u64 {
        lock(&self.shared.sealed).iter().map(|segment| segment.size_bytes).sum()
    }

    /// Gives back the segments whose entries are all covered by a durable checkpoint at `index`. One
    /// becomes the spare, if there is none.
    ///
    /// Failures leave files behind, which the next call or opening removes.
    pub fn cut(&self, index: u64) -> Result<(), LogError> {
        loop {
            let oldest = lock(&self.shared.sealed).front().copied();
            let Some(oldest) = oldest.filter(|oldest| oldest.last_index <= index) else {
                return Ok(());
            };

            let path = segment::path(&self.shared.dir, oldest.number);
            if !self.recycle(&path, oldest.size_bytes) {
                self.shared.disk.remove(&path).map_err(LogError::io("remove", &path))?;
            }
            lock(&self.shared.sealed).pop_front();
        }
    }

    /// Makes the file at `path` the spare, if there is none and it has the right size.
    fn recycle(&self, path: &Path, size_bytes: u64) -> bool {
        let mut waiting = lock(&self.shared.spare_bytes);
        let of_use = *waiting == 0 && size_bytes == self.shared.segment_bytes;
        let recycled = of_use && self.shared.disk.rename(path, &self.spare_path()).is_ok();
        if recycled {
            *waiting = size_bytes;
        }
        recycled
    }

    fn spare_path(&self) -> PathBuf {
        segment::spare_path(&self.shared.dir)
    }
}
