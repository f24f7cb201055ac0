//! Any bytes at any LSN are read as PostgreSQL's write-ahead log, whose records lie within them.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let Some((start, log)) = bytes.split_first_chunk() else { return };
    let count = isopod_checkpoint::wal::count_records(u64::from_ne_bytes(*start), log);
    assert!(count * 24 <= log.len());
});
