//! Work that leaves the current task.

use crate::error::{Error, Result};
use tracing::Span;

/// Runs work that blocks on the blocking thread pool, in the caller's span.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    let span = Span::current();
    match tokio::task::spawn_blocking(move || span.in_scope(work)).await {
        Ok(result) => result,
        Err(error) => Err(Error::internal("a background task failed").because(error)),
    }
}

/// Runs a cleanup that blocks and logs its own failures.
pub(crate) async fn cleanup(work: impl FnOnce() + Send + 'static) {
    let outcome = blocking(move || {
        work();
        Ok(())
    });
    if let Err(error) = outcome.await {
        tracing::warn!(error = %error.full_message(), "a cleanup did not finish");
    }
}
