//! The switch from a container to its successor, which only isopod has.

use std::collections::BTreeMap;
use std::time::Duration;

use isopod_docker_types::PortMap;
use isopod_engine::TakeOver;
use serde::Deserialize;

use crate::call::{Call, Reply};
use crate::convert::host::bindings;
use crate::error::{ApiError, ApiResult};

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "PascalCase")]
struct Request {
    from: String,
    port_bindings: PortMap,
    aliases: BTreeMap<String, Vec<String>>,
    drain_seconds: u32,
}

/// `POST /containers/{name}/take-over`.
pub(crate) async fn take_over(mut call: Call) -> ApiResult<Reply> {
    let Request { from, port_bindings, aliases, drain_seconds } = call.json().await?;
    if from.is_empty() {
        return Err(ApiError::bad_request("From must name the container that is replaced"));
    }

    let request = TakeOver {
        predecessor: from,
        port_bindings: bindings(port_bindings),
        aliases,
        drain_timeout: Duration::from_secs(drain_seconds.into()),
    };
    call.api.engine.networks.take_over(&call.name, request).await?;
    Reply::no_content()
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "PascalCase")]
struct DrainRequest {
    drain_seconds: u32,
}

/// `POST /containers/{name}/drain`.
pub(crate) async fn drain(mut call: Call) -> ApiResult<Reply> {
    let DrainRequest { drain_seconds } = call.json().await?;
    call.api
        .engine
        .networks
        .drain_container(&call.name, Duration::from_secs(drain_seconds.into()))
        .await?;
    Reply::no_content()
}
