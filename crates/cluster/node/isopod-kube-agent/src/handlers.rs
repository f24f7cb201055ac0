//! The actions of probes and lifecycle hooks: exec, HTTP, TCP, gRPC and sleep.

use std::time::Duration;

use http::header::{ACCEPT, CONNECTION, HeaderName, HeaderValue, LOCATION};
use http::uri::PathAndQuery;
use isopod_cri::{Code, v1};
use isopod_http::{Request, Url};
use isopod_kube_client::Object;
use isopod_kube_pods::{Environment, Fields};
use serde_json::Value;
use tokio::time::timeout;

use crate::describe;
use crate::runtime::{CALL_TIMEOUT, call_within};
use crate::worker::Worker;

const REDIRECTS_MAX: usize = 10;
const BODY_MAX_BYTES: usize = 10 << 10;
/// Hooks have no time limit of their own.
const HOOK_TIMEOUT: Duration = Duration::from_secs(u32::MAX as u64);

/// The result of one probe.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Success,
    /// A success with a remark.
    Warning(String),
    Failure(String),
    /// The probe could not be made, which says nothing about the container.
    Error(String),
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

pub(crate) async fn run_probe(worker: &Worker, id: &str, spec: &Value, probe: &Value) -> Outcome {
    let limit = Duration::from_secs(probe["timeoutSeconds"].int().max(1).unsigned_abs());
    if let Some(action) = probe.get("exec") {
        // As upstream, only variables with a literal value are expanded.
        let literal = spec["env"].items().iter().filter(|it| it["valueFrom"].is_null());
        let variables = Environment(
            literal.map(|it| (it["name"].text().into(), it["value"].text().into())).collect(),
        );
        let command = action.strings("command").iter().map(|word| variables.expand(word)).collect();
        return exec(worker, id, command, Some(limit)).await;
    }
    let Some((kind, action)) =
        ["httpGet", "tcpSocket", "grpc"].into_iter().find_map(|it| Some((it, probe.get(it)?)))
    else {
        return Outcome::Error("the probe has no handler".into());
    };
    let address = match address(worker, spec, action) {
        Ok(address) => address,
        Err(error) => return Outcome::Error(error),
    };
    let result = match kind {
        "httpGet" => http_get(worker, &address, action, limit).await,
        "tcpSocket" => tcp_connect(&address, limit).await,
        _ => {
            let expired =
                format!("timeout: health rpc did not complete within {}s", limit.as_secs());
            timeout(limit, grpc_check(&address, action["service"].text()))
                .await
                .unwrap_or(Err(expired))
        }
    };
    result.unwrap_or_else(Outcome::Failure)
}

pub(crate) async fn run_hook(
    worker: &Worker,
    id: &str,
    spec: &Value,
    hook: &Value,
) -> Result<(), String> {
    if let Some(action) = hook.get("exec") {
        match exec(worker, id, action.strings("command"), None).await {
            Outcome::Failure(error) | Outcome::Error(error) => Err(error),
            _ => Ok(()),
        }
    } else if let Some(action) = hook.get("httpGet") {
        // Any response will do.
        http_get(worker, &address(worker, spec, action)?, action, HOOK_TIMEOUT).await.map(drop)
    } else if let Some(action) = hook.get("sleep") {
        tokio::time::sleep(Duration::from_secs(action["seconds"].int().unsigned_abs())).await;
        Ok(())
    } else {
        Err("invalid handler".into())
    }
}

/// Returns a hook, if there is one, in which an HTTP request has its host and its port's number.
pub(crate) fn resolved_hook(worker: &Worker, spec: &Value, hook: &Value) -> Option<Value> {
    let mut hook = Value::Object(hook.as_object()?.clone());
    if let Some(action) = hook.get_mut("httpGet") {
        let (host, port) = host_and_port(worker, spec, action).ok()?;
        action["host"] = host.into();
        action["port"] = port.into();
    }
    Some(hook)
}

async fn exec(worker: &Worker, id: &str, cmd: Vec<String>, limit: Option<Duration>) -> Outcome {
    let seconds = limit.map_or(0, |limit| limit.as_secs().cast_signed());
    let expired = format!("command timed out: {:?} timed out after {seconds}s", cmd.join(" "));
    let request = v1::ExecSyncRequest { container_id: id.to_owned(), cmd, timeout: seconds };
    let limit = limit.map_or(HOOK_TIMEOUT, |limit| limit + CALL_TIMEOUT);
    match call_within(limit, worker.agent.runtime.pods().exec_sync(request)).await {
        Ok(result) if result.exit_code == 0 => Outcome::Success,
        Ok(result) => Outcome::Failure(
            String::from_utf8_lossy(&[result.stdout, result.stderr].concat()).into_owned(),
        ),
        Err(status) if status.code() == Code::DeadlineExceeded => Outcome::Failure(expired),
        Err(status) => Outcome::Error(status.message().to_owned()),
    }
}

/// Returns the `HOST:PORT` of a network action.
fn address(worker: &Worker, spec: &Value, action: &Value) -> Result<String, String> {
    let (host, port) = host_and_port(worker, spec, action)?;
    Ok(if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") })
}

fn host_and_port(worker: &Worker, spec: &Value, action: &Value) -> Result<(String, i64), String> {
    let own = || worker.pod_ips().into_iter().next();
    let host = action["host"]
        .as_str()
        .map(str::to_owned)
        .or_else(own)
        .ok_or("the pod has no IP address")?;
    let port = match &action["port"] {
        Value::String(name) => {
            let named =
                spec.find("ports", "name", name).and_then(|port| port.number("containerPort"));
            named.or(name.parse().ok()).ok_or(format!("port {name:?} not found"))?
        }
        number => number.int(),
    };
    Ok((host, port))
}

async fn tcp_connect(address: &str, limit: Duration) -> Result<Outcome, String> {
    let connect = async {
        let (host, port) = isopod_http::split_authority(address).ok_or("invalid address")?;
        let ips = match host.trim_matches(['[', ']']).parse() {
            Ok(ip) => vec![ip],
            Err(_) => isopod_http::lookup(&host).await.map_err(describe)?,
        };
        let targets: Vec<_> =
            ips.into_iter().map(|ip| std::net::SocketAddr::new(ip, port.unwrap_or(0))).collect();
        tokio::net::TcpStream::connect(&targets[..])
            .await
            .map_err(|error| format!("connect: {}", isopod_http::io_words(&error)))
    };
    let connected = timeout(limit, connect).await.unwrap_or(Err("i/o timeout".into()));
    connected.map(|_| Outcome::Success).map_err(|error| format!("dial tcp {address}: {error}"))
}

/// Returns an error if there was no response.
async fn http_get(
    worker: &Worker,
    address: &str,
    action: &Value,
    limit: Duration,
) -> Result<Outcome, String> {
    let scheme = if action["scheme"] == "HTTPS" { "https" } else { "http" };
    let path = action["path"].text();
    let url = format!("{scheme}://{address}/{}", path.strip_prefix('/').unwrap_or(path));
    let mut request = Request::get(&url).map_err(describe)?.insecure(true);
    for header in action["httpHeaders"].items() {
        let name = HeaderName::try_from(header["name"].text()).map_err(describe)?;
        request
            .headers
            .append(name, HeaderValue::try_from(header["value"].text()).map_err(describe)?);
    }
    if request.headers.entry(ACCEPT).or_insert(HeaderValue::from_static("*/*")).is_empty() {
        request.headers.remove(ACCEPT);
    }
    request.headers.insert(CONNECTION, HeaderValue::from_static("close"));
    let expired = "context deadline exceeded (Client.Timeout exceeded while awaiting headers)";
    let outcome = timeout(limit, follow_redirects(&worker.agent.http, request)).await;
    outcome.unwrap_or(Err(expired.into())).map_err(|error| format!("Get {url:?}: {error}"))
}

/// Follows redirects on the same host only.
async fn follow_redirects(
    client: &isopod_http::Client,
    mut request: Request,
) -> Result<Outcome, String> {
    for _ in 0..REDIRECTS_MAX {
        let mut response = client.send(&request).await.map_err(describe)?;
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
    Err(format!("stopped after {REDIRECTS_MAX} redirects"))
}

async fn grpc_check(address: &str, service: &str) -> Result<Outcome, String> {
    let unreachable = |error| format!("failed to connect service {address:?}: {}", describe(error));
    let endpoint = tonic::transport::Endpoint::from_shared(format!("http://{address}"))
        .map_err(unreachable)?;
    let mut grpc = tonic::client::Grpc::new(endpoint.connect().await.map_err(unreachable)?);
    grpc.ready().await.map_err(unreachable)?;
    let request = tonic::Request::new(HealthCheckRequest { service: service.to_owned() });
    let path = PathAndQuery::from_static("/grpc.health.v1.Health/Check");
    let response = grpc.unary(request, path, tonic_prost::ProstCodec::default()).await;
    let HealthCheckResponse { status } = response
        .map_err(|status| format!("error: health rpc probe failed: {}", status.message()))?
        .into_inner();
    let state = match status {
        1 => return Ok(Outcome::Success),
        2 => "NOT_SERVING",
        3 => "SERVICE_UNKNOWN",
        _ => "UNKNOWN",
    };
    Err(format!("service unhealthy (responded with {state:?})"))
}
