//! Kernel modules: their metadata, depmod's index files, and alias lookup.
//!
//! This crate neither decompresses nor loads modules.
//!
//! ```
//! let index = isopod_kmod::Index { dependencies: "a.ko: b.ko\nb.ko:\n".into(), ..Default::default() };
//! assert_eq!(index.load_order("a"), ["b.ko", "a.ko"]);
//! ```

mod depmod;
mod file;
mod index;

pub use depmod::IndexBuilder;
pub use file::interpreter;
pub use file::{modinfo, name, symbols};
pub use index::{Index, matching_aliases, pattern_matches};
