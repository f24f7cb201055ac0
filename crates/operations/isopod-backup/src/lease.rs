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

/// The shortest wait for the lock, which leaves time for the lock of a dead holder to expire.
const MIN_WAIT: Duration = Duration::from_secs(40);

/// A guard of an application's lock. Dropping it releases the lock.
pub(crate) struct Lease {
    /// Closing this channel makes the holder release the lock.
    release: Option<oneshot::Sender<()>>,
    /// The thread that renews the lock. It ends early if the lock is lost.
    holder: Option<JoinHandle<Result<()>>>,
}

impl Lease {
    /// Waits for the lock for `limit`, but at least for [`MIN_WAIT`]. Returns `None` if another
    /// command still has it then.
    pub(crate) fn take(
        cluster: &Cluster,
        project: &Key,
        command: &'static str,
        limit: Duration,
    ) -> Result<Option<Self>> {
        let (cluster, project) = (cluster.clone(), project.clone());
        let (report, taken) = mpsc::channel();
        let (release, released) = oneshot::channel();
        // This runs under the lock: it reports that, and then waits for the guard to be dropped.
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
            // The thread has ended without getting the lock, and has the reason.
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
