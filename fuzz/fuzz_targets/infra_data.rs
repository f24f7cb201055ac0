//! State files, plugin values and OpenPGP signatures: any bytes are decoded or rejected.
#![no_main]

use isopod_infra_model::State;
use isopod_infra_values::{Type, json, msgpack};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    if let Ok(value) = msgpack::decode(bytes, &Type::Dynamic) {
        drop(msgpack::encode(&value, &Type::Dynamic));
    }
    let (signature, keyring) = bytes.split_at(bytes.len() / 2);
    assert!(isopod_infra_install::check_signature(b"sums", signature, keyring).is_err());
    let text = String::from_utf8_lossy(bytes);
    drop(json::decode_untyped(&text));
    drop(State::parse(&text).map(|state| state.to_text()));
});
