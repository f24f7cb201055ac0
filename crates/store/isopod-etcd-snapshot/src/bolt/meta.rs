//! The page that says where everything is. There are two; the newer one that is whole counts.

use super::{META, PAGE_BYTES, PAGE_HEADER_BYTES};

const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;
/// Bytes before the checksum.
const SUMMED_BYTES: usize = 56;
const META_BYTES: usize = SUMMED_BYTES + 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Meta {
    pub(crate) page_bytes: u32,
    /// The page of the root bucket.
    pub(crate) root: u64,
    pub(crate) freelist: u64,
    /// The number of pages.
    pub(crate) pages: u64,
    pub(crate) transaction: u64,
}

impl Meta {
    /// The whole page; its number follows from the transaction's.
    pub(crate) fn page(&self) -> Vec<u8> {
        let mut page = Vec::with_capacity(PAGE_BYTES);
        page.extend_from_slice(&(self.transaction % 2).to_le_bytes());
        page.extend_from_slice(&META.to_le_bytes());
        page.resize(PAGE_HEADER_BYTES, 0);
        for number in [MAGIC, VERSION, self.page_bytes, 0] {
            page.extend_from_slice(&number.to_le_bytes());
        }
        for number in [self.root, 0, self.freelist, self.pages, self.transaction] {
            page.extend_from_slice(&number.to_le_bytes());
        }
        let sum = fnv1a(&page[PAGE_HEADER_BYTES..]);
        page.extend_from_slice(&sum.to_le_bytes());
        page.resize(PAGE_BYTES, 0);
        page
    }

    /// Reads what follows the page's header. None if it is not whole.
    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        let bytes = bytes.get(..META_BYTES)?;
        let u32_at =
            |at: usize| u32::from_le_bytes(bytes[at..at + 4].try_into().expect("four bytes"));
        let u64_at =
            |at: usize| u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"));
        let whole = u32_at(0) == MAGIC
            && u32_at(4) == VERSION
            && u64_at(SUMMED_BYTES) == fnv1a(&bytes[..SUMMED_BYTES]);
        whole.then(|| Self {
            page_bytes: u32_at(8),
            root: u64_at(16),
            freelist: u64_at(32),
            pages: u64_at(40),
            transaction: u64_at(48),
        })
    }
}

fn fnv1a(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    })
}
