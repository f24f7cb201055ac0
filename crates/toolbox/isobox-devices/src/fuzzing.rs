//! Entry points for fuzzers: files of modules, and the rules of `mdev`.

use crate::mdev_rules::{self, Device};

/// Reads `bytes` as a kernel module.
pub fn module(bytes: &[u8]) {
    // The fuzzer looks only for panics, so results are dropped.
    let _ = isopod_kmod::modinfo(bytes);
    let _ = isopod_kmod::symbols(bytes);
}

/// Reads `text` as `/etc/mdev.conf`, and asks its rules about a device.
pub fn mdev_rules(text: &str) {
    let (rules, _) = mdev_rules::parse(text);
    let variable = |name: &str| Some(name.to_owned());
    let device = Device { name: "sda1", numbers: Some((8, 1)), variable: &variable };
    for rule in rules {
        // The fuzzer looks only for panics, so the result is dropped.
        let _ = rule.applies(&device);
    }
}
