//! A client's ssh agents as sockets that the steps of a build may have.

use isopod_buildkit::Session;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use tokio::net::UnixListener;
use tokio::task::JoinSet;

/// Connections to an agent at once.
const CONNECTIONS: usize = 64;

/// Sockets, which go with this.
#[derive(Debug)]
pub(super) struct Agents {
    directory: PathBuf,
    forwarding: JoinSet<()>,
    /// By the agent's name.
    pub(super) sockets: BTreeMap<String, PathBuf>,
}

impl Agents {
    /// Makes a socket for each of the agents that the client has, in a directory below another.
    pub(super) async fn offer(
        session: &Session,
        wanted: &BTreeSet<String>,
        below: &Path,
    ) -> io::Result<Self> {
        let directory = below.join(format!("agents-{}", isopod_base::id::full()));
        std::fs::create_dir(&directory)?;
        let opened = File::open(&directory)?;
        let mut agents = Self { directory, forwarding: JoinSet::new(), sockets: BTreeMap::new() };
        for (place, id) in wanted.iter().enumerate() {
            if !session.has_agent(id).await {
                continue;
            }
            // A socket's address is short, and the directory's may be long.
            let address = format!("/proc/self/fd/{}/{place}", opened.as_raw_fd());
            let listener = UnixListener::bind(address)?;
            agents.forwarding.spawn(forward(listener, session.clone(), id.clone()));
            agents.sockets.insert(id.clone(), agents.directory.join(place.to_string()));
        }
        Ok(agents)
    }
}

impl Drop for Agents {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_dir_all(&self.directory) {
            let path = self.directory.display();
            tracing::warn!(%path, %error, "sockets stay until the next start");
        }
    }
}

async fn forward(listener: UnixListener, session: Session, id: String) {
    let connection = move |stream| {
        let session = session.clone();
        let id = id.clone();
        async move {
            if let Err(error) = session.forward_agent(&id, stream).await {
                tracing::debug!(id, %error, "a connection to a client's ssh agent broke off");
            }
        }
    };
    isopod_http::server::serve_forever(listener, CONNECTIONS, connection).await;
}
