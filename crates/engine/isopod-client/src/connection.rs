//! Opens connections to the engine, and keeps idle ones for later requests.

use std::io;
use std::time::{Duration, Instant};

use isopod_base::lock;
use isopod_http::http1::{self, SendRequest};
use rustls::pki_types::ServerName;
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::TlsConnector;

use crate::multiplex::{Multiplexer, Negotiated};
use crate::ssh::{self, Sharing};
use crate::{Client, ClientError, Endpoint, Payload, Result, Transport, start};

/// The connections over SSH that stay open for later requests.
const IDLE_OVER_SSH_MAX: usize = 16;

/// The engine closes a connection that has been idle for 60 s. Over SSH, a client that was busy with
/// a build may learn that only when its next request fails.
const IDLE_TIME_MAX: Duration = Duration::from_secs(50);

impl Client {
    /// Keeps a connection for a later request. Several are kept over SSH, where connecting is slow.
    pub(crate) fn keep(&self, connection: SendRequest<Payload>) {
        let limit = if self.endpoint.is_ssh() { IDLE_OVER_SSH_MAX } else { 1 };
        let mut idle = lock(&self.idle);
        idle.truncate(limit - 1);
        idle.push((connection, Instant::now()));
    }

    /// Returns an idle connection that is still open.
    pub(crate) async fn reusable(&self) -> Option<SendRequest<Payload>> {
        loop {
            let (mut idle, since) = lock(&self.idle).pop()?;
            if since.elapsed() < IDLE_TIME_MAX && idle.ready().await.is_ok() {
                return Some(idle);
            }
        }
    }

    pub(crate) async fn connect(&self) -> Result<SendRequest<Payload>> {
        let stream = match self.negotiate().await? {
            Some(Negotiated::Plain(mut connection)) => match connection.ready().await {
                Ok(()) => return Ok(connection),
                // The server has closed the connection since the negotiation.
                Err(_) => self.dial_directly().await?,
            },
            Some(Negotiated::Multiplexer(shared)) => {
                shared.open().await.map_err(|error| self.unreachable(error))?
            }
            None => self.dial_directly().await?,
        };
        http1::handshake(stream).await.map_err(ClientError::Handshake)
    }

    /// Returns the login that carries all connections over SSH, and logs in if there is none. A
    /// server that cannot share one gives a plain connection the first time, and then `None`.
    async fn negotiate(&self) -> Result<Option<Negotiated>> {
        if !self.endpoint.is_ssh() {
            return Ok(None);
        }
        let mut sharing = self.ssh.sharing.lock().await;
        match &*sharing {
            Sharing::Unsupported => return Ok(None),
            Sharing::Open(shared) if !shared.is_closed() => {
                return Ok(Some(Negotiated::Multiplexer(shared.clone())));
            }
            Sharing::Open(_) | Sharing::Unknown => {}
        }

        let connection = http1::handshake(self.dial_directly().await?).await;
        let negotiated = Multiplexer::negotiate(connection.map_err(ClientError::Handshake)?).await;
        let negotiated = negotiated.map_err(|error| self.broken(error))?;
        *sharing = match &negotiated {
            Negotiated::Multiplexer(shared) => Sharing::Open(shared.clone()),
            Negotiated::Plain(_) => Sharing::Unsupported,
        };
        Ok(Some(negotiated))
    }

    /// Opens a connection to the engine, on which nothing has been sent.
    pub async fn dial(&self) -> Result<Box<dyn Transport>> {
        match self.negotiate().await? {
            Some(Negotiated::Multiplexer(shared)) => {
                shared.open().await.map_err(|error| self.unreachable(error))
            }
            Some(Negotiated::Plain(connection)) => {
                self.keep(connection);
                self.dial_directly().await
            }
            None => self.dial_directly().await,
        }
    }

    /// Like [`Self::dial`], but over SSH with a login of its own.
    pub(crate) async fn dial_directly(&self) -> Result<Box<dyn Transport>> {
        let unreachable = |error| self.unreachable(error);
        let address = match &self.endpoint {
            Endpoint::Tcp(address) => address,
            Endpoint::Unix(path) => {
                return match UnixStream::connect(path).await {
                    Ok(stream) => Ok(Box::new(stream)),
                    Err(error) if self.start && start::nobody_listens(&error) => {
                        Ok(Box::new(start::engine(path).await?))
                    }
                    Err(error) => Err(unreachable(error)),
                };
            }
        };

        if let Some(destination) = address.strip_prefix(ssh::SCHEME) {
            let destination = ssh::Destination::parse(destination)
                .map_err(|reason| ClientError::Host { host: address.clone(), reason })?;
            return Ok(Box::new(self.ssh.dial(&destination).await.map_err(unreachable)?));
        }

        let stream = connect_tcp(address).await.map_err(unreachable)?;
        stream.set_nodelay(true).map_err(unreachable)?;
        let Some(settings) = &self.tls else { return Ok(Box::new(stream)) };
        let fail = |source| ClientError::Tls { endpoint: self.endpoint.clone(), source };
        let name = server_name(address).map_err(fail)?;
        let connector = TlsConnector::from(settings.clone());
        Ok(Box::new(connector.connect(name, stream).await.map_err(fail)?))
    }

    fn unreachable(&self, error: io::Error) -> ClientError {
        let endpoint = self.endpoint.clone();
        match error.kind() {
            io::ErrorKind::PermissionDenied => ClientError::Denied { endpoint },
            _ => ClientError::Unreachable { endpoint, reason: error },
        }
    }
}

async fn connect_tcp(address: &str) -> io::Result<TcpStream> {
    let address = address.to_owned();
    let addresses = tokio::task::spawn_blocking(move || isopod_dns::lookup_with_port(&address));
    TcpStream::connect(addresses.await??.as_slice()).await
}

/// The host of `host:port`, as the server's certificate must have it.
fn server_name(address: &str) -> io::Result<ServerName<'static>> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
    ServerName::try_from(host).map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))
}

#[cfg(test)]
mod tests {
    use hyper_util::rt::TokioIo;

    use super::*;

    #[tokio::test]
    async fn a_connection_that_was_idle_for_long_is_not_reused() {
        let client = Client::new(Endpoint::Unix("/unused".into()), false, None);
        for (idle_time, is_reused) in [(Duration::ZERO, true), (IDLE_TIME_MAX, false)] {
            let (ours, _engine) = tokio::io::duplex(64);
            let handshake = hyper::client::conn::http1::handshake(TokioIo::new(ours));
            let (sender, connection) = handshake.await.expect("a connection");
            tokio::spawn(connection);

            let since = Instant::now().checked_sub(idle_time).expect("a moment in the past");
            lock(&client.idle).push((sender, since));
            assert_eq!(client.reusable().await.is_some(), is_reused);
        }
    }
}
