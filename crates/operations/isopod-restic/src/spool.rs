//! Holds encrypted bytes for the length of one operation: in memory, and then in a nameless file.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use rustix::fs::{Mode, OFlags};

const MEMORY_BYTES: usize = 32 << 20;
/// The space that is left to the applications, whose volumes are usually on the same disk.
pub(crate) const RESERVE_BYTES: u64 = 512 << 20;

pub(crate) struct Spool {
    directory: PathBuf,
    memory_bytes: usize,
    file: Option<Arc<File>>,
    file_bytes: u64,
}

/// Bytes in a spool. The file is freed with the spool and its last slot.
#[derive(Clone)]
pub(crate) enum Slot {
    Memory(Bytes),
    Disk { file: Arc<File>, range: Range<u64> },
}

impl Spool {
    pub(crate) fn new(directory: PathBuf) -> Self {
        Self { directory, memory_bytes: 0, file: None, file_bytes: 0 }
    }

    pub(crate) fn put(&mut self, content: Bytes) -> io::Result<Slot> {
        if self.memory_bytes + content.len() <= MEMORY_BYTES {
            self.memory_bytes += content.len();
            return Ok(Slot::Memory(content));
        }
        if !has_room(&self.directory, content.len()) {
            return Err(ErrorKind::StorageFull.into());
        }

        let file = match &self.file {
            Some(file) => file.clone(),
            None => {
                let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC;
                let file = rustix::fs::open(&self.directory, flags, Mode::RUSR | Mode::WUSR)?;
                self.file.insert(Arc::new(file.into())).clone()
            }
        };
        let range = self.file_bytes..self.file_bytes + content.len() as u64;
        file.write_all_at(&content, range.start)?;
        self.file_bytes = range.end;
        Ok(Slot::Disk { file, range })
    }
}

impl Slot {
    pub(crate) fn len(&self) -> u64 {
        match self {
            Self::Memory(content) => content.len() as u64,
            Self::Disk { range, .. } => range.end - range.start,
        }
    }

    pub(crate) fn read(&self, part: Range<u64>) -> io::Result<Bytes> {
        if part.end > self.len() {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        match self {
            Self::Memory(content) => Ok(content.slice(part.start as usize..part.end as usize)),
            Self::Disk { file, range } => {
                let mut content = vec![0; (part.end - part.start) as usize];
                file.read_exact_at(&mut content, range.start + part.start)?;
                Ok(content.into())
            }
        }
    }
}

/// Returns whether a directory's disk can take `bytes` more and keep its reserve. A disk that cannot
/// be examined counts as full, which is the safe answer for the applications that share it.
pub(crate) fn has_room(directory: &Path, bytes: usize) -> bool {
    rustix::fs::statvfs(directory)
        .is_ok_and(|disk| disk.f_bavail * disk.f_frsize >= RESERVE_BYTES + bytes as u64)
}
