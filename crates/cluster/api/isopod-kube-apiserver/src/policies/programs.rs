//! The compiled expressions of admission policies and of webhooks' match conditions.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use isopod_base::lock;
use isopod_kube_cel::{Error, Program};
use isopod_kube_schema::{FieldError, FieldPath};
use isopod_yaml::lenient::items;
use serde_json::{Map, Value, json};

use super::patch::Mutation;

const CACHED_MAX: usize = 4096;
const VARIABLES: [&str; 7] =
    ["object", "oldObject", "request", "authorizer", "params", "namespaceObject", "variables"];
/// The lists with expressions, the field that holds one, and its type if that is fixed.
const PLACES: [(&str, &str, Option<&str>); 5] = [
    ("matchConditions", "expression", Some("bool")),
    ("variables", "expression", None),
    ("validations", "expression", Some("bool")),
    ("validations", "messageExpression", Some("string")),
    ("auditAnnotations", "valueExpression", Some("string")),
];

type Compiled = Result<Arc<Program>, Error>;
type Cache = Mutex<HashMap<String, Compiled>>;
type Compiler = fn(&str, &[(&str, &Value)]) -> Result<Program, Error>;

/// A cache of expressions by their text.
#[derive(Default)]
pub(crate) struct Programs {
    plain: Cache,
    /// Mutations have more types, so the same text may compile only here.
    mutations: Cache,
}

/// The expressions of one policy or webhook.
pub(super) struct Expressions<'a> {
    plain: HashMap<&'a str, Compiled>,
    mutations: HashMap<&'a str, Compiled>,
}

impl Expressions<'_> {
    pub(super) fn get(&self, source: &Value) -> Result<&Program, Error> {
        program(source.as_str().and_then(|source| self.plain.get(source)))
    }

    pub(super) fn of_mutation(&self, mutation: &Mutation<'_>) -> Result<&Program, Error> {
        program(self.mutations.get(mutation.expression))
    }
}

impl Programs {
    /// Compiles the expressions of a policy's spec or of a webhook.
    pub(super) fn of<'a>(&self, parent: &'a Value) -> Expressions<'a> {
        let mut plain = HashMap::new();
        for (list, field, _) in PLACES {
            for source in items(&parent[list]).iter().filter_map(|item| item[field].as_str()) {
                plain.insert(source, cached(&self.plain, Program::compile, source));
            }
        }

        let mut mutations = HashMap::new();
        for mutation in items(&parent["mutations"]).iter().filter_map(Mutation::read) {
            let source = mutation.expression;
            mutations.insert(source, cached(&self.mutations, Program::compile_mutation, source));
        }
        Expressions { plain, mutations }
    }

    /// Reports the expressions of a policy or a webhook configuration that do not compile.
    pub(crate) fn check(&self, object: &Value) -> Vec<FieldError> {
        let mut errors = check_parent(&object["spec"], &FieldPath::new("spec"));
        for (index, hook) in items(&object["webhooks"]).iter().enumerate() {
            errors.extend(check_parent(hook, &FieldPath::new("webhooks").at(index)));
        }
        errors
    }
}

/// The variables that only some expressions may name.
struct Declarations<'a> {
    has_params: bool,
    /// The members of `variables`, if it exists.
    variables: Option<&'a [Value]>,
}

impl Declarations<'_> {
    /// Returns the reason to refuse an expression.
    fn fault(&self, compile: Compiler, source: &str, expected: Option<&str>) -> Option<String> {
        let defined = self.variables.into_iter().flatten().filter(|own| own["expression"] != "");
        let names = defined.filter_map(|variable| variable["name"].as_str());
        let properties: Map<_, _> = names.map(|name| (name.to_owned(), Value::Null)).collect();
        let schema = json!({"properties": properties});
        let declared = VARIABLES.into_iter().filter_map(|name| match name {
            "params" if !self.has_params => None,
            "variables" => self.variables.map(|_| (name, &schema)),
            _ => Some((name, &Value::Null)),
        });

        let program = match compile(source, &Vec::from_iter(declared)) {
            Ok(program) => program,
            Err(error) => return Some(error.to_string()),
        };
        let expected = expected?;
        let is_list = !program.may_return("boolean") && program.may_return("array");
        let found = match program.literal_type() {
            None if is_list && !expected.starts_with("list") => "list(dyn)".into(),
            known => known?,
        };
        (found != expected).then(|| format!("must evaluate to {expected} but got {found}"))
    }
}

/// Checks the expressions of a policy's spec or of a webhook.
fn check_parent(parent: &Value, path: &FieldPath) -> Vec<FieldError> {
    let has_params = !parent["paramKind"].is_null();
    let all_variables = items(&parent["variables"]);
    let mut errors = Vec::new();

    for (list, field, expected) in PLACES {
        for (index, item) in items(&parent[list]).iter().enumerate() {
            let source = item[field].as_str().unwrap_or_default();
            // An audit annotation that is null is left out.
            if source.trim().is_empty() || (list == "auditAnnotations" && source.trim() == "null") {
                continue;
            }
            let variables = match list {
                "matchConditions" => None,
                "variables" => Some(&all_variables[..index]),
                _ => Some(all_variables),
            };
            let declarations = Declarations { has_params, variables };
            if let Some(detail) = declarations.fault(Program::compile, source, expected) {
                errors.push(path.child(list).at(index).child(field).invalid(source, detail));
            }
        }
    }

    let declarations = Declarations { has_params, variables: Some(all_variables) };
    for (index, mutation) in items(&parent["mutations"]).iter().enumerate() {
        let Some(Mutation { form, field, expression }) = Mutation::read(mutation) else { continue };
        let source = expression.trim();
        let expected = Some(form.result_type());
        if let Some(detail) = declarations.fault(Program::compile_mutation, source, expected) {
            let path = path.child("mutations").at(index).child(field);
            errors.push(path.child("expression").invalid(source, detail));
        }
    }
    errors
}

fn cached(cache: &Cache, compile: Compiler, source: &str) -> Compiled {
    if let Some(known) = lock(cache).get(source) {
        return known.clone();
    }

    let compiled = compile(source, &VARIABLES.map(|name| (name, &Value::Null))).map(Arc::new);
    let mut cache = lock(cache);
    if cache.len() >= CACHED_MAX {
        cache.clear();
    }
    cache.insert(source.to_owned(), compiled.clone());
    compiled
}

fn program(compiled: Option<&Compiled>) -> Result<&Program, Error> {
    let compiled = compiled.ok_or_else(|| Error::Compile("there is no expression".into()))?;
    compiled.as_deref().map_err(Error::clone)
}
