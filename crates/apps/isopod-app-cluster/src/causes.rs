//! The causes for which `up` is still waiting, as `isopod explain` finds them from the API.

use std::collections::HashSet;
use std::fmt::{self, Display, Formatter};
use std::io::Write;
use std::time::{Duration, Instant};

use isopod_command::output::sanitize;
use isopod_diagnosis::quote;
use isopod_kube_client::{Client, Object, Query, Resource};
use isopod_kube_diagnosis::{Finding, KINDS, Snapshot};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::Address;

/// The pause between two diagnoses. A healthy start is over before the first.
const INTERVAL: Duration = Duration::from_secs(5);

/// The start of an advised `isopod kubectl` command that reaches the cluster of this `up`.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Kubectl(String);

impl Kubectl {
    pub(super) fn of(address: &Address) -> Self {
        if let Ok(Some(host)) = address.ssh_host() {
            return Self(format!("isopod -H {} kubectl", quote(&host.to_string())));
        }

        let spell = |(name, value)| format!(" --{name} {}", quote(value));
        let given = String::from_iter(address.kubeconfig_flags().map(spell));
        Self(format!("isopod kubectl{given}"))
    }

    /// Returns the two lines of a finding, each after a line break.
    pub(super) fn describe(&self, Finding { object, problem, advice }: &Finding) -> String {
        let advice = advice.replace("`isopod kubectl", &format!("`{self}"));
        format!("\n  {object}: {}\n    {}", sanitize(problem), sanitize(&advice))
    }
}

impl Display for Kubectl {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

/// Prints the causes of a long wait, each once.
pub(super) struct Narrator {
    kubectl: Kubectl,
    last: Instant,
    printed: HashSet<String>,
}

impl Narrator {
    pub(super) fn new(kubectl: Kubectl) -> Self {
        Self { kubectl, last: Instant::now(), printed: HashSet::new() }
    }

    /// Returns whether it is time for another diagnosis.
    pub(super) fn is_due(&self) -> bool {
        self.last.elapsed() >= INTERVAL
    }

    /// Prints the new problems of some objects.
    pub(super) async fn narrate(&mut self, client: &Client, objects: &[&Value]) {
        for finding in diagnose(client, objects).await {
            if self.printed.insert(finding.problem.clone()) {
                let lines = self.kubectl.describe(&finding);
                writeln!(std::io::stderr(), "{}", lines.trim_start_matches('\n')).ok();
            }
        }
        self.last = Instant::now();
    }
}

/// Returns the objects of a namespace that a diagnosis needs, as far as the user may list them.
pub(super) async fn snapshot(client: &Client, namespace: &str) -> Snapshot {
    let mut snapshot = Snapshot::default();
    for resource in KINDS.into_iter().filter_map(|(version, kind)| Resource::of_kind(version, kind))
    {
        snapshot.0.extend(
            client.list(&resource, &Query::in_namespace(namespace)).await.unwrap_or_default(),
        );
    }
    snapshot
}

pub(super) async fn diagnose(client: &Client, objects: &[&Value]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for namespace in std::collections::BTreeSet::from_iter(objects.iter().map(|it| it.namespace()))
    {
        let snapshot = snapshot(client, namespace).await;
        let own = objects.iter().filter(|object| object.namespace() == namespace);
        findings.extend(own.flat_map(|object| snapshot.diagnose(object)));
    }
    findings
}
