//! Limits the average rate of a store's transfers. Each file still moves at the link's speed.

use std::io;
use std::num::NonZeroU64;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use isopod_base::lock;

use super::Store;

pub(crate) struct Throttled {
    pub(crate) inner: Arc<dyn Store>,
    pub(crate) upload: Option<Pace>,
    pub(crate) download: Option<Pace>,
}

pub(crate) struct Pace {
    bytes_per_second: NonZeroU64,
    /// The time at which the transfers so far are paid for.
    settled_at: Mutex<Instant>,
}

impl Pace {
    pub(crate) fn new(bytes_per_second: NonZeroU64) -> Self {
        Self { bytes_per_second, settled_at: Mutex::new(Instant::now()) }
    }

    /// Books a transfer that began at a time, and returns the time at which it may end.
    fn book(&self, began: Instant, bytes: usize) -> Instant {
        let cost = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second.get() as f64);
        let mut settled_at = lock(&self.settled_at);
        *settled_at = began.max(*settled_at) + cost;
        *settled_at
    }
}

/// A lock's refresh must not wait behind packs, or the lock would expire.
fn wait(pace: Option<&Pace>, path: &str, began: Instant, bytes: usize) {
    if let Some(pace) = pace.filter(|_| !path.starts_with("locks/")) {
        std::thread::sleep(pace.book(began, bytes).saturating_duration_since(Instant::now()));
    }
}

impl Store for Throttled {
    fn create(&self) -> io::Result<()> {
        self.inner.create()
    }

    fn list(&self, directory: &str) -> io::Result<Vec<(String, u64)>> {
        self.inner.list(directory)
    }

    fn read(&self, path: &str, range: Option<Range<u64>>) -> io::Result<Bytes> {
        let began = Instant::now();
        let content = self.inner.read(path, range)?;
        wait(self.download.as_ref(), path, began, content.len());
        Ok(content)
    }

    fn write(&self, path: &str, content: &[Bytes]) -> io::Result<()> {
        let began = Instant::now();
        self.inner.write(path, content)?;
        wait(self.upload.as_ref(), path, began, content.iter().map(Bytes::len).sum());
        Ok(())
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.inner.remove(path)
    }

    fn is_append_only(&self) -> io::Result<bool> {
        self.inner.is_append_only()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transfers_share_the_rate_and_idle_time_earns_nothing() {
        let pace = Pace::new(NonZeroU64::new(1000).expect("not zero"));
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);

        assert_eq!(pace.book(at(0), 2000), at(2));
        assert_eq!(pace.book(at(0), 3000), at(5));
        assert_eq!(pace.book(at(60), 1000), at(61));
    }
}
