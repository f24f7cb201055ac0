//! The server as its program sees it. The work is done by the components of [`Wiring`].

use std::sync::Arc;
use std::time::Duration;

use isopod_http::listener::Listener;
use isopod_http::server::serve_until;
use isopod_kube_storage::Storage;
use tokio::sync::watch;

use crate::access::NodeEpochs;
use crate::controllers::{ServerList, SystemObjects};
use crate::pipeline::Pipeline;
use crate::shutdown::Shutdown;
use crate::wiring::Wiring;
use crate::zpages::ZPages;
use crate::{Config, FrontProxy, Hardening, Result, Routes, Tls, User, connection};

/// The time that running requests get after a shutdown begins. Watches end at once.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// An API server.
pub struct Server {
    pipeline: Pipeline,
    pub(crate) zpages: ZPages,
    servers: Arc<ServerList>,
    system_objects: Arc<SystemObjects>,
    epochs: NodeEpochs,
    storage: Arc<Storage>,
    front_proxy: Option<FrontProxy>,
    shutdown: Shutdown,
}

impl Server {
    /// Creates the objects that every cluster has, and starts the background tasks.
    pub async fn start(
        config: Config,
        hardening: Hardening,
        storage: Storage,
    ) -> Result<Arc<Self>> {
        let front_proxy = config.front_proxy.clone();
        let zpages = ZPages::new(&config, &hardening);
        let wiring = Wiring::new(config, hardening, storage)?;
        let writer = wiring.writer()?;
        let pipeline = wiring.pipeline(&writer)?;

        let controllers = wiring.controllers(&writer);
        let servers = Arc::clone(&controllers.servers);
        let system_objects = Arc::clone(&controllers.maintenance.system_objects);
        controllers.start(&wiring.shutdown).await?;

        let Wiring { objects, epochs, shutdown, .. } = wiring;
        let storage = objects.storage;
        Ok(Arc::new(Self {
            pipeline,
            zpages,
            servers,
            system_objects,
            epochs,
            storage,
            front_proxy,
            shutdown,
        }))
    }

    /// Serves clients until `stop` is ready, then lets running requests finish.
    pub async fn serve(
        self: Arc<Self>,
        listener: Listener,
        tls: Tls,
        stop: impl Future<Output = ()>,
    ) {
        let tls = tls.with_front_proxy(self.front_proxy.as_ref());
        let draining = serve_until(listener, usize::MAX, stop, |incoming, shutdown| {
            let server = Arc::clone(&self);
            let handler = move |request, client: Arc<connection::Client>| {
                let server = Arc::clone(&server);
                async move {
                    server
                        .pipeline
                        .handle(&server, request, &client.certificate, client.address)
                        .await
                }
            };
            let ca_changes = self.system_objects.client_ca.changes();
            connection::serve(incoming, tls.clone(), ca_changes, shutdown, handler)
        });
        let draining = draining.await;

        self.shutdown.begin();
        self.servers.deregister().await;
        draining.finish(DRAIN_TIMEOUT).await;
    }

    /// Replaces [`Config::client_ca`], and [`Config::kubelet_ca`] if that was the same. The file of
    /// the listener's [`Tls`] must already hold `pem`. Clients that it no longer verifies are
    /// disconnected.
    pub async fn replace_client_ca(&self, pem: &str) -> Result<()> {
        self.system_objects.client_ca.replace(pem);
        self.system_objects.publish_authentication().await
    }

    /// Serves further routes.
    pub fn add_routes(&self, routes: Arc<dyn Routes>) {
        self.pipeline.added_routes.add(routes);
    }

    /// Returns the objects, for added routes. Writes to it pass neither admission nor validation.
    pub fn storage(&self) -> &Arc<Storage> {
        &self.storage
    }

    /// Pends until the server shuts down.
    pub async fn stopped(&self) {
        self.shutdown.wait().await;
    }

    /// Returns the URLs of all servers, sorted, now and whenever they change. It includes servers
    /// that are down.
    pub fn server_urls(&self) -> watch::Receiver<Vec<String>> {
        self.servers.urls()
    }

    /// Returns whether a server of this name is running.
    pub fn is_server_up(&self, name: &str) -> bool {
        self.servers.is_up(name)
    }

    /// Returns the alternative name that new client certificates of a node need, if any.
    pub fn node_certificate_mark(&self, node: &str) -> Option<String> {
        self.epochs.certificate_mark(node)
    }

    /// Returns whether a node's request was authenticated in the epoch that `mark` identifies.
    ///
    /// A node's epoch changes whenever its Node is deleted. `mark` is a result of
    /// [`Self::node_certificate_mark`].
    pub fn was_checked_in_epoch(&self, user: &User, mark: Option<&str>) -> bool {
        self.epochs.was_checked_in_epoch(user, mark)
    }
}
