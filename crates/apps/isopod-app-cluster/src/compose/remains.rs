//! What the review must know of a server's application after `down`, which deletes its record and
//! leaves its data. Without it, the next command would meet that data as if it were nobody's.

use std::collections::BTreeSet;

use anyhow::Result;
use isopod_app::Application;
use isopod_kube_client::{Client, Key, Query, Resource};
use isopod_kube_operations::objects;
use isopod_kube_types::core::Secret;
use isopod_kube_workload::{label_value, object_name};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::document::{self, Slot};
use super::history::Retired;
use super::rollout;

const TYPE: &str = "isopod.io/remains";
const OWNER_LABEL: &str = "isopod.io/remains-of";

/// An application that is down.
#[derive(Serialize, Deserialize)]
pub(crate) struct Remains {
    /// Its record, with the last release and no current one.
    pub(super) application: Application,
    /// The claims and paths to which its services wrote, as the review names them.
    pub(super) sources: BTreeSet<String>,
    /// The values to mask in the lines that it has printed.
    #[serde(default)]
    pub(crate) retired: Retired,
}

impl Remains {
    pub(super) fn new(record: &Application, sources: BTreeSet<String>) -> Self {
        let last = record.current_release().or(record.releases.last());
        let application = Application {
            was_sent: true,
            releases: last.into_iter().cloned().collect(),
            inventory: record.inventory.clone(),
            ..Application::new(&record.name)
        };
        Self { application, sources, retired: Retired::default() }
    }

    pub(crate) async fn read(
        client: &Client,
        project: &str,
        query: &Query,
    ) -> Result<Option<Self>> {
        match objects::find::<Secret>(client, &key(project, query)).await {
            // Such a user cannot read a record either.
            Err(error) if error.code() == 403 => Ok(None),
            found => found?.as_ref().map(document::decode).transpose(),
        }
    }

    pub(super) async fn save(&self, client: &Client, project: &str, query: &Query) -> Result<()> {
        let label = (OWNER_LABEL, &*label_value(project));
        let slot = Slot { key: key(project, query), kind: TYPE, label, revision: "" };
        rollout::apply_object(client, &document::encode(&slot, self)?).await
    }

    pub(super) async fn delete(client: &Client, project: &str, query: &Query) -> Result<()> {
        match client.delete(&Resource::SECRETS, &key(project, query), &json!({})).await {
            Err(error) if !error.is_not_found() => Err(error.into()),
            _ => Ok(()),
        }
    }
}

fn key(project: &str, query: &Query) -> Key {
    Key::new(&query.namespace, &format!("{}--remains", object_name(project)))
}
