//! Keeps applications ready for the loss of a machine, after their commands have ended.
//!
//! The first server whose node is up does the work. Two that both think so do no harm, so there is
//! no Lease, which would be written all day.

mod images;
mod pages;
mod replicas;
mod standby;

use std::convert::Infallible;
use std::time::Duration;

use anyhow::Result;
use isopod_kube_client::{Client, Query};
use isopod_kube_compose::PROJECT_LABEL;
use isopod_kube_operations::objects;
use isopod_kube_operations::relocation::is_up;
use isopod_kube_operations::simulate::SIMULATED;
use isopod_kube_types::Meta;
use isopod_kube_types::core::{Node, Secret};
use isopod_kube_workload::MANAGER_LABEL;

use super::history::RECORD_TYPE;

const INTERVAL: Duration = Duration::from_secs(20);

/// The cluster at the start of a round.
struct Round {
    nodes: Vec<Node>,
    /// The applications' records.
    records: Vec<Secret>,
}

/// Keeps images on two nodes, and replicas spread. `own_name` is this server's.
pub async fn run_upkeep(client: &Client, own_name: &str) -> Infallible {
    let mut copier = images::Copier::default();
    let mut balancer = replicas::Balancer::default();
    let mut prefetcher = standby::Prefetcher::default();
    // A slow pull must not hold up the replicas.
    tokio::select! {
        never = super::pushes::maintain(client) => never,
        never = pages::maintain(client) => never,
        never = super::trash::maintain(client) => never,
        never = super::data::notice::maintain(client) => never,
        never = repeat(client, own_name, "copy images", async |it| copier.run(client, it).await) => never,
        never = repeat(client, own_name, "prepare standbys", async |it| prefetcher.run(client, it).await) => never,
        never = repeat(client, own_name, "spread replicas", async |it| balancer.run(client, it).await) => never,
    }
}

/// Runs `work` in each round that falls to this server. `purpose` names it in the log.
async fn repeat(
    client: &Client,
    own_name: &str,
    purpose: &str,
    mut work: impl AsyncFnMut(&Round) -> Result<()>,
) -> Infallible {
    loop {
        tokio::time::sleep(INTERVAL).await;
        match Round::begin(client, own_name).await {
            Ok(Some(round)) => {
                if let Err(error) = Box::pin(work(&round)).await {
                    tracing::warn!("cannot {purpose}: {error:#}");
                }
            }
            Ok(None) => {}
            // The server reports an outage of its own API.
            Err(error) => tracing::debug!("cannot {purpose}: {error:#}"),
        }
    }
}

impl Round {
    /// Returns `None` if this server has nothing to do.
    async fn begin(client: &Client, own_name: &str) -> Result<Option<Self>> {
        let real = Query { labels: format!("!{SIMULATED}"), ..Query::default() };
        let nodes: Vec<Node> = objects::list(client, &real).await?;
        let first = nodes.iter().find(|node| node.label(MANAGER_LABEL).is_some() && is_up(node));
        // If no server's node is up, every server does the work.
        let is_left_to_another = first.is_some_and(|node| node.name() != own_name);
        if nodes.len() < 2 || is_left_to_another {
            return Ok(None);
        }

        let query = Query {
            labels: PROJECT_LABEL.into(),
            ..Query::with_fields(format!("type={RECORD_TYPE}"))
        };
        let records: Vec<Secret> = objects::list(client, &query).await?;
        Ok((!records.is_empty()).then_some(Self { nodes, records }))
    }
}

/// Returns the query for all objects of the project to which `object` belongs.
fn project_of(object: &impl Meta) -> Query {
    let labels = format!("{PROJECT_LABEL}={}", object.label(PROJECT_LABEL).unwrap_or_default());
    Query { labels, ..Query::in_namespace(object.namespace()) }
}
