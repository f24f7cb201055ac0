//! Reads and extends the write-ahead log in a data directory of PostgreSQL.
//!
//! A container controls that directory, so no link is followed, and only regular files are opened.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, MetadataExt, fchown};
use std::path::{Path, PathBuf};

use isopod_base::files::{self, FileError};
use rustix::fs::{CWD, Mode, OFlags, ResolveFlags, openat2};
use serde::{Deserialize, Serialize};

use super::record::{PAGE_BYTES, Position, Record, Window, field, page_flags};
use crate::{Error, Result};

/// `PG_CONTROL_VERSION` of PostgreSQL 13.
const CONTROL_VERSION_MIN: u32 = 1300;
/// Up to this version, that of PostgreSQL 18, `wal_level` is known to be at this offset.
const CONTROL_VERSION_KNOWN: u32 = 1800;
const WAL_LEVEL_OFFSET: usize = 172;
const WAL_LEVEL_MINIMAL: u32 = 0;
const DB_SHUTDOWNED: u32 = 1;
const SEGMENT_NAME_DIGITS: usize = 24;
/// The bytes that are read at a time, unless one record is larger.
const CHUNK_BYTES: u64 = 16 << 20;
const RECORD_BYTES_MAX: u64 = 256 << 20;
const SMALL_FILE_BYTES_MAX: u64 = 1 << 20;

/// All that two pieces of one log have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Identity {
    pub(super) system_id: u64,
    pub(super) timeline: u32,
    pub(super) segment_bytes: u64,
}

/// A data directory, with its control file as it was when it was opened.
pub(super) struct DataDirectory {
    path: PathBuf,
    pub(super) identity: Identity,
    /// The start of PostgreSQL's last checkpoint record. The log is whole at least up to its end.
    last_checkpoint: u64,
    pub(super) is_shut_down: bool,
}

impl DataDirectory {
    pub(super) fn open(path: &Path) -> Result<Self> {
        let control = read_small(&path.join("global/pg_control"))?;
        let segments = segment_files(path)?;
        let size = |file: &PathBuf| Some(file.symlink_metadata().ok()?.len());
        let is_segment_size =
            |bytes: &u64| bytes.is_power_of_two() && (20..=30).contains(&bytes.ilog2());
        let segment_bytes = segments.iter().filter_map(size).find(is_segment_size);

        // The offsets are those of `ControlFileData`, in `pg_control.h`.
        let small = |offset| field(&control, offset).map(u32::from_ne_bytes);
        let large = |offset| field(&control, offset).map(u64::from_ne_bytes);
        if small(8) <= Some(CONTROL_VERSION_KNOWN)
            && small(WAL_LEVEL_OFFSET) == Some(WAL_LEVEL_MINIMAL)
        {
            return Err(Error::Wal(
                "with wal_level = minimal it lacks rows: use replica".to_owned(),
            ));
        }
        if path.join("standby.signal").exists() {
            return Err(Error::Wal(
                "it is a standby's, and a replay would promote that".to_owned(),
            ));
        }

        let parse = || {
            small(8).filter(|version| *version >= CONTROL_VERSION_MIN)?;
            let identity = Identity {
                system_id: large(0)?,
                timeline: small(48)?,
                segment_bytes: segment_bytes?,
            };
            let is_shut_down = small(16)? == DB_SHUTDOWNED;
            Some(Self {
                path: path.to_owned(),
                identity,
                last_checkpoint: large(32)?,
                is_shut_down,
            })
        };
        parse().ok_or_else(|| {
            Error::Wal(format!("{} has no log of PostgreSQL 13 or later", path.display()))
        })
    }

    /// Returns the position of the last checkpoint record.
    pub(super) fn checkpoint_position(&self) -> Result<Position> {
        self.position_at(self.last_checkpoint)?.ok_or_else(|| {
            Error::Wal(format!("the log in {} lacks its last checkpoint", self.path.display()))
        })
    }

    /// Passes on the records after a position, in windows that each come with the positions before and
    /// after it. Returns the last position, or `None` if the log does not lead from there to the present.
    pub(super) fn follow(
        &self,
        mut position: Position,
        mut take: impl FnMut(Position, &Window, Position) -> Result<()>,
    ) -> Result<Option<Position>> {
        if self.position_at(position.start)? != Some(position) {
            return Ok(None);
        }
        loop {
            let (mut window, records) =
                self.read_records(position.end, Some(position), CHUNK_BYTES)?;
            let Some(last) = records.last().map(|record| record.position) else { break };
            let has_more = window.bytes.len() as u64 >= CHUNK_BYTES || last.end >= window.end();
            window.bytes.truncate((last.end - window.start) as usize);
            take(position, &window, last)?;

            position = last;
            if !has_more {
                break;
            }
        }
        // Otherwise a segment was overwritten before it was read.
        Ok((position.start >= self.last_checkpoint).then_some(position))
    }

    /// Writes a window into the segments, and clears the rest of its last page. No server may be running.
    pub(super) fn write(&self, window: &Window) -> Result<()> {
        let Identity { segment_bytes, .. } = self.identity;
        let mut padded = window.bytes.clone();
        padded.resize((window.end().next_multiple_of(PAGE_BYTES) - window.start) as usize, 0);

        let (mut address, mut rest) = (window.start, padded.as_slice());
        while !rest.is_empty() {
            let offset = address % segment_bytes;
            let (part, later) = rest.split_at(rest.len().min((segment_bytes - offset) as usize));
            let path = self.segment_path(address);
            let written =
                self.open_or_create(&path).and_then(|file| file.write_all_at(part, offset));
            written.map_err(FileError::at("write", &path))?;
            address += part.len() as u64;
            rest = later;
        }
        Ok(())
    }

    /// Returns the LSN at which a recovery has ended, and begun the present timeline.
    pub(super) fn switch_point(&self) -> Result<Option<u64>> {
        let name = format!("pg_wal/{:08X}.history", self.identity.timeline);
        let history = read_small(&self.path.join(name))?;
        // Each line is `TIMELINE<tab>HIGH/LOW<tab>REASON`.
        let parse = |line: &str| {
            let (high, low) = line.split('\t').nth(1)?.split_once('/')?;
            let half = |digits| u32::from_str_radix(digits, 16).ok().map(u64::from);
            Some(half(high)? << 32 | half(low)?)
        };
        Ok(String::from_utf8_lossy(&history).lines().rev().find_map(parse))
    }

    fn position_at(&self, start: u64) -> Result<Option<Position>> {
        let (_, records) = self.read_records(start, None, PAGE_BYTES)?;
        Ok(records.first().map(|record| record.position))
    }

    /// Reads about `limit_bytes`, or as many as the first record needs.
    fn read_records(
        &self,
        start: u64,
        previous: Option<Position>,
        mut limit_bytes: u64,
    ) -> Result<(Window, Vec<Record>)> {
        loop {
            let window = self.read(start, limit_bytes)?;
            let records = window.records(previous);
            let is_cut = window.bytes.len() as u64 >= limit_bytes;
            if !records.is_empty() || !is_cut || limit_bytes >= RECORD_BYTES_MAX {
                return Ok((window, records));
            }
            limit_bytes *= 2;
        }
    }

    /// Reads whole pages, up to the first one that has not been written.
    fn read(&self, start: u64, limit_bytes: u64) -> Result<Window> {
        let Identity { segment_bytes, .. } = self.identity;
        let mut window = Window { start, bytes: Vec::new(), segment_bytes };
        let mut page = [0; PAGE_BYTES as usize];

        while let Some(file) = self.find_segment(window.end())? {
            loop {
                let skipped = window.end() % PAGE_BYTES;
                let address = window.end() - skipped;
                let read = file.read_exact_at(&mut page, address % segment_bytes);
                read.map_err(FileError::at("read", &self.segment_path(address)))?;
                if page_flags(&page, address).is_none() {
                    return Ok(window);
                }
                window.bytes.extend_from_slice(&page[skipped as usize..]);
                if window.bytes.len() as u64 >= limit_bytes || window.end() == u64::MAX {
                    return Ok(window);
                }
                if window.end().is_multiple_of(segment_bytes) {
                    break;
                }
            }
        }
        Ok(window)
    }

    /// Opens the segment with an address. PostgreSQL recycles a segment by giving it a later name, and
    /// its pages stay until that name's turn comes.
    fn find_segment(&self, address: u64) -> Result<Option<File>> {
        let open = |path: &Path| {
            files::optional(open_regular(path, false)).map_err(FileError::at("open", path))
        };
        let own = self.segment_path(address);
        if let Some(file) = open(&own)? {
            return Ok(Some(file));
        }

        let first_page = address - address % self.identity.segment_bytes;
        let mut found = Vec::new();
        for path in segment_files(&self.path)?.into_iter().filter(|path| *path > own) {
            let Some(file) = open(&path)? else { continue };
            let mut header = [0; 16];
            let read =
                file.read_exact_at(&mut header, 0).and_then(|()| file.metadata()?.modified());
            let modified = read.map_err(FileError::at("read", &path))?;
            if page_flags(&header, first_page).is_some() {
                found.push((modified, file));
            }
        }
        // An earlier timeline may have left a segment of the same address.
        Ok(found.into_iter().max_by_key(|(modified, _)| *modified).map(|(_, file)| file))
    }

    fn segment_path(&self, address: u64) -> PathBuf {
        let Identity { timeline, segment_bytes, .. } = self.identity;
        let (high, low) = (address >> 32, (address & u64::from(u32::MAX)) / segment_bytes);
        self.path.join(format!("pg_wal/{timeline:08X}{high:08X}{low:08X}"))
    }

    fn open_or_create(&self, path: &Path) -> io::Result<File> {
        if let Some(file) = files::optional(open_regular(path, true))? {
            return Ok(file);
        }
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let mode = Mode::RUSR | Mode::WUSR;
        let file = File::from(openat2(CWD, path, flags, mode, ResolveFlags::NO_SYMLINKS)?);
        let owner = self.path.metadata()?;
        fchown(&file, Some(owner.uid()), Some(owner.gid()))?;
        file.set_len(self.identity.segment_bytes)?;
        Ok(file)
    }
}

fn segment_files(data_directory: &Path) -> Result<Vec<PathBuf>> {
    let directory = data_directory.join("pg_wal");
    if directory.is_symlink() {
        return Err(Error::Wal(format!(
            "{} is a link, which is not followed",
            directory.display()
        )));
    }
    let mut names = files::names(&directory)?;
    names.retain(|it| {
        it.len() == SEGMENT_NAME_DIGITS && it.bytes().all(|it| it.is_ascii_hexdigit())
    });
    Ok(names.iter().map(|name| directory.join(name)).collect())
}

fn read_small(path: &Path) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let read = open_regular(path, false)
        .and_then(|file| file.take(SMALL_FILE_BYTES_MAX).read_to_end(&mut bytes));
    read.map_err(FileError::at("read", path))?;
    Ok(bytes)
}

/// Opening a device or a FIFO has effects of its own, so the type is checked first.
fn open_regular(path: &Path, is_written: bool) -> io::Result<File> {
    let flags = OFlags::PATH | OFlags::CLOEXEC;
    let handle = File::from(openat2(CWD, path, flags, Mode::empty(), ResolveFlags::NO_SYMLINKS)?);
    if !handle.metadata()?.is_file() {
        return Err(io::Error::new(ErrorKind::InvalidInput, "it is no regular file"));
    }
    let same = format!("/proc/self/fd/{}", handle.as_raw_fd());
    File::options().read(true).write(is_written).open(same)
}
