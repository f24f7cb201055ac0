//! The facts about compose projects that `cluster drain` and `cluster replace` need.

use std::collections::BTreeMap;

use anyhow::Result;
use isopod_base::times::Timestamp;
use isopod_kube_client::{Client, Query};
use isopod_kube_compose::PROJECT_LABEL;
use isopod_kube_operations::relocation::StopOrder;
use isopod_kube_types::Meta;
use isopod_kube_types::lean::Pod;
use isopod_kube_workload::WORKLOAD_LABEL;

use crate::compose::History;
use crate::lifecycle::Controllers;

/// Returns the order of `compose stop` for the pods of compose projects.
pub(super) async fn stop_order(client: &Client, pods: &[Pod]) -> Result<StopOrder> {
    let mut order = StopOrder::default();
    for (project, pods) in by_project(pods) {
        let controllers = Controllers::read(client, &project).await?;
        let names = controllers.names();
        let layers = controllers.layers(&names);

        for pod in pods {
            let is_own = |name: &&String| pod.label(WORKLOAD_LABEL) == Some(name.as_str());
            order
                .insert(pod, layers.iter().position(|layer| layer.iter().any(is_own)).unwrap_or(0));
        }
    }
    Ok(order)
}

/// Returns advice for each project whose pods among `pods` have got other secrets since a backup.
pub(super) async fn changed_secrets(
    client: &Client,
    pods: &[Pod],
    backup_time: Timestamp,
) -> Result<Vec<String>> {
    let mut advice = Vec::new();
    for (project, pods) in by_project(pods) {
        let history = History::read(client, &project).await?;
        let services = Vec::from_iter(pods.iter().filter_map(|pod| pod.label(WORKLOAD_LABEL)));
        if let Some(number) = history.release_with_other_secrets(backup_time, &services) {
            let name = &history.application.name;
            advice.push(format!(
                "The secrets of {name} have changed since its backup, and a restored database has \
                 its old password. If that is one of them, run `isopod rollback -p {name} {number} --passwords` \
                 once the volumes are restored."
            ));
        }
    }
    Ok(advice)
}

/// Groups the pods of compose projects, each group with the query for its project's objects.
fn by_project(pods: &[Pod]) -> Vec<(Query, Vec<&Pod>)> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for pod in pods {
        if let Some(project) = pod.label(PROJECT_LABEL) {
            groups.entry((pod.namespace(), project)).or_default().push(pod);
        }
    }

    let query = |(namespace, project)| Query {
        labels: format!("{PROJECT_LABEL}={project}"),
        ..Query::in_namespace(namespace)
    };
    groups.into_iter().map(|(key, pods)| (query(key), pods)).collect()
}
