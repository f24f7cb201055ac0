//! Listens, speaks TLS and HTTP/1.1, and tidies up from time to time.

use std::future::Future;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use isopod_http::listener::{Incoming, Listener, ServerTls};
use isopod_http::server::{self, Http, Shutdown};
use isopod_images::Images;
use tokio::task::JoinSet;

use crate::api::Api;
use crate::error::ServeError;
use crate::settings::Settings;

/// Connections at once; more wait in the sockets' backlogs.
const CONNECTIONS: usize = 2048;
/// The timeout for a client to send a request's head.
const HEAD_TIMEOUT: Duration = Duration::from_secs(60);
/// The grace period for requests at shutdown.
const GRACE: Duration = Duration::from_secs(2);
/// The interval between sweeps of uploads and cached copies.
const TIDY_EVERY: Duration = Duration::from_secs(600);
/// The delay between a removal and garbage collection; more removals may follow.
const COLLECT_AFTER: Duration = Duration::from_secs(20);
/// The grace period for a blob that no manifest references yet.
const ORPHAN_GRACE: Duration = Duration::from_secs(24 * 3600);

/// A registry with its sockets.
#[derive(Debug)]
pub struct Registry {
    api: Arc<Api>,
    listeners: Vec<Listener>,
    is_tls: bool,
    images: Images,
}

impl Registry {
    /// Checks the settings and listens. Must be called within a tokio runtime of several threads.
    pub async fn bind(images: &Images, settings: Settings) -> Result<Self, ServeError> {
        let addresses = settings.listen.clone();
        let tls = tls(&settings)?;
        let api = Arc::new(Api::new(images, settings)?);
        let mut listeners = Vec::new();
        for address in addresses {
            let listener = Listener::bind(address, tls.clone())
                .map_err(|source| ServeError::Listen { address: address.to_string(), source })?;
            listeners.push(listener);
        }
        Ok(Self { api, listeners, is_tls: tls.is_some(), images: images.clone() })
    }

    /// The listening addresses.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.listeners.iter().map(Listener::address).collect()
    }

    /// Whether it speaks TLS.
    #[must_use]
    pub fn is_tls(&self) -> bool {
        self.is_tls
    }

    /// Serves until `stop` is ready, then lets requests finish.
    pub async fn serve(self, stop: impl Future<Output = ()> + Send) {
        // Dropped with this future, and its task with it.
        let mut tidying = JoinSet::new();
        tidying.spawn(tidy(self.api.clone(), self.images));

        let connection = |incoming, shutdown| connection(self.api.clone(), incoming, shutdown);
        let open = server::serve_until(self.listeners, CONNECTIONS, stop, connection).await;
        if !open.finish(GRACE).await {
            tracing::info!("shutting down with requests in flight");
        }
    }
}

async fn connection(api: Arc<Api>, incoming: Incoming, shutdown: Shutdown) {
    let peer = incoming.peer;
    let stream = match incoming.establish().await {
        Ok(stream) => stream,
        Err(error) => return tracing::debug!(%peer, %error, "TLS handshake failed"),
    };

    let is_tls = stream.is_tls();
    let handler = move |request| {
        let api = api.clone();
        async move { api.handle(request, peer, is_tls).await }
    };
    let http = Http::new().header_timeout(HEAD_TIMEOUT).title_case_headers().until(shutdown);
    http.serve(stream, handler).await;
}

/// Closes resting uploads, drops what has had its time, gives space back.
async fn tidy(api: Arc<Api>, images: Images) {
    loop {
        let removed = tokio::select! {
            () = tokio::time::sleep(TIDY_EVERY) => false,
            () = api.removed.notified() => true,
        };
        if removed {
            tokio::time::sleep(COLLECT_AFTER).await;
        }
        api.sessions.rest();
        let repositories = api.repositories.clone();
        let images = images.clone();
        let age = api.upstream.is_some().then_some(api.settings.cache_age);
        let work = tokio::task::spawn_blocking(move || {
            let expired = repositories.expire(ORPHAN_GRACE, age)?;
            if removed || expired.blobs + expired.manifests > 0 {
                let collected = images.collect()?;
                tracing::info!(bytes = collected.bytes, "garbage collection freed space");
            }
            Ok::<_, isopod_images::ImageError>(())
        });
        if let Ok(Err(error)) = work.await {
            tracing::error!(error = %isopod_base::chain(&error), "garbage collection failed");
        }
    }
}

fn tls(settings: &Settings) -> Result<Option<ServerTls>, ServeError> {
    let (Some(chain), Some(key)) = (settings.tls_certificate.clone(), settings.tls_key.clone())
    else {
        return Ok(None);
    };
    let files = vec![chain.clone(), key.clone()];
    let read = move || {
        let mut config = isopod_tls::server(isopod_tls::read_identity(&chain, &key)?, None)?;
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(config)
    };
    Ok(Some(ServerTls::reloading(files, read)?))
}
