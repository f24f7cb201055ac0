//! Paths, queries and bodies of the engine's API: any bytes become a request or are refused.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| isopod_docker_api::fuzzing::request(bytes));
