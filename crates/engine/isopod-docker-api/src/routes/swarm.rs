//! Swarm's endpoints, answered as by an engine that is in no swarm.

use crate::call::{Call, Reply};
use crate::error::{ApiError, ApiResult};
use http::StatusCode;

/// The error message for operations that need a swarm manager.
pub(crate) const NO_MANAGER: &str = "This node is not a swarm manager. Use \"docker swarm init\" or \"docker swarm join\" to connect this node to swarm and try again.";

/// Refuses a request that needs a swarm manager.
pub(crate) async fn not_manager(_call: Call) -> ApiResult<Reply> {
    Err(ApiError::new(StatusCode::SERVICE_UNAVAILABLE, NO_MANAGER))
}

/// Refuses a request that needs a swarm member.
pub(crate) async fn not_member(_call: Call) -> ApiResult<Reply> {
    Err(ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "This node is not part of a swarm"))
}

/// Refuses to become a member, where no delegate serves swarm mode.
pub(crate) async fn unsupported(call: Call) -> ApiResult<Reply> {
    Err(ApiError::not_implemented(if call.api.engine.config().rootless {
        "swarm mode needs an engine that runs as root"
    } else {
        "swarm mode needs the cluster, which this build of isopod leaves out"
    }))
}
