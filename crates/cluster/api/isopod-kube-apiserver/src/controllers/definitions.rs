//! The task that writes the status of definitions, and deletes the objects of deleted ones.

use std::sync::Arc;
use std::time::Duration;

use isopod_kube_crd::CLEANUP_FINALIZER;
use serde_json::Value;
use tracing::Instrument;

use crate::Result;
use crate::call::Call;
use crate::custom::{COLLECTION, DEFINITION, Definitions, Entry};
use crate::decode::metadata_text;
use crate::objects::Objects;
use crate::shutdown::Shutdown;
use crate::verbs::{Change, DeleteOptions, Writer};

/// The delay after a failure, and while objects wait for their finalizers.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Establishes definitions, and cleans up after deleted ones.
pub(crate) struct DefinitionController {
    pub(crate) objects: Objects,
    pub(crate) definitions: Arc<Definitions>,
    pub(crate) writer: Arc<Writer>,
}

impl DefinitionController {
    /// Follows the definitions until the server stops.
    pub(crate) async fn run(self, shutdown: Shutdown) {
        loop {
            let mut changes =
                self.objects.storage.watch(COLLECTION, self.objects.storage.revision());
            self.definitions.refresh();
            let pending = self.definitions.pending();
            for entry in &pending {
                let span = tracing::info_span!("definition", name = entry.stored.name());
                self.reconcile(entry).instrument(span).await;
            }

            tokio::select! {
                () = shutdown.wait() => return,
                _ = changes.next() => {}
                () = tokio::time::sleep(RETRY_DELAY), if !pending.is_empty() => {}
            }
        }
    }

    async fn reconcile(&self, entry: &Entry) {
        let result = match entry.needs_cleanup() {
            true => self.clean_up(entry).await,
            false => self.write_status(entry).await,
        };

        // After a conflict or a removal, the watch brings the newer state.
        if let Some(error) = result.err().filter(|error| ![404, 409].contains(&error.code)) {
            tracing::warn!(%error, "cannot reconcile a CRD");
        }
    }

    async fn write_status(&self, entry: &Entry) -> Result<()> {
        let mut definition = entry.stored.parse();
        definition["status"] = entry.summary["status"].clone();
        self.write_definition(definition, "status").await
    }

    /// Deletes a definition's objects, and releases the definition once they are gone.
    async fn clean_up(&self, entry: &Entry) -> Result<()> {
        self.definitions.finish_creations().await;
        self.objects.storage.sync().await?;
        let objects = || self.objects.storage.all(entry.stored.name(), "");
        // Any other version would prune the objects that finalizers keep.
        if let Some(served) = entry.storage_version() {
            let call = Call::internal(Arc::clone(served), "", "");
            self.writer.delete_all(&call, &objects(), &DeleteOptions::default()).await?;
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
        let call = Call::internal(
            self.objects.registry.builtin(DEFINITION),
            "",
            metadata_text(&definition, "name"),
        );
        let call = Call { subresource: subresource.to_owned(), ..call };
        self.writer.update(&call, &Change::Replace(definition)).await.map(drop)
    }
}
