//! Any text is read as sudoers, and none grants a command without `NOPASSWD`.

#![no_main]

use isopod_init_config::sudoers::{Identity, Sudoers};

libfuzzer_sys::fuzz_target!(|text: &str| {
    let sudoers = Sudoers::parse(text, &[]);
    let user = Identity { name: "a".into(), groups: vec!["b".into()] };
    let root = Identity { name: "root".into(), groups: Vec::new() };
    let is_allowed = sudoers.decide(&user, &root, "/a", &["b".into()]).is_ok();
    assert!(!is_allowed || (text.contains("NOPASSWD") && sudoers.list(&user).is_ok()));
});
