//! A blocking client for commands that work on one object.

use std::path::Path;

use anyhow::{Context, Result};
use http::Method;
use isopod_command::{Flag, Parsed, text};
use isopod_kube_client::{Config, Discovery, Key, Resource};
use serde_json::Value;

pub(crate) const FLAGS: &[Flag] = &[
    text("context", ' ', "Context of the kubeconfig to use"),
    text(
        "kubeconfig",
        ' ',
        "Path of the kubeconfig (default: $KUBECONFIG, ~/.kube/config, or the local server's)",
    ),
    text("namespace", 'n', "Namespace of the object"),
];

/// [`FLAGS`] without the namespace.
pub(crate) const CONNECTION_FLAGS: &[Flag] = FLAGS.split_at(2).0;

pub(crate) struct Client {
    client: isopod_kube_client::Client,
    namespace: String,
    runtime: tokio::runtime::Runtime,
}

/// An object's place in the API.
pub(crate) struct Target {
    /// The path of its collection.
    pub(crate) collection: String,
    pub(crate) path: String,
    /// `deployment/web`.
    pub(crate) label: String,
}

impl Client {
    pub(crate) fn from_flags(flags: &Parsed) -> Result<Self> {
        let config = Config::load(flags.get("kubeconfig").map(Path::new), flags.get("context"))?;
        Ok(Self {
            client: isopod_kube_client::Client::new(&config, "isopod-undo")?,
            namespace: flags.get("namespace").unwrap_or(&config.namespace).to_owned(),
            runtime: tokio::runtime::Builder::new_current_thread().enable_all().build()?,
        })
    }

    pub(crate) fn get(&self, path: &str) -> Result<Value> {
        self.send(Method::GET, path, &Value::Null)
    }

    /// Returns `None` if the object does not exist.
    pub(crate) fn find(&self, resource: &Resource, key: &Key) -> Result<Option<Value>> {
        Ok(self.runtime.block_on(self.client.find(resource, key))?)
    }

    pub(crate) fn send(&self, method: Method, path: &str, body: &Value) -> Result<Value> {
        Ok(self.runtime.block_on(self.client.send(method, path, body))?)
    }

    /// Resolves `KIND/NAME` or `KIND NAME`, where KIND is any name that kubectl accepts.
    pub(crate) fn target(&self, operands: &[String]) -> Result<Target> {
        let joined = operands.join("/");
        let (kind, name) =
            joined.split_once('/').context("expected KIND/NAME, such as deployment/web")?;
        let discovery = self.runtime.block_on(Discovery::fetch(&self.client))?;
        let found = discovery
            .resolve(kind)
            .with_context(|| format!("the server doesn't have a resource type {kind:?}"))?;
        Ok(Target {
            collection: found.resource.collection_path(&self.namespace),
            path: found.resource.path(&Key::new(&self.namespace, name)),
            label: format!("{}/{name}", found.singular),
        })
    }
}
