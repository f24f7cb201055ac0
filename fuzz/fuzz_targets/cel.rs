//! CEL: any text is compiled or rejected, and its evaluation ends within the cost limit.
#![no_main]

use isopod_kube_cel::{Evaluator, Program, Value};
use serde_json::{Value::Null, json};

libfuzzer_sys::fuzz_target!(|text: &str| {
    let object = json!({"a": text, "b": [1, 2.5, "1Gi"], "c": {"d": true}});
    if let Ok(program) = Program::compile(text, &[("self", &Null)]) {
        let mut evaluator = Evaluator::new();
        evaluator.bind("self", Value::from_json(&object, &Null));
        drop(evaluator.test(&program));
    }
});
