//! The common part of the formatters: opening the device, and writing bytes or zeros at an offset.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::os::unix::fs::{FileExt, FileTypeExt};

use isobox_applet::{Arguments, Error, Result, number};
use rustix::fs::{FallocateFlags, fallocate};

use crate::table;

/// A device or image, about to be written.
#[derive(Debug)]
pub(crate) struct Target<'a> {
    path: &'a OsStr,
    pub(crate) file: File,
    pub(crate) bytes: u64,
    pub(crate) sector_bytes: u64,
}

impl<'a> Target<'a> {
    /// Opens it; refuses what is mounted unless `force`. A size in KiB makes it smaller.
    pub(crate) fn open(path: &'a OsStr, kib: Option<&OsStr>, force: bool) -> Result<Self> {
        let real = table::real(path);
        if !force && table::mounted().iter().any(|entry| entry.source == real) {
            return Err(Error::message(format!("{} is mounted", path.display())));
        }
        let fail = |error| Error::path(path, error);
        let file = File::options().read(true).write(true).open(path).map_err(fail)?;
        let (mut bytes, sector_bytes) = crate::partitions::dimensions(&file).map_err(fail)?;
        if let Some(kib) = kib {
            let wanted = number::unsigned(kib)?.saturating_mul(1024);
            if wanted > bytes {
                return Err(Error::message(format!("{} is smaller than that", path.display())));
            }
            bytes = wanted;
        }
        Ok(Self { path, file, bytes, sector_bytes })
    }

    pub(crate) fn write(&self, at: u64, bytes: &[u8]) -> Result<()> {
        self.file.write_all_at(bytes, at).map_err(|error| self.fail(error))
    }

    /// Zeros, by a hole where that is possible.
    pub(crate) fn zero(&self, mut at: u64, mut length: u64) -> Result<()> {
        let hole = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        if length == 0 || fallocate(&self.file, hole, at, length).is_ok() {
            return Ok(());
        }
        let zeros = vec![0; 1 << 20];
        while length > 0 {
            let count = length.min(zeros.len() as u64);
            self.write(at, &zeros[..count as usize])?;
            (at, length) = (at + count, length - count);
        }
        Ok(())
    }

    /// All of it is on the disk, or an error says that it is not.
    pub(crate) fn finish(&self) -> Result<()> {
        self.file.sync_all().map_err(|error| self.fail(error))
    }

    pub(crate) fn too_small(&self) -> Error {
        Error::message(format!("{}: too small", self.path.display()))
    }

    fn fail(&self, error: std::io::Error) -> Error {
        Error::path(self.path, error)
    }

    /// The start of a partition on its disk, in sectors of 512 bytes.
    pub(crate) fn start_on_disk(&self) -> u64 {
        let is_device = self.file.metadata().is_ok_and(|found| found.file_type().is_block_device());
        let device = is_device.then(|| crate::devices::of_path(self.path)).flatten();
        device.map_or(0, |device| device.number("start"))
    }
}

/// A structure on a disk: bytes with numbers, the lowest byte first.
#[derive(Debug, Clone)]
pub(crate) struct Record(pub(crate) Vec<u8>);

impl Record {
    pub(crate) fn new(length: usize) -> Self {
        Self(vec![0; length])
    }

    pub(crate) fn put(&mut self, at: usize, bytes: &[u8]) {
        self.0[at..at + bytes.len()].copy_from_slice(bytes);
    }

    pub(crate) fn u16(&mut self, at: usize, value: u64) {
        self.put(at, &value.to_le_bytes()[..2]);
    }

    pub(crate) fn u32(&mut self, at: usize, value: u64) {
        self.put(at, &value.to_le_bytes()[..4]);
    }

    /// Numbers of 32 bits at places.
    pub(crate) fn u32s(&mut self, values: &[(usize, u64)]) {
        for (at, value) in values {
            self.u32(*at, *value);
        }
    }
}

/// Seconds since 1970, as 32 bits keep them.
pub(crate) fn now() -> u64 {
    u64::try_from(isobox_applet::time::now().0).unwrap_or(0)
}

/// A device and maybe a size, as all `mkfs` take them.
pub(crate) fn operands(arguments: Arguments) -> Result<(OsString, Option<OsString>)> {
    let mut words = arguments.operands_between(1, 2)?.into_iter();
    Ok((words.next().unwrap_or_default(), words.next()))
}
