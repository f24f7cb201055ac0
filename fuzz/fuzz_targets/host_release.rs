//! The readers of releases, keys, boot entries and maintenance windows take any text.

#![no_main]

use isopod_update::{Entry, Release, verify};

libfuzzer_sys::fuzz_target!(|text: &str| {
    let _ = Release::parse(text.as_bytes());
    let _ = text.split_once('\n').map(|(name, text)| Entry::parse(name, text));
    verify(&[text.into()], b"", text);
    let _ = isopod_fleet::Window::try_from(text.to_owned()).map(|window| window.contains(0));
});
