//! `isopod explain NAME` for a compose project that runs on the cluster.

use std::collections::BTreeSet;

use anyhow::{Context, Result};
use isopod_app_cluster::{Address, Deployed, Reach};
use isopod_command::Parsed;
use isopod_diagnosis::{Cause, Problem, Report};
use isopod_yaml::lenient::{items, text};
use serde_json::Value;

use crate::connection::Connection;
use crate::parts::ask_json;
use crate::request::Outcome;
use crate::{applications, cluster, url};

const PROJECT_LABEL: &str = "isopod.io/project";
const KINDS: &str = "deployments,statefulsets,daemonsets,cronjobs,ingresses";

/// A project on the cluster.
pub(crate) struct ClusterApplication {
    name: String,
    /// Its workloads and Ingresses.
    objects: Vec<Value>,
    /// The kubeconfig of the local server, if the user has none.
    kubeconfig: Option<String>,
}

impl ClusterApplication {
    /// Looks for a project in the cluster that `isopod kubectl` would use.
    pub(crate) fn find(flags: &Parsed, name: &str) -> Option<Self> {
        // An engine that is named may be on another machine, and the cluster is not meant then.
        let is_name = name.chars().all(|it| it.is_ascii_alphanumeric() || "-_".contains(it));
        if flags.given("host") || !is_name {
            return None;
        }

        let connection = cluster::connection_words(flags)?;
        let selector = format!("--selector={PROJECT_LABEL}={name}");
        let mut words = vec!["kubectl", "get", KINDS, "-A", "--output=json", selector.as_str()];
        words.extend(connection.iter().map(String::as_str));

        // The name is only a guess, so a cluster that cannot be asked leaves the engine's answer.
        let objects = items(&ask_json(&words).ok()?["items"]).to_vec();
        let kubeconfig = connection.iter().find_map(|word| word.strip_prefix("--kubeconfig="));
        let kubeconfig = kubeconfig.map(String::from);
        (!objects.is_empty()).then(|| Self { name: name.to_owned(), objects, kubeconfig })
    }

    /// Follows a request to each of its domains, and examines its namespace and its record.
    pub(crate) async fn explain(&self, flags: &Parsed, connection: &Connection) -> Result<Report> {
        let mut report = Report::default();
        for address in self.urls() {
            let (_, mut path) = url::trace(flags, connection, &address).await?;
            report.check("a request to each domain");

            // An API need not serve its root.
            path.problems.retain(|it| it.problem != Outcome::Status(404).describe());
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

        for namespace in self.namespaces() {
            let survey = cluster::diagnose(flags, &[format!("--namespace={namespace}")])?;
            report.merge(survey.context("the cluster has stopped")?);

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
        let address = Address {
            kubeconfig: self.kubeconfig.clone(),
            namespace: Some(namespace.to_owned()),
            ..Address::default()
        };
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

    /// Returns the namespaces in which it runs.
    pub(crate) fn namespaces(&self) -> BTreeSet<&str> {
        self.objects.iter().map(|object| text(&object["metadata"]["namespace"])).collect()
    }

    fn urls(&self) -> BTreeSet<String> {
        let mut urls = BTreeSet::new();
        for spec in self.objects.iter().filter(|it| it["kind"] == "Ingress").map(|it| &it["spec"]) {
            let scheme = if items(&spec["tls"]).is_empty() { "http" } else { "https" };
            for rule in items(&spec["rules"]) {
                let host = text(&rule["host"]);
                if !host.is_empty() && !host.starts_with('*') {
                    let paths = items(&rule["http"]["paths"]).iter().map(|it| text(&it["path"]));
                    urls.extend(paths.map(|path| format!("{scheme}://{host}{path}")));
                }
            }
        }
        urls
    }
}
