//! A cluster's snapshot: any file is read or refused.
#![no_main]

use isopod_kube_operations::snapshot::format;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    drop(format::read(&mut &*bytes, "token"));
});
