//! A stream of events with a bounded queue, so that a slow subscriber holds up nobody.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::body::{Body, Frame};
use isopod_offers_wire::{Encoding, Message, frame};
use serde_json::Value;
use tokio::sync::{Notify, mpsc};

/// A subscriber that is this far behind is disconnected.
const QUEUED_BYTES_MAX: usize = 32 << 20;

/// The writing end. Dropping it ends the response after the queued events.
pub(crate) struct Sink {
    pub(crate) message: Message,
    pub(crate) encoding: Encoding,
    records: mpsc::UnboundedSender<Bytes>,
    queued_bytes: Arc<AtomicUsize>,
    abort: Arc<Notify>,
}

/// The body of the response.
pub(crate) struct Events {
    records: mpsc::UnboundedReceiver<Bytes>,
    queued_bytes: Arc<AtomicUsize>,
}

/// Returns both ends of a stream. `abort` ends its connection.
pub(crate) fn channel(message: Message, encoding: Encoding, abort: Arc<Notify>) -> (Sink, Events) {
    let (sender, records) = mpsc::unbounded_channel();
    let queued_bytes = Arc::<AtomicUsize>::default();
    (
        Sink { message, encoding, records: sender, queued_bytes: queued_bytes.clone(), abort },
        Events { records, queued_bytes },
    )
}

impl Sink {
    pub(crate) fn send(&self, event: &Value) {
        self.queue(&self.encoding.encode(self.message, event));
    }

    /// Sends an event that the master has encoded as JSON.
    pub(crate) fn send_json(&self, event: &str) {
        match self.encoding {
            Encoding::Json => self.queue(event.as_bytes()),
            Encoding::Protobuf => self.send(&serde_json::from_str(event).unwrap_or_default()),
        }
    }

    fn queue(&self, record: &[u8]) {
        if self.queued_bytes.load(Ordering::Relaxed) > QUEUED_BYTES_MAX {
            return self.abort.notify_one();
        }
        let record = frame(record);
        self.queued_bytes.fetch_add(record.len(), Ordering::Relaxed);
        // This fails if the subscriber has disconnected.
        self.records.send(record.into()).ok();
    }

    /// Returns a future that ends with the connection. Until it is dropped, the response stays open.
    pub(crate) fn closed(&self) -> impl Future<Output = ()> + use<> {
        let records = self.records.clone();
        async move { records.closed().await }
    }
}

impl Body for Events {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let record = std::task::ready!(self.records.poll_recv(context));
        self.queued_bytes.fetch_sub(record.as_ref().map_or(0, Bytes::len), Ordering::Relaxed);
        Poll::Ready(record.map(|record| Ok(Frame::data(record))))
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use http_body_util::BodyExt;
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_subscriber_that_falls_behind_is_disconnected() {
        let event = json!({"type": "ERROR", "error": {"message": "x".repeat(1 << 20)}});
        for (reads, is_aborted) in [(true, false), (false, true)] {
            let abort = Arc::new(Notify::new());
            let (sink, mut events) =
                channel(Message::SchedulerEvent, Encoding::Protobuf, abort.clone());
            for _ in 0..40 {
                sink.send(&event);
                assert!(!reads || events.frame().now_or_never().is_some());
            }
            assert_eq!(abort.notified().now_or_never().is_some(), is_aborted);
            assert!(sink.queued_bytes.load(Ordering::Relaxed) < QUEUED_BYTES_MAX + (2 << 20));
        }
    }
}
