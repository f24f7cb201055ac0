//! A cluster's snapshot, its file of keys and its settings for S3: any is read or refused.
#![no_main]

use isopod_kube_operations::rotation::key_file;
use isopod_kube_operations::snapshot::{format, s3};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    drop(format::read(&mut &*bytes, "token"));
    let text = String::from_utf8_lossy(bytes);
    let flags = text.lines().filter_map(|line| line.split_once('='));
    // That flag may name a file.
    let flags = flags.filter(|(name, _)| *name != "endpoint-ca");
    drop(s3::Settings::from_flags(
        flags.map(|(name, value)| (name.into(), value.into())).collect(),
    ));
    if let Ok(keys) = key_file::decode(bytes, "keys".as_ref()) {
        assert!(!keys.is_empty());
    }
});
