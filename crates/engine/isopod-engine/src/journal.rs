//! Access to the journal, which holds every durable record of the engine.

use crate::background::blocking;
use crate::config::Config;
use crate::error::{Error, Result};
use isopod_journal::{Batch, Journal};
use std::sync::Arc;
use std::time::Duration;

/// The timeout for another engine to release the data directory.
const LOCK_LIMIT: Duration = Duration::from_secs(3);

/// Opens the journal. A killed engine's lock may be held for a moment by a child of its that has
/// not executed its own program yet.
pub(crate) fn open(config: &Config) -> Result<Journal> {
    let limit = std::time::Instant::now() + LOCK_LIMIT;
    loop {
        match Journal::open(&config.data_root.join("journal")) {
            Err(isopod_journal::Error::InUse { .. }) if std::time::Instant::now() < limit => {
                std::thread::sleep(Duration::from_millis(5));
            }
            Err(isopod_journal::Error::InUse { .. }) => {
                return Err(Error::new(
                    crate::ErrorKind::Unavailable,
                    format_args!("{} is in use by another engine", config.data_root.display()),
                ));
            }
            opened => {
                return opened
                    .map_err(|source| Error::internal("open the data root").because(source));
            }
        }
    }
}

/// Commits a batch. It is durable when this returns.
pub(crate) async fn commit(journal: &Arc<Journal>, batch: Batch) -> Result<()> {
    let journal = Arc::clone(journal);
    blocking(move || Ok(journal.commit(batch)?)).await
}

/// Commits changes that the next start would make again if a power cut undid them.
pub(crate) async fn commit_unsynced(journal: &Arc<Journal>, batch: Batch) -> Result<()> {
    let journal = Arc::clone(journal);
    blocking(move || Ok(journal.commit_unsynced(batch)?)).await
}
