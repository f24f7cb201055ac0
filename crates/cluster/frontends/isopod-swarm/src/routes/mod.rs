//! The table of routes.

mod files;
mod log_details;
mod logs;
mod networks;
mod nodes;
mod services;
mod swarm;
mod tasks;

use isopod_swarm_model::{Kind, Result};

use crate::http::{Call, Response};
use crate::{attachments, autolock, engine, events, membership};

/// Returns whether a request may begin or end the engine's membership. `path` has no version.
pub fn is_lifecycle(method: &str, path: &str) -> bool {
    method == "POST" && ["/swarm/init", "/swarm/join", "/swarm/leave"].contains(&path)
}

/// Returns whether a member of a swarm answers a request here. `path` has no version.
pub fn is_served(method: &str, path: &str) -> bool {
    let collections = ["swarm", "nodes", "services", "tasks", "secrets", "configs", "networks"];
    let first = path.split('/').nth(1).unwrap_or_default();
    collections.contains(&first)
        || ["/_ping", "/info", "/events"].contains(&path)
        || (method, path) == ("POST", "/containers/create")
}

pub(crate) async fn dispatch(call: &Call) -> Result<Response> {
    let segments = call.segments();
    let path = Vec::from_iter(segments.iter().map(String::as_str));
    let file = if path.first() == Some(&"secrets") { Kind::Secret } else { Kind::Config };
    let is_manager = call.daemon.is_manager();
    match (call.head.method.as_str(), &path[..]) {
        ("GET" | "HEAD", ["_ping"]) => swarm::ping(call).await,
        ("GET", ["info"]) => swarm::info(call).await,
        ("GET", ["events"]) => events::serve(call).await,

        ("POST", ["swarm", "init"]) => membership::init(call).await,
        ("POST", ["swarm", "join"]) => membership::join(call).await,
        ("POST", ["swarm", "leave"]) => membership::leave(call).await,
        ("POST", ["swarm", "unlock"]) => autolock::unlock(call).await,
        ("POST", ["swarm", "update"]) => swarm::update(call).await,
        ("GET", ["swarm", "unlockkey"]) => swarm::unlock_key(call).await,
        ("GET", ["swarm"]) => swarm::inspect(call).await,

        ("GET", ["nodes"]) => nodes::list(call).await,
        ("GET", ["nodes", name]) => nodes::inspect(call, name).await,
        ("POST", ["nodes", name, "update"]) => nodes::update(call, name).await,
        ("DELETE", ["nodes", name]) => nodes::remove(call, name).await,

        ("GET", ["services"]) => services::list(call).await,
        ("POST", ["services", "create"]) => services::create(call).await,
        ("GET", ["services", name]) => services::inspect(call, name).await,
        ("GET", ["services", name, "logs"]) => logs::of_service(call, name).await,
        ("POST", ["services", name, "update"]) => services::update(call, name).await,
        ("DELETE", ["services", name]) => services::remove(call, name).await,

        ("GET", ["tasks"]) => tasks::list(call).await,
        ("GET", ["tasks", name]) => tasks::inspect(call, name).await,
        ("GET", ["tasks", name, "logs"]) => logs::of_task(call, name).await,

        ("GET", ["secrets" | "configs"]) => files::list(call, file).await,
        ("POST", ["secrets" | "configs", "create"]) => files::create(call, file).await,
        ("GET", ["secrets" | "configs", name]) => files::inspect(call, file, name).await,
        ("POST", ["secrets" | "configs", name, "update"]) => files::update(call, file, name).await,
        ("DELETE", ["secrets" | "configs", name]) => files::remove(call, file, name).await,

        ("POST", ["networks", "create"]) => networks::create(call).await,
        ("GET", ["networks"]) => networks::list(call).await,
        ("POST", ["networks", "prune"]) if is_manager => networks::prune(call).await,
        ("GET", ["networks", name]) => networks::inspect(call, name).await,
        ("DELETE", ["networks", name]) if is_manager => networks::remove(call, name).await,
        ("POST", ["networks", name, "connect"]) => attachments::connect(call, name).await,
        ("POST", ["networks", name, "disconnect"]) => attachments::disconnect(call, name).await,
        ("POST", ["containers", "create"]) => attachments::create_container(call).await,
        _ => engine::forward(call).await,
    }
}
