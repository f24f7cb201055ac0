//! Any text is read as an nftables file that may include itself, and expands to a bounded ruleset.

#![no_main]

use isopod_init_config::nftables::Ruleset;

libfuzzer_sys::fuzz_target!(|text: &str| {
    if let Ok(ruleset) = Ruleset::parse("/a", &|_| Ok(text.into())) {
        let chains = ruleset.tables.iter().flat_map(|table| &table.chains);
        assert!(chains.map(|chain| chain.rules.len()).sum::<usize>() <= 10_000);
    }
});
