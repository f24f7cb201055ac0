//! The documents that the metrics API serves.

use http::StatusCode;
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Json, PartialObject, Quantity};
use serde::{Serialize, Serializer};
use serde_json::Value;

use super::usage::Usage;
use crate::http::{Reply, reply};

pub(super) const GROUP: &str = "metrics.k8s.io";
pub(super) const VERSION: &str = "v1beta1";
const API_VERSION: &str = "metrics.k8s.io/v1beta1";
const META_API_VERSION: &str = "meta.k8s.io/v1";

/// A document with its type.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Document<T> {
    api_version: &'static str,
    kind: String,
    #[serde(flatten)]
    body: T,
}

/// The body of a NodeMetrics or a PodMetrics.
#[derive(Serialize)]
pub(super) struct Metrics {
    metadata: ObjectMeta,
    timestamp: String,
    window: String,
    #[serde(flatten)]
    content: Content,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Content {
    Usage(Resources),
    Containers(Vec<ContainerMetrics>),
}

#[derive(Serialize)]
pub(super) struct ContainerMetrics {
    pub(super) name: String,
    pub(super) usage: Resources,
}

#[derive(Clone, Copy, Serialize)]
pub(super) struct Resources {
    #[serde(rename = "cpu", serialize_with = "nanocores")]
    pub(super) nanocores: u64,
    #[serde(rename = "memory", serialize_with = "kibibytes")]
    pub(super) kibibytes: u64,
}

#[derive(Serialize)]
struct ListMeta {}

#[derive(Serialize)]
struct List {
    metadata: ListMeta,
    items: Vec<Document<Metrics>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Table {
    metadata: ListMeta,
    column_definitions: [Column; 4],
    rows: Vec<Row>,
}

#[derive(Serialize)]
struct Column {
    name: &'static str,
    r#type: &'static str,
    format: &'static str,
    description: &'static str,
    priority: u8,
}

#[derive(Serialize)]
struct Row {
    cells: [String; 4],
    object: Value,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ResourceList {
    group_version: &'static str,
    resources: [ApiResource; 2],
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ApiResource {
    name: &'static str,
    singular_name: &'static str,
    kind: &'static str,
    namespaced: bool,
    verbs: [&'static str; 2],
}

#[derive(Serialize)]
struct Status<'a> {
    metadata: ListMeta,
    status: &'static str,
    message: &'a str,
    reason: String,
    code: u16,
}

/// Returns the metrics of an object, at the time of `usage`.
pub(super) fn item(metadata: ObjectMeta, usage: &Usage, content: Content) -> Document<Metrics> {
    let kind = match content {
        Content::Usage(_) => "NodeMetrics",
        Content::Containers(_) => "PodMetrics",
    };
    let body = Metrics { metadata, timestamp: usage.time.clone(), window: usage.window(), content };
    Document { api_version: API_VERSION, kind: kind.into(), body }
}

pub(super) fn list(kind: &str, items: Vec<Document<Metrics>>) -> Reply {
    let body = List { metadata: ListMeta {}, items };
    reply(StatusCode::OK, &Document { api_version: API_VERSION, kind: format!("{kind}List"), body })
}

pub(super) fn table(items: Vec<Document<Metrics>>) -> Reply {
    let column_definitions = ["Name", "cpu", "memory", "Window"].map(|name| {
        let format = if name == "Name" { "name" } else { "" };
        Column { name, r#type: "string", format, description: "", priority: 0 }
    });
    let rows = items.into_iter().map(|item| row(item.body)).collect();
    let body = Table { metadata: ListMeta {}, column_definitions, rows };
    reply(StatusCode::OK, &Document { api_version: META_API_VERSION, kind: "Table".into(), body })
}

pub(super) fn discovery() -> Reply {
    let resources = [("nodes", "NodeMetrics", false), ("pods", "PodMetrics", true)];
    let resources = resources.map(|(name, kind, namespaced)| ApiResource {
        name,
        singular_name: "",
        kind,
        namespaced,
        verbs: ["get", "list"],
    });
    let body = ResourceList { group_version: API_VERSION, resources };
    reply(StatusCode::OK, &Document { api_version: "v1", kind: "APIResourceList".into(), body })
}

pub(super) fn failure(code: StatusCode, message: &str) -> Reply {
    let reason = code.canonical_reason().unwrap_or_default().replace(' ', "");
    let body =
        Status { metadata: ListMeta {}, status: "Failure", message, reason, code: code.as_u16() };
    reply(code, &Document { api_version: "v1", kind: "Status".into(), body })
}

fn row(Metrics { metadata, timestamp: _, window, content }: Metrics) -> Row {
    let parts = match content {
        Content::Usage(usage) => vec![usage],
        Content::Containers(containers) => containers.iter().map(|it| it.usage).collect(),
    };
    let cpu: u128 = parts.iter().map(|part| u128::from(part.nanocores)).sum();
    let memory: u128 = parts.iter().map(|part| u128::from(part.kibibytes)).sum();

    let cells = [metadata.name.clone(), format!("{cpu}n"), format!("{memory}Ki"), window];
    let api_version = META_API_VERSION.into();
    let object = PartialObject { api_version, kind: "PartialObjectMetadata".into(), metadata };
    Row { cells, object: object.to_json() }
}

fn nanocores<S: Serializer>(amount: &u64, target: S) -> Result<S::Ok, S::Error> {
    canonical(format!("{amount}n")).serialize(target)
}

fn kibibytes<S: Serializer>(amount: &u64, target: S) -> Result<S::Ok, S::Error> {
    canonical(format!("{amount}Ki")).serialize(target)
}

fn canonical(quantity: String) -> String {
    Quantity::normalize(&quantity).unwrap_or(quantity)
}
