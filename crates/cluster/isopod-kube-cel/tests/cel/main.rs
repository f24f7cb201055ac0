//! Expressions against their results.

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
