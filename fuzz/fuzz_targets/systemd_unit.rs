//! Any text is translated as a systemd unit or a network file, or gets a note. It is also an
//! environment file.

#![no_main]

use isopod_systemd::{Entry, Manager, UnitDirectory, read_network, translate};

libfuzzer_sys::fuzz_target!(|text: &str| {
    let mut directory = UnitDirectory { presets: text.into(), ..UnitDirectory::default() };
    for name in ["a.service", "b@.service", "c.mount", "d.socket"] {
        directory.entries.insert(name.into(), Entry::File(text.into()));
    }
    translate(&directory);
    let _ = read_network(
        &["a.netdev", "b.network", "c.nmconnection"].map(|it| (it.into(), text.into())),
    );
    Manager::default().read(text);
    isopod_environment_file::parse(text.as_bytes()).expect("text is UTF-8");
});
