//! The streaming server: exec, attach and port-forward at single-use URLs on the loopback address.

use std::collections::HashMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use http::{Response, StatusCode};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use isopod_cri::Status;
use isopod_http::server::{self, Http};
use isopod_streams::{Purpose, negotiate};
use tokio::net::TcpListener;
use tokio::sync::OnceCell;

use crate::service::{Result, Service, lock};
use crate::sessions::Session;

const TOKEN_LIFETIME: Duration = Duration::from_secs(60);
const TOKENS_MAX: usize = 1000;

/// The server's address, once it is needed, and the sessions that wait for their client.
#[derive(Debug, Default)]
pub(crate) struct Streaming {
    address: OnceCell<SocketAddr>,
    waiting: Mutex<HashMap<String, (Instant, Session)>>,
}

impl Service {
    /// Returns the URL at which a client can begin `session`.
    pub(crate) async fn offer(&self, session: Session) -> Result<String> {
        let listen = || async {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
            let address = listener.local_addr();
            tokio::spawn(self.clone().accept_streams(listener));
            address
        };
        let address = self.streaming.address.get_or_try_init(listen).await?;
        let mut waiting = lock(&self.streaming.waiting);
        waiting.retain(|_, (offered, _)| offered.elapsed() < TOKEN_LIFETIME);
        if waiting.len() >= TOKENS_MAX {
            return Err(Status::resource_exhausted("too many streaming requests are waiting"));
        }
        let token = isopod_base::id::full();
        waiting.insert(token.clone(), (Instant::now(), session));
        Ok(format!("http://{address}/{token}"))
    }

    async fn accept_streams(self, listener: TcpListener) {
        let connection = |stream| {
            let service = self.clone();
            Http::new().serve(stream, move |request| std::future::ready(service.upgrade(request)))
        };
        server::serve_forever(listener, usize::MAX, connection).await;
    }

    fn upgrade(&self, request: http::Request<Incoming>) -> Response<String> {
        let respond = |status, text: String| {
            let mut response = Response::new(text);
            *response.status_mut() = status;
            response
        };
        let found =
            lock(&self.streaming.waiting).remove(request.uri().path().trim_start_matches('/'));
        let Some((_, session)) = found.filter(|(offered, _)| offered.elapsed() < TOKEN_LIFETIME)
        else {
            return respond(StatusCode::NOT_FOUND, "this URL was used or has expired".into());
        };
        let purpose = if matches!(session, Session::Ports { .. }) {
            Purpose::Ports
        } else {
            Purpose::Process
        };
        let (protocol, headers) = match negotiate(request.headers(), purpose) {
            Ok(agreed) => agreed,
            Err(text) => return respond(StatusCode::BAD_REQUEST, text),
        };
        let service = self.clone();
        tokio::spawn(async move {
            let connection = Box::new(TokioIo::new(hyper::upgrade::on(request).await.ok()?));
            service.run_session(session, connection, protocol).await
        });
        let mut response = respond(StatusCode::SWITCHING_PROTOCOLS, String::new());
        *response.headers_mut() = headers;
        response
    }
}
