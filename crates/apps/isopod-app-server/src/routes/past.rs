//! The routes about an application's past.

use std::sync::Arc;

use axum::Extension;
use axum::extract::{FromRequestParts, Path, Query, State};
use axum::response::Response;
use http::StatusCode;
use isopod_app_api::timeline::{
    Action, Comparison, ComparisonQuery, LogLines, LogQuery, Timeline, TimelineEvent,
    TimelineEventKind, TimelineQuery,
};
use isopod_app_api::{Code, Problem, Scope};
use isopod_base::times::Timestamp;
use serde::de::DeserializeOwned;

use super::access::data_root;
use super::answer::{Answer, Refusal, Sender, read_json};
use super::apps::read;
use super::audit::Note;
use crate::authorize::{Access, authorize};
use crate::changes::check_name;
use crate::operations::queue::{Queue, author_of};
use crate::past::Past;

const SCOPE_NAMES: [&str; 5] = ["cluster", "namespace", "kubeconfig", "context", "existing"];

/// A query with the parameters of a [`Scope`], and those of a route. Each refuses unknown ones, which
/// serde cannot do for a flattened struct.
pub(super) struct Scoped<Q>(pub(super) Scope, pub(super) Q);

/// Returns an application's metrics and events of up to 30 days.
#[utoipa::path(
    get,
    path = "/v1/apps/{name}/timeline",
    params(("name" = String, Path), TimelineQuery, Scope),
    responses((status = OK, body = Timeline), (status = "default", body = Problem)),
)]
pub(super) async fn timeline(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    Path(name): Path<String>,
    Scoped(scope, query): Scoped<TimelineQuery>,
) -> Answer<Response> {
    check_name(&name)?;
    authorize(&caller, Access::Read(&name, &scope))?;
    read(&Arc::clone(&queue), scope, async move |search| {
        let past = Past::find(search, &queue.machine.data_root, &name).await?;
        past.timeline(&query, &queue.collector, &caller.role).await
    })
    .await
}

/// Adds a command to an application's timeline and to the audit log.
#[utoipa::path(
    post,
    path = "/v1/apps/{name}/timeline",
    params(("name" = String, Path)),
    request_body = Action,
    responses((status = NO_CONTENT), (status = "default", body = Problem)),
)]
pub(super) async fn note(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    Path(name): Path<String>,
    body: axum::body::Body,
) -> Answer<(Extension<Note>, StatusCode)> {
    check_name(&name)?;
    authorize(&caller, Access::Settings)?;
    let Action { author, command, namespace } = read_json(body).await?;
    let who = author_of(&caller, &author);

    let event = TimelineEvent {
        time_s: Timestamp::now().seconds(),
        kind: TimelineEventKind::Action,
        text: format!("{who} ran {command}"),
        ..TimelineEvent::default()
    };
    let data_root = data_root(&queue)?.to_owned();
    let store =
        move || isopod_app_cluster::timeline::note(&data_root, &name, namespace.as_deref(), event);
    tokio::task::spawn_blocking(store).await??;
    let note = Note { who: Some(who), action: Some(command), ..Note::default() };
    Ok((Extension(note), StatusCode::NO_CONTENT))
}

/// Searches the logs of an application's containers, also of those that are gone.
#[utoipa::path(
    get,
    path = "/v1/apps/{name}/logs",
    params(("name" = String, Path), LogQuery, Scope),
    responses((status = OK, body = LogLines), (status = "default", body = Problem)),
)]
pub(super) async fn logs(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    Path(name): Path<String>,
    Scoped(scope, query): Scoped<LogQuery>,
) -> Answer<Response> {
    check_name(&name)?;
    authorize(&caller, Access::Output(&name, &scope))?;
    read(&Arc::clone(&queue), scope, async move |search| {
        Past::find(search, &queue.machine.data_root, &name).await?.search(&query).await
    })
    .await
}

/// Compares a bad period with the time before it.
#[utoipa::path(
    get,
    path = "/v1/apps/{name}/comparison",
    params(("name" = String, Path), ComparisonQuery, Scope),
    responses((status = OK, body = Comparison), (status = "default", body = Problem)),
)]
pub(super) async fn comparison(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    Path(name): Path<String>,
    Scoped(scope, query): Scoped<ComparisonQuery>,
) -> Answer<Response> {
    check_name(&name)?;
    authorize(&caller, Access::Output(&name, &scope))?;
    read(&Arc::clone(&queue), scope, async move |search| {
        let past = Past::find(search, &queue.machine.data_root, &name).await?;
        past.compare(&query, &queue.collector, &caller.role).await
    })
    .await
}

impl<S: Sync, Q: DeserializeOwned> FromRequestParts<S> for Scoped<Q> {
    type Rejection = Refusal;

    async fn from_request_parts(parts: &mut http::request::Parts, _: &S) -> Answer<Self> {
        let pairs = parts.uri.query().unwrap_or_default().split('&');
        let is_of_scope =
            |pair: &&str| SCOPE_NAMES.iter().any(|name| pair.split('=').next() == Some(name));
        let (scope, own): (Vec<_>, Vec<_>) = pairs.partition(is_of_scope);
        Ok(Self(parse(&scope)?, parse(&own)?))
    }
}

fn parse<T: DeserializeOwned>(pairs: &[&str]) -> Answer<T> {
    let uri = format!("/?{}", pairs.join("&")).parse()?;
    let query = Query::try_from_uri(&uri);
    Ok(query.map_err(|refusal| Problem::new(Code::Invalid, refusal.body_text()))?.0)
}
