//! Runs an image operation on a task of its own, and streams its progress.

use crate::error::Result;
use crate::model::{Progress, ProgressStream};
use crate::trace::traced;
use tokio::sync::mpsc;
use tracing::Span;

pub(crate) use isopod_transfer::{Counter, Reporter};

/// Steps that wait for a slow client before the operation waits with them.
const QUEUED: usize = 256;

/// The sending side of a progress stream.
pub(crate) struct Operation(mpsc::Sender<Result<Progress>>);

/// Returns an operation that is yet to run, and its stream.
pub(crate) fn channel() -> (Operation, ProgressStream) {
    let (sender, stream) = mpsc::channel(QUEUED);
    (Operation(sender), stream)
}

impl Operation {
    /// Returns a reporter for the operation's steps.
    pub(crate) fn reporter(&self) -> Reporter {
        Reporter::to_channel(self.0.clone())
    }

    /// Runs the operation and sends its failure last. It is abandoned when the stream is dropped.
    pub(crate) fn run(
        self,
        span: Span,
        action: &'static str,
        operation: impl Future<Output = Result<()>> + Send + 'static,
    ) {
        let operation = traced(span.clone(), action, operation);
        tokio::spawn(async move {
            tokio::select! {
                outcome = operation => {
                    if let Err(error) = outcome {
                        // The client may have left, and the failure is in the log.
                        let _ = self.0.send(Err(error)).await;
                    }
                }
                () = self.0.closed() => tracing::debug!(parent: &span, "the client has left"),
            }
        });
    }
}
