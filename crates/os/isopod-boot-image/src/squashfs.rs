//! SquashFS, compressed with zstd.

use std::ffi::OsStr;
use std::io::Cursor;
use std::os::unix::ffi::OsStrExt;

use backhand::compression::{CompressionOptions, Compressor, Zstd};
use backhand::{BackhandError, FilesystemCompressor, FilesystemWriter, NodeHeader};

use crate::{Content, Error, Tree};

const ZSTD_LEVEL: u32 = 9;

/// Returns a SquashFS image of the tree, padded to 4 KiB.
///
/// Hard links become separate files that share their data. Extended attributes are dropped.
pub fn squashfs(tree: &Tree) -> Result<Vec<u8>, Error> {
    build(tree).map_err(|error| Error::Format(format!("cannot write SquashFS: {error}")))
}

fn build(tree: &Tree) -> Result<Vec<u8>, BackhandError> {
    let options = CompressionOptions::Zstd(Zstd { compression_level: ZSTD_LEVEL });
    let mut writer = FilesystemWriter::default();
    writer.set_compressor(FilesystemCompressor::new(Compressor::Zstd, Some(options))?);
    writer.set_time(0);
    writer.set_root_mode(0o755);
    for (path, node) in tree.iter() {
        let path = OsStr::from_bytes(path);
        let header = NodeHeader::new(node.mode as u16 & 0o7777, node.uid, node.gid, node.mtime);
        match &node.content {
            Content::Directory => writer.push_dir(path, header),
            Content::File(_) => writer.push_file(node.data(), path, header),
            Content::Symlink(to) => writer.push_symlink(OsStr::from_bytes(to), path, header),
            Content::CharDevice(..) => writer.push_char_device(node.encoded_device(), path, header),
            Content::BlockDevice(..) => {
                writer.push_block_device(node.encoded_device(), path, header)
            }
            Content::Fifo => writer.push_fifo(path, header),
        }?;
    }
    let mut image = Cursor::new(Vec::new());
    writer.write(&mut image)?;
    let mut image = image.into_inner();
    image.resize(image.len().next_multiple_of(4096), 0);
    Ok(image)
}
