//! Holds the lock of an application on a cluster for blocking code. The application layer takes and
//! renews it.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::Result;
use isopod_app_cluster::backups;
use isopod_kube_client::Key;
use tokio::sync::oneshot;

use crate::cluster::Cluster;

/// The lock of a holder that has died takes a while to expire.
const MIN_WAIT: Duration = Duration::from_secs(40);

/// The lock, until this is dropped.
pub(crate) struct Lease {
    release: Option<oneshot::Sender<()>>,
    holder: Option<JoinHandle<Result<()>>>,
}

impl Lease {
    /// Returns `None` if another command has kept the lock for all of `limit`.
    pub(crate) fn take(
        cluster: &Cluster,
        project: &Key,
        command: &'static str,
        limit: Duration,
    ) -> Result<Option<Self>> {
        let (cluster, project) = (cluster.clone(), project.clone());
        let (report, taken) = mpsc::channel();
        let (release, released) = oneshot::channel();
        let work = async move {
            // If the caller has given up, both channels are closed, and the lock is free again at once.
            report.send(()).ok();
            released.await.ok();
            Ok(())
        };
        let holder = std::thread::spawn(move || {
            cluster.run(backups::hold(
                &cluster.client,
                &project.name,
                &project.namespace,
                command,
                work,
            ))
        });

        match taken.recv_timeout(limit.max(MIN_WAIT)) {
            Ok(()) => Ok(Some(Self { release: Some(release), holder: Some(holder) })),
            Err(RecvTimeoutError::Timeout) => Ok(None),
            Err(RecvTimeoutError::Disconnected) => {
                holder.join().expect("locking does not panic").map(|()| None)
            }
        }
    }

    /// Returns whether no other command is known to have broken the lock.
    pub(crate) fn is_held(&self) -> bool {
        self.holder.as_ref().is_some_and(|holder| !holder.is_finished())
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.release = None;
        if let Some(holder) = self.holder.take() {
            // The work under the lock is over, and a lock that cannot be released expires.
            holder.join().ok();
        }
    }
}
