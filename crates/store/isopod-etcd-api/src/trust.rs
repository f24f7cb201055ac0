//! Tells the log when this member's data turns out to differ from the others', and when it does not
//! any more.

use std::sync::Arc;

use isopod_store::Trust;
use tokio::sync::watch;

use crate::api::Api;
use crate::server::stopped;

/// Watches until the end of the process.
pub(crate) async fn run(api: Arc<Api>, mut stop: watch::Receiver<bool>) {
    let mut trust = api.store.trust();
    let mut before = Trust::Sound;
    loop {
        let now = *trust.borrow_and_update();
        match now {
            Trust::Corrupt(_) | Trust::Witness { lacks_entries: true } => tracing::error!("{now}"),
            Trust::Unproven | Trust::Witness { .. } => tracing::info!("{now}"),
            Trust::Sound if before != now => {
                tracing::info!("corruption check passed");
            }
            Trust::Sound => {}
        }
        before = now;
        tokio::select! {
            changed = trust.changed() => if changed.is_err() { return },
            () = stopped(&mut stop) => return,
        }
    }
}
