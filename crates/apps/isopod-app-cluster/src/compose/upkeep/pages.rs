//! Shows the maintenance page of a service that a drain, replacement or handover keeps down for long.
//!
//! The proxy holds requests for 30 seconds, so a short stop fails none, and gets no page. Every server
//! does this, since the one that has put a page up may be lost.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use isopod_app_move::transfer::Transfer;
use isopod_kube_client::{Client, Informer, Key, Query, Resource};
use isopod_kube_compose::PROJECT_LABEL;
use isopod_kube_operations::objects;
use isopod_kube_replicas::Group;
use isopod_kube_types::Meta;
use isopod_kube_types::lean::Pod;
use isopod_kube_types::networking::Ingress;
use isopod_kube_workload::WORKLOAD_LABEL;
use tokio::sync::Notify;

use super::project_of;
use crate::maintenance::ANNOTATION;

/// The text tells this page from one that a user has put up, which is left alone.
const MESSAGE: &str = "This service is moving to another machine, and will be back shortly.";
const PATIENCE: Duration = Duration::from_secs(20);
const INTERVAL: Duration = Duration::from_secs(1);
/// The time after a handover for which its services may still be starting.
const START_TIME: Duration = Duration::from_secs(600);

/// Follows each transfer and handover until it has ended, and its pages are gone.
pub(super) async fn maintain(client: &Client) -> Infallible {
    let [record, groups] = [Query::named(&Transfer::key()), isopod_kube_replicas::records_query()]
        .map(|query| Informer::start(client, &Resource::SECRETS, query));
    let changed = Arc::new(Notify::new());
    for informer in [&record, &groups] {
        let notifier = Arc::clone(&changed);
        informer.on_change(move |_| notifier.notify_one());
    }

    loop {
        changed.notified().await;
        let mut down_since = BTreeMap::new();
        let mut handed_over_at = BTreeMap::new();
        loop {
            // A handover ends before the pods start, so it counts for as long as they are down.
            handed_over_at.retain(|namespace: &String, at: &mut Instant| {
                let is_down = down_since.keys().any(|key: &Key| key.namespace == *namespace);
                at.elapsed() < if is_down { START_TIME } else { PATIENCE }
            });
            let secrets = groups.list().into_iter().map(Arc::unwrap_or_clone);
            let in_handover = secrets.filter_map(Group::namespace_in_handover);
            handed_over_at.extend(in_handover.map(|namespace| (namespace, Instant::now())));

            let namespaces = handed_over_at.keys().cloned().collect();
            match Box::pin(update(client, namespaces, &mut down_since)).await {
                Ok(false) => break,
                Ok(true) => {}
                Err(error) => tracing::warn!("cannot update the pages of a transfer: {error:#}"),
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }
}

/// Puts pages up and takes them down, in the `namespaces` of handovers and in those of a transfer.
/// Returns whether either is under way.
async fn update(
    client: &Client,
    mut namespaces: BTreeSet<String>,
    down_since: &mut BTreeMap<Key, Instant>,
) -> Result<bool> {
    // The Ingresses are read first, so that the page of a transfer that begins now is not seen as stale.
    let of_projects = Query { labels: PROJECT_LABEL.into(), ..Query::default() };
    let ingresses: Vec<Ingress> = objects::list(client, &of_projects).await?;
    let transfer = Transfer::read(client).await?.filter(|it| !it.progress.phase.is_final());
    if let Some(Transfer { volumes, paths, .. }) = &transfer {
        namespaces.extend(volumes.iter().map(|it| it.claim().namespace));
        namespaces.extend(paths.iter().map(|it| it.namespace.clone()));
    }

    for ingress in &ingresses {
        let page = ingress.annotation(ANNOTATION);
        if namespaces.contains(ingress.namespace()) && !is_served(client, ingress).await? {
            let since = down_since.entry(ingress.key()).or_insert_with(Instant::now);
            if page.is_none() && since.elapsed() > PATIENCE {
                let show = |it: &mut Ingress| it.metadata.annotations.insert(ANNOTATION, MESSAGE);
                objects::patch(client, ingress, show).await?;
            }
            continue;
        }
        down_since.remove(&ingress.key());
        if page == Some(MESSAGE) {
            let hide = |it: &mut Ingress| drop(it.metadata.annotations.remove(ANNOTATION));
            objects::patch(client, ingress, hide).await?;
        }
    }
    Ok(transfer.is_some() || !namespaces.is_empty())
}

async fn is_served(client: &Client, ingress: &Ingress) -> Result<bool> {
    let pods: Vec<Pod> = objects::list(client, &project_of(ingress)).await?;
    let mut own =
        pods.iter().filter(|it| it.label(WORKLOAD_LABEL) == ingress.label(WORKLOAD_LABEL));
    Ok(own.any(|pod| pod.is_active() && pod.is_ready()))
}
