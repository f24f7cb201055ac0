//! A mail server's URL on the first line, and then its replies.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| isopod_site::fuzz_smtp(input));
