//! Shows the maintenance page of a service that a drain or replacement keeps down for long.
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

/// Follows each transfer until it has ended, and its pages are gone.
pub(super) async fn maintain(client: &Client) -> Infallible {
    let record = Informer::start(client, &Resource::SECRETS, Query::named(&Transfer::key()));
    let changed = Arc::new(Notify::new());
    let notifier = Arc::clone(&changed);
    record.on_change(move |_| notifier.notify_one());

    loop {
        changed.notified().await;
        let mut down_since = BTreeMap::new();
        loop {
            match Box::pin(update(client, &mut down_since)).await {
                Ok(false) => break,
                Ok(true) => {}
                Err(error) => tracing::warn!("cannot update the pages of a transfer: {error:#}"),
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }
}

/// Puts pages up and takes them down. Returns whether a transfer is under way.
async fn update(client: &Client, down_since: &mut BTreeMap<Key, Instant>) -> Result<bool> {
    // The Ingresses are read first, so that the page of a transfer that begins now is not seen as stale.
    let of_projects = Query { labels: PROJECT_LABEL.into(), ..Query::default() };
    let ingresses: Vec<Ingress> = objects::list(client, &of_projects).await?;
    let transfer = Transfer::read(client).await?.filter(|it| !it.progress.phase.is_final());
    let mut namespaces = BTreeSet::new();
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
    Ok(transfer.is_some())
}

async fn is_served(client: &Client, ingress: &Ingress) -> Result<bool> {
    let pods: Vec<Pod> = objects::list(client, &project_of(ingress)).await?;
    let mut own =
        pods.iter().filter(|it| it.label(WORKLOAD_LABEL) == ingress.label(WORKLOAD_LABEL));
    Ok(own.any(|pod| pod.is_active() && pod.is_ready()))
}
