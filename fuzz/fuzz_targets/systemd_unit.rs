//! Any text is translated as a systemd unit, or gets a note.

#![no_main]

use isopod_systemd::{Entry, UnitDirectory, translate};

libfuzzer_sys::fuzz_target!(|text: &str| {
    let mut directory = UnitDirectory { presets: text.into(), ..UnitDirectory::default() };
    for name in ["a.service", "b@.service", "c.mount"] {
        directory.entries.insert(name.into(), Entry::File(text.into()));
    }
    translate(&directory);
});
