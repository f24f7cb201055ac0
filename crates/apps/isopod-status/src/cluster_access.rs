//! Finds the cluster that a command means, and asks it within time limits.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use isopod_app_cluster::Address;
use isopod_command::Parsed;
use isopod_diagnosis::Report;
use isopod_http::Url;
use isopod_kube_client::{Client, Config, Key, default_data_directory};
use isopod_kube_diagnosis::Coverage;
use isopod_kube_inspect::{Api, ApiOptions, Survey};
use isopod_kube_operations::objects;
use isopod_kube_types::core::ConfigMap;
use serde_json::Value;

use crate::parts::TIMEOUT;
use crate::processes::Process;

/// The flags of `explain` that choose a cluster.
pub(crate) const CONNECTION_FLAGS: [&str; 3] = ["kubeconfig", "context", "namespace"];
/// The time for a diagnosis, which may read the logs of many pods.
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(120);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// A connection to a cluster. Its reports have no stored variable of an application.
pub(crate) struct Cluster(Survey);

impl Cluster {
    /// Reads the kubeconfig, which is looked for as `isopod kubectl` does.
    pub(crate) fn open(address: &Address) -> Result<Self> {
        let Address { kubeconfig, context, namespace, host: _ } = address;
        let config = Config::load(kubeconfig.as_deref().map(Path::new), context.as_deref())?;
        let options = ApiOptions { timeout: Some(REQUEST_TIMEOUT), ..ApiOptions::default() };
        let api = Api::new(Client::new(&config, "isopod-status")?, options);

        let flags = [("kubeconfig", kubeconfig), ("context", context)];
        let given = flags.into_iter().filter_map(|(name, value)| Some((name, value.as_deref()?)));
        Ok(Self(Survey::new(api, namespace.as_ref().unwrap_or(&config.namespace), given)))
    }

    /// Uses a connection that exists.
    pub(crate) fn of(client: Client, namespace: &str) -> Self {
        let options = ApiOptions { timeout: Some(REQUEST_TIMEOUT), ..ApiOptions::default() };
        Self(Survey::new(Api::new(client, options), namespace, []))
    }

    pub(crate) fn client(&self) -> &Client {
        self.0.api.connection()
    }

    /// Diagnoses one namespace, or all.
    pub(crate) async fn diagnose(
        &self,
        namespace: Option<&str>,
        coverage: Coverage,
    ) -> Result<Report> {
        let limit = if coverage == Coverage::Availability { TIMEOUT } else { DIAGNOSIS_TIMEOUT };
        in_time(limit, async {
            Ok(self.conceal(self.0.everything(namespace, coverage).await?).await)
        })
        .await
    }

    /// Diagnoses objects of the own namespace.
    pub(crate) async fn diagnose_objects(&self, objects: &[Value]) -> Result<Report> {
        in_time(DIAGNOSIS_TIMEOUT, async {
            let mut whole = Report::default();
            self.0.objects(objects).await?.0.into_iter().for_each(|report| whole.merge(report));
            Ok(self.conceal(whole).await)
        })
        .await
    }

    /// Follows the hops to a URL, whose host has these addresses.
    pub(crate) async fn trace(&self, url: &Url, addresses: &[IpAddr]) -> Result<Report> {
        let trace = async { Ok(self.conceal(self.0.trace(url, addresses).await?).await) };
        in_time(DIAGNOSIS_TIMEOUT, trace).await
    }

    /// Returns the certificate of the cluster's private CA.
    pub(crate) async fn private_ca(&self) -> Result<String> {
        let key = Key::new("isopod-certificates", "local-ca");
        let read = async { Ok(objects::get::<ConfigMap>(self.client(), &key).await?) };
        Ok(in_time(TIMEOUT, read).await?.data.get("ca.crt").cloned().unwrap_or_default())
    }

    async fn conceal(&self, mut report: Report) -> Report {
        isopod_app_cluster::conceal(self.client(), &mut report).await;
        report
    }
}

/// Returns the cluster that the flags name, or that `isopod kubectl` would use, or else the local
/// server's. Returns `None` if there is none.
pub(crate) fn find(flags: &Parsed) -> Option<Address> {
    let [kubeconfig, context, namespace] =
        CONNECTION_FLAGS.map(|name| flags.get(name).map(str::to_owned));
    let mut named = Address { kubeconfig, context, namespace, host: None };
    if named.kubeconfig.is_some() || has_kubeconfig() {
        return Some(named);
    }

    match Process::all().iter().find(|process| process.runs("server")) {
        Some(server) => named.kubeconfig = address(server).kubeconfig,
        None if named.context.is_none() && named.namespace.is_none() => return None,
        None => {}
    }
    Some(named)
}

/// Returns whether `isopod kubectl` would find a cluster to ask. A file that this user cannot reach
/// counts as absent, since `kubectl` could not read it either.
pub(crate) fn has_kubeconfig() -> bool {
    std::env::var_os("KUBECONFIG").is_some_and(|list| !list.is_empty())
        || default_data_directory().join("kubeconfig").exists()
        || std::env::home_dir().is_some_and(|home| home.join(".kube/config").exists())
}

pub(crate) fn data_directory(server: &Process) -> PathBuf {
    server.flag("--data-dir").map_or_else(default_data_directory, |path| server.path(path))
}

pub(crate) fn kubeconfig(server: &Process) -> PathBuf {
    let written = server.flag("--write-kubeconfig").map(|path| server.path(path));
    written.unwrap_or_else(|| data_directory(server).join("kubeconfig"))
}

/// Returns the address of a running server's own cluster.
pub(crate) fn address(server: &Process) -> Address {
    let kubeconfig = Some(kubeconfig(server).display().to_string());
    Address { kubeconfig, ..Address::default() }
}

/// Limits the time of a request. Its error is one line, with all causes.
pub(crate) async fn in_time<T>(
    limit: Duration,
    request: impl Future<Output = Result<T>>,
) -> Result<T> {
    // The cluster's futures are large in an unoptimised build.
    let Ok(answer) = tokio::time::timeout(limit, Box::pin(request)).await else {
        bail!("no answer within {} s", limit.as_secs())
    };
    answer.map_err(|error| anyhow!("{}", isopod_base::chain(error.as_ref())))
}
