//! The checks that keep a project from running with fewer copies than it asks for.

use anyhow::{Context, Result, bail};
use isopod_kube_client::{Client, Query};
use isopod_kube_compose::Application;
use isopod_kube_operations::objects;
use isopod_kube_replicas::{CLASS, check_nodes};
use isopod_kube_types::Meta;
use isopod_kube_types::core::{Node, PersistentVolumeClaim};

use super::warn;
use crate::lifecycle::view;

pub(super) fn is_replicated(claim: &PersistentVolumeClaim) -> bool {
    claim.spec.storage_class_name.as_deref() == Some(CLASS)
}

/// Fails if a claim is to be replicated, but exists with one copy or cannot get two.
pub(super) async fn check(client: &Client, application: &Application) -> Result<()> {
    let mut has_new_claim = false;
    for claim in application.claims.values().map(view::<PersistentVolumeClaim>) {
        let name = claim.name();
        let existing = objects::find(client, &claim.key()).await?;
        match (existing.as_ref().map(is_replicated), is_replicated(&claim)) {
            (Some(false), true) => bail!(
                "the volume {name} exists with one copy, and is not converted; deploy the project \
                 under another name, and copy the data in"
            ),
            (Some(true), false) => warn(format!("the volume {name} keeps its two copies")),
            (None, true) => has_new_claim = true,
            _ => {}
        }
    }
    if !has_new_claim {
        return Ok(());
    }

    match objects::list::<Node>(client, &Query::default()).await {
        // The controller checks too, and leaves the claim pending with the same message.
        Err(error) if error.code() == 403 => Ok(()),
        nodes => Ok(check_nodes(&nodes.context("cannot list the nodes")?)?),
    }
}
