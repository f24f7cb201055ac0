//! The routes of `metrics.k8s.io/v1beta1`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use http::request::Parts;
use http::{Method, StatusCode};
use isopod_base::times::Timestamp;
use isopod_kube_client::{Client, Error, Key, Query, Resource};
use isopod_kube_network::decode;
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Meta, Time, message};
use tokio::task::JoinSet;

use super::scrape::Scraper;
use super::usage::Report;
use super::wire::{self, ContainerMetrics, Content, Document, GROUP, Metrics, VERSION, failure};
use crate::ServerOptions;
use crate::context::Context;
use crate::http::{Reply, reply};

/// Nodes that are read at the same time.
const PARALLEL_SCRAPES: usize = 32;

message! {
    /// A pod or a node whose metrics are asked for.
    struct Subject {
        metadata: ObjectMeta = omit_empty("metadata"),
        spec: Placement = omit_empty("spec"),
    }
}

message! {
    struct Placement {
        node_name: String = omit_empty("nodeName"),
    }
}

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
            ["apis", GROUP, VERSION] => return wire::discovery(),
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
        let items = match self.list(&resource, &query).await {
            Ok(items) => items,
            Err(error) => return list_failure(error),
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
            _ if accept.is_some_and(|accept| accept.contains("as=Table")) => wire::table(items),
            Some(_) => reply(StatusCode::OK, &items[0]),
            None => wire::list(&kind, items),
        }
    }

    /// Returns the metrics of the pods or nodes that match a query and have any.
    async fn list(
        self: &Arc<Self>,
        resource: &Resource,
        query: &Query,
    ) -> Result<Vec<Document<Metrics>>, Error> {
        let objects = self.client.list(resource, query).await?;
        let subjects: Vec<Subject> = objects.iter().map(decode).collect();
        let is_node = !resource.namespaced;
        let node_of = |subject: &Subject| {
            if is_node { &subject.metadata.name } else { &subject.spec.node_name }.clone()
        };
        let reports = self.reports(subjects.iter().map(node_of).collect()).await;

        let now = Time::from_seconds(Timestamp::now().seconds());
        let metrics = subjects.iter().filter_map(|subject| {
            let report = reports.get(&node_of(subject))?;
            let own = &subject.metadata;
            let metadata = ObjectMeta {
                labels: own.labels.clone(),
                creation_timestamp: Some(now),
                ..ObjectMeta::named(&own.namespace, &own.name)
            };
            if is_node {
                let usage = report.node.as_ref()?;
                return Some(wire::item(metadata, usage, Content::Usage(usage.resources())));
            }

            let containers = report.pods.get(&own.key())?;
            let list = containers.iter().map(|(name, usage)| ContainerMetrics {
                name: name.clone(),
                usage: usage.resources(),
            });
            Some(wire::item(metadata, &containers.first()?.1, Content::Containers(list.collect())))
        });
        Ok(metrics.collect())
    }

    async fn reports(self: &Arc<Self>, names: BTreeSet<String>) -> BTreeMap<String, Arc<Report>> {
        let nodes = self.context.informers.nodes();
        nodes.synced().await;
        let find = |name: &str| nodes.get(&Key::new("", name));
        self.scraper.retain(|name| find(name).is_some());
        let mut pending = Vec::from_iter(names.iter().filter_map(|name| find(name)));

        let mut reports = BTreeMap::new();
        let mut scrapes = JoinSet::new();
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
                    let error = isopod_base::chain(&error);
                    tracing::warn!(node, "cannot read the kubelet's metrics: {error}");
                }
                Some(Err(_)) => {}
                None => return reports,
            }
        }
    }
}

/// Passes on the API server's verdict on a selector. Any other failure is ours.
fn list_failure(error: Error) -> Reply {
    match (error.code(), error) {
        (400, Error::Status(status)) => reply(StatusCode::BAD_REQUEST, &status),
        (_, error) => failure(StatusCode::SERVICE_UNAVAILABLE, &error.to_string()),
    }
}
