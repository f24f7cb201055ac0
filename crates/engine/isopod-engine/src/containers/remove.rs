//! Removing containers on request, which may have to kill them first.

use super::ContainerService;
use crate::error::{Error, Result};
use crate::trace::traced;
use crate::{RemoveContainer, Status};
use rustix::process::Signal;
use std::sync::Arc;
use std::time::Duration;

impl ContainerService {
    /// Removes a container.
    pub async fn remove_container(
        self: &Arc<Self>,
        name: &str,
        options: RemoveContainer,
    ) -> Result<()> {
        let container = self.containers.find(name)?;
        traced(container.span(), "remove the container", async {
            let status = container.status();
            if status == Status::Removing {
                return Err(Error::conflict(format_args!(
                    "removal of container {name} is already in progress"
                )));
            }

            if status.is_alive() || status == Status::Restarting {
                if !options.force {
                    let advice = if status == Status::Paused {
                        "container is paused and must be unpaused first"
                    } else {
                        "container is running: stop the container before removing or force remove"
                    };
                    return Err(Error::conflict(format_args!(
                        "cannot remove container {:?}: {advice}",
                        format!("/{}", container.name())
                    )));
                }
                // Or its exit would auto-remove it while this removal is under way.
                let _hold = container.hold_auto_remove();
                container.change(|record| record.state.stopped_by_user = true);
                if !self.tasks.cancel_restart(&container).await? {
                    self.tasks.send_last_signal(&container, Signal::KILL.as_raw()).await?;
                    self.tasks.await_end(&container, Duration::from_secs(30)).await?;
                }
            }

            let _operation = container.operation.lock().await;
            if container.life.borrow().removed {
                return Ok(());
            }
            if container.status().is_alive() {
                return Err(Error::conflict(format_args!(
                    "container {name} was restarted during its removal"
                )));
            }

            self.remover.discard(&container, options.volumes).await
        })
        .await
    }
}
