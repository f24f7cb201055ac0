//! PostgreSQL connection strings: any text is parsed or rejected.
#![no_main]

libfuzzer_sys::fuzz_target!(|text: &str| drop(isopod_infra_backend::parse_connection_string(text)));
