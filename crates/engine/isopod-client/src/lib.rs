//! A client of the Docker Engine API: HTTP/1.1 over a unix socket, SSH or TCP (under TLS, if it is
//! given settings for it), one connection reused for simple requests and one more for each stream.
//! It starts the engine when none runs.
//!
//! Paths carry no version unless one is asked for by `$DOCKER_API_VERSION`: the engine then
//! speaks its newest, and no round trip is spent on negotiation.
//!
//! [`api`] has the typed calls, and [`Client::json`] and [`Client::stream`] reach any other route.
//!
//! ```no_run
//! # async fn example(client: isopod_client::Client) -> Result<(), isopod_client::ClientError> {
//! use isopod_docker_types::ContainerCreateRequest;
//!
//! client.images().pull("nginx", "", "").await?.finish().await?;
//! let mut request = ContainerCreateRequest::default();
//! request.config.image = "nginx".to_owned();
//! let created = client.containers().create("web", "", &request).await?;
//! client.containers().start(&created.id).await
//! # }
//! ```

pub mod api;
mod body;
mod connection;
mod endpoint;
mod error;
mod frames;
pub mod install;
pub mod multiplex;
mod service_manager;
mod ssh;
mod start;
mod systemd;
mod url;
mod watchdog;

use std::io;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::{Method, Request, Response, header};
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use isopod_http::http1::SendRequest;
use rustls::ClientConfig;
use tokio::io::{AsyncRead, AsyncWrite};

pub use body::{JsonLines, Payload, next_piece};
pub use endpoint::SYSTEM_SOCKET;
pub use endpoint::{Endpoint, PLAIN_PORT, TLS_PORT};
pub use error::{ApiError, ClientError, StartError};
pub use frames::{FrameError, Frames};
pub use service_manager::ServiceManager;
pub use start::nobody_listens;
pub use url::{filters, image_path, query, segment};
pub use watchdog::keeper_main;

/// Longest answer that is kept in memory.
const ANSWER_MAX: usize = 256 << 20;
/// Longest body of an error response that is read.
const ERROR_BODY_MAX: usize = 1 << 20;

/// The pause before resending a request that no engine has read. It doubles until it reaches
/// `RESEND_MAX`, and starts short because a killed process closes its sockets within milliseconds.
const RESEND_PAUSE: Duration = Duration::from_millis(1);
const RESEND_MAX: Duration = Duration::from_millis(500);

/// A connection that became a two-way stream.
pub type Hijacked = TokioIo<hyper::upgrade::Upgraded>;

/// A byte stream to the engine.
pub trait Transport: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Transport for T {}

type Result<T> = std::result::Result<T, ClientError>;

/// A client of one engine.
pub struct Client {
    /// The engine's endpoint.
    pub endpoint: Endpoint,
    /// Whether to start an engine when none listens.
    pub start: bool,
    prefix: String,
    tls: Option<Arc<ClientConfig>>,
    idle: Mutex<Vec<(SendRequest<Payload>, Instant)>>,
    ssh: ssh::Logins,
}

/// Headers to add to a request.
pub type Headers<'a> = &'a [(&'a str, String)];

impl Client {
    /// A client that connects when it is first used.
    pub fn new(endpoint: Endpoint, start: bool, version: Option<&str>) -> Self {
        let prefix = version.map_or(String::new(), |version| format!("/v{version}"));
        Self {
            endpoint,
            start,
            prefix,
            tls: None,
            idle: Mutex::default(),
            ssh: ssh::Logins::default(),
        }
    }

    /// Returns a client of the same engine, with connections of its own.
    #[must_use]
    pub fn duplicate(&self) -> Self {
        let fresh = Self::new(self.endpoint.clone(), self.start, None);
        Self { prefix: self.prefix.clone(), tls: self.tls.clone(), ..fresh }
    }

    /// The same, but under TLS if the engine is reached by TCP.
    #[must_use]
    pub fn with_tls(self, settings: Arc<ClientConfig>) -> Self {
        Self { tls: Some(settings), ..self }
    }

    /// `GET` of a JSON document.
    pub async fn get<T: serde::de::DeserializeOwned>(&self, path: &str) -> Result<T> {
        self.json(Method::GET, path, Payload::Empty).await
    }

    /// `POST` of a JSON document, answered by one.
    pub async fn post<T: serde::de::DeserializeOwned>(
        &self,
        path: &str,
        document: &impl serde::Serialize,
    ) -> Result<T> {
        self.json(Method::POST, path, Payload::json(document)?).await
    }

    /// A request answered by a JSON document.
    pub async fn json<T: serde::de::DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        payload: Payload,
    ) -> Result<T> {
        let bytes = self.bytes(method, path, payload).await?;
        serde_json::from_slice(&bytes)
            .map_err(|source| ClientError::Unexpected { path: path.to_owned(), source })
    }

    /// A request answered by no document, or by one that does not matter.
    pub async fn call(&self, method: Method, path: &str, payload: Payload) -> Result<()> {
        self.bytes(method, path, payload).await.map(|_| ())
    }

    /// Sends a request, and returns the whole body of its response.
    pub async fn bytes(&self, method: Method, path: &str, payload: Payload) -> Result<Bytes> {
        self.fetch(method, path, &[], payload).await
    }

    /// Like [`Self::bytes`], for a request with headers.
    pub async fn fetch(
        &self,
        method: Method,
        path: &str,
        headers: Headers<'_>,
        payload: Payload,
    ) -> Result<Bytes> {
        let (response, connection) = self.exchange(method, path, headers, payload).await?;
        let answer = Limited::new(response.into_body(), ANSWER_MAX)
            .collect()
            .await
            .map_err(ClientError::Broken)?
            .to_bytes();
        self.keep(connection);
        Ok(answer)
    }

    /// A request whose answer is read piece by piece.
    pub async fn stream(
        &self,
        method: Method,
        path: &str,
        headers: Headers<'_>,
        payload: Payload,
    ) -> Result<Response<Incoming>> {
        let (response, _) = self.exchange(method, path, headers, payload).await?;
        Ok(response)
    }

    /// A `POST` after which the connection is a two-way stream.
    pub async fn hijack(&self, path: &str, payload: Payload) -> Result<Hijacked> {
        let upgrade = [("Connection", "Upgrade".to_owned()), ("Upgrade", "tcp".to_owned())];
        let (response, _) = self.exchange(Method::POST, path, &upgrade, payload).await?;
        let status = response.status();
        let stream = hyper::upgrade::on(response).await.map_err(|source| {
            ClientError::NoStream { path: path.to_owned(), status: status.as_u16(), source }
        })?;
        Ok(TokioIo::new(stream))
    }

    /// Sends a request and takes the head of the answer; turns error answers into errors.
    async fn exchange(
        &self,
        method: Method,
        path: &str,
        headers: Headers<'_>,
        payload: Payload,
    ) -> Result<(Response<Incoming>, SendRequest<Payload>)> {
        let mut payload = payload;
        let mut pause = RESEND_PAUSE;
        let (response, connection) = loop {
            let again = payload.again();
            let request = self.request(&method, path, headers, payload)?;
            let mut connection = match self.reusable().await {
                Some(connection) => connection,
                None => self.connect().await?,
            };
            match (connection.send_request(request).await, again) {
                (Ok(response), _) => break (response, connection),
                (Err(error), Some(again)) if pause < RESEND_MAX && self.was_unread(&error) => {
                    tokio::time::sleep(pause).await;
                    (payload, pause) = (again, pause * 2);
                }
                (Err(error), _) => return Err(self.broken(error)),
            }
        };
        let status = response.status().as_u16();
        if status >= 400 {
            // The status is the error. A body that cannot be read only costs its message.
            let body = Limited::new(response.into_body(), ERROR_BODY_MAX)
                .collect()
                .await
                .map(|body| body.to_bytes())
                .unwrap_or_default();
            self.keep(connection);
            return Err(ApiError::from_body(status, &body).into());
        }
        Ok((response, connection))
    }

    fn request(
        &self,
        method: &Method,
        path: &str,
        headers: Headers<'_>,
        payload: Payload,
    ) -> Result<Request<Payload>> {
        let mut request = Request::builder()
            .method(method)
            .uri(format!("{}{path}", self.prefix))
            .header(header::HOST, "isopod")
            .header(header::USER_AGENT, concat!("isopod/", env!("CARGO_PKG_VERSION")));
        let has_content_type =
            headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("content-type"));
        match &payload {
            _ if has_content_type => {}
            Payload::Whole(_) => request = request.header(header::CONTENT_TYPE, "application/json"),
            Payload::Stream(_) => {
                request = request.header(header::CONTENT_TYPE, "application/x-tar");
            }
            Payload::Empty => {}
        }
        for (name, value) in headers {
            request = request.header(*name, value);
        }
        request.body(payload).map_err(ClientError::Request)
    }

    /// Reports whether the engine ended before it had read the request, which can then be sent to
    /// the next engine. That happens because a socket accepts connections while its engine is being
    /// killed. A unix socket is reset only if it is closed with unread data, and gives EOF otherwise.
    fn was_unread(&self, error: &hyper::Error) -> bool {
        let kind = std::error::Error::source(error)
            .and_then(|cause| cause.downcast_ref::<io::Error>())
            .map(io::Error::kind);
        let is_reset =
            matches!(kind, Some(io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe));
        // hyper cancels a request whose connection ends before any of it is written.
        matches!(self.endpoint, Endpoint::Unix(_)) && (is_reset || error.is_canceled())
    }

    /// Converts the failure of a request: either its payload was unreadable, or the engine hung up.
    fn broken(&self, error: hyper::Error) -> ClientError {
        // An error of the body's source (a file that cannot be read) says all there is to say.
        let mut source = std::error::Error::source(&error);
        while let Some(cause) = source {
            if error.is_user()
                && let Some(cause) = cause.downcast_ref::<io::Error>()
            {
                return ClientError::Payload(io::Error::new(cause.kind(), cause.to_string()));
            }
            source = cause.source();
        }
        ClientError::HungUp { endpoint: self.endpoint.clone(), source: error }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::os::unix::net::UnixListener;

    use super::*;

    /// An engine that dies with a request unread, and the next one at the same socket.
    #[tokio::test]
    async fn requests_that_no_engine_read_are_sent_again() {
        let directory = tempfile::tempdir().expect("directory");
        let path = directory.path().join("engine.sock");
        let dying = UnixListener::bind(&path).expect("first socket");
        let next = path.clone();
        let engines = std::thread::spawn(move || {
            let (unread, _) = dying.accept().expect("first connection");
            unread.set_nonblocking(false).expect("blocking");
            // Until something is there to be left unread.
            while rustix::io::ioctl_fionread(&unread).expect("unread bytes") == 0 {
                std::thread::yield_now();
            }
            std::fs::remove_file(&next).expect("remove");
            let living = UnixListener::bind(&next).expect("second socket");
            drop((unread, dying));
            let (mut stream, _) = living.accept().expect("second connection");
            let mut head = [0; 4096];
            let length = stream.read(&mut head).expect("request");
            stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n42").expect("answer");
            String::from_utf8_lossy(&head[..length]).into_owned()
        });
        let client = Client::new(Endpoint::Unix(path), false, None);
        let answer: u32 = client.post("/x", &"body").await.expect("an answer");
        assert_eq!(answer, 42);
        let request = engines.join().expect("engines");
        assert!(request.starts_with("POST /x") && request.ends_with("\"body\""), "{request}");
    }
}
