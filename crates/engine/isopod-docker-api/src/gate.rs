//! Limited sockets: which requests pass, what is added to them, and what is recorded.

use crate::api::Api;
use crate::audit::{Audit, Entry};
use crate::call::Call;
use crate::connection::Connection;
use crate::error::{ApiError, ApiResult};
use crate::listen::{ListenError, Listener, Owner};
use crate::router::Rule;
use http::{Method, StatusCode};
use isopod_base::lock;
use isopod_base::times::Timestamp;
use isopod_docker_types::Filters;
use isopod_engine::{Engine, Permission, Scope, Socket};
use serde::Serialize;
use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;
use tokio::sync::watch;

/// The grace period for connections when their socket is removed.
const CLOSING: Duration = Duration::from_secs(2);

/// The client's credentials, for the audit log only. All are 0 if they are unknown.
#[derive(Debug, Clone, Copy, Default, Serialize)]
pub(crate) struct Peer {
    /// The process ID, or 0 if it is unknown.
    pid: i32,
    uid: u32,
    gid: u32,
}

impl Peer {
    pub(crate) fn of(connection: &Connection) -> Self {
        match connection {
            Connection::Unix(stream) => stream.peer_cred().map_or_else(
                |error| {
                    tracing::warn!(%error, "cannot read a client's credentials for the audit log");
                    Self::default()
                },
                |peer| Self { pid: peer.pid().unwrap_or(0), uid: peer.uid(), gid: peer.gid() },
            ),
            Connection::Tls(_) => Self::default(),
        }
    }
}

/// A limited socket that is being served.
#[derive(Debug)]
pub(crate) struct Gate {
    socket: Socket,
    audit: Audit,
    shut: watch::Sender<bool>,
}

impl Gate {
    /// Waits until [`Self::close`] has been called.
    pub(crate) async fn shut(&self) {
        // The sender lives as long as `self`.
        let _ = self.shut.subscribe().wait_for(|shut| *shut).await;
    }

    /// Tells the listener and the connections to end, and waits up to [`CLOSING`] for them.
    async fn close(&self) {
        // `send` would drop the value while nobody waits yet, and the listener would stay open.
        self.shut.send_replace(true);
        // Each caller of `shut` holds a receiver, so `closed` returns when all have been woken.
        let _ = tokio::time::timeout(CLOSING, self.shut.closed()).await;
    }
}

/// The limited sockets that are being served, by name.
#[derive(Debug, Default)]
pub(crate) struct Gates {
    /// Held while a socket is created or removed.
    pub(crate) turn: tokio::sync::Mutex<()>,
    by_name: Mutex<HashMap<String, Arc<Gate>>>,
}

impl Gates {
    fn lock(&self) -> MutexGuard<'_, HashMap<String, Arc<Gate>>> {
        lock(&self.by_name)
    }
}

/// Listens on every limited socket. A socket that fails is logged, and does not stop the others.
pub(crate) fn open_all(api: &Arc<Api>) {
    for socket in api.engine.sockets.list() {
        let name = socket.name.clone();
        if let Err(error) = open(api, socket) {
            let error = isopod_base::chain(&error);
            tracing::error!(socket = name, %error, "a limited socket cannot be served");
        }
    }
}

/// Listens on a limited socket.
pub(crate) fn open(api: &Arc<Api>, socket: Socket) -> Result<(), ListenError> {
    let owner = Owner { user: socket.owner, group: socket.group };
    let listener = Listener::bind(&socket.path, owner)?;
    let name = socket.name.clone();
    let audit = Audit::new(audit_path(&api.engine, &name));
    let gate = Arc::new(Gate { socket, audit, shut: watch::Sender::new(false) });
    api.doors.open(api, listener, Some(gate.clone()));
    api.gates.lock().insert(name, gate);
    Ok(())
}

/// Stops listening on a limited socket, and ends its connections.
pub(crate) async fn close(api: &Api, name: &str) {
    let Some(gate) = api.gates.lock().remove(name) else { return };
    gate.close().await;
}

/// The path of a socket's audit log.
pub(crate) fn audit_path(engine: &Engine, name: &str) -> PathBuf {
    engine.config().data_root.join("audit").join(format!("{name}.log"))
}

/// One request's passage through a gate.
#[derive(Debug)]
pub(crate) struct Pass {
    gate: Arc<Gate>,
    peer: Peer,
    verb: OnceLock<Permission>,
    object: OnceLock<String>,
}

impl Pass {
    pub(crate) fn new(gate: Arc<Gate>, peer: Peer) -> Self {
        Self { gate, peer, verb: OnceLock::new(), object: OnceLock::new() }
    }

    pub(crate) fn scope(&self) -> &Scope {
        &self.gate.socket.scope
    }

    /// Records the request's object. The first call counts.
    pub(crate) fn concerns(&self, object: &str) {
        if !object.is_empty() {
            // The first object named is the one that is audited.
            let _ = self.object.set(object.to_owned());
        }
    }

    /// Writes the request into the audit log.
    pub(crate) fn record(&self, method: &Method, path: &str, status: StatusCode) {
        self.gate.audit.record(&Entry {
            time: Timestamp::now().rfc3339_nanos(),
            socket: &self.gate.socket.name,
            peer: self.peer,
            verb: self.verb.get().map_or("", |verb| verb.as_str()),
            object: self.object.get().map_or("", String::as_str),
            request: format!("{method} {path}"),
            status: status.as_u16(),
        });
    }
}

/// Lets a request pass, or refuses it. The name of a container or network in its path is replaced
/// by the ID, so that a rename cannot redirect the request. The socket's labels are added to filters.
pub(crate) async fn admit(rule: Rule, call: &mut Call) -> ApiResult<()> {
    let Some(pass) = call.pass.clone() else { return Ok(()) };
    pass.concerns(&call.name);
    let scope = pass.scope();
    let api = call.api.clone();
    let engine = &*api.engine;
    let permission = match rule {
        Rule::Open => return Ok(()),
        Rule::Closed => {
            return Err(ApiError::forbidden("this request is not permitted on a limited socket"));
        }
        Rule::Plain(permission)
        | Rule::Whole(permission)
        | Rule::Filtered(permission)
        | Rule::Container(permission)
        | Rule::Exec(permission)
        | Rule::Image(permission)
        | Rule::Network(permission)
        | Rule::Volume(permission)
        | Rule::Confined(permission) => permission,
    };
    // The first permission checked is the one that is audited.
    let _ = pass.verb.set(permission);
    // An import has a permission of its own, which its handler asks for.
    let is_import =
        rule == Rule::Confined(Permission::ImagesPull) && call.query.get("fromSrc").is_some();
    if !is_import {
        scope.require(permission)?;
    }
    match rule {
        Rule::Whole(permission) => scope.require_unlimited(permission)?,
        Rule::Filtered(permission) => filter(scope, permission, call)?,
        Rule::Container(_) => call.name = scope.container(engine, &call.name)?,
        Rule::Exec(_) => scope.exec(engine, &call.name).await?,
        Rule::Network(_) => call.name = scope.network(engine, &call.name)?,
        Rule::Volume(_) => scope.volume(engine, &call.name)?,
        Rule::Image(Permission::ImagesRead) => scope.usable_image(engine, &call.name).await?,
        Rule::Image(_) => scope.own_image(engine, &call.name).await?,
        Rule::Open | Rule::Closed | Rule::Plain(_) | Rule::Confined(_) => {}
    }
    Ok(())
}

/// Limits a list, a prune or events to what has the socket's labels.
fn filter(scope: &Scope, permission: Permission, call: &mut Call) -> ApiResult<()> {
    let all_images =
        permission == Permission::ImagesList && scope.permits(Permission::ImagesUnlabelled);
    if scope.labels.is_empty() || all_images {
        return Ok(());
    }
    let mut filters = Filters::parse(call.query.get("filters").unwrap_or_default())
        .map_err(|error| ApiError::bad_request(isopod_base::chain(&error).to_string()))?;
    for (key, value) in &scope.labels {
        filters.add("label", format!("{key}={value}"));
    }
    call.query.set("filters", filters.to_json());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_gate_closes_before_its_listener_waits() {
        let socket = Socket {
            name: "ci".to_owned(),
            path: PathBuf::new(),
            owner: None,
            group: None,
            scope: Scope::default(),
            created: None,
        };
        let audit = Audit::new(PathBuf::new());
        let gate = Gate { socket, audit, shut: watch::Sender::new(false) };

        gate.close().await;
        assert!(tokio::time::timeout(CLOSING, gate.shut()).await.is_ok());
    }
}
