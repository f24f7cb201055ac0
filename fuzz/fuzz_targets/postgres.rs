//! PostgreSQL connection strings and server messages: any bytes are parsed or rejected.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| isopod_infra_backend::fuzz_postgres(bytes));
