//! Takes back the alarm that a full quota raised, once there is space again: nobody has to notice
//! that deletions and compactions have helped. One that somebody raised by hand stays.

use std::sync::Arc;
use std::time::Duration;

use isopod_mvcc::{AlarmKind, AlarmMember, AlarmRequest, Command, Request};
use tokio::sync::watch;

use crate::api::Api;
use crate::server::stopped;

const INTERVAL: Duration = Duration::from_secs(1);

/// Looks after the alarm until the end of the process.
pub(crate) async fn run(api: Arc<Api>, mut stop: watch::Receiver<bool>) {
    let own = AlarmMember { kind: AlarmKind::NoSpace, member: api.store.member_id() };
    let mut was_full = false;
    loop {
        tokio::select! {
            () = tokio::time::sleep(INTERVAL) => {}
            () = stopped(&mut stop) => return,
        }

        let used = api.store.status().state_bytes;
        was_full |= used >= api.quota_bytes;
        if !was_full || !has_room(used, api.quota_bytes) {
            continue;
        }

        if api.store.with_state(|state| state.alarms().any(|alarm| alarm == own)) {
            let lower = Request::Alarm(AlarmRequest::Deactivate(own));
            if let Err(error) = api.store.propose(Command::internal(lower)).await {
                tracing::warn!(error = %error, "cannot disarm the NOSPACE alarm yet");
                continue;
            }
            tracing::info!(
                used,
                quota = api.quota_bytes,
                "usage is below the quota again; disarmed the NOSPACE alarm"
            );
        }
        was_full = false;
    }
}

/// A tenth is kept free, so that the alarm does not come and go with every key.
fn has_room(used: u64, quota: u64) -> bool {
    used < quota - quota / 10
}
