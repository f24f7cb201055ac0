//! A client of both CRI services.

use std::io;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::task::{Context, Poll};

use hyper_util::rt::TokioIo;
use tokio::net::UnixStream;
use tonic::transport::{Channel, Endpoint};

use crate::MAX_MESSAGE_BYTES;
use crate::v1::image_service_client::ImageServiceClient;
use crate::v1::runtime_service_client::RuntimeServiceClient;

/// The generated client of the runtime service.
pub type RuntimeClient = RuntimeServiceClient<Channel>;

/// The generated client of the image service.
pub type ImageClient = ImageServiceClient<Channel>;

/// A connection to a container runtime. Clones share it.
///
/// It connects at the first call and again after a failure. While the runtime is down, calls fail
/// with `Code::Unavailable`. Calls have no deadline of their own.
#[derive(Clone, Debug)]
pub struct Client {
    channel: Channel,
}

impl Client {
    /// Creates a client for a socket's path, with or without `unix://`. Needs a tokio runtime.
    pub fn new(endpoint: impl AsRef<Path>) -> Self {
        let endpoint = endpoint.as_ref();
        let path = endpoint.to_str().and_then(|text| text.strip_prefix("unix://"));
        let dialer = Dialer(path.map_or(endpoint, Path::new).to_owned());
        let channel = Endpoint::from_static("http://localhost").connect_with_connector_lazy(dialer);
        Self { channel }
    }

    /// Returns a client of the runtime service. This is cheap: take one for each call.
    pub fn runtime(&self) -> RuntimeClient {
        RuntimeServiceClient::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// Returns a client of the image service. This is cheap: take one for each call.
    pub fn images(&self) -> ImageClient {
        ImageServiceClient::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }
}

struct Dialer(PathBuf);

impl tower_service::Service<http::Uri> for Dialer {
    type Response = TokioIo<UnixStream>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: http::Uri) -> Self::Future {
        let path = self.0.clone();
        Box::pin(async move {
            let stream = UnixStream::connect(&path).await.map_err(|error| {
                io::Error::new(error.kind(), format!("connect to {}: {error}", path.display()))
            })?;
            Ok(TokioIo::new(stream))
        })
    }
}
