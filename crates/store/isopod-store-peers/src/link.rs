//! The connection that carries messages to one member. It is opened again whenever it breaks.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use isopod_base::Backoff;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufWriter};
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use crate::connection::{self, Purpose, Stream, write_frame};
use crate::peers::Inner;
use crate::{PeerError, Refusal};

/// The most messages that wait for one member. Further ones are dropped, and Raft sends them again.
const QUEUE: usize = 4096;
const QUEUE_BYTES: usize = 128 << 20;
/// The first and the longest pause between attempts to connect.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// The queue of messages to one member. Dropping it ends the connection.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) urls: Vec<String>,
    queue: mpsc::Sender<Bytes>,
    waiting_bytes: Arc<AtomicUsize>,
}

impl Link {
    pub(crate) fn new(runtime: &Handle, inner: Arc<Inner>, id: u64, urls: Vec<String>) -> Self {
        let (queue, messages) = mpsc::channel(QUEUE);
        let waiting_bytes = Arc::new(AtomicUsize::new(0));
        let queue_end = Queue { messages, waiting_bytes: Arc::clone(&waiting_bytes) };
        runtime.spawn(run(inner, id, queue_end));
        Self { urls, queue, waiting_bytes }
    }

    /// Queues a message. Returns false if the queue is full.
    pub(crate) fn send(&self, message: Bytes) -> bool {
        let size = message.len();
        if self.waiting_bytes.load(Ordering::Relaxed) + size > QUEUE_BYTES {
            return false;
        }

        self.waiting_bytes.fetch_add(size, Ordering::Relaxed);
        let taken = self.queue.try_send(message).is_ok();
        if !taken {
            self.waiting_bytes.fetch_sub(size, Ordering::Relaxed);
        }
        taken
    }
}

struct Queue {
    messages: mpsc::Receiver<Bytes>,
    waiting_bytes: Arc<AtomicUsize>,
}

impl Queue {
    /// Waits for the next message. Returns `None` once the link is dropped.
    async fn next(&mut self) -> Option<Bytes> {
        let message = self.messages.recv().await?;
        self.waiting_bytes.fetch_sub(message.len(), Ordering::Relaxed);
        Some(message)
    }

    fn try_next(&mut self) -> Option<Bytes> {
        let message = self.messages.try_recv().ok()?;
        self.waiting_bytes.fetch_sub(message.len(), Ordering::Relaxed);
        Some(message)
    }
}

/// Keeps a connection to member `id` and writes the queue to it, until the link is dropped, the store
/// is closed, or this member turns out to be removed.
async fn run(inner: Arc<Inner>, id: u64, mut queue: Queue) {
    let mut backoff = Backoff::without_jitter(FIRST_PAUSE, LONGEST_PAUSE);
    let mut last_warning = None;
    while !queue.messages.is_closed() {
        let error = match connect(&inner, id).await {
            Ok(stream) => {
                tracing::info!(peer = format!("{id:x}"), "connected to a member");
                backoff.reset();
                last_warning = None;
                match write_messages(stream, &mut queue).await {
                    Ok(()) => return,
                    Err(error) => error,
                }
            }
            Err(error) => error,
        };

        let Some(store) = inner.store() else { return };
        if matches!(error, PeerError::Refused(Refusal::Removed)) {
            tracing::warn!(peer = format!("{id:x}"), "a peer says that this member was removed");
            store.removed();
            return;
        }

        // The warning is repeated only when its cause changes, not at every attempt.
        let error = isopod_base::chain(&error).to_string();
        if last_warning.as_ref() != Some(&error) {
            let addresses = Vec::from_iter(inner.addresses(id).iter().map(ToString::to_string));
            tracing::warn!(peer = format!("{id:x}"), ?addresses, error, "a peer is unreachable");
            last_warning = Some(error);
        }

        store.unreachable(id);
        drop(store);
        tokio::time::sleep(backoff.next_wait()).await;
        // The queued messages are stale, and Raft sends again those that still matter.
        while queue.try_next().is_some() {}
    }
}

/// Connects at the first of the member's addresses that answers.
pub(crate) async fn connect_for(
    inner: &Inner,
    id: u64,
    purpose: Purpose,
) -> Result<Stream, PeerError> {
    let mut failure = PeerError::Protocol("the member has no address");
    for address in inner.addresses(id) {
        // There is no hello once the store is closed, and then nobody needs the connection.
        let Some(hello) = inner.hello(purpose, id) else { break };
        match connection::connect(&address, &inner.tls, hello).await {
            Ok(stream) => return Ok(stream),
            // No other address can give a better answer.
            Err(error @ PeerError::Refused(Refusal::Removed)) => return Err(error),
            Err(error) => {
                let cause = isopod_base::chain(&error).to_string();
                tracing::debug!(peer = format!("{id:x}"), %address, "cannot connect: {cause}");
                failure = error;
            }
        }
    }
    Err(failure)
}

async fn connect(inner: &Inner, id: u64) -> Result<Stream, PeerError> {
    connect_for(inner, id, Purpose::Messages).await
}

/// Writes the queued messages until the link is dropped.
async fn write_messages(stream: Stream, queue: &mut Queue) -> Result<(), PeerError> {
    let (mut reader, writer) = tokio::io::split(stream);
    let mut writer = BufWriter::with_capacity(64 << 10, writer);
    loop {
        let first = tokio::select! {
            first = queue.next() => first,
            // The peer never writes on this connection, so a read ends only when it closes.
            ended = reader.read_u8() => {
                return Err(ended.err().map_or(PeerError::Protocol("an answer"), PeerError::Io));
            }
        };
        let Some(first) = first else { return Ok(()) };

        // Messages that wait together share one write.
        write_frame(&mut writer, &first).await?;
        while let Some(next) = queue.try_next() {
            write_frame(&mut writer, &next).await?;
        }
        writer.flush().await?;
    }
}
