//! Makes a directory or a file equal to a snapshot, in place, by writing only what differs.

use std::collections::BTreeMap;
use std::ffi::CStr;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::Path;

use isopod_base::files::FileError;

use super::capture::next_block;
use super::{Block, Content, Entry, Snapshot, StoredFile};
use crate::BLOCK_BYTES;
use crate::local::copy_content;
use crate::stream::{block_length, read_padded};
use crate::walk::{open_parent, open_root, version};
use crate::writer::Writer;

impl Snapshot {
    /// Restores it from the directory of its `pieces`, and syncs the result. Nobody else may use
    /// `target` meanwhile. After an interruption, a second call completes it.
    pub fn restore(&self, pieces: &Path, target: &Path) -> Result<(), FileError> {
        if let Some(file) = self.only_file() {
            create_directory(target.parent().unwrap_or(target))?;
            let (directory, name) = open_parent(target)?;
            let restore = || {
                self.restore_file(&mut Writer::new(directory.try_clone()?)?, &name, file, pieces)?;
                Ok(rustix::fs::syncfs(&directory)?)
            };
            return restore().map_err(FileError::at("restore", target));
        }

        if target.is_file() {
            fs::remove_file(target).map_err(FileError::at("replace", target))?;
        }
        create_directory(target)?;
        let root = open_root(target)?;
        let restore = || {
            let mut writer = Writer::new(root)?;
            for entry in &self.entries {
                match entry {
                    Entry::Step(step) => writer.step(step.clone())?,
                    Entry::File(file) => {
                        self.restore_file(&mut writer, &file.name, file, pieces)?
                    }
                }
            }
            writer.finish().map(drop)
        };
        restore().map_err(FileError::at("restore", target))
    }

    fn restore_file(
        &self,
        writer: &mut Writer,
        name: &CStr,
        stored: &StoredFile,
        pieces: &Path,
    ) -> io::Result<()> {
        let (file, _) = writer.open_file(name)?;
        match &stored.content {
            _ if self.is_untouched(stored, version(&rustix::fs::fstat(&file)?)) => {}
            Content::Reflink(piece) => {
                let original = piece.open(pieces)?;
                // The kernel refuses to put the partial last block of a file inside a longer one.
                file.set_len(0)?;
                if rustix::fs::ioctl_ficlone(&file, &original).is_err() {
                    copy_content(&original, &file)?;
                }
            }
            Content::Blocks(blocks) => {
                if file.metadata()?.len() != stored.length {
                    file.set_len(stored.length)?;
                }
                let write = &mut |offset, data: &[u8]| file.write_all_at(data, offset);
                self.each_difference(blocks, stored.length, Some(&file), pieces, write)?;
            }
        }
        writer.complete(name, &stored.attributes)
    }

    /// Visits each stored block that the `present` file lacks, after checking it against its hash.
    pub(super) fn each_difference(
        &self,
        blocks: &BTreeMap<u64, Block>,
        length: u64,
        present: Option<&File>,
        pieces: &Path,
        visit: &mut dyn FnMut(u64, &[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        let next = |offset: u64| {
            let written = present.map_or(length, |file| next_block(file, offset, length));
            blocks.range(offset..).next().map_or(written, |(stored, _)| written.min(*stored))
        };

        let mut buffer = vec![0; block_length(length)];
        let mut offset = next(0);
        while offset < length {
            let data = &mut buffer[..block_length(length - offset)];
            let found = match present {
                Some(file) => read_padded(file, data, offset).map(|()| self.hash(data))?,
                None => None,
            };

            let wanted = blocks.get(&offset);
            if found != wanted.map(|block| block.hash) {
                match wanted {
                    Some(block) => self.read_block(block, pieces, data)?,
                    None => data.fill(0),
                }
                visit(offset, data)?;
            }
            offset = next(offset + BLOCK_BYTES as u64);
        }
        Ok(())
    }

    fn read_block(&self, block: &Block, pieces: &Path, data: &mut [u8]) -> io::Result<()> {
        block.piece.open(pieces)?.read_exact(data)?;
        if self.hash(data) != Some(block.hash) {
            return Err(block.piece.damage(pieces, "it has another content"));
        }
        Ok(())
    }
}

fn create_directory(path: &Path) -> Result<(), FileError> {
    fs::create_dir_all(path).map_err(FileError::at("create", path))
}
