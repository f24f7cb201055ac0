//! Expressions against their results.

mod mutation;

use isopod_kube_cel::{Error, Evaluator, Program, Value};
use serde_json::json;

fn run(source: &str) -> Result<bool, Error> {
    let schema = json!({"properties": {"count": {}, "absent": {}, "a-b": {}, "labels": {}, "ratio": {"type": "number"},
        "wait": {"format": "duration"}, "tags": {"x-kubernetes-list-type": "set"}}});
    let object = json!({"count": 3, "a-b": "x", "labels": {"k": "v"}, "ratio": 2, "wait": "1m", "tags": ["a", "b"]});
    let program = Program::compile(source, &[("self", &schema)])?;
    let mut evaluator = Evaluator::new();
    evaluator.bind("self", Value::from_json(&object, &schema));
    evaluator.test(&program)
}

#[test]
fn expressions_give_their_results() {
    for line in include_str!("expressions.txt").lines().skip(1) {
        match line.split_once(" => ") {
            None => assert_eq!(run(line), Ok(true), "{line}"),
            Some((source, error)) => {
                let result = run(source).map_err(|error| error.to_string());
                assert!(
                    result.as_ref().is_err_and(|own| own.contains(error)),
                    "{line}: {result:?}"
                );
            }
        }
    }
}

#[test]
fn deep_expressions_are_refused_on_a_servers_stack() {
    let check = || {
        for (open, close) in [
            ("(", ")"),
            ("[", "]"),
            ("1+", ""),
            ("", ".a"),
            ("", "[0]"),
            ("true?1:", ""),
            ("size(", ")"),
            ("{1:", "}"),
        ] {
            let source = format!("{}self.labels{}", open.repeat(2000), close.repeat(2000));
            assert!(matches!(run(&source), Err(Error::Compile(_))), "{open}{close}");
        }
    };
    std::thread::Builder::new().stack_size(16 << 20).spawn(check).unwrap().join().unwrap();
}

#[test]
fn an_object_without_properties_has_no_fields() {
    let compiles = |source, schema| Program::compile_typed(source, &[("self", &schema)]).is_ok();

    assert!(!compiles("has(self.a)", json!({"type": "object"})));
    assert!(compiles("has(self.metadata)", json!({"type": "object"})));
    assert!(compiles("has(self.a)", json!({"type": "object", "additionalProperties": true})));
}

#[test]
fn operands_of_the_wrong_type_are_refused() {
    let of = |name: &str| json!({"type": name});
    let schema = json!({"type": "object", "properties": {
        "n": of("integer"), "x": of("number"), "s": of("string"), "b": of("boolean"),
        "port": {"x-kubernetes-int-or-string": true}, "wait": {"type": "string", "format": "duration"},
        "list": {"type": "array", "items": {"type": "object", "properties": {"n": of("integer")}}},
        "map": {"type": "object", "additionalProperties": of("string")},
    }});
    let compile = |source| Program::compile_typed(source, &[("self", &schema)]);

    for source in [
        "self.n < self.x && self.port == 1 && self.port == 'a' && dyn(self.n) == 'a'",
        "self.wait > duration('1s') && timestamp(self.s) + self.wait > timestamp(self.s)",
        "self.list.all(e, e.n > 0) && self.list.exists_one(e, has(e.n)) && self.list != []",
        "self.list.map(e, e.n).filter(n, n in [1, 2]).size() == 1",
        "self.map.all(k, self.map[k].startsWith(k)) && 'k' in self.map && self.map == {}",
        "self.list.all(self, self.n == 1) && self.map.all(k, v, k == v)",
        "self.?s.orValue('') == '' && type(self.port) == int && (self.b ? 1 : 2) == 1",
    ] {
        assert!(compile(source).is_ok_and(|program| program.may_return("boolean")), "{source}");
    }
    for (source, overload) in [
        ("self.n != '0'", "'_!=_' applied to '(int, string)'"),
        ("self.x == 1", "'_==_' applied to '(double, int)'"),
        ("'n is ' + self.n == ''", "'_+_' applied to '(string, int)'"),
        ("self.wait > '1s'", "'_>_' applied to '(duration, string)'"),
        ("self.list.all(e, e.n > '1')", "'_>_' applied to '(int, string)'"),
        ("self.n in ['a']", "'@in' applied to '(int, list(string))'"),
        ("self.map['k'] == 1", "'_==_' applied to '(string, int)'"),
        ("self.n.startsWith('1')", "'startsWith' applied to 'int.(string)'"),
        ("size(self.n) > 0", "'size' applied to '(int)'"),
        ("!self.s", "'!_' applied to '(string)'"),
    ] {
        let error = compile(source).expect_err(source).to_string();
        assert!(error.contains(&format!("found no matching overload for {overload}")), "{error}");
    }
    assert!(!compile("self.n + 1").expect("is well typed").may_return("boolean"));
}

#[test]
fn escapes_have_their_meaning_in_go() {
    for (pattern, text, expected) in [
        (r"a\b", "aé", true),
        (r"a\B", "aé", false),
        (r"a\B", "ab", true),
        (r"^[\040-\176]+$", " a~", true),
        (r"^[\040-\176]+$", "\t", false),
        (r"^\0\12\1011$", "\0\nA1", true),
        (r"\056", "a", false),
        (r"^\p{^Greek}\P{^Greek}$", "aλ", true),
        (r"^[\w-.]+$", "a-.", true),
        (r"^\<a\>$", "<a>", true),
    ] {
        let regex = regex::Regex::new(&isopod_kube_cel::translate_pattern(pattern)).unwrap();
        assert_eq!(regex.is_match(text), expected, "{pattern} on {text:?}");
    }
    assert!(regex::Regex::new(&isopod_kube_cel::translate_pattern(r"(a)\1")).is_err());
}
