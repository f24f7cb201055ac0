//! Finds the compose projects of `--project` that ran on the cluster when the backup was taken.
//!
//! A project that has moved there leaves its old volumes on the engine. Restoring those would
//! succeed, and change nothing that the project uses.

use anyhow::{Result, ensure};
use isopod_kube_client::Object;
use isopod_restic::Reader;
use serde_json::Value;

use super::objects;
use crate::engine::PROJECT_LABEL;
use crate::manifest::Manifest;
use crate::output::warn;

/// The label of `up --cluster`. Its value is the project's name, if that is a valid value.
const CLUSTER_PROJECT_LABEL: &str = "isopod.io/project";
const WORKLOAD_KINDS: [&str; 3] = ["DaemonSet", "Deployment", "Job"];

/// Fails for a project that ran only on the cluster, and warns about one that ran there too.
pub(super) fn check(reader: &Reader<'_>, manifest: &Manifest, projects: &[String]) -> Result<()> {
    if projects.is_empty() {
        return Ok(());
    }

    for namespace in manifest.cluster.iter().flat_map(|cluster| &cluster.namespaces) {
        let saved = objects::saved(reader, namespace).unwrap_or_else(|error| {
            warn(format!("namespace {namespace}: {error:#}"));
            Vec::new()
        });
        for project in projects.iter().filter(|project| has_workload(&saved, project)) {
            ensure!(
                has_containers(manifest, project),
                "in this backup the project {project} runs on the cluster, and --project is for \
                 the engine: use --namespace {namespace}, or --volume for a volume that it left \
                 on the engine"
            );
            warn(format!(
                "the project {project} also runs on the cluster; --namespace {namespace} restores \
                 that copy"
            ));
        }
    }
    Ok(())
}

/// `down` keeps the namespace and the claims, so only a workload shows that a project runs.
fn has_workload(saved: &[Value], project: &str) -> bool {
    let mut workloads = saved.iter().filter(|it| WORKLOAD_KINDS.contains(&objects::kind(it)));
    workloads.any(|it| it.label(CLUSTER_PROJECT_LABEL) == Some(project))
}

fn has_containers(manifest: &Manifest, project: &str) -> bool {
    let mut projects =
        manifest.containers.iter().flat_map(|it| it.config.labels.get(PROJECT_LABEL));
    projects.any(|name| name == project)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_workload_of_the_project_counts() {
        for (kind, project, expected) in [
            ("Deployment", "shop", true),
            ("DaemonSet", "shop", true),
            ("Deployment", "blog", false),
            ("PersistentVolumeClaim", "shop", false),
            ("Namespace", "shop", false),
        ] {
            let object =
                json!({"kind": kind, "metadata": {"labels": {"isopod.io/project": project}}});
            assert_eq!(has_workload(&[object], "shop"), expected, "{kind} of {project}");
        }
    }
}
