//! The `newc` cpio format, which the kernel unpacks as an initramfs.

use std::io::Write;

use crate::{Error, Node, Tree};

/// Writes the tree as an uncompressed initramfs. The format has no extended attributes.
pub fn write_cpio(tree: &Tree, output: &mut dyn Write) -> Result<(), Error> {
    let links = tree.hard_links();
    let mut written = vec![0; links.len()];
    for ((path, node), (first, count)) in tree.iter().zip(links) {
        written[first] += 1;
        // Hard links carry their data in the last entry.
        let data = if written[first] == count { node.data() } else { &[] };
        let count = if node.is_directory() { 2 } else { count };
        write_entry(output, path, node, (first as u32 + 1, count), data)?;
    }
    write_entry(output, b"TRAILER!!!", &Node::file([], 0), (0, 1), &[])
}

fn write_entry(
    output: &mut dyn Write,
    path: &[u8],
    node: &Node,
    (inode, links): (u32, u32),
    data: &[u8],
) -> Result<(), Error> {
    let size = u32::try_from(data.len())
        .map_err(|_| Error::file(path, "a file in an initramfs must be smaller than 4 GiB"))?;
    let (major, minor) = node.device();
    let owner = [inode, node.st_mode(), node.uid, node.gid, links, node.mtime];
    let sizes = [size, 0, 0, major, minor, path.len() as u32 + 1, 0];
    let mut header = b"070701".to_vec();
    for field in owner.into_iter().chain(sizes) {
        write!(header, "{field:08X}")?;
    }
    header.extend(path);
    header.resize((header.len() + 1).next_multiple_of(4), 0);
    output.write_all(&header)?;
    output.write_all(data)?;
    Ok(output.write_all(&[0; 3][..data.len().next_multiple_of(4) - data.len()])?)
}
