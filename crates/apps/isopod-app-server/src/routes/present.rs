//! The routes about the present state of applications.

use std::sync::Arc;

use anyhow::Result;
use axum::body::Body;
use axum::extract::{Path, Query, Request, State};
use axum::response::{IntoResponse, Response};
use http::{StatusCode, header};
use isopod_app_api::{AppHealth, AppOverview, Code, Finding, InstanceQuery, Problem, Role, Scope};
use isopod_http::websocket;

use super::answer::{Answer, Revocation, Sender};
use super::apps::{Selection, read};
use super::audit::Note;
use super::past::Scoped;
use crate::authorize::{Access, authorize};
use crate::changes::check_name;
use crate::operations::queue::Queue;
use crate::place::Search;
use crate::present::{self, WITHHELD};
use crate::streams::{self, Instance, Log, Shell, TERMINAL_PROTOCOL};

/// Judges the applications and the other compose projects of the engine and of the cluster.
#[utoipa::path(
    get,
    path = "/v1/health",
    params(Selection, Scope),
    responses((status = OK, body = Vec<AppHealth>), (status = "default", body = Problem)),
)]
pub(super) async fn health(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    Scoped(scope, Selection { application }): Scoped<Selection>,
) -> Answer<Response> {
    authorize(&caller, Access::Site(&scope))?;
    let data_root = queue.machine.data_root.clone();
    read(&queue, scope, async move |search| {
        let all = present::health(search, &data_root, &caller.role, application.as_deref());
        withhold(&caller.role, all.await)
    })
    .await
}

/// Returns an application's volumes with their sizes, and its last failed requests.
#[utoipa::path(
    get,
    path = "/v1/apps/{name}/overview",
    params(("name" = String, Path), Scope),
    responses((status = OK, body = AppOverview), (status = "default", body = Problem)),
)]
pub(super) async fn overview(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    Path(name): Path<String>,
    Query(scope): Query<Scope>,
) -> Answer<Response> {
    check_name(&name)?;
    authorize(&caller, Access::Read(&name, &scope))?;
    read(&Arc::clone(&queue), scope, async move |search| {
        let reader = (&queue.collector, &caller.role);
        let overview = present::overview(search, &queue.machine.data_root, &name, reader);
        withhold(&caller.role, overview.await)
    })
    .await
}

/// Explains the problems of an application's services, with the ends of their logs.
#[utoipa::path(
    get,
    path = "/v1/apps/{name}/diagnosis",
    params(("name" = String, Path), Scope),
    responses((status = OK, body = Vec<Finding>), (status = "default", body = Problem)),
)]
pub(super) async fn diagnosis(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    Path(name): Path<String>,
    Query(scope): Query<Scope>,
) -> Answer<Response> {
    check_name(&name)?;
    authorize(&caller, Access::Output(&name, &scope))?;
    read(&queue, scope, async move |search| {
        withhold(&caller.role, present::findings(search, &name).await)
    })
    .await
}

/// Streams the last 1000 lines of an instance's log and those that follow, without stored values.
#[utoipa::path(
    get,
    path = "/v1/apps/{name}/output",
    params(("name" = String, Path), InstanceQuery, Scope),
    responses(
        (status = OK, body = String, content_type = "text/plain"),
        (status = "default", body = Problem),
    ),
)]
pub(super) async fn live_output(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    Path(name): Path<String>,
    Scoped(scope, query): Scoped<InstanceQuery>,
) -> Answer<Response> {
    check_name(&name)?;
    authorize(&caller, Access::Output(&name, &scope))?;

    let ticket = streams::admit(&name)?;
    let data_root = queue.machine.data_root.clone();
    let (sender, mut receiver) = tokio::sync::mpsc::channel(1);
    let open = async move |search: &Search<'_>| {
        let open = async {
            let instance = Instance::find(search, &name, &query).await?;
            Log::open(search.engine, &data_root, instance).await
        };
        withhold(&caller.role, open.await)
    };
    streams::hold(&queue.machine, scope, ticket, open, async |log| log.relay(sender).await).await?;

    let lines = futures_util::stream::poll_fn(move |context| receiver.poll_recv(context));
    let media_type = [(header::CONTENT_TYPE, "text/plain; charset=utf-8")];
    Ok((media_type, Body::from_stream(lines)).into_response())
}

/// Opens a shell in an instance, as a WebSocket with the channels of `v4.channel.k8s.io`. Only the
/// site's admin gets one in an instance that could reach the host.
#[utoipa::path(
    get,
    path = "/v1/apps/{name}/terminal",
    params(("name" = String, Path), InstanceQuery, Scope),
    responses((status = SWITCHING_PROTOCOLS), (status = "default", body = Problem)),
)]
pub(super) async fn terminal(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    Path(name): Path<String>,
    Scoped(scope, query): Scoped<InstanceQuery>,
    revocation: Revocation,
    mut request: Request,
) -> Answer<Response> {
    check_name(&name)?;
    authorize(&caller, Access::Terminal(&name, &scope))?;

    let target = query.instance.as_ref().or(query.service.as_ref());
    let note = Note::of(format!("open a terminal in {}", target.map_or("", String::as_str)));

    let ticket = streams::admit(&name)?;
    let handshake = websocket::accept_key(request.headers());
    let accept = handshake.as_ref().cloned().unwrap_or_default();
    let open = async move |search: &Search<'_>| {
        let open = async {
            let instance = Instance::find(search, &name, &query).await?;
            instance.check_terminal(search.engine, &caller.role).await?;
            // A browser cannot read the refusal of a handshake, so it learns the reason with a plain request.
            handshake.map_err(|error| Problem::new(Code::Invalid, error.to_string()))?;
            Shell::open(search.engine, instance).await
        };
        withhold(&caller.role, open.await)
    };
    let offered = request.headers().get_all(header::SEC_WEBSOCKET_PROTOCOL).iter();
    let mut offered = offered.filter_map(|it| it.to_str().ok()).flat_map(|it| it.split(','));
    let protocol = offered.any(|it| it.trim() == TERMINAL_PROTOCOL);
    let protocol = protocol.then_some([(header::SEC_WEBSOCKET_PROTOCOL, TERMINAL_PROTOCOL)]);

    let upgrade = hyper::upgrade::on(&mut request);
    let relay = async move |shell: Shell| shell.relay(upgrade, revocation.wait()).await;
    streams::hold(&queue.machine, scope, ticket, open, relay).await?;

    let headers = [
        (header::CONNECTION, "Upgrade"),
        (header::UPGRADE, "websocket"),
        (header::SEC_WEBSOCKET_ACCEPT, accept.as_str()),
    ];
    Ok((StatusCode::SWITCHING_PROTOCOLS, headers, protocol, note, ()).into_response())
}

/// Leaves only the site's admin the cause of a failure. A [`Problem`] is written for any caller.
fn withhold<T>(role: &Role, result: Result<T>) -> Result<T> {
    result.map_err(|error| {
        if *role == Role::Admin || error.is::<Problem>() {
            return error;
        }
        tracing::debug!("withholding the cause of a failure: {error:#}");
        Problem::new(Code::Failed, WITHHELD).into()
    })
}
