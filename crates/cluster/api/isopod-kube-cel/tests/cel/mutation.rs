//! Mutations against their patches.

use isopod_kube_cel::{Evaluator, PatchType, Program};

fn patch(form: PatchType, source: &str) -> Result<String, Box<dyn std::error::Error>> {
    let program = Program::compile_mutation(source, &[])?;
    let mut evaluator = Evaluator::new();
    let value = evaluator.run(&program)?;
    Ok(evaluator.patch(&value, form)?.to_string())
}

fn check(form: PatchType, source: &str, expected: &str) {
    let found = patch(form, source).unwrap_or_else(|error| error.to_string());
    assert!(found.contains(expected), "{source}: {found}");
}

#[test]
fn an_object_literal_becomes_a_configuration() {
    let check = |source, expected| check(PatchType::ApplyConfiguration, source, expected);

    check("\n Object{spec: Object.spec{replicas: 1337}}", r#"{"spec":{"replicas":1337}}"#);
    check("Object{a: [Object.a{b: {'k': Object.a.b{}}}],}", r#"{"a":[{"b":{"k":{}}}]}"#);
    check("Object{?a: optional.none(), b: b'hi', c: 2.0}", r#"{"b":"aGk=","c":2}"#);
    check("Object{a: Object.b{}}", r#"unexpected type name "Object.b", expected "Object.a""#);
    check("Object{a: {1: 2}}", "map key is of type int");
    check("{'a': 1}", "unsupported return type");
    check("Objects{}", "undeclared reference to 'Objects'");
    check("Object{a: [lists.range(3000)].map(l, l.map(x, l))}", "cost limit exceeded");
}

#[test]
fn a_list_of_operations_becomes_a_json_patch() {
    let check = |source, expected| check(PatchType::JsonPatch, source, expected);

    check("[JSONPatch{path: jsonpatch.escapeKey('a/~')}]", r#"[{"path":"a~1~0"}]"#);
    check("[JSONPatch{value: Object.spec.a{b: null}}]", r#"[{"value":{"b":null}}]"#);
    check("[JSONPatch{to: ''}]", "undefined field 'to'");
    check("[{'op': 'add'}]", "should evaluate to array of JSONPatch");
}

#[test]
fn other_expressions_have_no_patch_types() {
    assert!(Program::compile("Object{}", &[]).is_err());
    assert!(Program::compile("jsonpatch.escapeKey('a')", &[]).is_err());
}
