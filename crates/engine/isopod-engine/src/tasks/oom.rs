//! Reports OOM kills while a container runs, such as that of one worker process.

use super::TaskService;
use crate::container_store::Container;
use crate::error::{Error, Result};
use crate::readiness::register;
use std::convert::Infallible;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// A container that exits sooner is not watched. Its supervisor counts the kills at the exit.
const START_DELAY: Duration = Duration::from_millis(250);

/// The waits before each look at the counter. cgroup v1 signals before it has chosen a victim.
const WAITS: [Duration; 3] =
    [Duration::from_millis(50), Duration::from_millis(500), Duration::from_secs(3)];

impl TaskService {
    /// Sets `OOMKilled` and emits `oom` whenever the kernel has killed a process of the container.
    pub(super) async fn report_oom_kills(&self, container: &Container) -> Infallible {
        tokio::time::sleep(START_DELAY).await;
        let Err(error) = self.watch_oom_kills(container).await;
        tracing::debug!(container = %container.id, error = %error.full_message(), "OOM kills are reported only at the exit");
        std::future::pending().await
    }

    async fn watch_oom_kills(&self, container: &Container) -> Result<Infallible> {
        let cgroup = self.runtime.call(container, isopod_runtime::Container::cgroup).await?;
        let signal = cgroup.oom_signal().map_err(Error::internal)?;
        let signal = register(signal).map_err(Error::io("watch for OOM kills"))?;
        let count = || cgroup.oom_kills().map_err(Error::internal);

        // A new supervisor does not repeat the kills that its predecessor saw.
        let mut reported =
            if container.look(|record| record.state.oom_killed) { count()? } else { 0 };
        let mut waits = &[Duration::ZERO][..];
        loop {
            for wait in waits {
                tokio::time::sleep(*wait).await;
                let kills = count()?;
                if kills > reported {
                    tracing::warn!(container = %container.id, kills, "the kernel killed a process of the container for lack of memory");
                    reported = kills;
                    container.change(|record| record.state.oom_killed = true);
                    self.containers.emit(container, "oom", &[]);
                    break;
                }
            }
            container.is_oom_reported.store(reported > 0, Ordering::Relaxed);

            signal.readable().await.map_err(Error::io("watch for OOM kills"))?.clear_ready();
            if count()? < reported {
                return Err(Error::internal("the cgroup is gone"));
            }
            container.is_oom_reported.store(false, Ordering::Relaxed);
            // Without the killer the processes hang instead, and the counter stays as it is.
            if container.look(|record| record.host.resources.oom_kill_disable == Some(true)) {
                self.containers.emit(container, "oom", &[]);
            }
            waits = &WAITS;
        }
    }
}
