//! Writing a database front to back, so that it can be streamed while it is made: a first walk
//! through the buckets lays out the pages, a second one writes them.

use std::io;

use super::layout::{Bucket, Node, Pages, Tree};
use super::meta::Meta;
use super::{BRANCH, ELEMENT_BYTES, FREELIST, IS_BUCKET, LEAF, PAGE_BYTES, PAGE_HEADER_BYTES};

/// The free pages, of which there are none.
const FREELIST_PAGE: u64 = 2;
const FIRST_PAGE: u64 = 3;

/// Takes the file's pages in their order.
pub type Sink<'s> = dyn FnMut(&[u8]) -> io::Result<()> + 's;

/// A database whose pages are laid out.
pub struct Plan<'a> {
    buckets: Vec<(Bucket<'a>, Tree)>,
    root: u64,
    pages: u64,
}

impl<'a> Plan<'a> {
    /// Lays out the buckets.
    pub fn new(mut buckets: Vec<Bucket<'a>>) -> Self {
        buckets.sort_by_key(|bucket| bucket.name);
        let mut pages = Pages { next: FIRST_PAGE };
        let buckets: Vec<_> = buckets
            .into_iter()
            .map(|bucket| {
                let tree = pages.tree(&bucket);
                (bucket, tree)
            })
            .collect();
        // The names of a few buckets fit a page.
        Self { buckets, root: pages.next, pages: pages.next + 1 }
    }

    /// Bytes that the file will have.
    pub fn size_bytes(&self) -> u64 {
        self.pages * PAGE_BYTES as u64
    }

    /// Writes the file.
    pub fn write(&self, sink: &mut Sink<'_>) -> io::Result<()> {
        for transaction in [0, 1] {
            let meta = Meta {
                page_bytes: PAGE_BYTES as u32,
                root: self.root,
                freelist: FREELIST_PAGE,
                pages: self.pages,
                transaction,
            };
            sink(&meta.page())?;
        }
        sink(&PageWriter::new(FREELIST_PAGE, FREELIST, 0, 0).finish())?;
        for (bucket, tree) in &self.buckets {
            write_leaves(bucket, &tree.leaves, sink)?;
            write_branches(tree, sink)?;
        }
        let count = u16::try_from(self.buckets.len()).expect("there are ten buckets");
        let mut page = PageWriter::new(self.root, LEAF, count, 0);
        for (bucket, tree) in &self.buckets {
            let value = [tree.root().to_le_bytes(), [0; 8]].concat();
            page.leaf(IS_BUCKET, bucket.name.as_bytes(), &value);
        }
        sink(&page.finish())
    }
}

fn write_leaves(bucket: &Bucket<'_>, leaves: &[Node], sink: &mut Sink<'_>) -> io::Result<()> {
    let mut leaves = leaves.iter().peekable();
    let open = |node: &Node| PageWriter::new(node.id, LEAF, node.count, node.overflow);
    let mut page = leaves.next().map(open);
    let mut outcome = Ok(());
    (bucket.visit)(&mut |key, value| {
        if outcome.is_err() {
            return;
        }
        if let Some(full) = page.take_if(|page| page.is_full()) {
            outcome = sink(&full.finish());
            page = leaves.next().map(open);
        }
        page.as_mut().expect("the first walk found the same keys").leaf(0, key, value);
    });
    outcome?;
    page.map_or(Ok(()), |page| sink(&page.finish()))
}

fn write_branches(tree: &Tree, sink: &mut Sink<'_>) -> io::Result<()> {
    let mut below = &tree.leaves;
    for level in &tree.branches {
        let mut children = below.iter();
        for node in level {
            let mut page = PageWriter::new(node.id, BRANCH, node.count, node.overflow);
            for child in children.by_ref().take(node.count.into()) {
                page.branch(&child.first_key, child.id);
            }
            sink(&page.finish())?;
        }
        below = level;
    }
    Ok(())
}

/// A page that is being filled: elements at the front, keys and values behind them.
struct PageWriter {
    bytes: Vec<u8>,
    count: usize,
    written: usize,
    size: usize,
}

impl PageWriter {
    fn new(id: u64, flags: u16, count: u16, overflow: u32) -> Self {
        let size = (overflow as usize + 1) * PAGE_BYTES;
        let mut bytes = Vec::with_capacity(size);
        bytes.extend_from_slice(&id.to_le_bytes());
        bytes.extend_from_slice(&flags.to_le_bytes());
        bytes.extend_from_slice(&count.to_le_bytes());
        bytes.extend_from_slice(&overflow.to_le_bytes());
        let count = usize::from(count);
        bytes.resize(PAGE_HEADER_BYTES + count * ELEMENT_BYTES, 0);
        Self { bytes, count, written: 0, size }
    }

    fn is_full(&self) -> bool {
        self.written == self.count
    }

    fn leaf(&mut self, flags: u32, key: &[u8], value: &[u8]) {
        let sizes = [key.len() as u32, value.len() as u32];
        let (at, position) = self.element();
        let fields = [flags, position, sizes[0], sizes[1]];
        for (index, field) in fields.iter().enumerate() {
            let at = at + index * 4;
            self.bytes[at..at + 4].copy_from_slice(&field.to_le_bytes());
        }
        self.bytes.extend_from_slice(key);
        self.bytes.extend_from_slice(value);
    }

    fn branch(&mut self, key: &[u8], page: u64) {
        let (at, position) = self.element();
        self.bytes[at..at + 4].copy_from_slice(&position.to_le_bytes());
        self.bytes[at + 4..at + 8].copy_from_slice(&(key.len() as u32).to_le_bytes());
        self.bytes[at + 8..at + 16].copy_from_slice(&page.to_le_bytes());
        self.bytes.extend_from_slice(key);
    }

    /// The offset of the next element, and the position that it will have.
    fn element(&mut self) -> (usize, u32) {
        let at = PAGE_HEADER_BYTES + self.written * ELEMENT_BYTES;
        self.written += 1;
        (at, (self.bytes.len() - at) as u32)
    }

    fn finish(mut self) -> Vec<u8> {
        debug_assert!(self.is_full() && self.bytes.len() <= self.size);
        self.bytes.resize(self.size, 0);
        self.bytes
    }
}
