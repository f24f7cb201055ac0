//! Connections through a SOCKS5 proxy (RFC 1928).

use std::future::{Ready, ready};
use std::io;
use std::task::{Context, Poll};

use http::Uri;
use hyper_util::client::legacy::connect::proxy::SocksV5;
use hyper_util::rt::TokioIo;
use tower_service::Service;

use crate::dial::Stream;
use crate::error::RequestError;
use crate::proxy::Proxy;
use crate::url::{Url, bracketed};

/// The library does not export this type by name.
type SocksError = <SocksV5<Connected> as Service<Uri>>::Error;

/// A connector that hands out one connection, which is already open.
struct Connected(Option<Box<dyn Stream>>);

/// Asks the proxy at the other end of `stream` to connect to the server of `url`. The proxy resolves
/// the server's name.
pub(crate) async fn connect(
    stream: Box<dyn Stream>,
    url: &Url,
    proxy: &Proxy,
) -> Result<Box<dyn Stream>, RequestError> {
    let refused = |status| RequestError::Proxy { proxy: proxy.url.authority(), status };
    let server = format!("{}:{}", bracketed(url.host()), url.port());
    let server = server.parse::<Uri>().map_err(|error| refused(error.to_string()))?;

    let mut socks = SocksV5::new(Uri::default(), Connected(Some(stream)));
    if let Some((user, password)) = proxy.login.clone() {
        socks = socks.with_auth(user, password);
    }
    match socks.call(server).await {
        Ok(tunnel) => Ok(tunnel.into_inner()),
        // A broken connection may pass, unlike a refusal.
        Err(SocksError::Io(cause)) => Err(RequestError::Io(cause)),
        Err(refusal) => Err(refused(refusal.to_string())),
    }
}

impl Service<Uri> for Connected {
    type Response = TokioIo<Box<dyn Stream>>;
    type Error = io::Error;
    type Future = Ready<io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _proxy: Uri) -> Self::Future {
        ready(self.0.take().map(TokioIo::new).ok_or(io::ErrorKind::NotConnected.into()))
    }
}
