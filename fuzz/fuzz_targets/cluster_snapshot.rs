//! A cluster's snapshot, and its file of keys: any file is read or refused.
#![no_main]

use isopod_kube_operations::rotation::key_file;
use isopod_kube_operations::snapshot::format;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    drop(format::read(&mut &*bytes, "token"));
    if let Ok(keys) = key_file::decode(bytes, "keys".as_ref()) {
        assert!(!keys.is_empty());
    }
});
