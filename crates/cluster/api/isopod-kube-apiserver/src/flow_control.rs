//! Limits the requests that each user has in flight, so that a flood delays only its sender.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use isopod_base::lock;
use serde_json::json;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::request::RequestInfo;
use crate::{ApiError, Result};

/// The requests that may wait, for each seat.
const QUEUE_FACTOR: usize = 8;
const WAIT_MAX: Duration = Duration::from_secs(15);

/// The lanes by user. Heartbeats have a lane of their own, in case a node floods too.
pub(crate) struct FlowControl {
    seats: usize,
    lanes: Mutex<HashMap<(String, bool), Weak<Semaphore>>>,
}

impl FlowControl {
    pub(crate) fn new(seats: usize) -> Self {
        Self { seats, lanes: Mutex::default() }
    }

    /// Waits for a seat, which is free again when the result is dropped.
    pub(crate) async fn seat(
        &self,
        user: &str,
        info: &RequestInfo,
    ) -> Result<OwnedSemaphorePermit> {
        let is_heartbeat = matches!(
            (info.resource.as_str(), info.subresource.as_str(), info.verb),
            ("leases", "", "get" | "update" | "patch") | ("nodes", "status", _)
        );
        let lane = self.lane((user.to_owned(), is_heartbeat));

        // Each running or waiting request holds one reference.
        if Arc::strong_count(&lane) <= self.seats * (QUEUE_FACTOR + 1)
            && let Ok(Ok(seat)) = tokio::time::timeout(WAIT_MAX, lane.acquire_owned()).await
        {
            return Ok(seat);
        }
        Err(ApiError::new(429, "TooManyRequests", "Too many requests, please try again later.")
            .with_details(json!({"retryAfterSeconds": 1})))
    }

    fn lane(&self, key: (String, bool)) -> Arc<Semaphore> {
        let mut lanes = lock(&self.lanes);
        lanes.get(&key).and_then(Weak::upgrade).unwrap_or_else(|| {
            lanes.retain(|_, lane| lane.strong_count() > 0);
            let lane = Arc::new(Semaphore::new(self.seats));
            lanes.insert(key, Arc::downgrade(&lane));
            lane
        })
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_flood_is_refused_and_delays_neither_others_nor_heartbeats() {
        let control = FlowControl::new(1);
        let list = RequestInfo { resource: "pods".into(), verb: "list", ..RequestInfo::default() };
        let renewal =
            RequestInfo { resource: "leases".into(), verb: "update", ..RequestInfo::default() };
        let running = control.seat("a", &list).await;
        let mut queue: Vec<_> =
            (0..QUEUE_FACTOR).map(|_| Box::pin(control.seat("a", &list))).collect();
        assert!(queue.iter_mut().all(|waiting| waiting.now_or_never().is_none()));
        let code = |user, info| {
            control.seat(user, info).now_or_never().map(|seat| seat.err().map(|error| error.code))
        };

        assert_eq!(
            [code("a", &list), code("b", &list), code("a", &renewal)],
            [Some(Some(429)), Some(None), Some(None)]
        );
        drop(running);
        assert!(queue.remove(0).await.is_ok());
    }
}
