//! The output of `wg show DEVICE dump`: any text is read or refused.
#![no_main]

libfuzzer_sys::fuzz_target!(|text: &str| {
    let _ = isopod_kube_overlay::wireguard::parse_dump(text);
});
