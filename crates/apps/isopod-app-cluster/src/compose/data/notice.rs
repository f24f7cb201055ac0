//! The ConfigMap that announces, in a project's namespace, that its data is being moved by `move`,
//! `cluster drain` or `cluster replace`.
//!
//! Their records are in `kube-system`, which a user who is confined to a namespace cannot read. Only
//! such users go by the notice. They can edit it, so nothing else depends on its content.

use std::convert::Infallible;
use std::sync::{Arc, Once};

use anyhow::{Context, Result};
use isopod_app_move::mover::RETRY_DELAY;
use isopod_app_move::transfer::Transfer;
use isopod_kube_client::{Client, Informer, Key, Query, Resource, now_micro};
use isopod_kube_operations::objects;
use isopod_kube_types::Meta;
use isopod_kube_types::core::{ConfigMap, Namespace};
use isopod_kube_workload::{label_value, object_name};
use serde_json::json;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::compose::warn;
use crate::moving;

/// The label of every notice. A notice lacks the project's label, or a release would prune it.
const LABEL: &str = "isopod.io/transfer-notice";

/// Announces that a project's data is being moved. The record of that must exist already.
pub(crate) async fn post(client: &Client, project: &str, namespace: &str) -> Result<()> {
    // A namespace that is being deleted takes neither a notice nor a release.
    let found = objects::find::<Namespace>(client, &Key::new("", namespace)).await?;
    if found.is_none_or(|it| it.is_terminating()) {
        return Ok(());
    }

    // The time gives an earlier transfer's notice a new revision, which saves it from `sweep`.
    let name = key(project, namespace).name;
    let notice = json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": name, "namespace": namespace, "labels": {LABEL: "true"}},
        "data": {"posted": now_micro()},
    });
    let applied = client.apply(&Resource::CONFIG_MAPS, &notice, crate::MANAGER).await;
    applied.map(drop).with_context(|| format!("cannot announce the transfer in {namespace}"))
}

/// Reports whether a project has a notice.
pub(crate) async fn is_posted(client: &Client, project: &str, namespace: &str) -> Result<bool> {
    static WARNED: Once = Once::new();

    // This is a list because `down` and the pruning of old releases need that right anyway.
    let query = Query::named(&key(project, namespace));
    let unknown = || format!("cannot tell whether {project} is being moved");
    match client.list(&Resource::CONFIG_MAPS, &query).await {
        // A refusal would keep such a user from ever deploying.
        Err(error) if error.code() == 403 => {
            WARNED.call_once(|| warn(format!("{}: {error}", unknown())));
            Ok(false)
        }
        listed => Ok(!listed.with_context(unknown)?.is_empty()),
    }
}

/// Deletes each notice once its transfer has ended. Every server does so, since the one that has
/// posted it may be lost.
pub(crate) async fn maintain(client: &Client) -> Infallible {
    let notices = Informer::start(client, &Resource::CONFIG_MAPS, all_notices());
    let changed = Arc::new(Notify::new());
    let notifier = Arc::clone(&changed);
    notices.on_change(move |_| notifier.notify_one());

    loop {
        changed.notified().await;
        loop {
            match Box::pin(sweep(client)).await {
                Ok(0) => break,
                Ok(_) => {}
                Err(error) => tracing::warn!("cannot clear the notices of transfers: {error:#}"),
            }
            sleep(RETRY_DELAY).await;
        }
    }
}

/// Deletes the notices that no running transfer or move needs, and returns the number of the others.
async fn sweep(client: &Client) -> Result<usize> {
    // A record is written before its notices, so in this order no new notice looks stale.
    let notices: Vec<ConfigMap> = objects::list(client, &all_notices()).await?;
    let transfer = Transfer::read(client).await?.filter(|it| !it.progress.phase.is_final());
    let paths = transfer.iter().flat_map(|it| &it.paths);
    let mut announced = Vec::from_iter(paths.map(|it| key(&it.project, &it.namespace)));
    for (project, namespace) in moving::projects_under_way(client).await? {
        announced.push(key(&project, &namespace));
    }

    let mut needed = 0;
    for notice in &notices {
        if announced.contains(&notice.key()) {
            needed += 1;
            continue;
        }
        let revision = &notice.metadata.resource_version;
        let unchanged = json!({"preconditions": {"resourceVersion": revision}});
        match client.delete(&Resource::CONFIG_MAPS, &notice.key(), &unchanged).await {
            // Another server has deleted it, or has posted it again.
            Err(error) if error.is_not_found() || error.is_conflict() => {}
            deleted => drop(deleted?),
        }
    }
    Ok(needed)
}

/// `project` is a project's name or its label, which is all that a transfer knows.
fn key(project: &str, namespace: &str) -> Key {
    Key::new(namespace, &format!("{}--transfer", object_name(&label_value(project))))
}

fn all_notices() -> Query {
    Query { labels: LABEL.into(), ..Query::default() }
}
