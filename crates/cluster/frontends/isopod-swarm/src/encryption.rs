//! Keeps WireGuard on while an encrypted network relies on it.
//!
//! Running tasks outlive a restart of their node's agent. If an edit of `server.yaml` could turn
//! WireGuard off, they would go on in plaintext. So each manager notes on its disk that such a
//! network exists, and then starts its server with the flag. Agents follow their server.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use isopod_kube_client::Informer;
use isopod_swarm_model::{Kind, Record, network};
use serde_json::Value;
use tokio::sync::Notify;

use crate::daemon::Session;
use crate::member::Paths;
use crate::store::{self, of_kind};

/// The interval at which the note is written again, in case that failed.
const RESYNC: Duration = Duration::from_secs(60);

/// Returns whether this manager's server must use WireGuard.
pub(crate) fn is_required(paths: &Paths) -> bool {
    marker(paths).try_exists().unwrap_or(true)
}

/// Keeps the note in step with the swarm's networks.
pub(crate) async fn follow(paths: Paths, session: Arc<Session>) {
    let store = session.store().await;
    let resource = store::resource(Kind::Network);
    let networks = Informer::start(&store.client, &resource, of_kind(Kind::Network));
    let changed = Arc::new(Notify::new());
    let notifier = Arc::clone(&changed);
    networks.on_change(move |_| notifier.notify_one());
    networks.synced().await;

    loop {
        let is_needed = networks.list().iter().any(|object| {
            match Record::decode(Kind::Network, Value::clone(object)) {
                Ok(record) => network::needs_wireguard(&record),
                // A record of a newer format must not lift the requirement.
                Err(_) => is_required(&paths),
            }
        });
        if let Err(error) = set_required(&paths, is_needed) {
            tracing::warn!("cannot update {}: {error}", marker(&paths).display());
        }
        // A change and the timeout both begin the next round.
        let _ = tokio::time::timeout(RESYNC, changed.notified()).await;
    }
}

fn set_required(paths: &Paths, is_needed: bool) -> io::Result<()> {
    match (is_required(paths), is_needed) {
        (false, true) => {
            isopod_base::files::replace(&marker(paths), b"", 0o600).map_err(io::Error::other)
        }
        (true, false) => std::fs::remove_file(marker(paths)),
        _ => Ok(()),
    }
}

fn marker(paths: &Paths) -> PathBuf {
    paths.state().join("wireguard-required")
}
