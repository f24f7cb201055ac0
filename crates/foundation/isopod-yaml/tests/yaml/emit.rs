//! Trees to text.

use isopod_yaml::{Node, Options, Style, emit, parse, parse_one};
use proptest::prelude::*;
use serde_json::Value;

#[test]
fn styles() {
    let node = &parse("a: [{b: 1, c: [[x]]}, {}]\nd: !t {e: \"x\\ny\\n\"}").unwrap()[0];
    let check = |style, expected: &str| assert_eq!(emit(node, style), expected);
    check(Style::default(), "a:\n- b: 1\n  c:\n  - - x\n- {}\nd: !t\n  e: |\n    x\n    y\n");
    check(
        Style { indent_sequences: true, quote_strings: true },
        "\"a\":\n  - \"b\": 1\n    \"c\":\n      - - \"x\"\n  - {}\n\"d\": !t\n  \"e\": |\n    x\n    y\n",
    );
}

#[test]
fn strings_are_quoted_only_when_needed() {
    for (text, expected) in [
        ("--flag=a:b", "--flag=a:b"),
        ("80:80", "80:80"),
        ("22:22", "\"22:22\""),
        ("no", "\"no\""),
        ("", "\"\""),
        ("1e3", "\"1e3\""),
        ("2024-01-01T00:00:00Z", "\"2024-01-01T00:00:00Z\""),
        ("*.it's", "'*.it''s'"),
        ("a\u{85}\t", "\"a\\u0085\\t\""),
    ] {
        assert_eq!(emit(&text.into(), Style::default()).trim_end(), expected);
    }
}

fn any_json() -> impl Strategy<Value = Value> {
    let text = r#"([-?:,\[{#&*!|>'"%\\.<~ay01é \t\n\r\x00\u{2028}]|---){0,6}|k{1020,1030}"#;
    let leaf = prop_oneof![
        6 => text.prop_map(Value::from),
        1 => any::<Option<i64>>().prop_map(Value::from),
        1 => any::<f64>().prop_filter("fraction", |n| n.fract() != 0.0).prop_map(Value::from),
    ];
    leaf.prop_recursive(4, 24, 4, move |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..4).prop_map(Value::from),
            prop::collection::vec((text, inner), 0..4).prop_map(Value::from_iter),
        ]
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 500, rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn output_parses_to_the_same_value(value in any_json(), indent_sequences: bool, quote_strings: bool) {
        let text = emit(&Node::from(&value), Style { indent_sequences, quote_strings });
        let parsed = parse_one(&text, &Options::kubernetes()).and_then(|node| node.to_json());
        prop_assert_eq!(parsed, Ok(value), "{}", text);
    }
}
