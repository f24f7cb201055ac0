//! Reading a package or an index of either format from a stream.

use std::io::{self, BufRead, BufReader, Read};

use crate::{Checksum, Control, Error, Hasher, Index, Keyring, PackageFile, v2, v3};

/// Bytes of a package's metadata, of one script, and of an index, when decompressed.
pub const METADATA_LIMIT_BYTES: u64 = 256 << 20;
/// Files of one package.
pub(crate) const FILE_LIMIT: u64 = 2_000_000;

/// The reason for which a package is accepted.
#[derive(Debug, Clone, Copy)]
pub enum Trust<'a> {
    /// It has the checksum that a trusted index states.
    Identity(Checksum),
    /// It is signed by one of these keys.
    Keys(&'a Keyring),
}

/// Receives the files of a package.
///
/// Paths are checked before `file` is called, but the data is authentic only once
/// [`read_package`] has returned successfully.
pub trait Sink {
    /// Receives the verified metadata; returns whether to read the files.
    fn control(&mut self, _control: &Control) -> Result<bool, Error> {
        Ok(true)
    }

    /// Receives a file or directory. Data that is left unread is skipped, and still verified.
    fn file(&mut self, _entry: &isopod_tar::Entry, _data: &mut Data<'_>) -> Result<(), Error> {
        Ok(())
    }
}

/// A sink that verifies everything and keeps nothing.
#[derive(Debug)]
pub struct Discard;

impl Sink for Discard {}

/// A sink that stops after the metadata.
#[derive(Debug)]
pub struct ControlOnly;

impl Sink for ControlOnly {
    fn control(&mut self, _control: &Control) -> Result<bool, Error> {
        Ok(false)
    }
}

/// The verified content of a package.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Manifest {
    /// The metadata.
    pub control: Control,
    /// The files, in the order in which the sink received them.
    pub files: Vec<PackageFile>,
}

/// Lends the chunks of one file's data.
pub(crate) trait Chunks {
    fn next_chunk(&mut self, limit: u64) -> io::Result<&[u8]>;
}

/// The data of one file, which is hashed as it is read.
pub struct Data<'a> {
    chunks: &'a mut dyn Chunks,
    hasher: Hasher,
}

impl<'a> Data<'a> {
    pub(crate) fn new(chunks: &'a mut dyn Chunks, sha256: bool) -> Self {
        Self { chunks, hasher: Hasher::new(sha256) }
    }

    /// Returns the next at most `limit` bytes, and an empty slice at the end.
    pub fn chunk(&mut self, limit: u64) -> io::Result<&[u8]> {
        let chunk = self.chunks.next_chunk(limit)?;
        self.hasher.update(chunk);
        Ok(chunk)
    }

    pub(crate) fn finish(mut self) -> io::Result<Checksum> {
        while !self.chunk(u64::MAX)?.is_empty() {}
        Ok(self.hasher.finish())
    }
}

/// Reads and verifies a package. `info.file_size` of the result is not set.
pub fn read_package(
    input: &mut dyn Read,
    trust: Trust<'_>,
    sink: &mut dyn Sink,
) -> Result<Manifest, Error> {
    let mut input = BufReader::with_capacity(64 << 10, input);
    match is_v3(&mut input)? {
        true => v3::read_package(&mut input, trust, sink),
        false => v2::read_package(&mut input, trust, sink),
    }
}

/// Reads and verifies an index.
pub fn read_index(mut bytes: &[u8], keyring: &Keyring) -> Result<Index, Error> {
    match is_v3(&mut bytes)? {
        true => v3::read_index(&mut bytes, keyring),
        false => v2::read_index(bytes, keyring),
    }
}

fn is_v3(input: &mut dyn BufRead) -> Result<bool, Error> {
    match input.fill_buf()?.first() {
        Some(b'A') => Ok(true),
        Some(0x1f) => Ok(false),
        Some(_) => Err(Error::UnknownFormat),
        None => Err(Error::Truncated),
    }
}

/// Returns a path without `./` and a trailing slash if it stays below the root and fits a line of
/// the database.
pub(crate) fn checked_path(path: &[u8]) -> Result<Vec<u8>, Error> {
    let relative = path.strip_prefix(b"./").unwrap_or(path);
    let relative = relative.strip_suffix(b"/").unwrap_or(relative);
    if matches!(relative, b"" | b".") {
        return Ok(Vec::new());
    }
    let mut components = relative.split(|&byte| byte == b'/');
    let reason = if path[0] == b'/' || components.clone().any(|name| name == b"..") {
        "leads out of the root"
    } else if relative.iter().any(|&byte| byte < b' ') {
        "has a control character"
    } else if relative.len() > 4095
        || components.any(|name| matches!(name, b"" | b".") || name.len() > 255)
    {
        "is malformed or too long"
    } else {
        return Ok(relative.to_vec());
    };
    Err(Error::invalid(format!("the path {:?} {reason}", String::from_utf8_lossy(path))))
}

pub(crate) fn check_identity(actual: &Checksum, expected: &Checksum) -> Result<(), Error> {
    match actual.matches(expected) {
        true => Ok(()),
        false => {
            Err(Error::Integrity(format!("the package is {actual}, the index lists {expected}")))
        }
    }
}

pub(crate) fn wrong_checksum(path: &[u8]) -> Error {
    Error::Integrity(format!("{} differs from its checksum", String::from_utf8_lossy(path)))
}
