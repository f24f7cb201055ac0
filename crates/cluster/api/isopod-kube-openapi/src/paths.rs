//! The paths and operations of a resource.

use isopod_kube_schema::Message;
use serde_json::{Map, Value, json};

use crate::definitions::Definitions;
use crate::{Dialect, KIND_EXTENSION, Resource, custom, group_version_kind};

/// The name and type of a query parameter.
type Parameter = (&'static str, &'static str);

const WRITE: &[Parameter] =
    &[("dryRun", "string"), ("fieldManager", "string"), ("fieldValidation", "string")];
const PATCH: &[Parameter] = &[("force", "boolean")];
const DELETE: &[Parameter] =
    &[("dryRun", "string"), ("gracePeriodSeconds", "integer"), ("propagationPolicy", "string")];
const SELECT: &[Parameter] = &[
    ("continue", "string"),
    ("fieldSelector", "string"),
    ("labelSelector", "string"),
    ("limit", "integer"),
    ("resourceVersion", "string"),
    ("resourceVersionMatch", "string"),
];
const WATCH: &[Parameter] = &[
    ("allowWatchBookmarks", "boolean"),
    ("sendInitialEvents", "boolean"),
    ("timeoutSeconds", "integer"),
    ("watch", "boolean"),
];
const MEDIA_TYPES: &[&str] = &["application/json", "application/yaml"];

/// The kind that a path serves, with references to the schemas of its bodies.
struct Endpoint<'a> {
    dialect: Dialect,
    kind: Value,
    patch_types: &'a [&'a str],
    object: Value,
    list: Value,
    status: Value,
}

/// Adds a resource's paths, and the schemas of their bodies.
pub(crate) fn add(
    resource: &Resource<'_>,
    definitions: &mut Definitions,
    paths: &mut Map<String, Value>,
) {
    let Resource { api_version, kind, plural, .. } = *resource;
    let (object, list) = match resource.schema {
        Some(schema) => custom::add(resource, schema, definitions),
        None => (
            builtin(api_version, kind, definitions),
            builtin(api_version, resource.list_kind, definitions),
        ),
    };
    let mut endpoint = Endpoint {
        dialect: definitions.dialect,
        kind: group_version_kind(api_version, kind),
        patch_types: resource.patch_types,
        object: object.clone(),
        list,
        status: definitions.meta("Status"),
    };
    let root = format!("/{}/{api_version}", if api_version.contains('/') { "apis" } else { "api" });
    let scope = if resource.namespaced { "/namespaces/{namespace}" } else { "" };
    let collection = format!("{root}{scope}/{plural}");
    let item = format!("{collection}/{{name}}");
    for verb in resource.verbs {
        let is_collective = matches!(*verb, "create" | "list" | "deletecollection");
        endpoint.add(if is_collective { &collection } else { &item }, verb, paths);
        if *verb == "list" && resource.namespaced {
            endpoint.add(&format!("{root}/{plural}"), verb, paths);
        }
    }
    // The kinds of streams describe query parameters and not bodies.
    for subresource in
        resource.subresources.iter().filter(|s| !s.kind.ends_with("Options") || s.kind == kind)
    {
        endpoint.kind = group_version_kind(subresource.api_version, subresource.kind);
        endpoint.object = match (subresource.api_version, subresource.kind) == (api_version, kind) {
            true => object.clone(),
            false => builtin(subresource.api_version, subresource.kind, definitions),
        };
        for verb in subresource.verbs {
            endpoint.add(&format!("{item}/{}", subresource.name), verb, paths);
        }
    }
}

fn builtin(api_version: &str, kind: &str, definitions: &mut Definitions) -> Value {
    Message::of_kind(api_version, kind).map_or(json!({}), |message| definitions.message(message))
}

impl Endpoint<'_> {
    fn add(&self, path: &str, verb: &str, paths: &mut Map<String, Value>) {
        let (method, action, query, response): (_, _, &[&[Parameter]], _) = match verb {
            "get" => ("get", verb, &[], &self.object),
            "list" => ("get", verb, &[SELECT, WATCH], &self.list),
            "create" => ("post", "post", &[WRITE], &self.object),
            "update" => ("put", "put", &[WRITE], &self.object),
            "patch" => ("patch", verb, &[WRITE, PATCH], &self.object),
            "delete" => ("delete", verb, &[DELETE], &self.status),
            "deletecollection" => ("delete", verb, &[DELETE, SELECT], &self.list),
            _ => return,
        };
        let mut operation = json!({"x-kubernetes-action": action, KIND_EXTENSION: self.kind});
        let mut parameters: Vec<_> =
            query.concat().into_iter().map(|p| self.parameter("query", p)).collect();
        let body = match method {
            "post" | "put" => Some((MEDIA_TYPES, self.object.clone())),
            "patch" => Some((self.patch_types, json!({"type": "object"}))),
            _ => None,
        };
        let (code, reason) = if verb == "create" { ("201", "Created") } else { ("200", "OK") };
        operation["responses"][code]["description"] = reason.into();
        if self.dialect == Dialect::V2 {
            operation["produces"] = MEDIA_TYPES.into();
            operation["responses"][code]["schema"] = response.clone();
            if let Some((media_types, schema)) = body {
                operation["consumes"] = media_types.into();
                parameters.push(
                    json!({"name": "body", "in": "body", "required": true, "schema": schema}),
                );
            }
        } else {
            operation["responses"][code]["content"] = content(MEDIA_TYPES, response);
            if let Some((media_types, schema)) = body {
                operation["requestBody"] =
                    json!({"required": true, "content": content(media_types, &schema)});
            }
        }
        operation["parameters"] = parameters.into();
        let item = paths.entry(path).or_insert_with(|| {
            let names = path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
            json!({"parameters": names.map(|name| self.parameter("path", (name, "string"))).collect::<Value>()})
        });
        item[method] = operation;
    }

    fn parameter(&self, place: &str, (name, type_name): (&str, &str)) -> Value {
        let mut parameter = json!({"name": name, "in": place});
        match self.dialect {
            Dialect::V2 => parameter["type"] = type_name.into(),
            Dialect::V3 => parameter["schema"]["type"] = type_name.into(),
        }
        if place == "path" {
            parameter["required"] = true.into();
        }
        parameter
    }
}

fn content(media_types: &[&str], schema: &Value) -> Value {
    media_types.iter().map(|media_type| (*media_type, json!({"schema": schema}))).collect()
}
