//! The engine's CRI v1 front end: the runtime and image services and the streaming server.
//!
//! It converts CRI's messages at the edge. Sandboxes are `isopod-pods`'s, and containers and images
//! are the engine's. The binary passes [`start`] to the engine's process.

mod container_config;
mod containers;
mod id_mappings;
mod images;
mod pod_annotations;
mod resources;
mod runtime;
mod sandboxes;
mod service;
mod sessions;
mod sharing;
mod stats;
mod streaming;
mod swarm_task;

use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;

use isopod_engine::Engine;
use tokio::net::{UnixListener, UnixStream};

use crate::service::Service;

const SOCKET: &str = "cri.sock";

/// Recovers the sandboxes and serves `EXEC_ROOT/cri.sock` in the background. A failure is logged
/// and leaves the Docker API working. A rootless engine serves no CRI.
pub fn start(engine: Arc<Engine>) -> Pin<Box<dyn Future<Output = ()> + Send>> {
    Box::pin(async move {
        if engine.config().rootless {
            return;
        }
        let exec_root = engine.config().exec_root.clone();
        match (Service::open(engine).await, bind(&exec_root)) {
            (Ok(service), Ok(listener)) => drop(tokio::spawn(accept(listener, service))),
            (Err(status), _) => tracing::error!(error = status.message(), "cannot serve CRI"),
            (_, Err(error)) => tracing::error!(%error, "cannot listen on {SOCKET}"),
        }
    })
}

/// Binds by way of the directory's descriptor, since socket paths are limited to 107 bytes.
fn bind(exec_root: &Path) -> io::Result<UnixListener> {
    let directory = std::fs::File::open(exec_root)?;
    let path = format!("/proc/self/fd/{}/{SOCKET}", directory.as_raw_fd());
    // Mostly there is none. If an earlier engine's socket stays, binding reports it.
    let _ = std::fs::remove_file(&path);
    let listener = UnixListener::bind(&path)?;
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600))?;
    Ok(listener)
}

async fn accept(listener: UnixListener, service: Service) {
    let service = Arc::new(service);
    let connection = |stream: UnixStream| {
        let service = Arc::clone(&service);
        async move {
            if !stream.peer_cred().is_ok_and(|peer| peer.uid() == 0) {
                tracing::warn!("refused a CRI client that is not root");
            } else if let Err(error) = isopod_cri::serve_connection(stream, service).await {
                tracing::debug!(%error, "a CRI connection failed");
            }
        }
    };
    isopod_http::server::serve_forever(listener, usize::MAX, connection).await;
}
