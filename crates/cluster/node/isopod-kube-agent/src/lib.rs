//! The Kubernetes node agent: runs pods through CRI.
//!
//! It speaks only CRI and the Kubernetes API, and keeps no state that it cannot recover from
//! them, so it can be killed at any time. `isopod-kube-pods` makes the decisions; see DESIGN.md.
//!
//! ```no_run
//! # async fn example(client: isopod_kube_client::Client) {
//! use isopod_kube_agent::{Options, run};
//!
//! let options = Options::new("node-1", [192, 0, 2, 1].into(), "/run/containerd/containerd.sock");
//! let Err(error) = run(client, options).await;
//! # }
//! ```

mod agent;
mod api;
mod cgroups;
mod config;
mod devices;
mod directory_watch;
mod dispatch;
mod handlers;
mod images;
mod kubelet_flags;
mod log_archive;
mod logs;
mod node;
mod options;
mod peers;
mod runtime;
mod server;
mod sources;
mod static_pods;
mod stats;
mod stock_paths;
mod volumes;
mod worker;

use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::PathBuf;

pub use images::pull_unless_present;
use isopod_kube_client::Client;
pub use kubelet_flags::FlagError;
pub use node::watch_singletons;
pub use options::Options;

use crate::agent::Agent;

/// The Kubernetes version that the node reports.
const KUBELET_VERSION: &str = isopod_kube_kinds::release::VERSION;

/// A failure that prevents the agent from starting.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A directory cannot be used.
    #[error(transparent)]
    File(#[from] isopod_base::files::FileError),
    /// Another agent uses the root directory.
    #[error("another agent is using {}; stop it, or choose another --root-dir", .0.display())]
    Locked(PathBuf),
    /// The node's API cannot be served.
    #[error("cannot listen on {address}; is a kubelet running?")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The cause.
        source: std::io::Error,
    },
    /// A certificate or key cannot be used.
    #[error(transparent)]
    Tls(#[from] isopod_tls::TlsError),
    /// The HTTP client for probes cannot be created.
    #[error(transparent)]
    Http(#[from] isopod_http::ConfigError),
    /// The kubeconfig for other nodes cannot be used.
    #[error(transparent)]
    Peers(#[from] isopod_kube_client::ConfigError),
    /// The host has no usable cgroups.
    #[error(transparent)]
    Cgroups(#[from] isopod_cgroups::Error),
}

/// Runs the agent. It waits for the runtime and the API server as long as they are down.
pub async fn run(client: Client, mut options: Options) -> Result<Infallible, Error> {
    let _lock = options.claim_root_directory().await?;
    // Only pods with `mountPropagation` need a shared mount, so a failure does not stop the node.
    if let Err(error) = isopod_kube_volumes::make_shared(&options.root_directory) {
        tracing::warn!("mounts will not propagate to pods: {}", isopod_base::chain(&error));
    }
    node::forbid_plaintext(&options).await;
    let server = server::Server::bind(&options)?;
    let agent = Agent::start(client, options, server.port()).await?;
    tokio::spawn(server.serve(agent.clone()));
    tokio::spawn(node::report(agent.clone()));
    tokio::spawn(node::renew_lease(agent.clone()));
    tokio::spawn(node::fence_singletons(agent.clone()));
    tokio::spawn(node::follow_revocation(agent.clone()));
    tokio::spawn(node::relieve_pressure(agent.clone()));
    tokio::spawn(node::await_shutdown(agent.clone()));
    tokio::spawn(runtime::follow_events(agent.clone()));
    tokio::spawn(static_pods::follow(agent.clone()));
    tokio::spawn(volumes::register_plugins(agent.clone()));
    tokio::spawn(volumes::expand_volumes(agent.clone()));
    tokio::spawn(devices::serve(agent.clone()));
    tokio::spawn(devices::report(agent.clone()));
    tokio::spawn(stats::timeline::keep(agent.clone()));
    Ok(dispatch::run(agent).await)
}

/// Returns an error with its causes, for an Event, a status or the log.
fn describe(error: &(impl std::error::Error + 'static)) -> String {
    isopod_base::chain(error).to_string()
}

/// A failure of [`blocking`].
#[derive(Debug, thiserror::Error)]
enum FileWorkError {
    #[error(transparent)]
    Failed(#[from] isopod_kube_volumes::Error),
    #[error(transparent)]
    Panicked(#[from] tokio::task::JoinError),
}

/// Runs file system work that may take long on another thread.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, isopod_kube_volumes::Error> + Send + 'static,
) -> Result<T, FileWorkError> {
    let span = tracing::Span::current();
    Ok(tokio::task::spawn_blocking(move || span.in_scope(work)).await??)
}

/// Reads a file of the host that pods inherit. They start without it if it cannot be read.
fn read_host_file(path: &std::path::Path) -> String {
    let bytes = std::fs::read(path).unwrap_or_else(|error| {
        if error.kind() != std::io::ErrorKind::NotFound {
            tracing::warn!(path = %path.display(), %error, "cannot read a file that pods inherit");
        }
        Vec::new()
    });
    // A comment in another encoding must not cost pods the file's entries.
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Deletes a file that may be missing. A leftover only takes space, so a failure is just logged.
fn remove_file(path: &std::path::Path) {
    log_leftover(path, std::fs::remove_file(path));
}

/// Logs a failure to delete something that the agent no longer needs.
fn log_leftover(path: &std::path::Path, removal: std::io::Result<()>) {
    if let Err(error) = removal
        && error.kind() != std::io::ErrorKind::NotFound
    {
        tracing::warn!(path = %path.display(), %error, "cannot delete a leftover");
    }
}

#[cfg(test)]
mod tests {
    use super::read_host_file;

    #[test]
    fn a_host_file_is_inherited_even_if_it_is_not_utf8() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("resolv.conf");
        std::fs::write(&path, b"# B\xfcro\nnameserver 192.0.2.53\n").unwrap();

        assert!(read_host_file(&path).ends_with("\nnameserver 192.0.2.53\n"));
    }
}
