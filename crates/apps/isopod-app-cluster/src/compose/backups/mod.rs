//! All that backups need to know of applications: their records, their locks, what they own, and
//! how a saved release starts on the other runtime. No repository is read here.

mod record;
mod to_cluster;
mod to_engine;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::Result;
use isopod_client::api::apps::Variables;
use isopod_kube_client::{Client, Key, Object, Query};
use isopod_kube_compose::PROJECT_LABEL;
use isopod_kube_operations::objects;
use isopod_kube_types::Meta;
use isopod_kube_types::core::{LocalObjectReference, Secret, ServiceAccount};
use isopod_kube_workload::{label_value, object_name};
use serde_json::{Value, json};

pub use super::unmounted::in_cluster as unmounted_data;
use super::{data, history, lock, rollout, variables};
use crate::Address;
use crate::lifecycle::view;
pub use record::{MountedFile, SavedRecord};
pub use to_cluster::ClusterDraft;
pub use to_engine::{EngineDraft, Location};

const LOGINS_TYPE: &str = "kubernetes.io/dockerconfigjson";

/// Reports whether an object is a claim whose project has its present data on an engine.
#[must_use]
pub fn is_left_behind(object: &Value) -> bool {
    object.annotation(crate::moving::MOVED_TO_ENGINE).is_some()
}

/// An application that has a record on the cluster.
pub struct Listed {
    /// The project's name.
    pub name: String,
    /// Its namespace.
    pub namespace: String,
    /// Its ID. Empty if the record has none or is damaged.
    pub id: String,
    /// A text that changes with each write of the record.
    pub revision: String,
}

/// The part that an object plays for its application, which decides how it is restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ownership {
    /// It belongs to a release, the history or the source, and returns to the backup's state.
    Release,
    /// The stored variables, which return through [`restore_variables`].
    Variables,
    /// Logins or keys. The present ones stay, so that one which was revoked does not come back.
    Credentials,
}

/// A saved release that is to run on the other runtime.
#[derive(Clone, Copy)]
pub struct Crossing<'a> {
    /// The record.
    pub record: &'a SavedRecord,
    /// A directory that has the files which services mount, each below its original path.
    pub files: &'a Path,
    /// The ID of each service's image, which this machine's engine has.
    pub image_ids: &'a BTreeMap<String, String>,
    /// The services that were running, with their numbers of replicas.
    pub running: &'a BTreeMap<String, u32>,
}

/// Lists the applications of a namespace, or with an empty name those of all.
pub async fn list(client: &Client, namespace: &str) -> Result<Vec<Listed>> {
    let query = Query {
        fields: format!("type={}", history::RECORD_TYPE),
        ..Query::in_namespace(namespace)
    };
    let describe = |secret: Secret| Listed {
        name: secret.label(PROJECT_LABEL).unwrap_or_default().to_owned(),
        // A backup must save a damaged record too, and a restore may be its cure.
        id: history::decode_record(&secret).map(|it| it.id).unwrap_or_default(),
        namespace: secret.metadata.namespace,
        revision: secret.metadata.resource_version,
    };
    Ok(objects::list(client, &query).await?.into_iter().map(describe).collect())
}

/// Runs `work` with an application's lock, and cancels it if the lock is lost.
pub async fn hold<T>(
    client: &Client,
    project: &str,
    namespace: &str,
    command: &str,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    lock::hold(client, project, &query(project, namespace), command, work).await
}

/// Returns an object's part in an application, if it has one.
pub fn ownership(project: &str, object: &Value) -> Option<Ownership> {
    let kind = object["type"].text();
    if kind == LOGINS_TYPE && object.name() == format!("{}--logins", object_name(project)) {
        return Some(Ownership::Credentials);
    }

    // Whatever outlives `down` has a label such as `isopod.io/variables-of` in place of the project's.
    let names_owner = |key: &str| {
        let is_owner_label = key.starts_with("isopod.io/")
            && key.ends_with("-of")
            && key != isopod_kube_compose::RUN_LABEL;
        key == PROJECT_LABEL || is_owner_label
    };
    let mut labels = object["metadata"]["labels"].as_object()?.iter();
    let is_owned = labels.any(|(key, value)| names_owner(key) && *value == *label_value(project));
    if !is_owned {
        return None;
    }
    Some(match kind {
        variables::TYPE => Ownership::Variables,
        _ => Ownership::Release,
    })
}

/// Returns the relative data paths, such as `./data`, that a Namespace's projects have on a node:
/// each location with its project.
pub fn data_locations(namespace: &Value, hostname: &str) -> Result<BTreeMap<PathBuf, String>> {
    let all = data::all_locations(namespace)?.into_iter();
    let own = all.filter(|(_, location)| location.node == hostname);
    Ok(own.map(|(project, location)| (location.path, project)).collect())
}

/// Returns the host name of the one node to which a controller's pods are tied.
pub fn required_node(controller: &Value) -> Option<String> {
    data::required_node(&view(controller)).map(str::to_owned)
}

/// Gives an application its saved variables, as a new change.
///
/// The engines have copies of the variables. If the saved Secret were merely put back, their later
/// values would win again at the next synchronization.
pub async fn restore_variables(
    client: &Client,
    project: &str,
    namespace: &str,
    saved: &Variables,
) -> Result<()> {
    let restore = |document: &mut variables::Document| {
        record::changes_to(saved, &document.variables)
            .into_iter()
            .for_each(|it| document.change(it));
        document.pending = None;
        // A present login wins over the saved one.
        for (repository, login) in &saved.logins {
            document.variables.logins.entry(repository.clone()).or_insert_with(|| login.clone());
        }
    };
    let must_be_stored = true;
    variables::Store::new(client, project, namespace)
        .update(must_be_stored, restore)
        .await
        .map(drop)
}

/// Puts restored [`Ownership::Credentials`] to use: pods get logins through the default account.
pub async fn enable_credentials(client: &Client, secret: &Value) -> Result<()> {
    if secret["type"] != LOGINS_TYPE {
        return Ok(());
    }
    let key = Key::new(secret.namespace(), "default");
    let metadata = json!({"namespace": key.namespace, "name": key.name});
    rollout::create_missing(
        client,
        &json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata}),
    )
    .await?;

    let account: ServiceAccount = objects::get(client, &key).await?;
    let reference = LocalObjectReference { name: secret.name().to_owned(), ..Default::default() };
    if !account.image_pull_secrets.contains(&reference) {
        objects::patch(client, &account, |it| it.image_pull_secrets.push(reference)).await?;
    }
    Ok(())
}

/// Returns the place in [`Crossing::files`] of a file's original path.
pub fn staged_path(files: &Path, original: &Path) -> PathBuf {
    isopod_kube_compose::Files::staged_path(files, original)
}

fn query(project: &str, namespace: &str) -> Query {
    Address { namespace: Some(namespace.to_owned()), ..Address::default() }.query(project)
}
