//! Entry point for fuzzers: whatever a disk holds, nobody may panic or hang for it.

use std::fs::File;

use rustix::fs::{MemfdFlags, memfd_create};

use crate::partitions::Table;
use crate::probe;

/// Looks for a partition table and a file system in `bytes`, and writes the table back.
///
/// # Panics
/// Without a file in memory to keep them in.
pub fn disk(bytes: &[u8]) {
    let memory = memfd_create("disk", MemfdFlags::CLOEXEC).expect("a file in memory");
    let mut file = File::from(memory);
    std::io::Write::write_all(&mut file, bytes).expect("room for the disk");
    if let Ok(Some(mut table)) = Table::read(&file) {
        for number in 0..table.parts.len() + 2 {
            // The fuzzer looks only for panics, so results are dropped.
            let _ = table.names(number);
        }
        let _ = table.write(&file);
    }
    probe::bytes(bytes);
}
