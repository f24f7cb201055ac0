//! Deletes what is left of containers that do not run: records, snapshots and directories.
//!
//! The record goes first; what a crash leaves after that has no record, and the next start of the
//! engine removes it.

use crate::background::{blocking, cleanup};
use crate::container_store::{Container, ContainerStore};
use crate::data_root::is_foreign_container;
use crate::directory::{names_in, remove_tree};
use crate::error::Result;
use crate::exec::ExecService;
use crate::images::ImageService;
use crate::reserve::Reserve;
use crate::runtime::RuntimeService;
use crate::supervision::end_supervisor;
use crate::volumes::VolumeService;
use crate::{Config, Status, journal};
use isopod_images::snapshot::SnapshotKind;
use isopod_journal::{Batch, Journal};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The timeout for attached clients to read the last output of an auto-removed container.
const LAST_OUTPUT_TIMEOUT: Duration = Duration::from_secs(2);

/// Deletes containers, for `rm`, for `--rm` and for recovery.
#[derive(Debug)]
pub(crate) struct ContainerRemover {
    config: Arc<Config>,
    journal: Arc<Journal>,
    reserve: Arc<Reserve>,
    containers: Arc<ContainerStore>,
    runtime: Arc<RuntimeService>,
    images: Arc<ImageService>,
    volumes: Arc<VolumeService>,
    execs: Arc<ExecService>,
}

impl ContainerRemover {
    #[expect(clippy::too_many_arguments, reason = "one for each dependency")]
    pub(crate) fn new(
        config: &Arc<Config>,
        journal: &Arc<Journal>,
        reserve: &Arc<Reserve>,
        containers: &Arc<ContainerStore>,
        runtime: &Arc<RuntimeService>,
        images: &Arc<ImageService>,
        volumes: &Arc<VolumeService>,
        execs: &Arc<ExecService>,
    ) -> Arc<Self> {
        Arc::new(Self {
            config: Arc::clone(config),
            journal: Arc::clone(journal),
            reserve: Arc::clone(reserve),
            containers: Arc::clone(containers),
            runtime: Arc::clone(runtime),
            images: Arc::clone(images),
            volumes: Arc::clone(volumes),
            execs: Arc::clone(execs),
        })
    }

    /// Removes a container that does not run. The caller holds its operation lock.
    pub(crate) async fn discard(
        self: &Arc<Self>,
        container: &Arc<Container>,
        with_volumes: bool,
    ) -> Result<()> {
        let before = container.status();
        let record = container.change(|record| record.state.status = Status::Removing);
        self.reserve.make_room().await;

        let (anonymous, removal_guards) = if with_volumes {
            self.volumes.lock_own_volumes(&record).await
        } else {
            (Vec::new(), Vec::new())
        };
        tracing::debug!(volumes = ?anonymous, "deleting the container");
        let batch = Batch::new().delete(record.key());
        // If a power cut brings back the record of a `--rm` container that has run, the next start
        // removes it again. So its deletion need not be synced.
        let may_skip_sync = record.host.auto_remove && record.state.started_at.is_some();
        let committed = if anonymous.is_empty() && may_skip_sync {
            journal::commit_unsynced(&self.journal, batch).await
        } else {
            self.volumes.discard_volumes(anonymous, batch).await
        };
        drop(removal_guards);
        if let Err(error) = committed {
            container.change(|record| record.state.status = before);
            return Err(error);
        }
        crate::failpoint::reach("remove.unrecorded");
        if record.is_of_release() {
            self.images.request_expiry();
        }

        // A `--rm` container is reported gone before its files are deleted, so that no client waits
        // for the deletion. Attached clients get their output first, since the engine may end
        // after the report.
        let report_first = record.host.auto_remove;
        if report_first {
            if tokio::time::timeout(LAST_OUTPUT_TIMEOUT, container.audience.closed()).await.is_err()
            {
                tracing::debug!("an attached client has not read all output");
            }
            self.forget(container);
        }

        self.remove_files(&container.id).await?;

        if !report_first {
            self.forget(container);
        }
        Ok(())
    }

    /// Removes a container's snapshot and directories. After a failure, the next start removes the
    /// rest.
    async fn remove_files(&self, id: &str) -> Result<()> {
        let store = Arc::clone(self.images.store());
        let directories = [self.config.data_dir(id), self.config.exec_dir(id)];
        let id = id.to_owned();
        blocking(move || {
            let is_gone = matches!(store.snapshots().stat(&id), Ok(None));
            if !is_gone && let Err(error) = store.snapshots().remove(&id) {
                tracing::warn!(container = %id, error = %isopod_base::chain(&error), "failed to remove the snapshot; retrying at the next start");
            }
            crate::failpoint::reach("remove.snapshot");

            for directory in directories {
                remove_tree(&directory);
                crate::failpoint::reach("remove.directory");
            }
            Ok(())
        })
        .await
    }

    /// Drops a container from memory, and reports its removal.
    fn forget(&self, container: &Arc<Container>) {
        self.containers.emit(container, "destroy", &[]);
        self.containers.remove(container);
        self.execs.forget(&container.id);
        container.life.send_modify(|life| {
            life.alive = false;
            life.removed = true;
        });
    }

    /// Removes the processes, snapshots and directories of containers that have no record. Whatever
    /// cannot be listed stays until a later start.
    pub(crate) async fn remove_orphans(self: &Arc<Self>) -> Result<()> {
        let known: BTreeSet<_> =
            self.containers.all().iter().map(|container| container.id.clone()).collect();
        let service = Arc::clone(self);
        blocking(move || {
            for id in names_in(&service.config.exec_root.join("containers")) {
                if is_id(&id) && !known.contains(&id) {
                    tracing::debug!(container = %id, "ending a container that has no record");
                    let directory = service.config.exec_dir(&id);
                    end_supervisor(&directory);
                    service.runtime.remove(&id);
                    remove_tree(&directory);
                }
            }

            for id in names_in(service.runtime.root()) {
                if is_id(&id) && !known.contains(&id) {
                    service.runtime.remove(&id);
                }
            }

            service.remove_orphan_snapshots(&known);
            for id in names_in(&service.config.data_root.join("containers")) {
                let directory = service.config.data_dir(&id);
                if is_id(&id) && !known.contains(&id) && !is_foreign_container(&directory) {
                    tracing::debug!(container = %id, "removing a directory that has no record");
                    remove_tree(&directory);
                }
            }

            service.volumes.clean();
            Ok(())
        })
        .await
    }

    /// Removes the snapshots that are named like a container, but have no record. Blocks.
    fn remove_orphan_snapshots(&self, known: &BTreeSet<String>) {
        let snapshots = self.images.store().snapshots();
        let listed = snapshots.list().unwrap_or_else(|error| {
            tracing::warn!(error = %isopod_base::chain(&error), "failed to list the snapshots");
            Vec::new()
        });

        for snapshot in listed {
            let key = &snapshot.key;
            let is_orphan =
                snapshot.kind != SnapshotKind::Committed && is_id(key) && !known.contains(key);
            if is_orphan && let Err(error) = snapshots.remove(key) {
                tracing::warn!(snapshot = %key, error = %isopod_base::chain(&error), "failed to remove an orphaned snapshot");
            }
        }
    }

    /// Ends a container's supervisor and processes, and removes its runtime directory.
    pub(crate) async fn remove_leftovers(self: &Arc<Self>, container: &Container) {
        let service = Arc::clone(self);
        let id = container.id.clone();
        cleanup(move || {
            let directory = service.config.exec_dir(&id);
            end_supervisor(&directory);
            service.runtime.remove(&id);
            remove_tree(&directory);
        })
        .await;
    }
}

/// Returns whether a name has the form of a full ID.
pub(crate) fn is_id(name: &str) -> bool {
    name.len() == isopod_base::id::FULL_LENGTH && name.bytes().all(|byte| byte.is_ascii_hexdigit())
}
