//! The outputs of a project's last releases: one Secret, which goes when the record does.

use anyhow::{Context, Result};
use isopod_client::api::apps::{Outputs, Transcript};
use isopod_kube_client::{Client, Key, Query};
use isopod_kube_operations::objects;
use isopod_kube_types::core::Secret;
use isopod_kube_types::{Json, Kind};
use isopod_kube_workload::{label_value, object_name};

use crate::compose::document::{self, Slot};
use crate::compose::{History, rollout};

const TYPE: &str = "isopod.io/release-outputs";
/// The Secret has this label in place of the project's. It is written without the project's lock,
/// so a write just after `down` would otherwise leave an object that counts as the project's.
const OWNER_LABEL: &str = "isopod.io/outputs-of";

pub(crate) async fn read(client: &Client, project: &str, query: &Query) -> Result<Outputs> {
    match objects::find::<Secret>(client, &key(project, query)).await? {
        Some(secret) => document::decode(&secret),
        None => Ok(Outputs::default()),
    }
}

/// Stores the output of a request's release.
pub(super) async fn keep(
    client: &Client,
    project: &str,
    query: &Query,
    request_id: &str,
    transcript: Transcript,
) -> Result<()> {
    let history = History::read(client, query).await?;
    let release = history.application.releases.iter().find(|it| it.request_id == request_id);
    let mut outputs = read(client, project, query).await?;
    outputs.add(release.context("the release is not in the record")?, transcript);

    let label = (OWNER_LABEL, &*label_value(project));
    let slot = Slot { key: key(project, query), kind: TYPE, label, revision: "" };
    let mut secret = Secret::from_json(&document::encode(&slot, &outputs)?)?;
    let record: Secret = objects::get(client, &history.record_key()).await?;
    secret.metadata.owner_references.push(record.as_controller());
    rollout::apply_object(client, &secret.to_json()).await
}

fn key(project: &str, query: &Query) -> Key {
    Key::new(&query.namespace, &format!("{}--outputs", object_name(project)))
}
