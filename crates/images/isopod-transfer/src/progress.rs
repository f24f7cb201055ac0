//! Progress of a running operation, in docker's vocabulary.

use isopod_base::Digest;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// Byte counts of one item are reported at most that often.
const INTERVAL: Duration = Duration::from_millis(100);

/// A step of a pull, push, load or import, in Docker's vocabulary.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The layer (short digest) or tag; empty for the whole transfer.
    pub id: String,
    /// `Downloading`, `Pull complete`, `Digest: sha256:…`, ...
    pub status: String,
    /// Bytes done and in all (0: unknown), when it is a matter of bytes.
    pub bytes: Option<(u64, u64)>,
    /// The final identity of a push: tag, digest, size.
    pub pushed: Option<(String, String, u64)>,
    /// A line for the log rather than a status (`Loaded image: …`).
    pub stream: Option<String>,
}

/// A destination of steps.
trait Sink: Send + Sync {
    /// Delivers a step, and waits if the receiver is behind.
    fn send(&self, step: Progress) -> Pin<Box<dyn Future<Output = ()> + Send + '_>>;
    /// Delivers a step unless the receiver is behind.
    fn offer(&self, step: Progress);
}

impl<E: Send> Sink for mpsc::Sender<Result<Progress, E>> {
    fn send(&self, step: Progress) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        // Whether the operation outlives its receiver is for the caller to decide.
        Box::pin(async move { drop(Self::send(self, Ok(step)).await) })
    }

    fn offer(&self, step: Progress) {
        // A slow reader misses byte counts, and does not slow the transfer.
        let _ = self.try_send(Ok(step));
    }
}

struct Callback<F>(F);

impl<F: Fn(Progress) + Send + Sync> Sink for Callback<F> {
    fn send(&self, step: Progress) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        self.offer(step);
        Box::pin(std::future::ready(()))
    }

    fn offer(&self, step: Progress) {
        self.0(step);
    }
}

/// Reports progress. Cheap to clone.
#[derive(Clone)]
pub struct Reporter(Arc<dyn Sink>);

impl Reporter {
    /// Reports into a channel, on which the caller can send its own failure last.
    pub fn to_channel<E: Send + 'static>(sender: mpsc::Sender<Result<Progress, E>>) -> Self {
        Self(Arc::new(sender))
    }

    /// Reports to a function, which must not block.
    pub fn from_fn(callback: impl Fn(Progress) + Send + Sync + 'static) -> Self {
        Self(Arc::new(Callback(callback)))
    }

    /// Discards all progress.
    pub fn silent() -> Self {
        Self::from_fn(drop)
    }

    /// A line about the whole.
    pub async fn line(&self, status: impl Into<String>) {
        self.item("", status).await;
    }

    /// A step of one layer or tag.
    pub async fn item(&self, id: &str, status: impl Into<String>) {
        let id = id.to_owned();
        let status = status.into();
        self.send(Progress { id, status, ..Progress::default() }).await;
    }

    /// Reports any step.
    pub async fn send(&self, step: Progress) {
        self.0.send(step).await;
    }

    /// Byte counts of one item. They are left out when the client does not keep up.
    pub fn counter(&self, id: &str, status: &'static str, total: u64) -> Counter {
        let reported_at = Instant::now().checked_sub(INTERVAL);
        Counter { reporter: self.clone(), id: id.to_owned(), status, total, reported_at }
    }
}

/// Byte counts of one item.
pub struct Counter {
    reporter: Reporter,
    id: String,
    status: &'static str,
    total: u64,
    reported_at: Option<Instant>,
}

impl Counter {
    /// Reports how far it is, unless that was reported a moment ago.
    pub fn at(&mut self, done: u64) {
        if done < self.total
            && self.reported_at.is_some_and(|reported_at| reported_at.elapsed() < INTERVAL)
        {
            return;
        }
        self.reported_at = Some(Instant::now());
        self.reporter.0.offer(Progress {
            id: self.id.clone(),
            status: self.status.to_owned(),
            bytes: Some((done, self.total)),
            ..Progress::default()
        });
    }
}

/// The name of a layer in progress lines.
pub(crate) fn short(digest: &Digest) -> String {
    digest.short().to_owned()
}
