//! The readers of v2 and v3 packages and indexes take any bytes.

#![no_main]

use isopod_apk_format::{Discard, Keyring, PublicKey, SigningKey, Trust, read_index, read_package};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let keyring = Keyring::untrusted();
    let _ = read_package(&mut &*bytes, Trust::Keys(&keyring), &mut Discard);
    let _ = read_index(bytes, &keyring);
    let _ = (PublicKey::from_pem(bytes), SigningKey::from_pem("key", bytes));
});
