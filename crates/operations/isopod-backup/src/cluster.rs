//! A blocking client of this machine's cluster.

mod objects;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result};
use http::Method;
use isopod_app_cluster::backups;
use isopod_kube_client::{Client, Config, Key, Query, Resource};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::runtime::Runtime;

pub(crate) use self::objects::{
    ContainerStatus, Metadata, Node, PersistentVolume, PersistentVolumeClaim, Pod, PodVolume,
    VolumeSpec,
};
use crate::engine::Engine;
use crate::output::warn;
use crate::settings::Settings;

const CA_CERTIFICATE: &str = "server/pki/ca.crt";
pub(crate) const ADMIN_KUBECONFIG: &str = "server/cred/supervisor.kubeconfig";
/// An agent's add-ons may read the pods, claims and volumes of the whole cluster.
const ADDONS_KUBECONFIG: &str = "agent/cred/addons.kubeconfig";

/// The label of `up --cluster`. Its value is the project's name, if that is a valid value.
pub(crate) const PROJECT_LABEL: &str = "isopod.io/project";
pub(crate) const HOSTNAME_LABEL: &str = "kubernetes.io/hostname";
/// The path of a provisioned volume's data, below the volume's directory.
pub(crate) const VOLUME_DATA: &str = "mount/data";
/// The links to replicated volumes, which lead to their data only on the primary.
pub(crate) const REPLICAS_DIRECTORY: &str = "/run/isopod-replicas/";

#[derive(Clone)]
pub(crate) struct Cluster {
    pub(crate) client: Client,
    pub(crate) data_dir: PathBuf,
    runtime: Arc<Runtime>,
}

/// Returns whether a server keeps its state in a data directory.
pub(crate) fn is_server(data_dir: &Path) -> bool {
    is_present(&data_dir.join(ADMIN_KUBECONFIG)) || is_present(&data_dir.join("server/store"))
}

/// Returns the ID of a server's cluster, which is the hash of its CA certificate. Other machines
/// have none.
pub(crate) fn identity(data_dir: &Path) -> Option<String> {
    let path = data_dir.join(CA_CERTIFICATE);
    match std::fs::read(&path) {
        Ok(certificate) => Some(isopod_base::Digest::sha256(&certificate).to_string()),
        Err(error) if means_absent(&error) => None,
        // The data is worth saving without the ID.
        Err(error) => {
            warn(format!("cannot identify the cluster by {}: {error}", path.display()));
            None
        }
    }
}

/// Returns whether a server or an agent keeps its state in a data directory.
pub(crate) fn is_member(data_dir: &Path) -> bool {
    is_server(data_dir) || is_present(&data_dir.join(ADDONS_KUBECONFIG))
}

/// A file that cannot be inspected counts as present. Its reader then reports the error, where a
/// backup would otherwise leave out the cluster and succeed.
fn is_present(path: &Path) -> bool {
    !path.metadata().is_err_and(|error| means_absent(&error))
}

/// Returns whether an error says that this user has no such file. A denied access does, because a
/// user other than root backs up only their own engine.
fn means_absent(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::PermissionDenied
    )
}

impl Cluster {
    /// Connects with a kubeconfig, or else with the credentials in the data directory.
    pub(crate) fn connect(
        data_dir: &Path,
        kubeconfig: Option<&Path>,
        runtime: Arc<Runtime>,
    ) -> Result<Self> {
        let own =
            data_dir.join(if is_server(data_dir) { ADMIN_KUBECONFIG } else { ADDONS_KUBECONFIG });
        let client = client(kubeconfig.unwrap_or(&own))?;
        Ok(Self { client, data_dir: data_dir.to_owned(), runtime })
    }

    /// Returns the cluster, if this machine is one of its servers.
    pub(crate) fn of_server(settings: &Settings, engine: &Engine) -> Result<Option<Self>> {
        let data_dir = crate::places::cluster_directory(settings, engine)?;
        if !is_server(&data_dir) {
            return Ok(None);
        }
        Self::connect(&data_dir, None, engine.runtime.clone()).map(Some)
    }

    pub(crate) fn run<T>(&self, future: impl Future<Output = T>) -> T {
        self.runtime.block_on(future)
    }

    pub(crate) fn list<T: DeserializeOwned>(
        &self,
        resource: &Resource,
        query: &Query,
    ) -> Result<Vec<T>> {
        let context = || format!("cannot list {}", resource.plural);
        let objects = self.run(self.client.list(resource, query)).with_context(context)?;
        objects
            .into_iter()
            .map(|object| serde_json::from_value(object).with_context(context))
            .collect()
    }

    pub(crate) fn find<T: DeserializeOwned>(
        &self,
        resource: &Resource,
        key: &Key,
    ) -> Result<Option<T>> {
        let context = || format!("cannot read {} {key}", resource.kind);
        let object = self.run(self.client.find(resource, key)).with_context(context)?;
        object.map(serde_json::from_value).transpose().with_context(context)
    }

    /// Returns the applications of a namespace, or with an empty name those of all.
    pub(crate) fn applications(&self, namespace: &str) -> Result<Vec<backups::Listed>> {
        self.run(backups::list(&self.client, namespace))
            .context("cannot list the cluster's applications")
    }

    /// Returns the names of the ClusterRoleBindings that name each namespace's service accounts.
    pub(crate) fn service_account_bindings(&self) -> Result<BTreeMap<String, BTreeSet<String>>> {
        #[derive(Deserialize)]
        struct List {
            items: Vec<Binding>,
        }
        #[derive(Deserialize)]
        struct Binding {
            metadata: Metadata,
            subjects: Option<Vec<Metadata>>,
        }

        let path = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings";
        let answer = self.run(self.client.send(Method::GET, path, &Value::Null));
        let list = List::deserialize(answer.context("cannot list the ClusterRoleBindings")?)?;

        let mut bindings: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for Binding { metadata, subjects } in list.items {
            // Only a service account has a namespace.
            for subject in subjects.into_iter().flatten().filter(|it| !it.namespace.is_empty()) {
                bindings.entry(subject.namespace).or_default().insert(metadata.name.clone());
            }
        }
        Ok(bindings)
    }

    /// Returns this machine's node, whose name the server reads from the node's certificate.
    pub(crate) fn own_node(&self) -> Result<Option<Node>> {
        let role = if is_server(&self.data_dir) { "server" } else { "agent" };
        let kubeconfig = self.data_dir.join(role).join("cred/node.kubeconfig");
        if !is_present(&kubeconfig) {
            return Ok(None);
        }

        let path = "/apis/authentication.k8s.io/v1/selfsubjectreviews";
        let review = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"});
        let answer = self.run(client(&kubeconfig)?.send(Method::POST, path, &review))?;
        let user = answer.pointer("/status/userInfo/username").and_then(Value::as_str);
        let name = user.and_then(|user| user.strip_prefix("system:node:"));
        let name = name.with_context(|| format!("{} is not a node's", kubeconfig.display()))?;
        self.find(&Resource::NODES, &Key::new("", name))
    }
}

fn client(kubeconfig: &Path) -> Result<Client> {
    Ok(Client::new(&Config::load(Some(kubeconfig), None)?, "isopod-backup")?)
}

/// Returns the directory of a provisioned volume, given the path of its data.
pub(crate) fn volume_directory(data: &Path) -> Option<&Path> {
    if data.ends_with(VOLUME_DATA) { data.parent()?.parent() } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unreadable_data_directory_may_hold_a_member() {
        let data_dir = tempfile::tempdir().unwrap();
        assert!(!is_member(data_dir.path()));

        std::os::unix::fs::symlink("server", data_dir.path().join("server")).unwrap();
        assert!(is_member(data_dir.path()));
    }
}
