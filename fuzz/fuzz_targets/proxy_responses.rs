//! HTTP/1 responses: the proxy's own reading agrees with hyper's. The first byte is the size of a read.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    if let Some((&piece_bytes, bytes)) = input.split_first() {
        isopod_proxy::differential::compare_responses(bytes, piece_bytes.into());
    }
});
