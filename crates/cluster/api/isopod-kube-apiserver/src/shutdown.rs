//! The signal that ends watches, connections and background tasks.

use std::time::Duration;

use tokio::sync::watch;

/// A server's shutdown. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Shutdown(watch::Sender<bool>);

impl Shutdown {
    pub(crate) fn begin(&self) {
        self.0.send_replace(true);
    }

    pub(crate) fn has_begun(&self) -> bool {
        *self.0.borrow()
    }

    /// Pends until the shutdown begins.
    pub(crate) async fn wait(&self) {
        // This fails only without a sender, and `self` holds it.
        self.0.subscribe().wait_for(|has_begun| *has_begun).await.ok();
    }

    /// Sleeps, and returns whether the server still runs.
    pub(crate) async fn pause(&self, duration: Duration) -> bool {
        tokio::time::timeout(duration, self.wait()).await.is_err()
    }
}
