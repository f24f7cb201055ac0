//! Removing containers.
//!
//! The record goes first; what a crash leaves after that has no record, and the next start of the
//! engine removes it.

use super::Container;
use crate::engine::blocking;
use crate::error::{Error, Result};
use crate::{Engine, RemoveContainer, Status};
use isopod_journal::Batch;
use rustix::process::Signal;
use std::sync::Arc;
use std::time::Duration;

/// The timeout for attached clients to read the last output of an auto-removed container.
const AUDIENCE: Duration = Duration::from_secs(2);

impl Engine {
    /// Removes a container.
    pub async fn remove_container(
        self: &Arc<Self>,
        name: &str,
        options: RemoveContainer,
    ) -> Result<()> {
        let container = self.containers.find(name)?;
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
            // A container that goes when it ends would be removed under our hands.
            container.change(|record| {
                record.host.auto_remove = false;
                record.state.stopped_by_user = true;
            });
            if !self.cancel_restart(&container).await? {
                self.send_last_signal(&container, Signal::KILL.as_raw()).await?;
                self.await_end(&container, Duration::from_secs(30)).await?;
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
        self.discard(&container, options.volumes).await
    }

    /// Removes a container that does not run; the caller holds its operation.
    pub(crate) async fn discard(
        self: &Arc<Self>,
        container: &Arc<Container>,
        volumes: bool,
    ) -> Result<()> {
        let before = container.status();
        let record = container.change(|record| record.state.status = Status::Removing);
        let own = if volumes { self.own_volumes(&record) } else { Vec::new() };
        let batch = Batch::new().delete(record.key());
        // One that ran and removes itself would do so again after a power cut.
        let gone = if own.is_empty() && record.host.auto_remove && record.state.started_at.is_some()
        {
            self.commit_unsynced(batch).await
        } else {
            self.discard_volumes(own, batch).await
        };
        if let Err(error) = gone {
            container.change(|record| record.state.status = before);
            return Err(error);
        }
        crate::failpoint::reach("remove.unrecorded");
        // Nobody has to wait for the files of one that removes itself. But who hears that it is gone
        // may rely on having all output, even if the engine ends now.
        let early = record.host.auto_remove;
        if early {
            let _ = tokio::time::timeout(AUDIENCE, container.audience.closed()).await;
            self.forget(container);
        }
        let store = Arc::clone(&self.store);
        let id = container.id.clone();
        let data = self.data_dir(&id);
        let exec = self.exec_dir(&id);
        blocking(move || {
            match store.snapshots().stat(&id) {
                Ok(None) => {}
                _ => {
                    if let Err(error) = store.snapshots().remove(&id) {
                        tracing::warn!(container = %id, error = %isopod_base::chain(&error), "failed to remove the snapshot; retrying at the next start");
                    }
                }
            }
            crate::failpoint::reach("remove.snapshot");
            for directory in [data, exec] {
                match std::fs::remove_dir_all(&directory) {
                    Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                        tracing::warn!(path = %directory.display(), %error, "cleanup failed; retrying at the next start");
                    }
                    _ => {}
                }
                crate::failpoint::reach("remove.directory");
            }
            Ok(())
        })
        .await?;
        if !early {
            self.forget(container);
        }
        Ok(())
    }

    /// Tells that a container is gone.
    fn forget(&self, container: &Arc<Container>) {
        self.container_event(container, "destroy", &[]);
        self.containers.remove(container);
        self.execs.forget(&container.id);
        container.life.send_modify(|life| {
            life.alive = false;
            life.removed = true;
        });
    }
}
