//! The status of a ValidatingAdmissionPolicy: a type check of its expressions against the kinds
//! that it matches. The warnings help its author, and have no effect on admission.

use isopod_kube_cel::{Error, Program};
use isopod_kube_kinds::Resource;
use isopod_kube_schema::{Message, Shape, Type};
use isopod_kube_types::admissionregistration::{ExpressionWarning, TypeChecking};
use isopod_kube_types::lean::{
    CustomResourceDefinition, CustomResourceDefinitionSpec, ValidatingAdmissionPolicy as Policy,
};
use serde_json::{Map, Value, json};

use crate::controller::Controller;
use crate::plan::{Live, Plan};
use crate::{Millis, SECOND};

pub(crate) const POLICY_STATUS: Controller<Policy> =
    Controller::new("validatingadmissionpolicy-status", reconcile)
        .only(|_, policy| policy.status.observed_generation != policy.metadata.generation);

/// The most kinds that a policy is checked against, as upstream.
const KINDS_MAX: usize = 10;
/// The deepest expression that the server admits overflows an ordinary stack in the CEL parser.
const PARSER_STACK_BYTES: usize = 32 << 20;
const RETRY_DELAY: Millis = 60 * SECOND;
const UNTYPED_VARIABLES: [&str; 5] =
    ["request", "authorizer", "params", "namespaceObject", "variables"];

/// A resource that a rule names without a wildcard.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Target<'a> {
    group: &'a str,
    version: &'a str,
    plural: &'a str,
}

/// A kind, and the OpenAPI schema of its objects.
struct Kind {
    /// The name in warnings: `apps/v1, Kind=Deployment`.
    label: String,
    schema: Value,
}

fn reconcile<'a>(plan: &mut Plan<'a>, policy: &'a Policy) {
    let mut kinds = Vec::new();
    for target in targets(policy) {
        let builtin = Resource::find(target.group, target.version, target.plural);
        if let Some(resource) = builtin {
            kinds.push(target.kind(resource.kind, schema_of(resource.message())));
            continue;
        }
        // The cache holds definitions without their schemas.
        let name = format!("{}.{}", target.plural, target.group);
        if plan.cache.has::<CustomResourceDefinition>("", &name) {
            match plan.read::<CustomResourceDefinition>("", &name) {
                Live::Found(definition) => kinds.extend(target.custom_kind(definition.spec)),
                Live::Missing => {}
                Live::Unknown => return,
            }
        }
    }

    let warnings = std::thread::scope(|scope| {
        let checker = std::thread::Builder::new().stack_size(PARSER_STACK_BYTES);
        checker.spawn_scoped(scope, || warnings(policy, &kinds)).ok()?.join().ok()
    });
    let Some(warnings) = warnings else {
        return plan.wake(plan.now + RETRY_DELAY);
    };

    let checking = TypeChecking { expression_warnings: warnings, ..TypeChecking::default() };
    let mut status = policy.status.clone();
    status.observed_generation = policy.metadata.generation;
    status.type_checking = Some(Box::new(checking));
    plan.set_status(policy, &status);
}

fn warnings(policy: &Policy, kinds: &[Kind]) -> Vec<ExpressionWarning> {
    let mut warnings = Vec::new();
    for (index, validation) in policy.spec.validations.iter().enumerate() {
        let sources = [
            ("expression", &validation.expression),
            ("messageExpression", &validation.message_expression),
        ];
        for (field, source) in sources.into_iter().filter(|(_, source)| !source.is_empty()) {
            let warning: String = kinds.iter().filter_map(|kind| kind.check(source)).collect();
            if !warning.is_empty() {
                let field_ref = format!("spec.validations[{index}].{field}");
                warnings.push(ExpressionWarning { field_ref, warning, ..Default::default() });
            }
        }
    }
    warnings
}

fn targets(policy: &Policy) -> Vec<Target<'_>> {
    fn exact(names: &[String]) -> impl Iterator<Item = &str> {
        names.iter().map(String::as_str).filter(|name| !name.contains(['*', '/'])).take(KINDS_MAX)
    }

    let mut targets = Vec::new();
    for rule in policy.spec.match_constraints.iter().flat_map(|own| &own.resource_rules) {
        for group in exact(&rule.api_groups) {
            for version in exact(&rule.api_versions) {
                targets.extend(exact(&rule.resources).map(|plural| Target {
                    group,
                    version,
                    plural,
                }));
            }
        }
    }
    targets.sort();
    targets.dedup();
    targets.truncate(KINDS_MAX);
    targets
}

impl Target<'_> {
    fn kind(&self, name: &str, schema: Value) -> Kind {
        Kind { label: format!("{}/{}, Kind={name}", self.group, self.version), schema }
    }

    fn custom_kind(&self, spec: CustomResourceDefinitionSpec) -> Option<Kind> {
        let version = spec.versions.into_iter().find(|own| own.name == self.version)?;
        let schema = version.schema.and_then(|schema| schema.open_api_v3_schema);
        Some(self.kind(&spec.names.kind, *schema.unwrap_or_default()))
    }
}

impl Kind {
    /// Returns the warning for an expression that does not fit this kind.
    fn check(&self, source: &str) -> Option<String> {
        let mut variables = vec![("object", &self.schema), ("oldObject", &self.schema)];
        variables.extend(UNTYPED_VARIABLES.map(|name| (name, &Value::Null)));
        match Program::compile_typed(source, &variables) {
            Err(Error::Compile(cause)) => Some(format!("{}: {cause}\n", self.label)),
            _ => None,
        }
    }
}

/// Returns the schema of a built-in type, without references.
fn schema_of(message: &Message) -> Value {
    // The one type that contains itself.
    if message.name == "JSONSchemaProps" {
        return Value::Null;
    }
    let mut properties = Map::new();
    for field in &message.fields {
        let element = match field.element {
            Type::Message(id) => schema_of(id.get()),
            Type::String => json!({"type": "string"}),
            Type::Bool => json!({"type": "boolean"}),
            Type::Int32 | Type::Int64 => json!({"type": "integer"}),
            _ => Value::Null,
        };
        let schema = match field.shape {
            Shape::List => json!({"type": "array", "items": element}),
            Shape::Map => json!({"type": "object", "additionalProperties": element}),
            Shape::Plain | Shape::Pointer => element,
        };
        properties.insert(field.name.to_owned(), schema);
    }
    json!({"type": "object", "properties": properties})
}
