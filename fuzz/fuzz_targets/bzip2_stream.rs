//! The decoder of bzip2 takes any bytes.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| isobox_archives::fuzzing::bzip2(bytes));
