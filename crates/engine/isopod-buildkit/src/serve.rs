//! The server of builds: gRPC on one connection.

use crate::MESSAGE_BYTES;
use crate::proto::control::control_server::{Control, ControlServer};
use crate::proto::gateway::llb_bridge_server::{LlbBridge, LlbBridgeServer};
use http::{HeaderValue, Request, Response};
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use std::convert::Infallible;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::{Code, Status};

/// Calls at once on a connection.
const CALLS: u32 = 256;

/// The keepalive interval for an idle client.
const ALIVE: Duration = Duration::from_secs(30);

/// The metadata key that names the build of a gateway call.
const BUILD: &str = "buildkit-controlapi-buildid";

/// The build that a call of the gateway belongs to.
pub fn build_of<T>(request: &tonic::Request<T>) -> Result<&str, Status> {
    let id = request.metadata().get(BUILD).and_then(|id| id.to_str().ok());
    id.ok_or_else(|| Status::invalid_argument(format!("the call has no {BUILD}")))
}

/// Serves a client until it leaves; calls that are under way then are dropped.
pub async fn serve<S, C, G>(stream: S, control: C, gateway: G) -> Result<(), hyper::Error>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    C: Control,
    G: LlbBridge,
{
    let control = ControlServer::new(control).max_decoding_message_size(MESSAGE_BYTES);
    let gateway = LlbBridgeServer::new(gateway).max_decoding_message_size(MESSAGE_BYTES);
    let service = service_fn(move |request: Request<Incoming>| {
        let mut control = control.clone();
        let mut gateway = gateway.clone();
        async move {
            let path = request.uri().path().to_owned();
            let response = if path.starts_with("/moby.buildkit.v1.Control/") {
                control.call(request).await?
            } else if path.starts_with("/moby.buildkit.v1.frontend.LLBBridge/") {
                gateway.call(request).await?
            } else {
                Status::unimplemented("").into_http()
            };
            Ok::<_, Infallible>(explained(response, &path))
        }
    });
    http2::Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        .keep_alive_interval(ALIVE)
        .max_concurrent_streams(CALLS)
        .serve_connection(TokioIo::new(stream), service)
        .await
}

/// Says what is missing where an answer only says that something is.
fn explained(mut response: Response<Body>, path: &str) -> Response<Body> {
    let headers = response.headers_mut();
    let code = headers.get(Status::GRPC_STATUS).map(|code| Code::from_bytes(code.as_bytes()));
    if code == Some(Code::Unimplemented) && !headers.contains_key(Status::GRPC_MESSAGE) {
        let call = path.rsplit(['.', '/']).next().unwrap_or_default();
        let message = format!("this engine has no {call} of BuildKit's API");
        if let Ok(message) = HeaderValue::from_str(&message) {
            headers.insert(Status::GRPC_MESSAGE, message);
        }
    }
    response
}
