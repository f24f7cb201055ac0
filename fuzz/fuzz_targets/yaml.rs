//! YAML: any text is parsed or rejected, and what is emitted parses to the same value.
#![no_main]

use isopod_yaml::{Node, Options, Style, emit, parse_one, parse_with};

libfuzzer_sys::fuzz_target!(|text: &str| {
    let options = Options { max_alias_bytes: 1 << 20, ..Options::kubernetes() };
    for document in parse_with(text, &options).unwrap_or_default() {
        let Ok(value) = document.to_json() else { continue };
        let emitted = emit(&Node::from(&value), Style::default());
        let again = parse_one(&emitted, &options).and_then(|node| node.to_json());
        assert_eq!(again, Ok(value), "{emitted}");
    }
});
