//! Any text is read as `sshd_config`, which may include itself, and as a line of `authorized_keys`.
#![no_main]

use isopod_sshd::{Config, check_key_options};

libfuzzer_sys::fuzz_target!(|text: &str| {
    drop(check_key_options(text));
    // It would include files of the machine.
    if text.contains("..") {
        return;
    }

    let root = tempfile::tempdir().expect("a temporary directory");
    let directory = root.path().join("etc/ssh");
    std::fs::create_dir_all(&directory).expect("it is writable");
    std::fs::write(directory.join("sshd_config"), text).expect("it is writable");
    if let Ok(config) = Config::load(root.path()) {
        drop(config.listen_addresses());
    }
});
