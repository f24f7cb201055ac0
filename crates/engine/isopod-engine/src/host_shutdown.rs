//! Stopping containers because the host goes down.
//!
//! Unlike `stop`, this is not the user's wish: restart policies apply again at the next boot.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rustix::process::Signal;
use tokio::task::JoinSet;

use crate::containers::Container;
use crate::error::Result;
use crate::{Engine, Status};

/// The timeout for a killed container to exit.
const KILL_LIMIT: Duration = Duration::from_secs(10);

impl Engine {
    /// Stops all containers at the same time, each with its own stop signal and timeout. This
    /// engine restarts no container afterwards.
    pub async fn stop_containers_for_shutdown(self: &Arc<Self>) {
        self.host_is_stopping.store(true, Ordering::SeqCst);
        let mut stops = JoinSet::new();
        for container in self.containers.all() {
            let engine = Arc::clone(self);
            stops.spawn(async move {
                if let Err(error) = engine.stop_for_shutdown(&container).await {
                    tracing::warn!(container = %container.id, error = %error.full_message(), "not stopped");
                }
            });
        }
        stops.join_all().await;
    }

    async fn stop_for_shutdown(self: &Arc<Self>, container: &Arc<Container>) -> Result<()> {
        {
            // Waits for a start that is under way.
            let _operation = container.operation.lock().await;
            match container.status() {
                Status::Paused => self.resume(container).await?,
                status if status.is_alive() => {}
                _ => return Ok(()),
            }
        }
        let record = container.record();
        let signal = record.stop_signal().unwrap_or(Signal::TERM.as_raw());
        let timeout_s = record.config.stop_timeout.unwrap_or(self.live_config().stop_timeout_s);
        let own_timeout = u64::try_from(timeout_s).map_or(Duration::MAX, Duration::from_secs);
        let timeout = self.begin_grace_period(&record).await.unwrap_or(own_timeout);

        self.send_last_signal(container, signal).await?;
        if self.await_end(container, timeout).await.is_err() {
            self.send_last_signal(container, Signal::KILL.as_raw()).await?;
            self.await_end(container, KILL_LIMIT).await?;
        }
        Ok(())
    }

    /// Returns whether restart policies are suspended until the next boot.
    pub(crate) fn is_host_stopping(&self) -> bool {
        self.host_is_stopping.load(Ordering::SeqCst)
    }
}
