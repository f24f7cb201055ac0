//! The cluster's `coredns-custom`: any text is read as a Corefile or refused.
#![no_main]

#[path = "../../crates/cluster/network/isopod-kube-addons/src/dns/custom/syntax.rs"]
mod syntax;

libfuzzer_sys::fuzz_target!(|text: &str| {
    drop(syntax::outermost_openings(text));
    for directive in syntax::parse(text).unwrap_or_default() {
        let (_, arguments) = directive.split();
        assert_eq!(arguments.len(), directive.words.len().saturating_sub(1));
    }
});
