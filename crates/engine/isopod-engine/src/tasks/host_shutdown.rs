//! Stopping containers because the host goes down.
//!
//! Unlike `stop`, this is not the user's wish: restart policies apply again at the next boot.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rustix::process::Signal;
use tokio::task::JoinSet;
use tracing::Instrument;

use super::TaskService;
use crate::Status;
use crate::container_store::Container;
use crate::error::Result;

/// The timeout for a killed container to exit.
const KILL_LIMIT: Duration = Duration::from_secs(10);

impl TaskService {
    /// Stops all containers at the same time, each with its own stop signal and timeout, and then
    /// the plugins that they have used. This engine restarts no container afterwards.
    pub async fn stop_containers_for_shutdown(self: &Arc<Self>) {
        self.suspend_restarts();
        let (plugins, others) = self.containers.all().into_iter().partition(|it| it.is_plugin());
        self.stop_all_for_shutdown(others).await;
        self.stop_all_for_shutdown(plugins).await;
    }

    async fn stop_all_for_shutdown(self: &Arc<Self>, containers: Vec<Arc<Container>>) {
        let mut stops = JoinSet::new();
        for container in containers {
            let service = Arc::clone(self);
            stops.spawn(async move {
                let stop = service.stop_for_shutdown(&container).instrument(container.span());
                if let Err(error) = stop.await {
                    tracing::warn!(container = %container.id, error = %error.full_message(), "failed to stop the container for the shutdown");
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
        let timeout_s =
            record.config.stop_timeout.unwrap_or(self.settings.live_config().stop_timeout_s);
        let own_timeout = u64::try_from(timeout_s).map_or(Duration::MAX, Duration::from_secs);
        let timeout = self.begin_grace_period(&record).await.unwrap_or(own_timeout);

        tracing::debug!(?timeout, "stopping the container for the host's shutdown");
        self.send_last_signal(container, signal).await?;
        if self.await_end(container, timeout).await.is_err() {
            self.send_last_signal(container, Signal::KILL.as_raw()).await?;
            self.await_end(container, KILL_LIMIT).await?;
        }
        Ok(())
    }

    /// Suspends restart policies until the next boot.
    pub(crate) fn suspend_restarts(&self) {
        self.host_is_stopping.store(true, Ordering::SeqCst);
    }

    /// Returns whether restart policies are suspended until the next boot.
    pub(super) fn is_host_stopping(&self) -> bool {
        self.host_is_stopping.load(Ordering::SeqCst)
    }
}
