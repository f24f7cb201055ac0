//! Reading a database: the buckets in the root, and each bucket's keys in their order.

#![allow(clippy::type_complexity, reason = "callbacks that are given keys and values")]

use std::fs::File;
use std::os::unix::fs::FileExt;

use super::meta::Meta;
use super::{BRANCH, BUCKET_HEADER_BYTES, ELEMENT_BYTES, IS_BUCKET, LEAF, PAGE_HEADER_BYTES};

/// No tree of pages that is in order is deeper.
const MAX_DEPTH: usize = 32;
/// Page sizes that bbolt may have chosen.
const PAGE_SIZES: std::ops::RangeInclusive<u32> = 1024..=65536;

/// An error reading a file as a database.
#[derive(Debug, thiserror::Error)]
pub enum BoltError {
    /// Neither of the first two pages is whole.
    #[error("not a bbolt database: both meta pages are invalid")]
    NoMeta,
    /// A page does not hold what the tree says.
    #[error("page {page} is damaged: {reason}")]
    Page {
        /// The page number.
        page: u64,
        /// The inconsistency that was found.
        reason: &'static str,
    },
    /// The file cannot be read.
    #[error("page {page} cannot be read")]
    Read {
        /// The page number.
        page: u64,
        /// The cause.
        #[source]
        source: std::io::Error,
    },
}

/// An open database.
#[derive(Debug)]
pub struct Database<'a> {
    file: &'a File,
    meta: Meta,
}

/// The location of a bucket's keys.
#[derive(Debug, Clone)]
enum Place {
    Page(u64),
    /// In the leaf of the root that names the bucket.
    Inline(Vec<u8>),
}

/// A visitor of keys and values. Its error ends the walk.
type Visit<'v, E> = dyn FnMut(&[u8], &[u8]) -> Result<(), E> + 'v;

impl<'a> Database<'a> {
    /// Finds the newest head page that is whole.
    ///
    /// # Errors
    /// There is none.
    pub fn open(file: &'a File) -> Result<Self, BoltError> {
        let size = file.metadata().map_err(|source| BoltError::Read { page: 0, source })?.len();
        let at = |offset: u64| {
            let mut page = [0; 256];
            file.read_exact_at(&mut page, offset).ok()?;
            let meta = Meta::parse(&page[PAGE_HEADER_BYTES..])?;
            let fits = PAGE_SIZES.contains(&meta.page_bytes) && meta.page_bytes.is_power_of_two();
            (fits && meta.pages <= size / u64::from(meta.page_bytes)).then_some(meta)
        };
        let first = at(0);
        // When the first is damaged the size of a page has to be guessed.
        let second = match first {
            Some(meta) => at(meta.page_bytes.into()),
            None => (10..=16).find_map(|bits| at(1 << bits)),
        };
        let meta = first.into_iter().chain(second).max_by_key(|meta| meta.transaction);
        Ok(Self { file, meta: meta.ok_or(BoltError::NoMeta)? })
    }

    /// Bytes of the pages.
    pub fn size_bytes(&self) -> u64 {
        self.meta.pages * u64::from(self.meta.page_bytes)
    }

    /// The names of the buckets, in their order.
    pub fn buckets(&self) -> Result<Vec<Vec<u8>>, BoltError> {
        Ok(self.places()?.into_iter().map(|(name, _)| name).collect())
    }

    /// Visits the keys of a bucket in their order. A bucket that is not there has none.
    ///
    /// # Errors
    /// A page is damaged, or the visitor fails.
    pub fn visit<E: From<BoltError>>(
        &self,
        bucket: &[u8],
        visit: &mut Visit<'_, E>,
    ) -> Result<(), E> {
        let places = self.places()?;
        let found = places.into_iter().find(|(name, _)| name == bucket);
        let mut only_values = |flags: u32, key: &[u8], value: &[u8]| match flags & IS_BUCKET {
            0 => visit(key, value),
            _ => Ok(()),
        };
        match found {
            None => Ok(()),
            Some((_, Place::Page(root))) => self.tree(root, &mut only_values),
            Some((_, Place::Inline(page))) => leaf(0, &page, &mut only_values),
        }
    }

    fn places(&self) -> Result<Vec<(Vec<u8>, Place)>, BoltError> {
        let mut places = Vec::new();
        self.tree(self.meta.root, &mut |flags, key, value| {
            let damaged = || BoltError::Page { page: self.meta.root, reason: "not a bucket" };
            if flags & IS_BUCKET == 0 {
                return Err(damaged());
            }
            let (head, inline) = value.split_at_checked(BUCKET_HEADER_BYTES).ok_or_else(damaged)?;
            let place = match u64::from_le_bytes(head[..8].try_into().expect("eight bytes")) {
                0 => Place::Inline(inline.to_vec()),
                root => Place::Page(root),
            };
            places.push((key.to_vec(), place));
            Ok(())
        })?;
        Ok(places)
    }

    fn tree<E: From<BoltError>>(
        &self,
        root: u64,
        visit: &mut dyn FnMut(u32, &[u8], &[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        // A damaged tree may lead to the same pages again and again.
        let mut left = self.meta.pages;
        self.walk(root, MAX_DEPTH, &mut left, visit)
    }

    fn walk<E: From<BoltError>>(
        &self,
        id: u64,
        depth: usize,
        left: &mut u64,
        visit: &mut dyn FnMut(u32, &[u8], &[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        let damaged = |reason| E::from(BoltError::Page { page: id, reason });
        if depth == 0 || *left == 0 {
            return Err(damaged("the page tree is too deep or has a cycle"));
        }
        *left -= 1;
        let page = self.page(id)?;
        match u16_at(&page, 8) {
            LEAF => leaf(id, &page, visit),
            BRANCH => {
                for index in 0..usize::from(u16_at(&page, 10)) {
                    let at = PAGE_HEADER_BYTES + index * ELEMENT_BYTES;
                    let element = page.get(at..at + ELEMENT_BYTES);
                    let element = element.ok_or_else(|| damaged("an element is beyond its end"))?;
                    let child = u64::from_le_bytes(element[8..].try_into().expect("eight bytes"));
                    self.walk(child, depth - 1, left, visit)?;
                }
                Ok(())
            }
            _ => Err(damaged("neither a leaf nor a branch")),
        }
    }

    /// A page and those that it runs over into.
    fn page(&self, id: u64) -> Result<Vec<u8>, BoltError> {
        let damaged = |reason| BoltError::Page { page: id, reason };
        let unit = self.meta.page_bytes as usize;
        let read = |bytes: &mut [u8], id: u64| {
            let offset = id * unit as u64;
            self.file
                .read_exact_at(bytes, offset)
                .map_err(|source| BoltError::Read { page: id, source })
        };
        if id < 2 || id >= self.meta.pages {
            return Err(damaged("not a page of the file"));
        }
        let mut page = vec![0; unit];
        read(&mut page, id)?;
        if page[..8] != id.to_le_bytes() {
            return Err(damaged("its page ID does not match"));
        }
        let overflow = u64::from(u32::from_le_bytes(page[12..16].try_into().expect("four bytes")));
        if overflow >= self.meta.pages - id {
            return Err(damaged("it runs over the end of the file"));
        }
        if overflow > 0 {
            page.resize(unit * (overflow as usize + 1), 0);
            read(&mut page[unit..], id + 1)?;
        }
        Ok(page)
    }
}

fn u16_at(page: &[u8], at: usize) -> u16 {
    page.get(at..at + 2).map_or(0, |bytes| u16::from_le_bytes([bytes[0], bytes[1]]))
}

fn leaf<E: From<BoltError>>(
    id: u64,
    page: &[u8],
    visit: &mut dyn FnMut(u32, &[u8], &[u8]) -> Result<(), E>,
) -> Result<(), E> {
    let damaged = || E::from(BoltError::Page { page: id, reason: "an element is beyond its end" });
    for index in 0..usize::from(u16_at(page, 10)) {
        let at = PAGE_HEADER_BYTES + index * ELEMENT_BYTES;
        let element = page.get(at..at + ELEMENT_BYTES).ok_or_else(damaged)?;
        let field = |index: usize| {
            u32::from_le_bytes(element[index * 4..index * 4 + 4].try_into().expect("four bytes"))
        };
        let [position, key, value] = [1, 2, 3].map(|index| field(index) as usize);
        let start = at + position;
        let bytes = page.get(start..start + key + value).ok_or_else(damaged)?;
        let (key, value) = bytes.split_at(key);
        visit(field(0), key, value)?;
    }
    Ok(())
}
