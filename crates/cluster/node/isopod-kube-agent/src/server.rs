//! The kubelet's HTTPS API: logs, streams, pods and statistics.

mod access;
mod container_logs;
mod peers;
mod streams;
mod tls;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper_util::rt::{TokioIo, TokioTimer};
use isopod_daemon::metrics;
use isopod_http::listener::{self, Established, Listener};
use serde_json::{Value, json};

use crate::agent::Agent;
use crate::stats::{self, CpuRates, Summary};
use crate::worker::Worker;
use crate::{Error, Options};

const ACCEPT_RETRY: Duration = Duration::from_millis(100);
const HEADER_TIMEOUT: Duration = Duration::from_secs(90);

type Request = http::Request<Incoming>;
type Response = http::Response<UnsyncBoxBody<Bytes, Infallible>>;
/// A status with a message in plain text, which the API server passes on to its client.
type Refusal = (StatusCode, String);

/// A listening socket that is not yet served.
pub(crate) struct Server(Listener);

struct Service {
    agent: Arc<Agent>,
    access: access::Access,
    rates: CpuRates,
}

/// The decoded parameters of a query.
struct Parameters(Vec<(String, String)>);

impl Parameters {
    fn of(request: &Request) -> Self {
        Self(
            url::form_urlencoded::parse(request.uri().query().unwrap_or("").as_bytes())
                .into_owned()
                .collect(),
        )
    }

    fn all(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    fn flag(&self, name: &'static str) -> bool {
        self.all(name).any(|value| matches!(value, "1" | "true" | "True"))
    }
}

impl Server {
    pub(crate) fn bind(options: &Options) -> Result<Self, Error> {
        let listener = Listener::bind(options.listen, Some(tls::settings(options)?));
        listener.map(Self).map_err(|source| Error::Listen { address: options.listen, source })
    }

    pub(crate) fn port(&self) -> u16 {
        self.0.address().port()
    }

    pub(crate) async fn serve(self, agent: Arc<Agent>) {
        let service = Arc::new(Service {
            agent,
            access: access::Access::default(),
            rates: CpuRates::default(),
        });
        loop {
            match self.0.accept().await {
                Ok(incoming) => drop(tokio::spawn(service.clone().connection(incoming))),
                Err(_) => tokio::time::sleep(ACCEPT_RETRY).await,
            }
        }
    }
}

impl Service {
    async fn connection(self: Arc<Self>, incoming: listener::Incoming) {
        let Ok(Established::Tls(stream)) = incoming.establish().await else { return };
        let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let user = certificate.and_then(|certificate| tls::user(certificate));
        let handler = hyper::service::service_fn(move |request: Request| {
            let (service, user) = (self.clone(), user.clone());
            async move {
                let allowed = service
                    .access
                    .check(&service.agent, user, access::Attributes::of(&request))
                    .await;
                let result = match allowed {
                    Ok(()) => Box::pin(service.route(request)).await,
                    Err(refusal) => Err(refusal),
                };
                Ok::<_, Infallible>(
                    result
                        .unwrap_or_else(|(status, message)| respond(status, "text/plain", message)),
                )
            }
        });
        let mut builder = hyper::server::conn::http1::Builder::new();
        builder.timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT);
        builder.serve_connection(TokioIo::new(stream), handler).with_upgrades().await.ok();
    }

    async fn route(&self, request: Request) -> Result<Response, Refusal> {
        let (agent, path, parameters) =
            (&self.agent, request.uri().path().to_owned(), Parameters::of(&request));
        let json =
            |document: Value| respond(StatusCode::OK, "application/json", document.to_string());
        let summary =
            async |is_full| Summary::measure(agent, &self.rates, is_full).await.map_err(internal);
        let metrics = |page: String| respond(StatusCode::OK, metrics::CONTENT_TYPE, page);
        match path.trim_matches('/').split('/').collect::<Vec<_>>()[..] {
            ["healthz"] | ["healthz", "ping"] => {
                Ok(respond(StatusCode::OK, "text/plain", "ok".into()))
            }
            ["pods"] => Ok(json(pod_list(agent))),
            ["images"] => peers::image(agent, &parameters).await,
            ["paths"] => Ok(json(peers::paths(agent, &parameters).await?)),
            ["stats", "summary"] => {
                Ok(json(json!(summary(!parameters.flag("only_cpu_and_memory")).await?)))
            }
            ["metrics", "resource"] => Ok(metrics(summary(false).await?.resource_metrics())),
            ["metrics", "cadvisor"] => {
                let agent = Arc::clone(agent);
                let page = crate::blocking(move || Ok(stats::cadvisor_metrics(&agent))).await;
                page.map(metrics).map_err(internal)
            }
            ["metrics", "probes"] => Ok(metrics(stats::probe_metrics(agent))),
            ["metrics"] => Ok(metrics(stats::kubelet_metrics(agent).await)),
            ["containerLogs", namespace, pod, container] => {
                container_logs::serve(find(agent, namespace, pod, None)?, container, &parameters)
                    .await
            }
            [verb @ ("exec" | "attach"), namespace, pod, ref uid @ .., container]
                if uid.len() < 2 =>
            {
                let worker = find(agent, namespace, pod, uid.first())?;
                streams::splice(
                    &streams::container_url(&worker, verb, container, &parameters).await?,
                    request,
                )
                .await
            }
            ["portForward", namespace, pod, ref uid @ ..] if uid.len() < 2 => {
                let worker = find(agent, namespace, pod, uid.first())?;
                streams::splice(&streams::port_forward_url(&worker, &parameters).await?, request)
                    .await
            }
            _ => Err((StatusCode::NOT_FOUND, "404 page not found".into())),
        }
    }
}

/// Finds a pod by name. Of two with one name, the older is being removed.
fn find(
    agent: &Agent,
    namespace: &str,
    name: &str,
    uid: Option<&&str>,
) -> Result<Arc<Worker>, Refusal> {
    let current = agent.pods.get(&isopod_kube_client::Key::new(namespace, name));
    let named = agent.all_workers().into_iter().filter(|worker| {
        let pod = worker.pod();
        (pod.namespace(), pod.name()) == (namespace, name)
            && uid.is_none_or(|uid| *uid == pod.uid() || pod.is_static())
    });
    let worker = named.max_by_key(|worker| {
        current.as_ref().is_some_and(|pod| pod["metadata"]["uid"] == worker.uid())
    });
    worker.ok_or_else(|| (StatusCode::NOT_FOUND, format!("pod {name:?} does not exist")))
}

fn pod_list(agent: &Agent) -> Value {
    let pods = agent.all_workers().into_iter().map(|worker| {
        let mut pod = Value::clone(&worker.pod().0);
        pod["status"] = isopod_kube_pods::merge_status(&pod["status"], &worker.status());
        pod
    });
    json!({"kind": "PodList", "apiVersion": "v1", "metadata": {}, "items": pods.collect::<Value>()})
}

fn respond(status: StatusCode, content_type: &'static str, body: String) -> Response {
    let mut response = Response::new(Full::from(body).boxed_unsync());
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

fn internal(message: String) -> Refusal {
    (StatusCode::INTERNAL_SERVER_ERROR, message)
}
