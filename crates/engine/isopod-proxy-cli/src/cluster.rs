//! The Ingresses of a cluster's node on this machine, which this proxy serves too while it has
//! ports 80 and 443. `isopod_proxy::parent::link` describes the protocol.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use isopod_proxy::Config;
use isopod_proxy::parent::Overview;
use isopod_proxy::parent::link::{Link, NodeConfig, Request};
use isopod_proxy::parent::sockets::{self, Sockets};

/// The time for which the routes of a node that has gone stay in force. It may be being upgraded.
const ABSENCE_MAX: Duration = Duration::from_secs(120);
/// The wait for a node's first routes. Its visitors would get 404 from a worker without them.
const JOIN_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct Cluster {
    exec_root: PathBuf,
    link: Option<Link<Overview, NodeConfig>>,
    /// The node's last configuration.
    pub(crate) config: Config,
    /// The time at which the link broke, while `config` is still in force.
    lost: Option<Instant>,
}

impl Cluster {
    /// `run` is the proxy's directory in the exec root.
    pub(crate) fn new(run: &Path) -> Self {
        Self { exec_root: run.join(".."), link: None, config: Config::default(), lost: None }
    }

    pub(crate) fn is_linked(&self) -> bool {
        self.link.is_some()
    }

    /// Returns copies of the node's listening sockets, or `None` if there is no node.
    pub(crate) async fn sockets(&self) -> Option<Sockets> {
        sockets::receive(&Request::Borrow.send(&self.exec_root).await.ok()?).await.ok()
    }

    /// Takes over from a node unless that has happened, and returns the sockets that it had.
    pub(crate) async fn join(&mut self) -> Option<Sockets> {
        if self.is_linked() {
            return None;
        }
        let sockets = self.sockets().await?;
        self.link = Some(Link::new(Request::Join.send(&self.exec_root).await.ok()?));
        tracing::info!("the proxy also serves the cluster's Ingresses");

        if tokio::time::timeout(JOIN_TIMEOUT, self.changed()).await.is_err() {
            tracing::warn!("the cluster has not sent its routes yet; its hosts get 404 meanwhile");
        }
        Some(sockets)
    }

    /// Lets the node serve its Ingresses itself again, on these sockets.
    pub(crate) async fn leave(&mut self, sockets: &Sockets) {
        self.config = Config::default();
        self.lost = None;
        let Some(_link) = self.link.take() else { return };

        let stream = Request::Return.send(&self.exec_root).await;
        match stream.and_then(|stream| sockets::send(&stream, sockets)) {
            Ok(()) => tracing::info!("the proxy has passed its ports to the cluster"),
            Err(error) => tracing::warn!("cannot pass the proxy's ports to the cluster: {error}"),
        }
    }

    /// Waits until the node sends another configuration, or has gone. Cancel safe.
    pub(crate) async fn changed(&mut self) {
        let Some(link) = &mut self.link else { return std::future::pending().await };
        match link.receive().await {
            Some(config) => {
                self.config = config.into();
                self.lost = None;
            }
            None => {
                tracing::debug!("the proxy lost the cluster's node, and keeps its last routes");
                self.link = None;
                self.lost.get_or_insert_with(Instant::now);
            }
        }
    }

    /// Forgets the routes of a node that has not come back, and returns whether there were any.
    pub(crate) fn expire(&mut self) -> bool {
        let has_expired = self.lost.take_if(|time| time.elapsed() > ABSENCE_MAX).is_some();
        has_expired && !std::mem::take(&mut self.config).routes.is_empty()
    }

    pub(crate) fn report(&self, overview: &Overview) {
        if let Some(link) = &self.link {
            link.send(overview);
        }
    }
}
