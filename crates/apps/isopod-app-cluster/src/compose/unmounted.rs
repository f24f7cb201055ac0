//! Finds the data that pods have outside any volume, and that ends with them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use futures_util::future::join_all;
use isopod_app::{Loss, LossClass, parent_of};
use isopod_kube_client::{Client, Key, Object, Query, Resource};
use isopod_kube_compose::PROJECT_LABEL;
use isopod_kube_types::core::Node;
use isopod_kube_workload::WORKLOAD_LABEL;
use isopod_transaction::review;
use serde_json::Value;

use super::{of_services, warn};
use crate::logs::ask_node;

/// The time in which a node answers again, or the cluster finds it lost.
const NODE_PATIENCE: Duration = Duration::from_secs(60);
const PARALLEL_PODS: usize = 8;
const RUNNING: &str = "status.phase=Running";

/// Returns the losses of ending the pods that a query selects. A preview has none.
pub(crate) async fn losses(
    client: &Client,
    project: &str,
    query: &Query,
) -> Result<BTreeSet<Loss>> {
    if parent_of(project).is_some() {
        return Ok(BTreeSet::new());
    }
    losses_among(client, client.list(&Resource::PODS, query).await?).await
}

/// Returns the losses of the pods on a node that `counts`, each with its project.
pub(crate) async fn on_node(
    client: &Client,
    node: &str,
    counts: impl Fn(&Value) -> bool,
) -> Result<Vec<(String, Loss)>> {
    let query = Query {
        labels: PROJECT_LABEL.into(),
        ..Query::with_fields(format!("spec.nodeName={node}"))
    };
    let mut by_project = BTreeMap::<String, Vec<Value>>::new();
    for pod in client.list(&Resource::PODS, &query).await?.into_iter().filter(counts) {
        let project = pod.label(PROJECT_LABEL).unwrap_or_default().to_owned();
        by_project.entry(project).or_default().push(pod);
    }

    let mut all = Vec::new();
    for (project, pods) in by_project.into_iter().filter(|(name, _)| parent_of(name).is_none()) {
        all.extend(losses_among(client, pods).await?.into_iter().map(|it| (project.clone(), it)));
    }
    Ok(all)
}

/// Returns the data of each running pod that `counts`, with its project and its service. A preview has
/// none, and a pod whose node does not say is a warning.
///
/// # Errors
/// The pods cannot be listed.
pub async fn in_cluster(
    client: &Client,
    counts: impl Fn(&Value) -> bool,
) -> Result<Vec<(String, String, BTreeSet<PathBuf>)>> {
    let query = Query { labels: PROJECT_LABEL.into(), ..Query::with_fields(RUNNING.to_owned()) };
    let label = |pod: &Value, key| pod.label(key).unwrap_or_default().to_owned();
    let mut pods = client.list(&Resource::PODS, &query).await?;
    pods.retain(|pod| counts(pod) && parent_of(&label(pod, PROJECT_LABEL)).is_none());

    let mut found = Vec::new();
    for some in pods.chunks(PARALLEL_PODS) {
        let answers = join_all(some.iter().map(|pod| data_of(client, pod))).await;
        for (pod, answer) in some.iter().zip(answers) {
            match answer {
                Ok(data) => {
                    found.push((label(pod, PROJECT_LABEL), label(pod, WORKLOAD_LABEL), data))
                }
                Err(error) => warn_of_unknown(pod, &error),
            }
        }
    }
    Ok(found)
}

fn warn_of_unknown(pod: &Value, error: &anyhow::Error) {
    warn(format!("cannot look for data outside the volumes of {}: {error:#}", pod.name()));
}

async fn losses_among(client: &Client, mut pods: Vec<Value>) -> Result<BTreeSet<Loss>> {
    pods.retain(|pod| pod["status"]["phase"] == "Running" && !pod.is_terminating());
    let answers = join_all(pods.iter().map(|pod| examine(client, pod))).await;

    let mut by_service = BTreeMap::<String, BTreeSet<PathBuf>>::new();
    let mut losses = BTreeSet::new();
    for (pod, answer) in pods.iter().zip(answers) {
        let service = pod.label(WORKLOAD_LABEL).unwrap_or(pod.name());
        match answer {
            Ok(data) if data.is_empty() => {}
            Ok(data) => by_service.entry(service.to_owned()).or_default().extend(data),
            Err(error) => {
                let text = format!(
                    "{service} may have data in no volume, and its node does not say: {error:#}"
                );
                losses.insert(Loss::new(LossClass::Abandon, service, text));
            }
        }
    }
    losses.extend(by_service.iter().map(review::unmounted_data));
    Ok(losses)
}

/// Returns the losses of ending the pods of some services, by the names of their objects.
pub(crate) async fn losses_of(
    client: &Client,
    project: &str,
    query: &Query,
    services: &BTreeSet<String>,
) -> Result<BTreeSet<Loss>> {
    if services.is_empty() {
        return Ok(BTreeSet::new());
    }
    losses(client, project, &of_services(query, services)).await
}

/// Fails if a command that takes no consent has a loss. `alternative` takes one.
pub(crate) fn refuse(losses: &BTreeSet<Loss>, alternative: &str) -> Result<()> {
    match losses.first() {
        Some(loss) => bail!(review::refusal(loss, alternative)),
        None => Ok(()),
    }
}

/// Returns a pod's data, or with a warning none if that cannot be known: the user may not ask nodes, the
/// node is not isopod's, or it is lost, so that the cluster itself replaces the pod.
async fn examine(client: &Client, pod: &Value) -> Result<BTreeSet<PathBuf>> {
    let began = Instant::now();
    loop {
        let error = match data_of(client, pod).await {
            Ok(data) => return Ok(data),
            Err(error) => error,
        };
        let code = error.downcast_ref::<isopod_kube_client::Error>().map(|it| it.code());
        if matches!(code, Some(403 | 404))
            || is_lost(client, pod["spec"]["nodeName"].text()).await?
        {
            warn_of_unknown(pod, &error);
            return Ok(BTreeSet::new());
        }
        if began.elapsed() > NODE_PATIENCE {
            return Err(error);
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

async fn is_lost(client: &Client, name: &str) -> Result<bool> {
    let Some(node) = client.find(&Resource::NODES, &Key::new("", name)).await? else {
        return Ok(true);
    };
    let list =
        |pointer: &str| node.pointer(pointer).and_then(Value::as_array).into_iter().flatten();
    let is_ready =
        list("/status/conditions").any(|it| it["type"] == "Ready" && it["status"] == "True");
    Ok(!is_ready || list("/spec/taints").any(|it| it["key"] == Node::SILENT_TAINT))
}

async fn data_of(client: &Client, pod: &Value) -> Result<BTreeSet<PathBuf>> {
    let route = format!("containerChanges/{}/{}", pod.namespace(), pod.name());
    let answer = ask_node(client, pod["spec"]["nodeName"].text(), &route).await?;
    Ok(isopod_app_service::data_among_changes(serde_json::from_slice(&answer)?))
}
