//! Serialises the work on each volume, which several pods may share.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};

use isopod_base::lock;
use tokio::sync::OwnedMutexGuard;

/// A lock for each volume that is being worked on.
#[derive(Default)]
pub(crate) struct VolumeLocks(Mutex<HashMap<String, Weak<tokio::sync::Mutex<()>>>>);

impl VolumeLocks {
    /// Waits until nothing else is in flight for a volume, as CSI demands of its callers.
    pub(super) async fn lock(&self, unique_name: String) -> OwnedMutexGuard<()> {
        let mutex = {
            let mut busy = lock(&self.0);
            busy.retain(|_, mutex| mutex.strong_count() > 0);
            let mutex = busy.get(&unique_name).and_then(Weak::upgrade).unwrap_or_default();
            busy.insert(unique_name, Arc::downgrade(&mutex));
            mutex
        };
        mutex.lock_owned().await
    }
}
