//! Trees from and to tar archives and OCI layers.

use std::io::{Read, Write};
use std::sync::Arc;

use isopod_tar::{Entry, Kind, Limits, Reader, Writer};

use crate::tree::split;
use crate::{Content, Error, Node, Tree};

/// The most file data that one archive may hold, since all of it stays in memory.
pub const MAX_ARCHIVE_BYTES: u64 = 8 << 30;

impl Tree {
    /// Unpacks an uncompressed tar archive or OCI layer over the tree, honouring whiteouts.
    pub fn apply_tar(&mut self, input: &mut dyn Read) -> Result<(), Error> {
        let mut reader = Reader::new(input, &Limits { entries: 4_000_000, ..Limits::default() });
        let mut additions = Vec::new();
        let mut total_bytes = 0_u64;
        while let Some(entry) = reader.next_entry()? {
            total_bytes = total_bytes.saturating_add(entry.size);
            Error::check_size("the archive", total_bytes, MAX_ARCHIVE_BYTES)?;
            // Whiteouts hide only lower layers, so they apply before the layer's own files.
            let (parent, name) = split(&entry.path);
            if name == b".wh..wh..opq" {
                self.take_children(&self.resolve(parent, false)?);
            } else if let Some(hidden) = name.strip_prefix(b".wh.") {
                self.remove([parent, b"/", hidden].concat());
            } else {
                additions.push((read_data(&mut reader, &entry)?, entry));
            }
        }
        reader.drain()?;
        additions.into_iter().try_for_each(|(data, entry)| self.add_entry(entry, data))
    }

    fn add_entry(&mut self, entry: Entry, data: Vec<u8>) -> Result<(), Error> {
        let content = match entry.kind {
            Kind::File => Content::File(Arc::new(data)),
            Kind::Directory => Content::Directory,
            Kind::Symlink => Content::Symlink(entry.link),
            Kind::Char => Content::CharDevice(entry.device.0, entry.device.1),
            Kind::Block => Content::BlockDevice(entry.device.0, entry.device.1),
            Kind::Fifo => Content::Fifo,
            Kind::HardLink => {
                let target = self.get(&entry.link).filter(|node| !node.is_directory()).cloned();
                let missing = || Error::file(&entry.path, "the hard link's target is missing");
                return self.insert(&entry.path, target.ok_or_else(missing)?);
            }
            Kind::Other(_) => return Ok(()),
        };
        let mtime = entry.mtime.0.clamp(0, u32::MAX.into()) as u32;
        let Entry { mode, uid, gid, xattrs, .. } = entry;
        self.insert(&entry.path, Node { content, mode: mode & 0o7777, uid, gid, mtime, xattrs })
    }
}

fn read_data(reader: &mut Reader<&mut dyn Read>, entry: &Entry) -> Result<Vec<u8>, Error> {
    let mut stored = Vec::with_capacity(entry.stored.min(64 << 20) as usize);
    loop {
        match reader.data()? {
            [] => break,
            chunk => stored.extend_from_slice(chunk),
        }
    }
    let Some(pieces) = &entry.sparse else { return Ok(stored) };
    let mut data = vec![0; entry.size as usize];
    let mut rest = stored.as_slice();
    for piece in pieces {
        let range = piece.offset as usize..piece.offset.saturating_add(piece.length) as usize;
        let outside = || Error::file(&entry.path, "the sparse map exceeds the file");
        rest.read_exact(data.get_mut(range).ok_or_else(outside)?)?;
    }
    Ok(data)
}

/// Writes the tree as a pax archive.
pub fn write_tar(tree: &Tree, output: &mut dyn Write) -> Result<(), Error> {
    let mut writer = Writer::new(output);
    let nodes: Vec<_> = tree.iter().collect();
    for (index, (first, _)) in tree.hard_links().into_iter().enumerate() {
        let (path, node) = nodes[index];
        let (kind, link): (_, &[u8]) = match &node.content {
            Content::File(_) if first != index => (Kind::HardLink, nodes[first].0),
            Content::File(_) => (Kind::File, b""),
            Content::Directory => (Kind::Directory, b""),
            Content::Symlink(target) => (Kind::Symlink, target),
            Content::CharDevice(..) => (Kind::Char, b""),
            Content::BlockDevice(..) => (Kind::Block, b""),
            Content::Fifo => (Kind::Fifo, b""),
        };
        let mut data = if kind == Kind::File { node.data() } else { &[] };
        let slash: &[u8] = if node.is_directory() { b"/" } else { b"" };
        let entry = Entry {
            link: link.to_vec(),
            uid: node.uid,
            gid: node.gid,
            size: data.len() as u64,
            stored: data.len() as u64,
            mtime: (node.mtime.into(), 0),
            device: node.device(),
            xattrs: node.xattrs.clone(),
            ..Entry::plain(&[path, slash].concat(), kind, node.mode)
        };
        writer.copy(&entry, &mut data)?;
    }
    writer.finish()?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whiteouts_hide_only_lower_layers() {
        let mut tree = Tree::default();
        for layer in [&["a/old", "b", "c"][..], &["a/new", "a/.wh..wh..opq", ".wh.b"]] {
            let mut writer = Writer::new(Vec::new());
            layer.iter().for_each(|path| writer.file(path, 0, b"x").unwrap());
            tree.apply_tar(&mut writer.finish().unwrap().as_slice()).unwrap();
        }
        let paths: Vec<_> = tree.iter().map(|(path, _)| path).collect();
        assert_eq!(paths, [&b"a"[..], b"a/new", b"c"]);
    }
}
