//! The task that writes the status of definitions, and deletes the objects of deleted ones.

use std::sync::{Arc, PoisonError};
use std::time::Duration;

use isopod_kube_crd::CLEANUP_FINALIZER;
use serde_json::Value;

use super::{COLLECTION, DEFINITION, Entry};
use crate::call::Call;
use crate::decode::text;
use crate::verbs::{Change, DeleteOptions};
use crate::{Result, Server};

/// The delay after a failure, and while objects wait for their finalizers.
const RETRY_DELAY: Duration = Duration::from_millis(500);

impl Entry {
    fn needs_cleanup(&self) -> bool {
        let finalizers = self.summary["metadata"]["finalizers"].as_array();
        !text(&self.summary, "deletionTimestamp").is_empty()
            && finalizers
                .is_some_and(|all| all.iter().any(|finalizer| finalizer == CLEANUP_FINALIZER))
    }
}

impl Server {
    /// Follows the definitions until the server stops.
    pub(crate) async fn reconcile_definitions(self: Arc<Self>) {
        loop {
            let mut changes = self.storage.watch(COLLECTION, self.storage.revision());
            self.refresh_custom_resources();
            let pending = self.pending_definitions();
            for entry in &pending {
                let result = match entry.needs_cleanup() {
                    true => self.clean_up(entry).await,
                    false => self.write_status(entry).await,
                };
                if let Some(error) = result.err().filter(|error| ![404, 409].contains(&error.code))
                {
                    tracing::warn!(%error, name = entry.stored.name(), "cannot reconcile a CRD");
                }
            }
            tokio::select! {
                () = self.stopped() => return,
                _ = changes.next() => {}
                () = tokio::time::sleep(RETRY_DELAY), if !pending.is_empty() => {}
            }
        }
    }

    fn pending_definitions(&self) -> Vec<Entry> {
        let by_name = self.definitions.by_name.lock().unwrap_or_else(PoisonError::into_inner);
        by_name
            .values()
            .filter(|entry| entry.is_status_stale || entry.needs_cleanup())
            .cloned()
            .collect()
    }

    async fn write_status(&self, entry: &Entry) -> Result<()> {
        let mut definition = entry.stored.parse();
        definition["status"] = entry.summary["status"].clone();
        self.write_definition(definition, "status").await
    }

    /// Deletes a definition's objects, and releases the definition once they are gone.
    async fn clean_up(&self, entry: &Entry) -> Result<()> {
        drop(self.definitions.creations.write().await);
        self.storage.sync().await?;
        let objects = || self.storage.all(entry.stored.name(), "");
        // Any other version would prune the objects that finalizers keep.
        if let Some((served, _)) = entry.versions.first() {
            let call = Call::internal(Arc::clone(served), "", "");
            self.delete_all(&call, &objects(), &DeleteOptions::default()).await?;
        }
        if !objects().is_empty() {
            return Ok(());
        }
        let mut definition = entry.stored.parse();
        if let Some(finalizers) = definition["metadata"]["finalizers"].as_array_mut() {
            finalizers.retain(|finalizer| finalizer != CLEANUP_FINALIZER);
        }
        self.write_definition(definition, "").await
    }

    /// Replaces a definition, unless it changed since it was read.
    async fn write_definition(&self, definition: Value, subresource: &str) -> Result<()> {
        let call = Call::internal(self.registry.builtin(DEFINITION), "", text(&definition, "name"));
        let call = Call { subresource: subresource.to_owned(), ..call };
        self.update(&call, &Change::Replace(definition)).await.map(drop)
    }
}
