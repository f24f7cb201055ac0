//! Spans and failure lines for the engine's log. `DESIGN.md` lists the spans.

use crate::error::{Error, ErrorKind, Result};
use tracing::{Instrument, Span};

/// Runs an operation in the span of its object, and logs its failure. `action` completes the
/// sentence "failed to …".
pub(crate) fn traced<T>(
    span: Span,
    action: &'static str,
    operation: impl Future<Output = Result<T>>,
) -> impl Future<Output = Result<T>> {
    // Boxed, because the wrapper would otherwise hold a large future twice.
    let operation = Box::pin(operation);
    async move { operation.await.inspect_err(|error| log_failure(action, error)) }.instrument(span)
}

/// Logs a failed operation. One that the object's state rules out is routine, and no warning.
pub(crate) fn log_failure(action: &str, error: &Error) {
    let cause = without_queries(&error.full_message());
    match error.kind() {
        ErrorKind::NotModified | ErrorKind::NotRunning | ErrorKind::Conflict => {
            tracing::debug!(error = %cause, "refused to {action}");
        }
        _ => tracing::warn!(error = %cause, "failed to {action}"),
    }
}

/// Removes the query of each URL in a message. Registries redirect to URLs that are signed there.
pub(crate) fn without_queries(message: &str) -> String {
    let mut cleaned = String::new();
    for word in message.split_inclusive([' ', '"']) {
        match word.split_once('?') {
            Some((url, _)) if url.contains("://") => {
                cleaned.push_str(url);
                cleaned.extend(word.chars().last().filter(|end| matches!(end, ' ' | '"')));
            }
            _ => cleaned.push_str(word),
        }
    }
    cleaned
}

#[cfg(test)]
mod tests {
    use super::without_queries;

    #[test]
    fn queries_stay_out_of_the_log() {
        for (message, logged) in [
            ("GET \"https://a/b?token=x\": refused", "GET \"https://a/b\": refused"),
            ("blob from http://a/b?c=d is too large", "blob from http://a/b is too large"),
            ("GET http://a/?c", "GET http://a/"),
            ("is it running?", "is it running?"),
        ] {
            assert_eq!(without_queries(message), logged);
        }
    }
}
