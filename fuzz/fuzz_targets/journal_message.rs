//! Any bytes are read as a message to journald, whose fields lie within them.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let fields = isopod_init_config::journal::fields(bytes);
    assert!(fields.map(|(name, value)| name.len() + value.len() + 2).sum::<usize>() <= bytes.len());
});
