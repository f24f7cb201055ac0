//! The socket on which the engine relays `/isopod/proxy`. A connection carries one JSON request up
//! to its end, and then one answer. The engine keeps a silent one open to learn of the proxy's end.

use std::path::Path;

use isopod_client::api::proxy::{ProxyCall, ProxyReport};
use isopod_proxy::parent::sockets::HANDOVER;
use serde::Serialize;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{mpsc, oneshot};

/// A socket that a crash has left is replaced in one step, since its absence tells the engine that
/// no proxy is needed.
pub(crate) const SOCKET: &str = "api.sock";

/// A request, and the way back for its answer.
pub(crate) type Question = (ProxyCall, oneshot::Sender<Answer>);

#[derive(Serialize)]
pub(crate) enum Answer {
    Status(Box<ProxyReport>),
    /// The request is wrong in itself.
    Invalid(String),
    /// Something on this machine is in the way.
    Conflict(String),
}

pub(crate) fn exists(run: &Path) -> bool {
    run.join(SOCKET).exists()
}

/// Tells the engine not to start the proxy again.
pub(crate) fn remove(run: &Path) {
    for name in [HANDOVER, SOCKET] {
        if let Err(error) = std::fs::remove_file(run.join(name)) {
            tracing::debug!(socket = name, %error, "cannot remove a socket of the proxy");
        }
    }
}

pub(crate) async fn serve(listener: UnixListener, controller: mpsc::Sender<Question>) {
    loop {
        let stream = isopod_http::server::next_client(&listener).await;
        tokio::spawn(converse(stream, controller.clone()));
    }
}

async fn converse(mut stream: UnixStream, controller: mpsc::Sender<Question>) -> Option<()> {
    // The engine limits the size of a request.
    let mut request = Vec::new();
    stream.read_to_end(&mut request).await.ok()?;

    let answer = match serde_json::from_slice(&request) {
        Ok(request) => {
            let (sender, answer) = oneshot::channel();
            controller.send((request, sender)).await.ok()?;
            answer.await.ok()?
        }
        Err(error) => Answer::Invalid(format!("invalid JSON: {error}")),
    };
    stream.write_all(&serde_json::to_vec(&answer).ok()?).await.ok()
}
