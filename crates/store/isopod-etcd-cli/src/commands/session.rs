//! A lease that is kept alive while something is held, and the signals that end that.

use std::time::Duration;

use isopod_etcd_client::Client;
use isopod_etcd_client::proto::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::lease::renew;
use crate::context::Context;
use crate::failure::Failure;

/// Between attempts to reach a cluster that does not answer.
const PAUSE: Duration = Duration::from_millis(200);

/// A lease that lives as long as this.
pub(super) struct Session {
    pub(super) lease: i64,
    client: Client,
    keep_alive: JoinHandle<()>,
}

impl Session {
    pub(super) async fn new(context: &Context, client: &Client, ttl: i64) -> Result<Self, Failure> {
        let request = LeaseGrantRequest { ttl, id: 0 };
        let granted = context.call(|| client.lease_grant(request)).await?;
        let ttl = Duration::from_secs(granted.ttl.unsigned_abs());
        let keep_alive = tokio::spawn(keep(client.clone(), granted.id, ttl));
        Ok(Self { lease: granted.id, client: client.clone(), keep_alive })
    }

    /// Returns when the lease is gone.
    pub(super) async fn lost(&mut self) {
        // The task is not cancelled while this can be called.
        let _ = (&mut self.keep_alive).await;
    }

    /// Gives back the lease, and with it everything that was held.
    pub(super) async fn end(self) {
        self.keep_alive.abort();
        // A lease that cannot be given back now ends by itself.
        let revoked = self.client.lease_revoke(LeaseRevokeRequest { id: self.lease });
        let _ = tokio::time::timeout(Duration::from_secs(1), revoked).await;
    }
}

async fn keep(client: Client, lease: i64, ttl: Duration) {
    let mut renewed = Instant::now();
    let mut pause = ttl / 3;
    while renewed.elapsed() < ttl {
        sleep(pause).await;
        pause = match tokio::time::timeout(ttl / 3, renew(&client, lease)).await {
            Ok(Ok(answer)) if answer.ttl <= 0 => return,
            Ok(Ok(_)) => {
                renewed = Instant::now();
                ttl / 3
            }
            _ => PAUSE,
        };
    }
}

/// Returns when the process is asked to end.
pub(super) async fn asked_to_end() {
    let listen = |kind| signal(kind).expect("the runtime takes signals");
    let mut interrupt = listen(SignalKind::interrupt());
    let mut terminate = listen(SignalKind::terminate());
    tokio::select! {
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
}
