//! `isopod explain NAME` for a compose project that runs on the cluster.

use std::collections::BTreeSet;

use anyhow::{Context, Result};
use isopod_command::Parsed;
use isopod_diagnosis::Report;
use isopod_yaml::lenient::{items, text};
use serde_json::Value;

use crate::connection::Connection;
use crate::parts::ask_json;
use crate::request::Outcome;
use crate::{cluster, url};

const PROJECT_LABEL: &str = "isopod.io/project";
const KINDS: &str = "deployments,statefulsets,daemonsets,cronjobs,ingresses";

/// The workloads and Ingresses of a project.
pub(crate) struct ClusterApplication(Vec<Value>);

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
        (!objects.is_empty()).then_some(Self(objects))
    }

    /// Follows a request to each of its domains, and examines its namespace.
    pub(crate) async fn explain(&self, flags: &Parsed, connection: &Connection) -> Result<Report> {
        let mut report = Report::default();
        for address in self.urls() {
            let (_, mut path) = url::trace(flags, connection, &address).await?;
            report.check("a request to each domain");

            // An API need not serve its root.
            path.problems.retain(|it| it.problem != Outcome::Status(404).describe());
            if path.problems.is_empty() || !report.hops.is_empty() {
                path.hops.clear();
            }
            report.merge(path);
        }

        let namespaces = self.0.iter().map(|object| text(&object["metadata"]["namespace"]));
        for namespace in namespaces.collect::<BTreeSet<_>>() {
            let survey = cluster::diagnose(flags, &[format!("--namespace={namespace}")])?;
            report.merge(survey.context("the cluster has stopped")?);
        }
        Ok(report)
    }

    fn urls(&self) -> BTreeSet<String> {
        let mut urls = BTreeSet::new();
        for spec in self.0.iter().filter(|it| it["kind"] == "Ingress").map(|it| &it["spec"]) {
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
