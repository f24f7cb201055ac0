//! The way to a cluster, and to a project's namespace there.

use std::path::PathBuf;

use anyhow::{Result, bail};
use isopod_client::{Endpoint, PLAIN_PORT};
use isopod_command::Parsed;
use isopod_kube_client::{Config, Query, default_data_directory};
use isopod_kube_compose::PROJECT_LABEL;
use isopod_kube_join::state::KUBECONFIG_FILE;
use isopod_kube_workload::{label_value, object_name};

/// A cluster as the user names it. The default is this machine's own.
#[derive(Clone, Debug, Default)]
pub struct Address {
    /// The engine of the cluster's machine. Only `--host` sets it: as for kubectl, an engine that
    /// the environment names does not select a cluster.
    pub host: Option<Endpoint>,
    /// The path of the kubeconfig on that machine.
    pub kubeconfig: Option<String>,
    /// The context of the kubeconfig.
    pub context: Option<String>,
    /// The namespace, if that is not the project's name.
    pub namespace: Option<String>,
}

impl Address {
    /// Reads `--host`, `--kubeconfig`, `--context` and `--namespace`.
    pub fn from_flags(flags: &Parsed) -> Result<Self> {
        let text = |name: &str| flags.get(name).map(str::to_owned);
        Ok(Self {
            host: flags.get("host").map(|host| Endpoint::parse(host, PLAIN_PORT)).transpose()?,
            kubeconfig: text("kubeconfig"),
            context: text("context"),
            namespace: text("namespace"),
        })
    }

    /// Returns the machine behind SSH whose cluster is meant.
    pub(crate) fn ssh_host(&self) -> Result<Option<&Endpoint>> {
        match &self.host {
            None | Some(Endpoint::Unix(_)) => Ok(None),
            Some(endpoint) if endpoint.is_ssh() => Ok(Some(endpoint)),
            Some(endpoint) => {
                bail!("{endpoint} is only an engine: use an ssh:// host, or --kubeconfig")
            }
        }
    }

    /// Returns the names and values of the flags that choose the kubeconfig and its context.
    pub(crate) fn kubeconfig_flags(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let flags = [("kubeconfig", &self.kubeconfig), ("context", &self.context)];
        flags.into_iter().filter_map(|(name, value)| Some((name, value.as_deref()?)))
    }

    /// Returns the path of the kubeconfig. `~/.kube/config` counts only if it is named: its current
    /// context may be a production cluster.
    pub(crate) fn kubeconfig_path(&self) -> PathBuf {
        let named =
            self.kubeconfig.clone().map(Into::into).or_else(|| std::env::var_os("KUBECONFIG"));
        named.filter(|path| !path.is_empty()).map_or_else(own_kubeconfig, PathBuf::from)
    }

    /// Reports whether the kubeconfig is that of this machine's own server.
    pub(crate) fn is_local(&self) -> bool {
        self.kubeconfig_path() == own_kubeconfig()
    }

    /// Returns the address with the kubeconfig of this machine's own server.
    pub(crate) fn of_own_server(&self) -> Self {
        let kubeconfig = Some(own_kubeconfig().to_string_lossy().into_owned());
        Self { kubeconfig, context: None, ..self.clone() }
    }

    /// Reads the kubeconfig.
    pub(crate) fn load_config(&self) -> Result<Config> {
        // `$KUBECONFIG` may list several files, which the loader merges.
        let path =
            self.kubeconfig.as_ref().map(PathBuf::from).or(self.is_local().then(own_kubeconfig));
        Ok(Config::load(path.as_deref(), self.context.as_deref())?)
    }

    /// Returns the query for a project's objects.
    pub(crate) fn query(&self, project: &str) -> Query {
        let namespace = self.namespace.clone().unwrap_or_else(|| object_name(project));
        let labels = format!("{PROJECT_LABEL}={}", label_value(project));
        Query { labels, ..Query::in_namespace(&namespace) }
    }
}

fn own_kubeconfig() -> PathBuf {
    default_data_directory().join(KUBECONFIG_FILE)
}
