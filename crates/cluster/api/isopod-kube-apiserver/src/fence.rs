//! Refuses the writes of a leader whose Lease has changed hands.
//!
//! Kubernetes relies on a leader to stop before its Lease expires. isopod takes the Lease from a
//! lost machine sooner, and that machine may only have been paused or cut off.

use http::HeaderMap;
use isopod_kube_storage::Object;

use crate::objects::Objects;
use crate::{ApiError, Result};

/// The header `NAMESPACE/NAME TRANSITIONS`: a Lease, and its `leaseTransitions` when it was taken.
const HEADER: &str = "isopod-lease";

/// Fails if the request names a Lease that has had further transitions.
pub(crate) async fn check(objects: &Objects, headers: &HeaderMap) -> Result<()> {
    let Some(value) = headers.get(HEADER) else { return Ok(()) };
    let invalid = || ApiError::bad_request(format!("{HEADER} must be NAMESPACE/NAME TRANSITIONS"));
    let (namespace, name, held) = value.to_str().ok().and_then(parse).ok_or_else(invalid)?;

    // The server beside a former leader is the likeliest to have missed the change.
    objects.storage.sync().await?;
    let transitions = |lease: &Object| lease.value()["spec"]["leaseTransitions"].as_u64();
    let stored = objects.find("Lease", namespace, name).and_then(|lease| transitions(&lease));
    if stored.is_some_and(|stored| stored > held) {
        let message = format!("the writer has lost the Lease {namespace}/{name}");
        return Err(ApiError::new(409, "Conflict", message));
    }
    Ok(())
}

fn parse(value: &str) -> Option<(&str, &str, u64)> {
    let (lease, transitions) = value.split_once(' ')?;
    let (namespace, name) = lease.split_once('/')?;
    Some((namespace, name, transitions.parse().ok()?))
}
