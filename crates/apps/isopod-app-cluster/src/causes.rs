//! The causes for which `up` is still waiting, as `isopod explain` finds them from the API.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::fmt::{self, Display, Formatter};
use std::io::Write;
use std::time::{Duration, Instant};

use isopod_command::output::sanitize;
use isopod_diagnosis::quote;
use isopod_kube_client::{Client, Object, Query, Resource};
use isopod_kube_diagnosis::{Finding, KINDS, Snapshot};
use isopod_kube_types::Json;
use isopod_kube_types::core::{ContainerStatus, Pod, PodPhase};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::Address;

/// The pause between two diagnoses.
const INTERVAL: Duration = Duration::from_secs(5);
/// The time for which a pod may take to start before the reason is printed. Until then a failing
/// probe is the normal state, and would read as a fault of a good release.
const ORDINARY_START: Duration = Duration::from_secs(60);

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
    /// The time at which each pod was first seen starting.
    starting_since: HashMap<String, Instant>,
}

impl Narrator {
    pub(super) fn new(kubectl: Kubectl) -> Self {
        Self {
            kubectl,
            last: Instant::now(),
            printed: HashSet::new(),
            starting_since: HashMap::new(),
        }
    }

    /// Returns whether it is time for another diagnosis.
    pub(super) fn is_due(&self) -> bool {
        self.last.elapsed() >= INTERVAL
    }

    /// Prints the new problems of some objects.
    pub(super) async fn narrate(&mut self, client: &Client, objects: &[&Value]) {
        let Diagnosis { findings, starting_pods } = diagnose(client, objects).await;
        for finding in findings {
            if starting_pods.contains(&finding.object) {
                let since = self.starting_since.entry(finding.object.clone());
                if since.or_insert_with(Instant::now).elapsed() < ORDINARY_START {
                    continue;
                }
            }
            if self.printed.insert(finding.problem.clone()) {
                let mut lines = self.kubectl.describe(&finding);
                for namespace in BTreeSet::from_iter(objects.iter().map(|it| it.namespace())) {
                    lines = crate::conceal::conceal_text(client, namespace, lines).await;
                }
                writeln!(crate::console::stderr(), "{}", lines.trim_start_matches('\n')).ok();
            }
        }
        self.last = Instant::now();
    }
}

/// Returns the objects of a namespace that a diagnosis needs. A diagnosis only explains a wait or a
/// failure, so a kind that cannot be listed, for lack of rights or in an outage, is left out.
pub(super) async fn snapshot(client: &Client, namespace: &str) -> Snapshot {
    let mut snapshot = Snapshot::default();
    for resource in KINDS.into_iter().filter_map(|(version, kind)| Resource::of_kind(version, kind))
    {
        match client.list(&resource, &Query::in_namespace(namespace)).await {
            Ok(objects) => snapshot.0.extend(objects),
            Err(error) => {
                tracing::debug!(
                    namespace,
                    "the diagnosis lacks a kind: {}",
                    isopod_base::chain(&error)
                );
            }
        }
    }
    snapshot
}

#[derive(Default)]
pub(super) struct Diagnosis {
    pub(super) findings: Vec<Finding>,
    /// The pods in which nothing has failed, as `pod/NAME`.
    starting_pods: HashSet<String>,
}

/// Finds the problems of some objects, from one snapshot of each of their namespaces.
pub(super) async fn diagnose(client: &Client, objects: &[&Value]) -> Diagnosis {
    let mut diagnosis = Diagnosis::default();
    for namespace in BTreeSet::from_iter(objects.iter().map(|it| it.namespace())) {
        let snapshot = snapshot(client, namespace).await;
        let own = objects.iter().filter(|object| object.namespace() == namespace);
        diagnosis.findings.extend(own.flat_map(|object| snapshot.diagnose(object)));

        let pods = snapshot.0.iter().filter(|object| object["kind"] == "Pod");
        let starting = pods.filter(|pod| Pod::from_json(pod).is_ok_and(|pod| is_starting(&pod)));
        diagnosis.starting_pods.extend(starting.map(|pod| format!("pod/{}", pod.name())));
    }
    diagnosis
}

/// Returns whether a pod has a node, and none of its containers has failed or is stuck.
fn is_starting(Pod { spec, status, .. }: &Pod) -> bool {
    let has_trouble = |container: &ContainerStatus| {
        let state = &container.state;
        let has_failed = state.terminated.as_ref().is_some_and(|end| end.exit_code != 0);
        let is_stuck = state.waiting.as_ref().is_some_and(|waiting| {
            !matches!(waiting.reason.as_str(), "ContainerCreating" | "PodInitializing")
        });
        has_failed || is_stuck || container.restart_count > 0
    };

    let is_placed = !spec.node_name.is_empty() && status.phase != Some(PodPhase::Failed);
    let mut containers = status.init_container_statuses.iter().chain(&status.container_statuses);
    is_placed && !containers.any(has_trouble)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_pod_without_a_failure_is_starting() {
        for (node, container, expected) in [
            ("a", json!({"state": {"running": {}}}), true),
            ("a", json!({"state": {"waiting": {"reason": "ContainerCreating"}}}), true),
            ("a", json!({"state": {"waiting": {"reason": "ImagePullBackOff"}}}), false),
            ("a", json!({"state": {"terminated": {"exitCode": 1}}}), false),
            ("a", json!({"state": {"running": {}}, "restartCount": 1}), false),
            ("", json!({}), false),
        ] {
            let pod =
                json!({"spec": {"nodeName": node}, "status": {"containerStatuses": [container]}});
            assert_eq!(is_starting(&Pod::from_json(&pod).unwrap()), expected, "{pod}");
        }
    }
}
