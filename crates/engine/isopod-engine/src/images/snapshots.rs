//! The disk usage of containers' snapshots.

use super::ImageService;
use crate::ContainerSize;
use crate::background::blocking;
use crate::error::{Error, Result};
use std::sync::Arc;

impl ImageService {
    /// The disk usage of a container.
    pub(crate) async fn container_size(&self, id: &str) -> Result<ContainerSize> {
        let store = Arc::clone(&self.store);
        let id = id.to_owned();
        blocking(move || {
            let failed =
                |source| Error::internal(format_args!("measure container {id}")).because(source);
            let snapshots = store.snapshots();
            let written = snapshots.usage(&id).map_err(failed)?.bytes;
            let mut below = 0;
            let mut parent = snapshots.stat(&id).map_err(failed)?.and_then(|info| info.parent);
            while let Some(key) = parent {
                below += snapshots.usage(&key).map_err(failed)?.bytes;
                parent = snapshots.stat(&key).map_err(failed)?.and_then(|info| info.parent);
            }
            Ok(ContainerSize { written_bytes: written, root_bytes: written + below })
        })
        .await
    }

    /// Measures the writable layer of a container.
    pub async fn writable_layer_usage(&self, id: &str) -> Result<isopod_images::snapshot::Usage> {
        let store = Arc::clone(&self.store);
        let id = id.to_owned();
        blocking(move || {
            store.snapshots().usage(&id).map_err(|source| {
                Error::internal(format_args!("measure container {id}")).because(source)
            })
        })
        .await
    }
}
