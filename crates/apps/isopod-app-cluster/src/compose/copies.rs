//! `x-isopod.copies`: the checks that keep a project from running with fewer copies than it asks
//! for, and the *migration* of its data when the number changes.

pub(super) mod claims;
mod driver;
mod mounts;
mod record;
mod request;

use anyhow::{Context, Result, bail, ensure};
use isopod_kube_client::{Client, Key, Query};
use isopod_kube_compose::{Application, COPIES};
use isopod_kube_operations::objects;
use isopod_kube_operations::status::Members;
use isopod_kube_replicas::{CLASS, PROVISIONER, check_nodes, lack};
use isopod_kube_types::Meta;
use isopod_kube_types::core::{Node, PersistentVolumeClaim};
use isopod_kube_types::storage::StorageClass;

pub use self::driver::run_migrations;
pub(crate) use self::record::Migration;
pub(crate) use self::request::{Directories, choose_driver, claim_directories};
use super::warn;
use crate::lifecycle::view;

pub(super) fn is_replicated(claim: &PersistentVolumeClaim) -> bool {
    claim.annotation(COPIES).is_some() || isopod_kube_replicas::is_replicated(claim)
}

/// Fails if a claim is to be replicated, but exists with one copy or cannot get two.
pub(super) async fn check(client: &Client, application: &Application) -> Result<()> {
    let mut has_new_claim = false;
    for claim in application.claims.values().map(view::<PersistentVolumeClaim>) {
        let name = claim.name();
        let existing = objects::find(client, &claim.key()).await?;
        match (existing.as_ref().map(is_replicated), is_replicated(&claim)) {
            (Some(false), true) => {
                bail!("the volume {name} exists with one copy; `isopod up` gives it a second")
            }
            (Some(true), false) => warn(format!(
                "the volume {name} keeps its two copies, unless the file says `copies: 1`"
            )),
            (None, true) => has_new_claim = true,
            _ => {}
        }
    }
    if has_new_claim { check_cluster(client).await } else { Ok(()) }
}

/// Fails while the servers migrate a project's data.
pub(super) async fn ensure_no_migration(client: &Client, project: &str) -> Result<()> {
    let Some(Migration { node, progress, .. }) = Migration::of_project(client, project).await?
    else {
        return Ok(());
    };
    let state = progress.obstacle.unwrap_or_else(|| "try again when that has ended".into());
    let Key { namespace, name } = Migration::key();
    bail!(
        "{node} is changing the number of copies of {project}; {state}\n\
         If it cannot end, `isopod kubectl delete secret -n {namespace} {name}` gives it up, and \
         keeps the old and the new volumes."
    )
}

/// Fails unless the cluster can keep two copies of a new volume.
async fn check_cluster(client: &Client) -> Result<()> {
    let class = objects::find::<StorageClass>(client, &Key::new("", CLASS)).await;
    let class = class.with_context(|| format!("cannot check the storage class {CLASS}"))?;
    ensure!(
        class.is_some_and(|class| class.provisioner == PROVISIONER),
        "two copies need isopod's own storage class {CLASS}; upgrade the servers, and run them \
         without `--disable local-storage`"
    );

    let nodes = match objects::list::<Node>(client, &Query::default()).await {
        // The controller checks too, and leaves the claim pending with the same message.
        Err(error) if error.code() == 403 => return Ok(()),
        nodes => nodes.context("cannot list the nodes")?,
    };
    check_nodes(&nodes)?;
    check_quorum(client, &nodes).await
}

/// Fails if the API would end with a node that may get a copy. The loss of even the standby would
/// then stop all writes, which is worse than one copy.
async fn check_quorum(client: &Client, nodes: &[Node]) -> Result<()> {
    let members = match Members::fetch(client).await {
        Err(error) if error.code() == 403 => {
            warn(format!("cannot check that the store outlives the loss of a machine: {error}"));
            return Ok(());
        }
        members => members.context("cannot list the servers")?,
    };
    let holders = nodes.iter().filter(|node| lack(node).is_none());
    match members.fatal_loss(holders.map(Meta::name)) {
        Some(loss) => bail!("two copies would not outlive a loss: {loss}"),
        None => Ok(()),
    }
}
