//! The compiled expressions of admission policies and of webhooks' match conditions.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use isopod_base::lock;
use isopod_kube_cel::{Error, Program};
use isopod_kube_schema::{FieldError, FieldPath};
use isopod_yaml::lenient::items;
use serde_json::{Map, Value, json};

const CACHED_MAX: usize = 4096;
const VARIABLES: [&str; 7] =
    ["object", "oldObject", "request", "authorizer", "params", "namespaceObject", "variables"];
/// The lists with expressions, the field that holds one, and its type if that is fixed.
const PLACES: [(&str, &str, Option<&str>); 5] = [
    ("matchConditions", "expression", Some("boolean")),
    ("variables", "expression", None),
    ("validations", "expression", Some("boolean")),
    ("validations", "messageExpression", Some("string")),
    ("auditAnnotations", "valueExpression", Some("string")),
];

type Compiled = Result<Arc<Program>, Error>;

/// A cache of expressions by their text.
#[derive(Default)]
pub(crate) struct Programs(Mutex<HashMap<String, Compiled>>);

/// The expressions of one policy or webhook.
pub(super) struct Expressions<'a>(HashMap<&'a str, Compiled>);

impl Expressions<'_> {
    pub(super) fn get(&self, source: &Value) -> Result<&Program, Error> {
        let compiled = source.as_str().and_then(|source| self.0.get(source));
        compiled
            .ok_or_else(|| Error::Compile("there is no expression".into()))?
            .as_deref()
            .map_err(Error::clone)
    }
}

impl Programs {
    /// Compiles the expressions of a policy's spec or of a webhook.
    pub(super) fn of<'a>(&self, parent: &'a Value) -> Expressions<'a> {
        let sources = PLACES.iter().flat_map(|(list, field, _)| {
            items(&parent[list]).iter().filter_map(move |item| item[field].as_str())
        });
        Expressions(sources.map(|source| (source, self.compile(source))).collect())
    }

    /// Reports the expressions of a policy or a webhook configuration that do not compile.
    pub(crate) fn check(&self, object: &Value) -> Vec<FieldError> {
        let hooks = items(&object["webhooks"])
            .iter()
            .enumerate()
            .map(|(index, hook)| (hook, FieldPath::new("webhooks").at(index)));
        let mut errors = Vec::new();

        for (parent, path) in hooks.chain([(&object["spec"], FieldPath::new("spec"))]) {
            for (list, field, expected) in PLACES {
                for (index, item) in items(&parent[list]).iter().enumerate() {
                    let Some(source) =
                        item[field].as_str().filter(|source| !source.trim().is_empty())
                    else {
                        continue;
                    };
                    // A variable sees only the earlier ones.
                    let visible = match list {
                        "variables" => &items(&parent["variables"])[..index],
                        _ => items(&parent["variables"]),
                    };
                    let detail = match (self.compile_with(source, visible), expected) {
                        (Err(error), _) => error.to_string(),
                        (Ok(program), Some(expected)) if !program.may_return(expected) => {
                            format!("must evaluate to {}", expected.replace("boolean", "bool"))
                        }
                        _ => continue,
                    };
                    errors.push(path.child(list).at(index).child(field).invalid(source, detail));
                }
            }
        }
        errors
    }

    /// Compiles an expression, and checks that it names only these of a policy's variables.
    fn compile_with(&self, source: &str, variables: &[Value]) -> Compiled {
        let program = self.compile(source)?;
        if !program.uses("variables") {
            return Ok(program);
        }

        let defined = variables.iter().filter(|variable| variable["expression"] != "");
        let names = defined.filter_map(|variable| variable["name"].as_str());
        let properties: Map<_, _> = names.map(|name| (name.to_owned(), Value::Null)).collect();
        let schema = json!({"properties": properties});
        let schema_of = |name| (name, if name == "variables" { &schema } else { &Value::Null });
        Program::compile(source, &VARIABLES.map(schema_of)).map(Arc::new)
    }

    fn compile(&self, source: &str) -> Compiled {
        if let Some(known) = lock(&self.0).get(source) {
            return known.clone();
        }
        let compiled =
            Program::compile(source, &VARIABLES.map(|name| (name, &Value::Null))).map(Arc::new);
        let mut cache = lock(&self.0);
        if cache.len() >= CACHED_MAX {
            cache.clear();
        }
        cache.insert(source.to_owned(), compiled.clone());
        compiled
    }
}
