//! The route of the site's own API, which is planned like a container's.
//!
//! Its backend is a loopback port of this process, which passes each connection on to the socket where
//! the site's server asks for a token. That server starts only on demand, and while it is down another
//! account could take a port of its own, and read the tokens.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use isopod_client::api::apps::{DIRECTORY, PUBLIC_SOCKET, SITE_SERVICE};
use isopod_http::server::serve_forever;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream, UnixStream};

use crate::directory::Directory;
use crate::plan::Container;

const CONNECTIONS_MAX: usize = 256;

/// The way to the site's server.
#[derive(Default)]
pub(crate) struct Gateway {
    /// It stays open once it has been needed.
    address: Option<SocketAddr>,
}

impl Gateway {
    /// Returns the stand-in for a container, if the site has a domain. `run` is the proxy's directory.
    pub(crate) async fn describe(
        &mut self,
        directory: &Directory,
        run: &Path,
    ) -> Result<Option<Container>> {
        let Some(domain) = directory.site_domain()? else { return Ok(None) };
        let address = match self.address {
            Some(address) => address,
            None => *self.address.insert(listen(run.to_owned()).await.context("cannot listen")?),
        };

        // With `tls`, a proxy without HTTPS serves nothing in its place.
        let labels =
            [("domain", domain), ("port", address.port().to_string()), ("tls", "true".into())];
        Ok(Some(Container {
            id: SITE_SERVICE.to_owned(),
            service: SITE_SERVICE.to_owned(),
            // It takes no domain from an application that has it.
            created_s: i64::MAX,
            is_ready: true,
            labels: labels.map(|(key, value)| (format!("isopod.proxy.{key}"), value)).into(),
            address: Some(address.ip()),
            ..Container::default()
        }))
    }
}

async fn listen(run: PathBuf) -> io::Result<SocketAddr> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let address = listener.local_addr()?;
    tokio::spawn(serve_forever(listener, CONNECTIONS_MAX, move |stream| {
        let run = run.clone();
        async move {
            // The worker answers for a connection that is closed.
            if let Err(error) = relay(stream, &run).await {
                tracing::debug!("a connection to the site's server has ended: {error}");
            }
        }
    }));
    Ok(address)
}

async fn relay(mut visitor: TcpStream, run: &Path) -> io::Result<()> {
    visitor.set_nodelay(true)?;
    let socket = run.join("..").join(DIRECTORY).join(PUBLIC_SOCKET);
    let mut server = match UnixStream::connect(&socket).await {
        Ok(server) => server,
        Err(_) => {
            // The engine starts the server for any request to it.
            let mut engine = UnixStream::connect(run.join("engine.sock")).await?;
            engine
                .write_all(b"GET /v1 HTTP/1.1\r\nhost: site\r\nconnection: close\r\n\r\n")
                .await?;
            tokio::io::copy(&mut engine, &mut tokio::io::sink()).await?;
            UnixStream::connect(&socket).await?
        }
    };
    tokio::io::copy_bidirectional(&mut visitor, &mut server).await.map(drop)
}
