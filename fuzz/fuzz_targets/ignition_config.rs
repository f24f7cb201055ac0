//! Any bytes are a valid Ignition or Butane configuration, or get a report.

#![no_main]

use isopod_ignition_config::{NoLocalFiles, decode_data_url, parse};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    match parse(bytes, &NoLocalFiles) {
        (Some(document), _) => drop(document.merge(&document).config()),
        (None, report) => assert!(report.has_errors()),
    }
    let _ = decode_data_url(&String::from_utf8_lossy(bytes));
});
