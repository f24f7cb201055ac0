//! Listeners by URL: TCP or a Unix socket, with TLS or without.

use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::fs::FileTypeExt;
use std::path::PathBuf;
use std::sync::Arc;

use isopod_etcd_client::Connection;
use isopod_http::listener::{self, Established, Incoming, ServerTls, TlsStream};
use isopod_http::server::Accept;
use tokio::net::{UnixListener, UnixStream};

use crate::peer::Peer;
use crate::settings::url::Url;

/// A socket that clients connect to.
pub(crate) enum Listener {
    Tcp(listener::Listener),
    Unix(UnixListener, PathBuf, Option<ServerTls>),
}

impl Listener {
    /// Listens at every address that the URL's host means.
    pub(crate) async fn bind(url: &Url, tls: Option<&ServerTls>) -> io::Result<Vec<Self>> {
        if url.is_secure() && tls.is_none() {
            return Err(io::Error::other("TLS needs --cert-file and --key-file, or --auto-tls"));
        }
        let tls = tls.filter(|_| url.is_secure());
        if !url.is_unix() {
            return Ok(bind_tcp(url, tls).await?.into_iter().map(Self::Tcp).collect());
        }
        let path = PathBuf::from(url.address());
        // An earlier run may have left a socket that nobody listens at. If it stays, binding fails.
        let is_socket = path.symlink_metadata().is_ok_and(|file| file.file_type().is_socket());
        if is_socket && UnixStream::connect(&path).await.is_err() {
            std::fs::remove_file(&path).ok();
        }
        Ok(vec![Self::Unix(UnixListener::bind(&path)?, path, tls.cloned())])
    }
}

impl Accept for Listener {
    type Client = Arrival;

    /// Waits for the next client, whose handshake is still to be done.
    async fn accept(&self) -> io::Result<Arrival> {
        Ok(match self {
            Self::Tcp(listener) => Arrival::Tcp(listener.accept().await?),
            Self::Unix(listener, _, tls) => Arrival::Unix(listener.accept().await?.0, tls.clone()),
        })
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        if let Self::Unix(_, path, _) = self {
            // The next run replaces a socket that stays.
            std::fs::remove_file(path).ok();
        }
    }
}

/// Listens at every address of the URL's host; an empty host means all interfaces.
pub(crate) async fn bind_tcp(
    url: &Url,
    tls: Option<&ServerTls>,
) -> io::Result<Vec<listener::Listener>> {
    let port = url.port().ok_or_else(|| io::Error::other("expected HOST:PORT"))?;
    let addresses: Vec<IpAddr> = match url.host() {
        "" => vec![Ipv4Addr::UNSPECIFIED.into()],
        host => isopod_http::lookup(host).await.map_err(io::Error::other)?,
    };
    let mut listeners = Vec::new();
    let mut failure = None;
    for address in addresses {
        match listener::Listener::bind((address, port).into(), tls.cloned()) {
            Ok(listener) => listeners.push(listener),
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => return Err(error),
            // `localhost` may mean an address of a family that the machine does not have.
            Err(error) => failure = Some(error),
        }
    }
    failure.filter(|_| listeners.is_empty()).map_or(Ok(listeners), Err)
}

/// An accepted client.
pub(crate) enum Arrival {
    Tcp(Incoming),
    Unix(UnixStream, Option<ServerTls>),
}

impl Arrival {
    /// Performs the TLS handshake, if there is to be one, and identifies the client.
    pub(crate) async fn enter(self) -> io::Result<(Box<dyn Connection>, Peer)> {
        Ok(match self {
            Self::Tcp(incoming) => match incoming.establish().await? {
                Established::Plain(stream) => (Box::new(stream), Peer::default()),
                Established::Tls(stream) => {
                    let peer = peer_of(&stream);
                    (stream, peer)
                }
            },
            Self::Unix(stream, None) => (Box::new(stream), Peer::default()),
            Self::Unix(stream, Some(tls)) => {
                let stream = tls.accept(stream).await?;
                let peer = peer_of(&stream);
                (Box::new(stream), peer)
            }
        })
    }
}

fn peer_of<S>(stream: &TlsStream<S>) -> Peer {
    let own = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
    let certificate_name = own.and_then(|it| isopod_tls::common_name(it)).map(Arc::from);
    Peer { certificate_name, is_tls: true }
}
