//! Which image names a limited socket has given. Pods do not take such an image for the registry's.
//!
//! The journal holds a [`Mark`] under `limited/NAME`. It is written before the socket's request
//! runs, and names the one image that is trusted under that name, so no order of events lets
//! another pass.

use std::sync::Arc;

use isopod_base::times::Timestamp;
use isopod_images::Images;
use isopod_journal::{Batch, Journal};
use isopod_registry::Reference;
use serde::{Deserialize, Serialize};

use super::{ImageService, names};
use crate::background::blocking;
use crate::error::Result;

const PREFIX: &str = "limited/";
const VERSION: u32 = 1;
/// The retention period of the mark of a name without an image, for a build that still runs.
const GRACE_S: i64 = 7 * 24 * 3600;

/// An unreadable mark is the default one, which trusts no image.
#[derive(Default, Serialize, Deserialize)]
struct Mark {
    version: u32,
    /// The image that had the name before, or that a client with full rights has given it since.
    trusted_id: Option<String>,
    requested_s: i64,
}

impl ImageService {
    /// Returns whether the image `id` may have got its name through a limited socket.
    pub fn is_limited_name(&self, reference: &Reference, id: &str) -> bool {
        let mark = read(&self.journal, &names::canonical(reference));
        mark.is_some_and(|mark| mark.trusted_id.as_deref() != Some(id))
            && !self.was_pulled(reference, id)
    }

    /// Records that a client with full rights has given a name to the image `id`.
    pub async fn trust_image_name(&self, name: &str, id: &str) -> Result<()> {
        let name = names::canonical(&names::parse(name)?);
        let Some(mark) = read(&self.journal, &name) else { return Ok(()) };

        let batch = put(Batch::new(), &name, Mark { trusted_id: Some(id.to_owned()), ..mark });
        let journal = Arc::clone(&self.journal);
        blocking(move || Ok(journal.commit(batch)?)).await
    }

    /// Records that a limited socket is about to give a name.
    pub(crate) async fn limit_image_name(&self, name: &str) -> Result<()> {
        let name = names::canonical(&names::parse(name)?);
        let journal = Arc::clone(&self.journal);
        let store = Arc::clone(&self.store);
        blocking(move || limit(&journal, &store, &name)).await
    }
}

/// Marks a canonical name, and forgets the old marks of names that are gone.
pub(super) fn limit(journal: &Journal, store: &Images, name: &str) -> Result<()> {
    let now_s = Timestamp::now().seconds();
    let mut batch = Batch::new();
    for (key, bytes) in journal.scan(PREFIX) {
        if now_s - parse(&bytes).requested_s > GRACE_S
            && store.tagged_at(&key[PREFIX.len()..])?.is_none()
        {
            batch = batch.delete(key);
        }
    }

    // The image is read first: a request that overtakes this one has written its mark by then.
    // A name that does not resolve trusts no image.
    let current = store.resolve(name, None).ok().map(|image| image.id.to_string());
    let trusted_id = read(journal, name).map_or(current, |mark| mark.trusted_id);
    Ok(journal.commit(put(
        batch,
        name,
        Mark { version: VERSION, trusted_id, requested_s: now_s },
    ))?)
}

fn read(journal: &Journal, name: &str) -> Option<Mark> {
    journal.get(&format!("{PREFIX}{name}")).map(|bytes| parse(&bytes))
}

fn parse(bytes: &[u8]) -> Mark {
    serde_json::from_slice(bytes)
        .ok()
        .filter(|mark: &Mark| mark.version <= VERSION)
        .unwrap_or_default()
}

fn put(batch: Batch, name: &str, mark: Mark) -> Batch {
    batch.put(format!("{PREFIX}{name}"), serde_json::to_vec(&mark).expect("a mark has no map"))
}
