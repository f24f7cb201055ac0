//! Uncompressed EROFS, as the kernel's `fs/erofs/erofs_fs.h` defines it.
//!
//! ```text
//! | superblock at 1024 | inodes, each with its xattrs and the tail of its data | data blocks |
//! ```

use std::collections::HashMap;

use crate::tree::split;
use crate::{Content, Error, Node, Tree, put};

const BLOCK: usize = 4096;
const SUPERBLOCK: usize = 1024;
const SUPERBLOCK_BYTES: usize = 128;
const MAGIC: u32 = 0xe0f5_e1e2;
/// An inode's number (`nid`) is its offset in these units.
const SLOT: usize = 32;
const EXTENDED_INODE_BYTES: usize = 64;
const DIRENT_BYTES: usize = 12;
/// The bit of `i_format` that marks a `struct erofs_inode_extended`. The layout follows it.
const FORMAT_EXTENDED: u16 = 1;
const LAYOUT_FLAT_PLAIN: u16 = 0;
const LAYOUT_FLAT_INLINE: u16 = 2;
/// The size of `struct erofs_xattr_ibody_header`, and the unit of the entries after it.
const XATTR_HEADER_BYTES: usize = 12;
const XATTR_SLOT: usize = 4;
/// The namespaces that EROFS can store, with their `EROFS_XATTR_INDEX_` numbers.
const XATTR_PREFIXES: [(&[u8], u8); 5] = [
    (b"user.", 1),
    (b"system.posix_acl_access", 2),
    (b"system.posix_acl_default", 3),
    (b"trusted.", 4),
    (b"security.", 6),
];

/// Offsets in `struct erofs_super_block`.
mod superblock_field {
    pub(super) const MAGIC: usize = 0;
    pub(super) const BLKSZBITS: usize = 12;
    pub(super) const ROOT_NID: usize = 14;
    pub(super) const INOS: usize = 16;
    pub(super) const BLOCKS: usize = 36;
}

/// Offsets in `struct erofs_inode_extended`.
mod inode_field {
    pub(super) const FORMAT: usize = 0;
    pub(super) const XATTR_ICOUNT: usize = 2;
    pub(super) const MODE: usize = 4;
    pub(super) const SIZE: usize = 8;
    /// The union `i_u`: the first data block, or a device's number.
    pub(super) const LOCATION: usize = 16;
    pub(super) const INO: usize = 20;
    pub(super) const UID: usize = 24;
    pub(super) const GID: usize = 28;
    pub(super) const MTIME: usize = 32;
    pub(super) const NLINK: usize = 44;
}

struct Inode<'a> {
    node: &'a Node,
    links: u32,
    xattrs: Vec<u8>,
    /// A directory's names, with the index of each one's inode.
    entries: Vec<(&'a [u8], usize)>,
    offset: usize,
    /// The number of final data bytes that follow the inode.
    tail: usize,
}

/// Returns an EROFS image of the tree.
///
/// An extended attribute outside the namespaces of Linux is left out, with a warning in the log.
pub fn erofs(tree: &Tree) -> Result<Vec<u8>, Error> {
    let root = Node::directory(0o755);
    let mut inodes = collect(tree, &root)?;
    let mut image = vec![0; place(&mut inodes)];

    // Each inode goes to its place, and its whole blocks to the end of the image.
    for (index, inode) in inodes.iter().enumerate() {
        let listing = directory_data(&inodes, inode);
        let data = if inode.node.is_directory() { &listing } else { inode.node.data() };
        let (blocks, tail) = data.split_at(data.len() - inode.tail);
        let first_block = if blocks.is_empty() { 0 } else { image.len() / BLOCK };
        let header = encode_inode(inode, index, data.len(), first_block as u32);
        put(&mut image, inode.offset, &[&header[..], &inode.xattrs, tail].concat());
        image.extend_from_slice(blocks);
        image.resize(image.len().next_multiple_of(BLOCK), 0);
    }

    let block_count = (image.len() / BLOCK) as u32;
    let superblock = &mut image[SUPERBLOCK..];
    put(superblock, superblock_field::MAGIC, &MAGIC.to_le_bytes());
    superblock[superblock_field::BLKSZBITS] = BLOCK.ilog2() as u8;
    put(superblock, superblock_field::ROOT_NID, &((inodes[0].offset / SLOT) as u16).to_le_bytes());
    put(superblock, superblock_field::INOS, &(inodes.len() as u64).to_le_bytes());
    put(superblock, superblock_field::BLOCKS, &block_count.to_le_bytes());
    Ok(image)
}

/// Returns one inode for each distinct file, the root first.
fn collect<'a>(tree: &'a Tree, root: &'a Node) -> Result<Vec<Inode<'a>>, Error> {
    let new = |path, node: &'a Node, links| {
        let xattrs = encode_xattrs(path, node)?;
        Ok::<_, Error>(Inode { node, links, xattrs, entries: Vec::new(), offset: 0, tail: 0 })
    };
    let mut inodes = vec![new(&b""[..], root, 2)?];
    inodes[0].entries = vec![(b".", 0), (b"..", 0)];

    // The tree lists parents first. A hard link shares the inode of its first name.
    let mut directories = HashMap::from([(&b""[..], 0)]);
    let mut inode_of_node = Vec::new();
    for ((path, node), (first, links)) in tree.iter().zip(tree.hard_links()) {
        let (parent, name) = split(path);
        let parent = directories[parent];
        let index = inode_of_node.get(first).copied().unwrap_or(inodes.len());
        inode_of_node.push(index);
        if index == inodes.len() {
            inodes.push(new(path, node, links)?);
        }

        inodes[parent].entries.push((name, index));
        if node.is_directory() {
            directories.insert(path, index);
            inodes[index].entries = vec![(b".", index), (b"..", parent)];
            inodes[index].links += 1;
            inodes[parent].links += 1;
        }
    }

    // The kernel finds names by binary search.
    inodes.iter_mut().for_each(|inode| inode.entries.sort_unstable());
    Ok(inodes)
}

/// Assigns offsets so that no inode crosses a block. Returns the size of the metadata area.
fn place(inodes: &mut [Inode<'_>]) -> usize {
    let mut offset = SUPERBLOCK + SUPERBLOCK_BYTES;
    for index in 0..inodes.len() {
        let size = inodes[index].node.data().len() + directory_data(inodes, &inodes[index]).len();
        let inode = &mut inodes[index];
        let fixed = EXTENDED_INODE_BYTES + inode.xattrs.len();

        // The last, partial block is stored inline if it fits into one block with the inode.
        inode.tail = if fixed + size % BLOCK <= BLOCK { size % BLOCK } else { 0 };
        if offset % BLOCK + fixed + inode.tail > BLOCK {
            offset = offset.next_multiple_of(BLOCK);
        }
        inode.offset = offset;
        offset = (offset + fixed + inode.tail).next_multiple_of(SLOT);
    }
    offset.next_multiple_of(BLOCK)
}

fn encode_inode(inode: &Inode<'_>, index: usize, size: usize, block: u32) -> [u8; 64] {
    let node = inode.node;
    let layout = if inode.tail > 0 { LAYOUT_FLAT_INLINE } else { LAYOUT_FLAT_PLAIN };
    // The header counts as one slot, whatever its size.
    let xattr_slots = inode
        .xattrs
        .len()
        .checked_sub(XATTR_HEADER_BYTES)
        .map_or(0, |bytes| bytes / XATTR_SLOT + 1);

    let mut bytes = [0; EXTENDED_INODE_BYTES];
    put(&mut bytes, inode_field::FORMAT, &(FORMAT_EXTENDED | layout << 1).to_le_bytes());
    put(&mut bytes, inode_field::XATTR_ICOUNT, &(xattr_slots as u16).to_le_bytes());
    put(&mut bytes, inode_field::MODE, &(node.st_mode() as u16).to_le_bytes());
    put(&mut bytes, inode_field::SIZE, &(size as u64).to_le_bytes());

    // A device has no data, so the two share a field.
    let location = block | node.encoded_device();
    for (offset, value) in [
        (inode_field::LOCATION, location),
        (inode_field::INO, index as u32),
        (inode_field::UID, node.uid),
        (inode_field::GID, node.gid),
        (inode_field::MTIME, node.mtime),
        (inode_field::NLINK, inode.links),
    ] {
        put(&mut bytes, offset, &value.to_le_bytes());
    }
    bytes
}

/// Returns the header and the entries of the inline attributes, or nothing if there are none.
fn encode_xattrs(path: &[u8], node: &Node) -> Result<Vec<u8>, Error> {
    let mut bytes = Vec::new();
    for (name, value) in &node.xattrs {
        let known = |(prefix, index): &(&[u8], u8)| Some((name.strip_prefix(*prefix)?, *index));
        let Some((suffix, index)) = XATTR_PREFIXES.iter().find_map(known) else {
            // Archives from other systems have such names, as `com.apple.provenance`. Linux could
            // not read them from any file system, so the image works without.
            let [path, name] = [path, name.as_slice()].map(String::from_utf8_lossy);
            tracing::warn!("/{path}: EROFS cannot store the extended attribute {name}");
            continue;
        };
        let (Ok(name_bytes), Ok(value_bytes)) =
            (u8::try_from(suffix.len()), u16::try_from(value.len()))
        else {
            return Err(Error::file(path, "an extended attribute is too large for EROFS"));
        };

        bytes.resize(bytes.len().max(XATTR_HEADER_BYTES), 0);
        bytes.extend([&[name_bytes, index], &value_bytes.to_le_bytes(), suffix, value].concat());
        bytes.resize(bytes.len().next_multiple_of(XATTR_SLOT), 0);
    }

    if bytes.len() > XATTR_SLOT * usize::from(u16::MAX) {
        return Err(Error::file(path, "the extended attributes are too large for EROFS"));
    }
    Ok(bytes)
}

/// Returns a directory's blocks, each an array of entries followed by their names.
fn directory_data(inodes: &[Inode<'_>], directory: &Inode<'_>) -> Vec<u8> {
    let mut data = Vec::new();
    let mut rest = directory.entries.as_slice();
    while !rest.is_empty() {
        let mut used = 0;
        let fits = |(name, _): &&(&[u8], usize)| {
            used += DIRENT_BYTES + name.len();
            used <= BLOCK
        };
        let (block, remaining) = rest.split_at(rest.iter().take_while(fits).count());

        data.resize(data.len().next_multiple_of(BLOCK), 0);
        let mut name_offset = block.len() * DIRENT_BYTES;
        for (name, index) in block {
            let inode = &inodes[*index];
            data.extend(((inode.offset / SLOT) as u64).to_le_bytes());
            data.extend((name_offset as u16).to_le_bytes());
            data.extend([file_type(inode.node), 0]);
            name_offset += name.len();
        }
        block.iter().for_each(|(name, _)| data.extend(*name));
        rest = remaining;
    }
    data
}

/// Returns the `EROFS_FT_` number of a directory entry.
fn file_type(node: &Node) -> u8 {
    match node.content {
        Content::File(_) => 1,
        Content::Directory => 2,
        Content::CharDevice(..) => 3,
        Content::BlockDevice(..) => 4,
        Content::Fifo => 5,
        Content::Symlink(_) => 7,
    }
}
