//! `kubectl explain`: the fields of a kind, from the server's OpenAPI document.

use std::fmt::Write;

use anyhow::{Context, Result};
use http::Method;
use isopod_command::{Operands, boolean, text};
use isopod_kube_client::Object;
use serde_json::Value;

use crate::session::{CONNECTION, Session};
use crate::{Action, say};

pub(crate) static EXPLAIN: Action = Action {
    names: &["explain"],
    usage: "TYPE[.FIELD...]",
    summary: "Describe the fields of a type",
    examples: &[("explain pods.spec.containers", "List the fields of a container")],
    flags: &[
        CONNECTION,
        &[
            text("api-version", ' ', "Group and version of the type, such as apps/v1"),
            boolean("recursive", ' ', "List the fields of fields, without descriptions"),
        ],
    ],
    operands: Operands::Exactly(1),
    run: |(), flags| crate::run(flags, explain),
    ..Action::DEFAULT
};

/// The deepest nesting that is followed, since schemas may contain themselves.
const DEPTH_MAX: usize = 16;

async fn explain(session: Session) -> Result<()> {
    let mut names = session.flags.operands[0].trim_end_matches('.').split('.');
    let mut resource = session.resource(names.next().unwrap_or_default())?;
    if let Some(version) = session.flags.get("api-version") {
        let found = session.discovery.of_kind(version, &resource.kind);
        resource = &found.with_context(|| format!("{version} has no {}", resource.kind))?.resource;
    }
    let group = resource.group();
    let version = resource.api_version.rsplit('/').next().unwrap_or_default();

    let root = if group.is_empty() { "api" } else { "apis" };
    let path = format!("/openapi/v3/{root}/{}", resource.api_version);
    let document = Document(session.client.send(Method::GET, &path, &Value::Null).await?);
    let mut schema = document
        .of_kind(version, group, &resource.kind)
        .with_context(|| format!("the server has no schema for {}", resource.kind))?;

    let mut text = if group.is_empty() { String::new() } else { format!("GROUP:      {group}\n") };
    writeln!(text, "KIND:       {}\nVERSION:    {version}\n", resource.kind)?;
    let mut field = None;
    for name in names {
        let inner = document.element(schema)["properties"].get(name);
        schema = inner.with_context(|| format!("field {name:?} does not exist"))?;
        field = Some(name);
    }
    if let Some(name) = field {
        writeln!(text, "FIELD: {name} <{}>\n", type_name(schema))?;
    }

    writeln!(text, "DESCRIPTION:")?;
    let element = document.element(schema);
    let description = schema["description"].as_str().or(element["description"].as_str());
    indent(&mut text, description.unwrap_or("<empty>"))?;
    if element["properties"].is_object() {
        writeln!(text, "\nFIELDS:")?;
        document.list_fields(&mut text, &mut vec![element], session.flags.on("recursive"))?;
    }
    say(text)
}

fn indent(text: &mut String, paragraph: &str) -> std::fmt::Result {
    paragraph.lines().try_for_each(|line| writeln!(text, "    {line}"))
}

/// Returns the name of the schema that another one refers to.
fn reference(schema: &Value) -> Option<&str> {
    schema["$ref"].as_str().or(schema["allOf"][0]["$ref"].as_str())?.rsplit('/').next()
}

fn type_name(schema: &Value) -> String {
    match (reference(schema), schema["type"].text()) {
        (Some(name), _) => name.rsplit('.').next().unwrap_or(name).to_owned(),
        (_, "array") => format!("[]{}", type_name(&schema["items"])),
        _ if schema["additionalProperties"].is_object() => {
            format!("map[string]{}", type_name(&schema["additionalProperties"]))
        }
        (_, "object" | "") => "Object".to_owned(),
        (_, scalar) => scalar.to_owned(),
    }
}

/// The OpenAPI document of one group's version.
struct Document(Value);

impl Document {
    fn of_kind(&self, version: &str, group: &str, kind: &str) -> Option<&Value> {
        let is_it = |it: &Value| {
            it["group"].text() == group && it["version"] == version && it["kind"] == kind
        };
        let mut schemas = self.0["components"]["schemas"].as_object()?.values();
        schemas.find(|it| it["x-kubernetes-group-version-kind"].items().iter().any(is_it))
    }

    /// Returns the schema behind references, lists and maps.
    fn element<'a>(&'a self, mut schema: &'a Value) -> &'a Value {
        for _ in 0..DEPTH_MAX {
            schema = match reference(schema) {
                Some(name) => &self.0["components"]["schemas"][name],
                None if schema["items"].is_object() => &schema["items"],
                None if schema["additionalProperties"].is_object() => {
                    &schema["additionalProperties"]
                }
                None => break,
            };
        }
        schema
    }

    /// Lists the fields of the last of `parents`.
    fn list_fields<'a>(
        &'a self,
        text: &mut String,
        parents: &mut Vec<&'a Value>,
        is_recursive: bool,
    ) -> std::fmt::Result {
        let Some(&schema) = parents.last() else { return Ok(()) };
        for (name, field) in schema["properties"].as_object().into_iter().flatten() {
            let is_required = schema["required"].items().iter().any(|it| it == name);
            let note = if is_required { " -required-" } else { "" };
            writeln!(text, "{}{name}\t<{}>{note}", "  ".repeat(parents.len()), type_name(field))?;

            let inner = self.element(field);
            if !is_recursive {
                indent(text, field["description"].as_str().unwrap_or("<no description>"))?;
                writeln!(text)?;
            } else if parents.len() < DEPTH_MAX
                && !parents.iter().any(|it| std::ptr::eq(*it, inner))
            {
                parents.push(inner);
                self.list_fields(text, parents, true)?;
                parents.pop();
            }
        }
        Ok(())
    }
}
