//! `/etc/subuid`: whatever it holds, a pod never gets the IDs of the node's own users.
#![no_main]

use isopod_kube_pods::{IDS_PER_POD, IdPool};

libfuzzer_sys::fuzz_target!(|text: &str| {
    let first =
        IdPool::parse(text, text).ok().and_then(|pool| pool.first_free(&Default::default()));
    assert!(first.is_none_or(|id| id >= IDS_PER_POD));
});
