//! The site's documents in the cluster's API. Each is a Secret in `kube-system`, which only
//! servers read: a backup holds the cluster's CA, so its password must not reach an agent.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use isopod_base::files;
use isopod_base::times::Timestamp;
use isopod_kube_client::{Client, Config, Error, Key, Query, Resource};
use isopod_kube_types::core::{Node, Secret};
use isopod_kube_types::{Json, Meta};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::runtime::Runtime;

use crate::document;

const NAMESPACE: &str = "kube-system";
const DATA_KEY: &str = "document";
const KUBECONFIG: &str = "server/cred/supervisor.kubeconfig";
const SERVER_LABEL: &str = "node-role.kubernetes.io/control-plane";
const TIMEOUT: Duration = Duration::from_secs(15);

/// A blocking client of the cluster that this machine is a server of.
pub(crate) struct Cluster {
    client: Client,
    runtime: Runtime,
    directory: PathBuf,
}

/// A document, with the revision that a change of it must name.
#[derive(Default)]
pub(crate) struct Stored<T> {
    pub(crate) content: T,
    /// `None` if it does not exist yet.
    pub(crate) revision: Option<String>,
}

#[derive(Deserialize)]
struct Identity {
    name: String,
}

impl Cluster {
    /// Returns `None` on a machine that is no server. It sends no request.
    pub(crate) fn of_this_machine() -> Result<Option<Self>> {
        let directory = isopod_kube_client::default_data_directory();
        let kubeconfig = directory.join(KUBECONFIG);
        if !kubeconfig.try_exists()? {
            return Ok(None);
        }

        let runtime = crate::runtime()?;
        let config = Config::load(Some(&kubeconfig), None)?;
        let client = runtime.block_on(async { Client::new(&config, "isopod-site") })?;
        Ok(Some(Self { client, runtime, directory }))
    }

    /// Returns the name of this machine's node, which outlasts a change of the host name.
    pub(crate) fn own_name(&self) -> Result<String> {
        let identity = files::read_text(&self.directory.join("agent/identity.json"))?;
        let identity = identity.map(|text| serde_json::from_str::<Identity>(&text)).transpose()?;
        Ok(identity.map_or_else(crate::host_name, |it| it.name))
    }

    /// Returns the servers' names, without this machine's.
    pub(crate) fn other_servers(&self) -> Result<Vec<String>> {
        let own = self.own_name()?;
        let mut servers = self.nodes(SERVER_LABEL.to_owned())?;
        servers.retain(|name| *name != own);
        Ok(servers)
    }

    /// Returns whether a node has joined less than `age_max` ago.
    pub(crate) fn is_new_node(&self, name: &str, age_max: Duration) -> Result<bool> {
        let key = Key::new("", name);
        let Some(node) = self.fetch(async || self.client.find(&Resource::NODES, &key).await)?
        else {
            return Ok(false);
        };
        let Some(created) = node["metadata"]["creationTimestamp"].as_str() else {
            return Ok(false);
        };
        Ok(Timestamp::parse(created)?.elapsed_at(Timestamp::now()) < age_max)
    }

    /// Returns the names of the nodes that are no servers.
    pub(crate) fn agents(&self) -> Result<Vec<String>> {
        self.nodes(format!("!{SERVER_LABEL}"))
    }

    fn nodes(&self, labels: String) -> Result<Vec<String>> {
        let query = Query { labels, ..Query::default() };
        let nodes = self.fetch(async || self.client.list(&Resource::NODES, &query).await)?;
        nodes.into_iter().map(|node| Ok(Node::from_json(&node)?.name().to_owned())).collect()
    }

    pub(crate) fn read<T: DeserializeOwned>(&self, name: &str) -> Result<Option<Stored<T>>> {
        let key = Key::new(NAMESPACE, name);
        let Some(object) = self.fetch(async || self.client.find(&Resource::SECRETS, &key).await)?
        else {
            return Ok(None);
        };

        let secret = Secret::from_json(&object)?;
        let bytes = secret.data.get(DATA_KEY).map_or(&[][..], |bytes| &bytes.0);
        let content =
            document::decode(bytes).with_context(|| format!("cannot read the Secret {key}"))?;
        Ok(Some(Stored { content, revision: Some(secret.metadata.resource_version) }))
    }

    /// Stores a document and advances its revision. It fails if another server has written first.
    pub(crate) fn write(&self, name: &str, stored: &mut Stored<impl Serialize>) -> Result<()> {
        let object = json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {"namespace": NAMESPACE, "name": name, "resourceVersion": stored.revision},
            "stringData": {DATA_KEY: document::encode(&stored.content)?},
        });
        let written = match stored.revision {
            Some(_) => self.run(self.client.update(&Resource::SECRETS, &object))?,
            None => self.run(self.client.create(&Resource::SECRETS, &object))?,
        };
        stored.revision = Some(Secret::from_json(&written)?.metadata.resource_version);
        Ok(())
    }

    /// Runs a read, and repeats it once if its connection fails. The runtime rests between requests,
    /// so only the next request finds out that the connection has ended, or that it must fail over.
    fn fetch<T>(&self, request: impl AsyncFn() -> Result<T, Error>) -> Result<T> {
        self.run(async {
            match request().await {
                Err(Error::Transport { .. }) => request().await,
                answer => answer,
            }
        })
    }

    fn run<T>(&self, request: impl Future<Output = Result<T, Error>>) -> Result<T> {
        let answer = self.runtime.block_on(async { tokio::time::timeout(TIMEOUT, request).await });
        let context = "a request to the cluster has failed (see `isopod cluster status`)";
        answer.context(context)?.context(context)
    }
}

/// Returns whether a write has failed because another server has created or changed the document.
pub(crate) fn is_lost_race(error: &anyhow::Error) -> bool {
    error.downcast_ref::<Error>().is_some_and(|error| error.code() == 409)
}
