//! `isopod explain NAME` for a compose project that runs on the cluster.

use std::collections::BTreeSet;

use anyhow::{Context, Result};
use isopod_app_cluster::{Address, Deployed, Reach};
use isopod_command::Parsed;
use isopod_diagnosis::{Cause, Problem, Report};
use isopod_http::Url;
use isopod_kube_client::{Object, Query, Resource};
use isopod_kube_compose::PROJECT_LABEL;
use isopod_kube_diagnosis::Coverage;
use isopod_kube_operations::objects;
use isopod_kube_types::Meta;
use isopod_kube_types::networking::Ingress;

use crate::cluster_access::{self, Cluster, in_time};
use crate::connection::Connection;
use crate::parts::TIMEOUT;
use crate::request::Outcome;
use crate::{applications, url};

const WORKLOADS: [Resource; 4] =
    [Resource::DEPLOYMENTS, Resource::STATEFUL_SETS, Resource::DAEMON_SETS, Resource::CRON_JOBS];

/// A project on the cluster.
pub(crate) struct ClusterApplication {
    name: String,
    address: Address,
    cluster: Cluster,
    /// The namespaces in which it runs.
    pub(crate) namespaces: BTreeSet<String>,
    ingresses: Vec<Ingress>,
}

impl ClusterApplication {
    /// Looks for a project in the cluster that `isopod kubectl` would use.
    pub(crate) async fn find(flags: &Parsed, name: &str) -> Option<Self> {
        // The name is only a guess, so a cluster that cannot be asked leaves the engine's answer.
        in_time(TIMEOUT, Self::look_for(flags, name)).await.ok()?
    }

    async fn look_for(flags: &Parsed, name: &str) -> Result<Option<Self>> {
        // An engine that is named may be on another machine, and the cluster is not meant then.
        let is_name = name.chars().all(|it| it.is_ascii_alphanumeric() || "-_".contains(it));
        if flags.given("host") || !is_name {
            return Ok(None);
        }
        let Some(address) = cluster_access::find(flags) else { return Ok(None) };
        let cluster = Cluster::open(&address)?;

        let query = Query { labels: format!("{PROJECT_LABEL}={name}"), ..Query::default() };
        let ingresses: Vec<Ingress> = objects::list(cluster.client(), &query).await?;
        let mut namespaces =
            BTreeSet::from_iter(ingresses.iter().map(|it| it.namespace().to_owned()));
        for resource in &WORKLOADS {
            let workloads = cluster.client().list(resource, &query).await?;
            namespaces.extend(workloads.iter().map(|it| it.key().namespace));
        }

        let name = name.to_owned();
        Ok((!namespaces.is_empty()).then_some(Self {
            name,
            address,
            cluster,
            namespaces,
            ingresses,
        }))
    }

    /// Follows a request to each of its domains, and examines its namespace and its record.
    pub(crate) async fn explain(&self, flags: &Parsed, connection: &Connection) -> Result<Report> {
        let mut report = Report::default();
        for address in self.urls() {
            report.check("a request to each domain");
            // The namespace's diagnosis covers the hops of a request that succeeds.
            let failure = url::trace_failure(flags, connection, &Url::parse(&address)?).await?;
            let Some(mut path) = failure else { continue };

            let maintenance = Outcome::Maintenance.describe();
            if path.hops.last().is_some_and(|hop| hop.detail.starts_with(&maintenance)) {
                let advice =
                    format!("`isopod cluster proxy maintenance off {}` ends that.", self.name);
                path.add(Cause::new(maintenance, advice).of(&address));
            }
            if path.problems.is_empty() || !report.hops.is_empty() {
                path.hops.clear();
            }
            report.merge(path);
        }

        for namespace in &self.namespaces {
            report.merge(self.cluster.diagnose(Some(namespace), Coverage::Everything).await?);

            match self.failed_release(namespace).await {
                Ok(problem) => {
                    report.check("releases");
                    report.problems.extend(problem);
                }
                Err(error) => report.skip(format!("its releases: {error:#}")),
            }
        }
        Ok(report)
    }

    /// Returns the failure or the errors of its last release, or the failure of reading its record.
    async fn failed_release(&self, namespace: &str) -> Result<Option<Problem>> {
        let address = Address { namespace: Some(namespace.to_owned()), ..self.address.clone() };
        let deployed = Deployed::find(address, Reach::Named, &self.name, &[]).await?;
        let cause = match deployed.context("no cluster of isopod is known here")?.record {
            Ok(application) => {
                let flaw = applications::failed_release(&application);
                flaw.or_else(|| applications::error_rise(&application)).map(|flaw| flaw.cause)
            }
            Err(reason) => Some(Cause::new(
                format!("its record cannot be read: {reason}"),
                "Check your rights, or restore the application from a backup.",
            )),
        };
        Ok(cause.map(|cause| cause.of(format!("compose/{}", self.name))))
    }

    fn urls(&self) -> BTreeSet<String> {
        let mut urls = BTreeSet::new();
        for Ingress { spec, .. } in &self.ingresses {
            let scheme = if spec.tls.is_empty() { "http" } else { "https" };
            for rule in
                spec.rules.iter().filter(|it| !it.host.is_empty() && !it.host.starts_with('*'))
            {
                let paths = rule.http.iter().flat_map(|http| &http.paths);
                urls.extend(paths.map(|it| format!("{scheme}://{}{}", rule.host, it.path)));
            }
        }
        urls
    }
}
