//! Waits for changes in a directory.

use std::path::Path;
use std::time::Duration;

use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
use tokio::net::unix::pipe::Receiver;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// An inotify watch. If there can be none, because the directory is missing or the user's limit
/// is reached, it polls.
pub(crate) struct DirectoryWatch(Option<Receiver>);

impl DirectoryWatch {
    pub(crate) fn new(directory: &Path) -> Self {
        let watch = || {
            let queue = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK).ok()?;
            let changes =
                WatchFlags::CREATE | WatchFlags::DELETE | WatchFlags::MOVE | WatchFlags::MODIFY;
            inotify::add_watch(&queue, directory, changes).ok()?;
            // The queue is read like a pipe.
            Receiver::from_owned_fd_unchecked(queue).ok()
        };
        Self(watch())
    }

    /// Returns after a change since the last call, and at the latest after `limit`.
    pub(crate) async fn changed(&self, limit: Duration) {
        let Some(queue) = &self.0 else {
            return tokio::time::sleep(POLL_INTERVAL.min(limit)).await;
        };
        // The caller reads the directory after either outcome.
        tokio::time::timeout(limit, queue.readable()).await.ok();
        while queue.try_read(&mut [0; 4096]).is_ok() {}
    }
}
