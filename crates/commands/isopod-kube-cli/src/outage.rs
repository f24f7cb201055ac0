//! Waits out an outage of the datastore while a server starts.
//!
//! A server that joins changes the quorum, and an election or a slow disk can then fail its first
//! requests. Without systemd, nothing would start it again.

use std::fmt::Display;
use std::time::{Duration, Instant};

use isopod_kube_apiserver::ApiError;
use isopod_kube_storage::StorageError;

/// The longest outage that is waited for.
const TIMEOUT: Duration = Duration::from_secs(120);
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// An error that an outage of the datastore may have caused.
pub(crate) trait Outage: Display {
    fn is_outage(&self) -> bool;
}

impl Outage for anyhow::Error {
    fn is_outage(&self) -> bool {
        matches!(self.downcast_ref(), Some(StorageError::Unavailable(_)))
    }
}

impl Outage for ApiError {
    fn is_outage(&self) -> bool {
        self.code >= 500
    }
}

/// Repeats a step until the datastore answers. The step must be idempotent, since a write that has
/// timed out may still take effect.
pub(crate) async fn outlast<T, E: Outage>(step: impl AsyncFn() -> Result<T, E>) -> Result<T, E> {
    let began = Instant::now();
    loop {
        match step().await {
            Err(error) if error.is_outage() && began.elapsed() < TIMEOUT => {
                tracing::warn!("waiting for the datastore: {error}");
                tokio::time::sleep(RETRY_DELAY).await;
            }
            outcome => return outcome,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test]
    async fn an_outage_is_waited_for_and_another_error_is_not() {
        let attempts = Cell::new(0);
        let step = async || {
            attempts.set(attempts.get() + 1);
            let error = match attempts.get() {
                ..=4 => StorageError::Unavailable("request timed out".into()),
                _ => StorageError::TooLarge,
            };
            Err::<(), _>(anyhow::Error::from(error))
        };

        let error = outlast(step).await.unwrap_err();
        assert!(matches!(error.downcast_ref(), Some(StorageError::TooLarge)));
        assert_eq!(attempts.get(), 5);
    }
}
