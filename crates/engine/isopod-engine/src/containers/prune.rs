//! Removing containers that do not run.

use super::ContainerService;
use crate::error::Result;
use crate::filters::{check_filters, labels_match};
use crate::{EventType, Filters, Pruned, RemoveContainer, Status};
use isopod_base::times::Timestamp;
use std::collections::BTreeMap;
use std::sync::Arc;

impl ContainerService {
    /// Removes containers that do not run, by the filters `label label! until`. Those with one
    /// of `spared_labels` stay, whatever the filters are.
    pub async fn prune_containers(
        self: &Arc<Self>,
        filters: &Filters,
        spared_labels: &[&str],
    ) -> Result<Pruned> {
        check_filters(filters, &["label", "label!", "until"])?;
        let until = crate::times::until(filters)?;

        let mut pruned = Pruned::default();
        for container in self.containers.listed() {
            let record = container.record();
            // A task that was just created is about to be started by its node.
            let dead = matches!(record.state.status, Status::Exited | Status::Dead)
                || record.state.status == Status::Created && !record.is_task();
            let old =
                until.is_none_or(|until| record.created.unwrap_or_else(Timestamp::now) < until);
            let is_spared =
                spared_labels.iter().any(|label| record.config.labels.contains_key(*label));
            if !dead || !old || is_spared || !labels_match(&record.config.labels, filters) {
                continue;
            }
            // The agent reads a task's exit status before it stops the sandbox. If the container went
            // earlier, the task would count as killed, and a job would repeat it.
            if record
                .pod
                .as_ref()
                .is_some_and(|task| !self.networks.is_sandbox_stopped(&task.sandbox_id))
            {
                continue;
            }

            // A container that cannot be measured is still removed. A failed removal logs its
            // cause.
            let size = self
                .images
                .container_size(&container.id)
                .await
                .map_or(0, |size| size.written_bytes);
            if self.remove_container(&container.id, RemoveContainer::default()).await.is_ok() {
                pruned.removed.push(container.id.clone());
                pruned.reclaimed_bytes += size;
                record.pod.iter().for_each(|member| remove_logs(&member.log_path));
            }
        }

        let attributes =
            BTreeMap::from([("reclaimed".to_owned(), pruned.reclaimed_bytes.to_string())]);
        self.events.emit(EventType::Container, "prune", "", attributes);
        Ok(pruned)
    }
}

/// Removes a task's log and its rotated parts, which are in a directory of the node's agent.
fn remove_logs(path: &std::path::Path) {
    let Some((directory, name)) = path.parent().zip(path.file_name()) else { return };
    for entry in std::fs::read_dir(directory).into_iter().flatten().flatten() {
        if entry.file_name().as_encoded_bytes().starts_with(name.as_encoded_bytes()) {
            let path = entry.path();
            if let Err(error) = std::fs::remove_file(&path) {
                tracing::warn!(path = %path.display(), %error, "failed to remove a task's log");
            }
        }
    }
}
