//! The kubelet's HTTPS API: logs, streams, pods and statistics.

mod access;
mod container_logs;
mod data;
mod ingress;
mod past;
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
use isopod_daemon::metrics;
use isopod_http::listener::{self, Listener};
use isopod_http::server::{Http, serve_forever};
use isopod_kube_client::Key;
use isopod_kube_pods::merge_status;
use isopod_kube_types::authentication::UserInfo;
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Meta, core};
use serde::Serialize;

use crate::agent::Agent;
use crate::stats::{self, CpuRates, Summary};
use crate::worker::Worker;
use crate::{Error, Options, describe};

const HEADER_TIMEOUT: Duration = Duration::from_secs(90);

type Request = http::Request<Incoming>;
type Response = http::Response<UnsyncBoxBody<Bytes, Infallible>>;

/// A status with a message in plain text, which the API server passes on to its client.
struct Refusal {
    status: StatusCode,
    message: String,
}

impl Refusal {
    fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into() }
    }

    fn internal(error: impl std::error::Error + 'static) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, describe(&error))
    }

    fn bad_request(error: impl std::error::Error + 'static) -> Self {
        Self::new(StatusCode::BAD_REQUEST, describe(&error))
    }
}

/// The answer to `/pods`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct PodList {
    kind: &'static str,
    api_version: &'static str,
    metadata: ObjectMeta,
    items: Vec<core::Pod>,
}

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
        serve_forever(self.0, usize::MAX, |incoming| service.clone().connection(incoming)).await;
    }
}

impl Service {
    async fn connection(self: Arc<Self>, incoming: listener::Incoming) {
        let Ok(stream) = incoming.establish().await else { return };
        let user = stream.peer_certificate().and_then(|certificate| tls::user(certificate));

        let handler = move |request| self.clone().answer(user.clone(), request);
        Http::new().header_timeout(HEADER_TIMEOUT).serve(stream, handler).await;
    }

    /// Answers a request. `user` comes from the client's certificate, if it has one.
    async fn answer(self: Arc<Self>, user: Option<UserInfo>, request: Request) -> Response {
        let attributes = access::Attributes::of(&request);
        let result = match self.access.check(&self.agent, user, attributes).await {
            Ok(()) => Box::pin(self.route(request)).await,
            Err(refusal) => Err(refusal),
        };
        result.unwrap_or_else(|Refusal { status, message }| respond(status, "text/plain", message))
    }

    async fn route(&self, request: Request) -> Result<Response, Refusal> {
        let agent = &self.agent;
        let path = request.uri().path().to_owned();
        let parameters = Parameters::of(&request);
        let summary = async |is_full| {
            Summary::measure(agent, &self.rates, is_full).await.map_err(Refusal::internal)
        };
        let metrics = |page: String| respond(StatusCode::OK, metrics::CONTENT_TYPE, page);

        match path.trim_matches('/').split('/').collect::<Vec<_>>()[..] {
            ["healthz"] | ["healthz", "ping"] => {
                Ok(respond(StatusCode::OK, "text/plain", "ok".into()))
            }
            ["pods"] => json(&pod_list(agent)),
            ["images"] => peers::image(agent, &parameters).await,
            ["ingress"] => ingress::relay(agent, &parameters).await,
            ["paths"] => json(&peers::paths(agent, &parameters).await?),
            ["stats", "summary"] => json(&summary(!parameters.flag("only_cpu_and_memory")).await?),
            ["metrics", "resource"] => Ok(metrics(summary(false).await?.resource_metrics())),
            ["metrics", "cadvisor"] => {
                let agent = Arc::clone(agent);
                let page = crate::blocking(move || Ok(stats::cadvisor_metrics(&agent))).await;
                page.map(metrics).map_err(Refusal::internal)
            }
            ["metrics", "probes"] => Ok(metrics(stats::probe_metrics(agent))),
            ["metrics", "slis"] => Ok(metrics(stats::health_metrics())),
            ["metrics"] => Ok(metrics(stats::kubelet_metrics(agent).await)),
            ["logArchive", namespace, project] => {
                past::logs(agent, (namespace, project), &parameters).await
            }
            ["timeline", namespace, project] => {
                past::timeline(agent, (namespace, project), &parameters).await
            }
            ["containerChanges", namespace, pod] => {
                json(&data::changes(&*find(agent, namespace, pod, None)?).await?)
            }
            ["trash", application, id] => {
                data::trash(agent, request.method(), (application, id), &parameters).await
            }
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
            _ => Err(Refusal::new(StatusCode::NOT_FOUND, "404 page not found")),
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
    let current = agent.pods.get(&Key::new(namespace, name));
    let named = agent.all_workers().into_iter().filter(|worker| {
        let pod = worker.pod();
        (pod.namespace(), pod.name()) == (namespace, name)
            && uid.is_none_or(|uid| *uid == pod.uid() || pod.is_static())
    });
    let worker =
        named.max_by_key(|worker| current.as_ref().is_some_and(|pod| pod.uid() == worker.uid()));
    worker
        .ok_or_else(|| Refusal::new(StatusCode::NOT_FOUND, format!("pod {name:?} does not exist")))
}

fn pod_list(agent: &Agent) -> PodList {
    let pods = agent.all_workers().into_iter().map(|worker| {
        let mut pod = worker.pod().object().clone();
        pod.status = merge_status(&pod.status, &worker.status());
        pod
    });
    PodList {
        api_version: "v1",
        kind: "PodList",
        metadata: ObjectMeta::default(),
        items: pods.collect(),
    }
}

fn json(document: &impl Serialize) -> Result<Response, Refusal> {
    let body = serde_json::to_string(document).map_err(Refusal::internal)?;
    Ok(respond(StatusCode::OK, "application/json", body))
}

fn respond(status: StatusCode, content_type: &'static str, body: String) -> Response {
    let mut response = Response::new(Full::from(body).boxed_unsync());
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}
