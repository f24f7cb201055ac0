//! Finds the data that pods have outside any volume, and that ends with them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use anyhow::{Result, bail};
use futures_util::future::join_all;
use isopod_app::{Loss, parent_of};
use isopod_docker_types::{FilesystemChange, change_kind};
use isopod_kube_client::{Client, Object, Query, Resource};
use isopod_kube_workload::WORKLOAD_LABEL;
use isopod_transaction::review;
use serde_json::Value;

use super::{of_services, warn};
use crate::logs::ask_node;

/// Returns the losses of ending the pods that a query selects. A preview has none.
pub(crate) async fn losses(
    client: &Client,
    project: &str,
    query: &Query,
) -> Result<BTreeSet<Loss>> {
    if parent_of(project).is_some() {
        return Ok(BTreeSet::new());
    }
    let running = Query { fields: "status.phase=Running".into(), ..query.clone() };
    let mut pods = client.list(&Resource::PODS, &running).await?;
    pods.retain(|pod| !pod.is_terminating());
    let answers = join_all(pods.iter().map(|pod| data_of(client, pod))).await;

    let mut by_service = BTreeMap::<String, BTreeSet<PathBuf>>::new();
    for (pod, answer) in pods.iter().zip(answers) {
        let service = pod.label(WORKLOAD_LABEL).unwrap_or(pod.name());
        match answer {
            Ok(data) if data.is_empty() => {}
            Ok(data) => by_service.entry(service.to_owned()).or_default().extend(data),
            // The cluster itself replaces the pods of a node that does not answer.
            Err(error) => {
                warn(format!("cannot look for data outside the volumes of {service}: {error:#}"))
            }
        }
    }
    Ok(by_service.iter().map(review::unmounted_data).collect())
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

async fn data_of(client: &Client, pod: &Value) -> Result<BTreeSet<PathBuf>> {
    let route = format!("containerChanges/{}/{}", pod.namespace(), pod.name());
    let answer = ask_node(client, pod["spec"]["nodeName"].text(), &route).await?;
    let changes: Vec<FilesystemChange> = serde_json::from_slice(&answer)?;
    let added = changes.into_iter().filter(|it| it.kind == change_kind::ADDED);
    Ok(review::data_among(&Vec::from_iter(added.map(|it| PathBuf::from(it.path)))))
}
