//! Text to trees.

use isopod_yaml::{Options, parse, parse_with};
use proptest::prelude::*;

fn json(text: &str, options: &Options) -> String {
    let documents = parse_with(text, options).unwrap_or_else(|error| panic!("{text:?}: {error}"));
    let documents = documents.iter().map(|node| node.to_json().unwrap().to_string());
    documents.collect::<Vec<_>>().join(" ")
}

fn check(cases: &[(&str, &str)]) {
    for (text, expected) in cases {
        assert_eq!(json(text, &Options::default()), *expected, "{text:?}");
    }
}

#[test]
fn collections() {
    check(&[
        ("a:\n- 1\n- - 2\n  - b: 3\n    c:\nd: {}", r#"{"a":[1,[2,{"b":3,"c":null}]],"d":{}}"#),
        ("? a\n: 1\n? b", r#"{"a":1,"b":null}"#),
        ("[a: 1, {b, c: }, x:y, ]", r#"[{"a":1},{"b":null,"c":null},"x:y"]"#),
        (r#"{"a":1,"b":["\ud83d\ude00\/"]}"#, r#"{"a":1,"b":["😀/"]}"#),
        ("\u{feff}a: 1\r\nb:\t2 # c\r\n\t\r\n", r#"{"a":1,"b":2}"#),
        ("", ""),
        ("# nothing\n", ""),
        ("%YAML 1.1\n---\na\n...\n---\n--- b", r#""a" null "b""#),
    ]);
}

#[test]
fn go_ignores_indentation_in_brackets_and_quotes() {
    check(&[
        ("a:\n  b: [\n    1\n  ]\n  c: 2", r#"{"a":{"b":[1],"c":2}}"#),
        ("a:\n  b: [1,\n  2,\n3]", r#"{"a":{"b":[1,2,3]}}"#),
        ("a: {\n\tb: 1\n}", r#"{"a":{"b":1}}"#),
        ("a:\n  b: \"x\ny\"", r#"{"a":{"b":"x y"}}"#),
        ("a: 'x'# c\nb: [1]#c", r#"{"a":"x","b":[1]}"#),
        (r#"a: "it\'s""#, r#"{"a":"it's"}"#),
        ("[-, a:]", r#"["-","a:"]"#),
    ]);
}

#[test]
fn scalars() {
    check(&[
        ("[0644, 0o17, 0x1F, 0b11, 1_000, -0x1, 08, +1]", "[420,15,31,3,1000,-1,8,1]"),
        ("1.08e19", "10800000000000000000"),
        ("[1.0, .5, 1e3, 18446744073709551615]", "[1,0.5,1000,18446744073709551615]"),
        (
            "[22:22, 1.2.3, -inf, 1e999, 2024-01-01]",
            r#"["22:22","1.2.3","-inf","1e999","2024-01-01"]"#,
        ),
        ("[~, Null, TRUE, yes, '1']", r#"[null,null,true,"yes","1"]"#),
        ("[!!str 1, !!int '2', !<tag:yaml.org,2002:str> 3, !x, 4]", r#"["1",2,"3",null,4]"#),
        ("a: one\n  two\n\n  three#x #y", r#"{"a":"one two\nthree#x"}"#),
        ("- 'it''s\n\n  so'\n- \"a\\\n  b\\x41\\t\"", r#"["it's\nso","abA\t"]"#),
        ("a: |\n  x\n   y\n\nb: |+\n  x\n\nc: |-\n  x\n", r#"{"a":"x\n y\n","b":"x\n\n","c":"x"}"#),
        ("a: >\n  x\n  y\n\n  z\n   w\n", r#"{"a":"x y\nz\n w\n"}"#),
        ("a: |1 # c\n  x\nb: |\n  no newline", r#"{"a":" x\n","b":"no newline"}"#),
    ]);
}

#[test]
fn anchors_and_merge_keys() {
    check(&[
        ("[&a.b {x: 1}, *a.b]", r#"[{"x":1},{"x":1}]"#),
        ("{a: 0, <<: [{a: 1, b: 1}, {b: 2, c: 2}]}", r#"{"a":0,"b":1,"c":2}"#),
        ("'<<': 1", r#"{"<<":1}"#),
        ("a: &x\n- 1\nb: *x", r#"{"a":[1],"b":[1]}"#),
    ]);
}

#[test]
fn kubernetes_dialect() {
    let text = "on: [y, No, 'yes']\na: 1\na: 2\n0x10: x";
    assert_eq!(json(text, &Options::kubernetes()), r#"{"16":"x","a":2,"true":[true,false,"yes"]}"#);
}

#[test]
fn nodes_have_positions_tags_and_spellings() {
    let documents = parse("a: &x !reset 1.10\né: [*x]").unwrap();
    let alias = &documents[0].get("é").unwrap().items()[0];
    assert_eq!(alias.position.to_string(), "line 2, column 5");
    assert_eq!(alias.tag.as_deref(), Some("!reset"));
    assert_eq!(alias.text().unwrap(), "1.10");
}

#[test]
fn errors_name_position_and_cause() {
    for (text, expected) in [
        ("a: 1\na: 2", "line 2, column 1: duplicate key \"a\", first defined at line 1"),
        ("a: b: c", "line 1, column 5: a mapping value is not allowed here"),
        ("a:\n\tb: 1", "line 2, column 1: tabs cannot"),
        ("a: 1\n\tb: 1", "line 2, column 2: tabs cannot"),
        ("a: 1\nb\nc: 2", "line 2, column 1: expected \": \""),
        ("a:\n    b: 1\n  c: 2", "line 3, column 3: expected a key"),
        ("a: \"x\\", "line 1, column 4: missing closing quote"),
        ("a: \"\\d\"", "line 1, column 5: unknown escape sequence \\d"),
        ("a: [1\nb: 2", "line 2, column 2: expected \",\" or \"]\""),
        ("[1,,2]", "line 1, column 4: expected a value"),
        ("&a [*a]", "line 1, column 5: the alias *a has no complete anchor"),
        ("a: {{ x }}", "line 1, column 5: a key must be a scalar"),
        ("a: @x", "line 1, column 4: a value that starts with @"),
        ("a: \n b\0", "line 2, column 3: control character U+0000"),
        ("!!int x", "line 1, column 7: \"x\" is not a valid !!int"),
        ("<<: 1", "line 1, column 5: << takes a mapping"),
        ("[1] 2", "line 1, column 5: unexpected content"),
    ] {
        let error = parse(text).unwrap_err().to_string();
        assert!(error.starts_with(expected), "{text:?}: {error}");
    }
}

#[test]
fn an_error_names_an_earlier_no_break_space() {
    for (text, line) in [("name:\u{a0}shop\n\nb: 1", 1), ("a: 1\n\u{a0}b\nc: 2", 2)] {
        let error = parse(text).unwrap_err().to_string();
        assert!(error.contains(&format!("; line {line} has a no-break space")), "{error}");
    }
    let error = parse("a: 10\u{a0}km\nb: c: d").unwrap_err().to_string();
    assert!(!error.contains("no-break"), "{error}");
}

#[test]
fn expansion_and_depth_are_bounded() {
    let chain = |count, value: fn(usize) -> String| {
        (1..count).fold("a0: &a0 x\n".to_owned(), |text, i| {
            format!("{text}a{i}: &a{i} {}\n", value(i - 1))
        })
    };
    let long_string = format!("a: &a {}\nb: [{}]", "x".repeat(1 << 20), "*a,".repeat(100));
    for (text, expected) in [
        (chain(60, |i| format!("[*a{i}, *a{i}]")), "aliases expand"),
        (long_string, "aliases expand"),
        (chain(300, |i| format!("[*a{i}]")), "nesting is deeper"),
        ("[".repeat(100_000), "nesting is deeper"),
        ("- ".repeat(100_000), "nesting is deeper"),
        ("[a: ".repeat(100_000), "nesting is deeper"),
    ] {
        // Compiled by clippy, which turns MIR optimisations off, the deepest nesting that is
        // allowed needs more than a test's 2 MiB. Unbounded recursion overflows this stack too.
        let thread = std::thread::Builder::new().stack_size(8 << 20);
        let error = thread.spawn(move || parse(&text).unwrap_err()).unwrap().join().unwrap();
        assert!(error.message().starts_with(expected), "{error}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 3000, rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn any_input_gives_documents_or_a_position(text in r#"([-?:,\[\]{}#&*!|>'"%\\aé1 \t\n]|: |- |\n |---){0,24}"#) {
        if let Err(error) = parse(&text) {
            prop_assert!(error.position().is_some());
        }
    }
}
