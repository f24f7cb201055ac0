//! Which names lead to an image that came from a registry.
//!
//! The journal holds the image's id under `pulled/NAME`. A name that leads to another image was
//! given by a build, a load or a tag.

use std::sync::Arc;

use isopod_journal::{Batch, Journal};
use isopod_registry::Reference;

use super::ImageService;
use crate::background::blocking;
use crate::error::Result;

const PREFIX: &str = "pulled/";

impl ImageService {
    /// Returns whether the latest pull of `reference` gave the image `id`.
    pub fn was_pulled(&self, reference: &Reference, id: &str) -> bool {
        was_pulled(&self.journal, reference, id)
    }

    /// Records a pull, and forgets those whose names are gone.
    pub(super) async fn record_pull(&self, reference: &Reference, id: String) -> Result<()> {
        if self.was_pulled(reference, &id) {
            return Ok(());
        }
        let journal = Arc::clone(&self.journal);
        let store = Arc::clone(&self.store);
        let key = format!("{PREFIX}{}", reference.with_default_tag());
        blocking(move || {
            let names: Vec<String> =
                store.list()?.into_iter().flat_map(|image| image.names).collect();
            let mut batch = Batch::new();
            for (old, _) in journal.scan(PREFIX) {
                if !names.iter().any(|name| *name == old[PREFIX.len()..]) {
                    batch = batch.delete(old);
                }
            }
            Ok(journal.commit(batch.put(key, id.into_bytes()))?)
        })
        .await
    }
}

pub(super) fn was_pulled(journal: &Journal, reference: &Reference, id: &str) -> bool {
    let recorded = journal.get(&format!("{PREFIX}{}", reference.with_default_tag()));
    recorded.is_some_and(|recorded| *recorded == *id.as_bytes())
}
