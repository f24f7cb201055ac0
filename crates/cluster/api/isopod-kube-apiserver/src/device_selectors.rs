//! The syntax of the CEL expressions that select devices. Nothing in isopod evaluates them.

use isopod_kube_cel::Program;
use isopod_kube_schema::{FieldError, FieldPath};
use serde_json::Value;

/// Reports the malformed selectors in the `spec` of a class, a claim or a claim's template.
pub(crate) fn check(object: &Value) -> Vec<FieldError> {
    let mut errors = Vec::new();
    visit(&object["spec"], &FieldPath::new("spec"), &mut errors);
    errors
}

fn visit(value: &Value, path: &FieldPath, errors: &mut Vec<FieldError>) {
    if let Some(source) = value["cel"]["expression"].as_str()
        && let Err(error) = Program::check_syntax(source)
    {
        errors.push(path.child("cel.expression").invalid(source, error.to_string()));
    }

    for (index, item) in value.as_array().into_iter().flatten().enumerate() {
        visit(item, &path.at(index), errors);
    }
    // The other fields hold no selectors, and a driver's parameters may hold anything.
    for name in ["spec", "devices", "requests", "exactly", "firstAvailable", "selectors"] {
        if let Some(member) = value.get(name) {
            visit(member, &path.child(name), errors);
        }
    }
}
