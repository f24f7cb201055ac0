//! The routes of `metrics.k8s.io/v1beta1`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use http::request::Parts;
use http::{Method, StatusCode};
use isopod_kube_client::{Client, Error, Key, Object, Query, Resource};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::scrape::Scraper;
use super::usage::{Report, Usage};
use crate::ServerOptions;
use crate::context::Context;
use crate::http::Reply;

pub(super) const GROUP: &str = "metrics.k8s.io";
pub(super) const VERSION: &str = "v1beta1";
const API_VERSION: &str = "metrics.k8s.io/v1beta1";
/// Nodes that are read at the same time.
const PARALLEL_SCRAPES: usize = 32;

pub(super) struct Api {
    context: Arc<Context>,
    client: Client,
    scraper: Scraper,
}

impl Api {
    pub(super) fn new(context: Arc<Context>, server: &ServerOptions) -> Self {
        Self {
            context,
            client: server.client.clone(),
            scraper: Scraper::new(server.kubeconfig.clone()),
        }
    }

    pub(super) async fn respond(self: Arc<Self>, request: Parts) -> Reply {
        let parameters: BTreeMap<_, _> =
            url::form_urlencoded::parse(request.uri.query().unwrap_or_default().as_bytes())
                .collect();
        let parameter =
            |name: &str| parameters.get(name).map(|value| value.to_string()).unwrap_or_default();
        if request.method != Method::GET || ["true", "1"].contains(&&*parameter("watch")) {
            return failure(StatusCode::METHOD_NOT_ALLOWED, "only get and list are supported");
        }
        let segments: Vec<_> =
            request.uri.path().split('/').filter(|part| !part.is_empty()).collect();
        let (resource, namespace, name) = match segments[..] {
            ["apis", GROUP, VERSION] => return (StatusCode::OK, discovery()),
            ["apis", GROUP, VERSION, "nodes", ref name @ ..] if name.len() < 2 => {
                (Resource::NODES, "", name.first())
            }
            ["apis", GROUP, VERSION, "pods"] => (Resource::PODS, "", None),
            ["apis", GROUP, VERSION, "namespaces", namespace, "pods", ref name @ ..]
                if name.len() < 2 =>
            {
                (Resource::PODS, namespace, name.first())
            }
            _ => {
                return failure(
                    StatusCode::NOT_FOUND,
                    "the server could not find the requested resource",
                );
            }
        };
        let query = match name {
            Some(name) => Query::named(&Key::new(namespace, name)),
            None => Query {
                namespace: namespace.into(),
                labels: parameter("labelSelector"),
                fields: parameter("fieldSelector"),
            },
        };
        let mut items = match self.list(&resource, &query).await {
            Ok(items) => items,
            Err(Error::Status(status)) if status["code"] == 400 => {
                return (StatusCode::BAD_REQUEST, status);
            }
            Err(error) => return failure(StatusCode::SERVICE_UNAVAILABLE, &error.to_string()),
        };
        let kind = format!("{}Metrics", resource.kind);
        let accept = request.headers.get("accept").and_then(|accept| accept.to_str().ok());
        match name {
            Some(name) if items.is_empty() => {
                let key = Key::new(namespace, name);
                failure(
                    StatusCode::NOT_FOUND,
                    &format!("{}.{GROUP} \"{key}\" not found", kind.to_lowercase()),
                )
            }
            _ if accept.is_some_and(|accept| accept.contains("as=Table")) => {
                (StatusCode::OK, table(&items))
            }
            Some(_) => (StatusCode::OK, items.swap_remove(0)),
            None => (
                StatusCode::OK,
                json!({"apiVersion": API_VERSION, "kind": format!("{kind}List"), "metadata": {}, "items": items}),
            ),
        }
    }

    /// Returns the metrics of the pods or nodes that match a query and have any.
    async fn list(
        self: &Arc<Self>,
        resource: &Resource,
        query: &Query,
    ) -> Result<Vec<Value>, Error> {
        let objects = self.client.list(resource, query).await?;
        let is_node = !resource.namespaced;
        let node_of = |object: &Value| {
            if is_node { object.name() } else { object["spec"]["nodeName"].text() }.to_owned()
        };
        let reports = self.reports(objects.iter().map(node_of).collect()).await;
        let metrics = objects.iter().filter_map(|object| {
            let report = reports.get(&node_of(object))?;
            if is_node {
                let usage = report.node.as_ref()?;
                return Some(item(object, usage, "usage", usage.resources()));
            }
            let containers = report.pods.get(&object.key())?;
            let list = containers
                .iter()
                .map(|(name, usage)| json!({"name": name, "usage": usage.resources()}));
            Some(item(object, &containers.first()?.1, "containers", list.collect()))
        });
        Ok(metrics.collect())
    }

    async fn reports(self: &Arc<Self>, names: BTreeSet<String>) -> BTreeMap<String, Arc<Report>> {
        let nodes = self.context.informers.get(&Resource::NODES);
        nodes.synced().await;
        let find = |name: &str| nodes.get(&Key::new("", name));
        self.scraper.retain(|name| find(name).is_some());
        let mut pending = Vec::from_iter(names.iter().filter_map(|name| find(name)));
        let (mut reports, mut scrapes) = (BTreeMap::new(), JoinSet::new());
        loop {
            while scrapes.len() < PARALLEL_SCRAPES
                && let Some(node) = pending.pop()
            {
                let api = Arc::clone(self);
                scrapes.spawn(
                    async move { (api.scraper.report(&node).await, node.name().to_owned()) },
                );
            }
            match scrapes.join_next().await {
                Some(Ok((Ok(report), name))) => drop(reports.insert(name, report)),
                Some(Ok((Err(error), node))) => {
                    let error = isopod_base::chain(&*error);
                    tracing::warn!(node, "cannot read the kubelet's metrics: {error}");
                }
                Some(Err(_)) => {}
                None => return reports,
            }
        }
    }
}

fn item(object: &Value, usage: &Usage, field: &str, content: Value) -> Value {
    let mut metadata =
        json!({"name": object.name(), "creationTimestamp": isopod_kube_client::now()});
    for name in ["namespace", "labels"] {
        if let Some(value) = object["metadata"].get(name) {
            metadata[name] = value.clone();
        }
    }
    json!({"apiVersion": API_VERSION, "kind": format!("{}Metrics", object["kind"].text()), "metadata": metadata,
        "timestamp": usage.time, "window": usage.window(), field: content})
}

fn table(items: &[Value]) -> Value {
    let columns = ["Name", "cpu", "memory", "Window"].map(|name| {
        json!({"name": name, "type": "string", "format": if name == "Name" { "name" } else { "" }, "description": "", "priority": 0})
    });
    let rows = items.iter().map(|item| {
        let total = |name: &str, unit: i128, suffix: &str| {
            let parts = item["containers"].items().iter().chain([item]);
            let amounts = parts.filter_map(|part| part["usage"][name].text().parse::<isopod_kube_schema::Quantity>().ok());
            format!("{}{suffix}", amounts.map(|amount| amount.nanos()).sum::<i128>() / unit)
        };
        json!({"cells": [item.name(), total("cpu", 1, "n"), total("memory", 1_024_000_000_000, "Ki"), item["window"]],
            "object": {"apiVersion": "meta.k8s.io/v1", "kind": "PartialObjectMetadata", "metadata": item["metadata"]}})
    });
    json!({"apiVersion": "meta.k8s.io/v1", "kind": "Table", "metadata": {}, "columnDefinitions": columns, "rows": Vec::from_iter(rows)})
}

fn discovery() -> Value {
    let resources = [("nodes", "NodeMetrics", false), ("pods", "PodMetrics", true)].map(|(name, kind, namespaced)| {
        json!({"name": name, "singularName": "", "kind": kind, "namespaced": namespaced, "verbs": ["get", "list"]})
    });
    json!({"apiVersion": "v1", "kind": "APIResourceList", "groupVersion": API_VERSION, "resources": resources})
}

fn failure(code: StatusCode, message: &str) -> Reply {
    let reason = code.canonical_reason().unwrap_or_default().replace(' ', "");
    (
        code,
        json!({"apiVersion": "v1", "kind": "Status", "metadata": {}, "status": "Failure",
        "message": message, "reason": reason, "code": code.as_u16()}),
    )
}
