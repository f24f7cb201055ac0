//! The HTTP, TCP and gRPC requests of probes and hooks. The texts are those of Go's libraries.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use http::header::{ACCEPT, CONNECTION, HeaderName, HeaderValue, LOCATION};
use http::uri::PathAndQuery;
use isopod_http::{Request, RequestError, Url};
use isopod_kube_types::core::{HTTPGetAction, HTTPHeader, UriScheme};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::Outcome;
use crate::runtime::CallError;

const REDIRECTS_MAX: usize = 10;
const BODY_MAX_BYTES: usize = 10 << 10;

/// A request that had no answer, or an unhealthy one.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("dial tcp {address}")]
    Dial { address: String, source: Box<Error> },
    #[error("invalid address")]
    Address,
    #[error(transparent)]
    Lookup(#[from] isopod_http::LookupError),
    #[error("connect: {}", isopod_http::io_words(.0))]
    Connect(io::Error),
    #[error("i/o timeout")]
    DialTimeout,

    #[error(transparent)]
    Url(Box<isopod_http::Error>),
    #[error(transparent)]
    HeaderName(#[from] http::header::InvalidHeaderName),
    #[error(transparent)]
    HeaderValue(#[from] http::header::InvalidHeaderValue),
    #[error("Get {url:?}")]
    Get { url: String, source: Box<Error> },
    #[error(transparent)]
    Request(Box<isopod_http::RequestError>),
    #[error("context deadline exceeded (Client.Timeout exceeded while awaiting headers)")]
    HeaderTimeout,
    #[error("stopped after {REDIRECTS_MAX} redirects")]
    Redirects,

    #[error("failed to connect service {address:?}")]
    GrpcConnect { address: String, source: tonic::transport::Error },
    #[error("error: health rpc probe failed")]
    GrpcCall(#[source] CallError),
    #[error("timeout: health rpc did not complete within {}s", .0.as_secs())]
    GrpcTimeout(Duration),
    #[error("service unhealthy (responded with {0:?})")]
    GrpcUnhealthy(&'static str),
}

#[derive(Clone, prost::Message)]
struct HealthCheckRequest {
    #[prost(string, tag = "1")]
    service: String,
}

#[derive(Clone, prost::Message)]
struct HealthCheckResponse {
    #[prost(int32, tag = "1")]
    status: i32,
}

pub(super) async fn tcp_connect(address: &str, limit: Duration) -> Result<Outcome, Error> {
    match timeout(limit, dial(address)).await.unwrap_or(Err(Error::DialTimeout)) {
        Ok(_) => Ok(Outcome::Success),
        Err(error) => Err(Error::Dial { address: address.to_owned(), source: Box::new(error) }),
    }
}

/// Connects to `HOST:PORT`, at any of the host's addresses.
async fn dial(address: &str) -> Result<TcpStream, Error> {
    let (host, port) = isopod_http::split_authority(address).ok_or(Error::Address)?;
    isopod_http::connect(&host, port.unwrap_or(0)).await.map_err(|error| match error {
        RequestError::Lookup(error) => Error::Lookup(error),
        RequestError::Dial { source, .. } => Error::Connect(source.0),
        other => Error::Request(Box::new(other)),
    })
}

/// Returns an error if there was no response. `address` stands for the action's host and port.
pub(super) async fn http_get(
    client: &isopod_http::Client,
    address: &str,
    action: &HTTPGetAction,
    limit: Duration,
) -> Result<Outcome, Error> {
    let HTTPGetAction { scheme, path, http_headers, host: _, port: _, other: _ } = action;
    let scheme = if *scheme == Some(UriScheme::Https) { "https" } else { "http" };
    let url = format!("{scheme}://{address}/{}", path.strip_prefix('/').unwrap_or(path));
    let mut request = Request::get(&url).map_err(|it| Error::Url(Box::new(it)))?.insecure(true);

    for HTTPHeader { name, value, other: _ } in http_headers {
        request.headers.append(HeaderName::try_from(name)?, HeaderValue::try_from(value)?);
    }
    // An empty `Accept` in the probe removes the default one.
    if request.headers.entry(ACCEPT).or_insert(HeaderValue::from_static("*/*")).is_empty() {
        request.headers.remove(ACCEPT);
    }
    request.headers.insert(CONNECTION, HeaderValue::from_static("close"));

    let outcome = timeout(limit, follow_redirects(client, request)).await;
    outcome
        .unwrap_or(Err(Error::HeaderTimeout))
        .map_err(|error| Error::Get { url, source: Box::new(error) })
}

/// Follows redirects on the same host only.
async fn follow_redirects(
    client: &isopod_http::Client,
    mut request: Request,
) -> Result<Outcome, Error> {
    for _ in 0..REDIRECTS_MAX {
        let mut response =
            client.send(&request).await.map_err(|it| Error::Request(Box::new(it)))?;
        let location = response.header(LOCATION.as_str()).and_then(|it| request.url.join(it).ok());
        let is_local = |url: &Url| url.host() == request.url.host();
        match (response.status.as_u16(), location.filter(is_local)) {
            (300..400, Some(next)) => request.url = next,
            (status, _) => {
                let body = response.body.read_beginning(BODY_MAX_BYTES).await;
                return Ok(match status {
                    200..300 => Outcome::Success,
                    300..400 => Outcome::Warning(format!(
                        "Probe terminated redirects, Response body: {}",
                        String::from_utf8_lossy(&body)
                    )),
                    _ => Outcome::Failure(format!("HTTP probe failed with statuscode: {status}")),
                });
            }
        }
    }
    Err(Error::Redirects)
}

pub(super) async fn grpc_check(
    address: &str,
    service: &str,
    limit: Duration,
) -> Result<Outcome, Error> {
    let status = timeout(limit, grpc_status(address, service)).await;
    match status.unwrap_or(Err(Error::GrpcTimeout(limit)))? {
        1 => Ok(Outcome::Success),
        2 => Err(Error::GrpcUnhealthy("NOT_SERVING")),
        3 => Err(Error::GrpcUnhealthy("SERVICE_UNKNOWN")),
        _ => Err(Error::GrpcUnhealthy("UNKNOWN")),
    }
}

/// Returns the `ServingStatus` of gRPC's health checking protocol.
async fn grpc_status(address: &str, service: &str) -> Result<i32, Error> {
    let unreachable = |source| Error::GrpcConnect { address: address.to_owned(), source };
    // tonic would look a name up through the C library, so it gets an address that accepts.
    let target = match address.parse::<SocketAddr>() {
        Ok(target) => target,
        Err(_) => dial(address).await?.peer_addr().map_err(Error::Connect)?,
    };
    let endpoint =
        tonic::transport::Endpoint::from_shared(format!("http://{target}")).map_err(unreachable)?;
    let mut grpc = tonic::client::Grpc::new(endpoint.connect().await.map_err(unreachable)?);
    grpc.ready().await.map_err(unreachable)?;

    let request = tonic::Request::new(HealthCheckRequest { service: service.to_owned() });
    let path = PathAndQuery::from_static("/grpc.health.v1.Health/Check");
    let response = grpc.unary(request, path, tonic_prost::ProstCodec::default()).await;
    let HealthCheckResponse { status } =
        response.map_err(|status| Error::GrpcCall(status.into()))?.into_inner();
    Ok(status)
}
