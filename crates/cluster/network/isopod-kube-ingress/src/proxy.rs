//! A proxy for Ingresses in the caller's process.

use std::net::IpAddr;
use std::sync::Arc;

use isopod_http::listener::{Listener, ServerTls};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use crate::Routes;

/// Chooses the local address for connections to an endpoint, or leaves that to the kernel.
pub type Source = Box<dyn Fn(IpAddr) -> Option<IpAddr> + Send>;

/// The reverse proxy.
#[derive(Debug, Default)]
pub struct Proxy(Arc<isopod_proxy::Proxy>);

impl Proxy {
    /// Creates a proxy without routes.
    pub fn new() -> Arc<Self> {
        Arc::default()
    }

    /// Replaces the routing table. Requests in progress continue.
    pub fn set_routes(&self, routes: Routes) {
        self.0.configure(routes.into_config());
    }

    /// Sets the local address of new connections to endpoints.
    pub fn set_source(&self, source: Source) {
        self.0.set_source(source);
    }

    /// Returns the TLS settings for a listener, which choose the certificate by SNI.
    pub fn tls(self: &Arc<Self>) -> ServerTls {
        self.0.tls()
    }

    /// Serves a listener. Dropping the future closes the port and lets open connections finish.
    pub async fn serve(self: Arc<Self>, listener: Listener) {
        Arc::clone(&self.0).serve(listener).await;
    }
}

impl ResolvesServerCert for Proxy {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.0.resolve(hello)
    }
}
