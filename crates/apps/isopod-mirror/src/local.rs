//! A copy of a directory on the same machine.

use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use isopod_base::files::FileError;

use super::BLOCK_BYTES;
use super::walk::{
    Identity, Pass, SourceFile, Step, Version, Visitor, identity, next_data, open_root, walk,
};
use super::writer::Writer;

/// A source and its copy.
pub struct Mirror {
    source: PathBuf,
    destination: PathBuf,
    /// The source's version of each copy that an earlier pass has compared in full.
    compared: HashMap<Identity, Version>,
}

struct Copier<'a> {
    writer: Writer,
    compared: &'a mut HashMap<Identity, Version>,
}

impl Mirror {
    /// Both directories must exist.
    pub fn new(source: PathBuf, destination: PathBuf) -> Self {
        Self { source, destination, compared: HashMap::new() }
    }

    /// Brings the copy up to date, as [`super::copy`] describes.
    pub fn copy(&mut self, pass: Pass) -> Result<(), FileError> {
        let source = self.source.clone();
        super::copy(&source, pass, || self.pass(pass))
    }

    /// Returns the number of differences.
    fn pass(&mut self, pass: Pass) -> Result<u64, FileError> {
        let writer = Writer::new(open_root(&self.destination)?);
        let writer = writer.map_err(FileError::at("open", &self.destination))?;

        let mut copier = Copier { writer, compared: &mut self.compared };
        walk(&self.source, pass, &mut copier)?;
        copier.writer.finish().map_err(FileError::at("sync", &self.destination))
    }
}

impl Visitor for Copier<'_> {
    fn step(&mut self, step: Step) -> io::Result<()> {
        self.writer.step(step)
    }

    fn file(&mut self, source: SourceFile<'_>) -> io::Result<()> {
        let (copy, is_kept) = self.writer.open_file(source.name)?;
        let key = identity(&rustix::fs::fstat(&copy)?);

        let compared = self.compared.remove(&key).filter(|_| is_kept);
        if compared != Some(source.version) {
            self.writer.changes += u64::from(copy_content(&source.open()?, &copy)?);
        }
        if source.is_settled {
            self.compared.insert(key, source.version);
        }
        self.writer.complete(source.name, &source.attributes)
    }
}

/// Writes the blocks that differ, so holes stay holes. Returns whether there were any.
pub(super) fn copy_content(from: &File, to: &File) -> io::Result<bool> {
    let length = from.metadata()?.len();
    let mut has_changed = to.metadata()?.len() != length;
    if has_changed {
        to.set_len(length)?;
    }

    let size = usize::try_from(length).unwrap_or(BLOCK_BYTES).min(BLOCK_BYTES);
    let (mut theirs, mut ours) = (vec![0; size], vec![0; size]);
    let next_data = |offset| next_data(from, offset, length).min(next_data(to, offset, length));

    let mut offset = next_data(0);
    while offset < length {
        let wanted = usize::try_from(length - offset).unwrap_or(size).min(size);
        let count = from.read_at(&mut theirs[..wanted], offset)?;
        if count == 0 {
            return Ok(true);
        }

        to.read_exact_at(&mut ours[..count], offset)?;
        if theirs[..count] != ours[..count] {
            to.write_all_at(&theirs[..count], offset)?;
            has_changed = true;
        }
        offset = next_data(offset + count as u64);
    }
    Ok(has_changed)
}
