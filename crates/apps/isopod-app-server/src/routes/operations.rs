//! The routes that submit and follow operations.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Path, Query, State};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use futures_util::StreamExt;
use http::{StatusCode, header};
use isopod_app_api::{Caller, Code, Event, Operation, Problem, Request};
use serde::Deserialize;
use utoipa::IntoParams;

use super::answer::{Answer, Sender};
use super::apps::Selection;
use super::audit::Note;
use crate::authorize::{Access, authorize};
use crate::operations::queue::{Queue, author_of};
use crate::operations::{Header, Stored, events};
use crate::{LIMITS, changes};

/// The part of a refused request that is still read. A client that is cut off while it sends would
/// not see the refusal.
const DISCARD_BYTES_MAX: usize = 256 << 20;
const DESCRIPTION_CHARACTERS_MAX: usize = 1000;

/// The place where a stream of events begins.
#[derive(Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct Position {
    /// The number of the last event that the client has.
    after: Option<u64>,
}

/// Stores a change under an ID that the client has chosen. Repeating the request starts nothing twice.
#[utoipa::path(
    put,
    path = "/v1/operations/{id}",
    params(("id" = String, Path, description = "16 to 64 random lower-case letters, digits and hyphens")),
    request_body = Request,
    responses(
        (status = ACCEPTED, body = Operation, description = "The operation is stored."),
        (status = OK, body = Operation, description = "It was stored already."),
        (status = "default", body = Problem),
    ),
)]
pub(super) async fn submit(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    Path(id): Path<String>,
    body: Body,
) -> Answer<Response> {
    let body = read_request(body).await?;
    let request: Request = serde_json::from_slice(&body).map_err(|error| {
        let advice = "correct it, or upgrade the server if it is older than the client";
        Problem::new(Code::Invalid, format!("invalid request: {error}: {advice}"))
    })?;
    Ok(start(&queue, &id, &request, &body, caller))
}

/// Checks a request and stores it as an operation. Its answer has a note for the audit log.
pub(super) fn start(
    queue: &Arc<Queue>,
    id: &str,
    request: &Request,
    body: &[u8],
    caller: Caller,
) -> Response {
    // A long description must not push the consents out of the entry.
    let mut action = format!("{:.DESCRIPTION_CHARACTERS_MAX$}", request.change.describe());
    action.extend(request.is_dry_run.then_some(" --dry-run"));
    action.extend(request.accepted_losses.iter().map(|loss| format!(" --accept {loss}")));
    let mut note = Note {
        who: Some(author_of(&caller, &request.author)),
        action: Some(action),
        application: Some(request.application.clone()),
        operation: None,
    };
    let answer = accept(queue, id, request, body, caller);
    note.operation = answer.is_ok().then(|| id.to_owned());
    (Extension(note), answer).into_response()
}

fn accept(
    queue: &Arc<Queue>,
    id: &str,
    request: &Request,
    body: &[u8],
    caller: Caller,
) -> Answer<(StatusCode, Json<Operation>)> {
    changes::check(request)?;
    authorize(&caller, Access::Change(request))?;

    let stored = Stored::at(&queue.root, id)?;
    let status = match queue.accept(&stored, request, body, caller)? {
        Some(header) => {
            tokio::spawn(Arc::clone(queue).attend(stored, header));
            StatusCode::ACCEPTED
        }
        None => StatusCode::OK,
    };
    let (stored, header) = find(queue, id)?;
    Ok((status, describe(&stored, header)?))
}

/// Lists the operations whose events the caller may read: those that have ended, and then the others.
#[utoipa::path(get, path = "/v1/operations", params(Selection), responses((status = OK, body = Vec<Operation>), (status = "default", body = Problem)))]
pub(super) async fn operations(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    Query(Selection { application }): Query<Selection>,
) -> Answer<Json<Vec<Operation>>> {
    let mut all = Vec::new();
    for stored in queue.all() {
        // The oldest one may be deleted at any time.
        let Some(header) = stored.header()? else { continue };
        let name = &header.application;
        let may_read = authorize(&caller, Access::Output(name, &header.scope)).is_ok();
        if may_read && application.as_ref().is_none_or(|wanted| wanted == name) {
            all.push(describe(&stored, header)?.0);
        }
    }
    Ok(Json(all))
}

/// Returns an operation, with its verdict once it has ended.
#[utoipa::path(get, path = "/v1/operations/{id}", params(("id" = String, Path)), responses((status = OK, body = Operation), (status = "default", body = Problem)))]
pub(super) async fn inspect(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    Path(id): Path<String>,
) -> Answer<Json<Operation>> {
    let (stored, header) = find(&queue, &id)?;
    authorize(&caller, Access::Output(&header.application, &header.scope))?;
    describe(&stored, header)
}

/// Streams an operation's events as JSON lines, up to its verdict. An empty line is a heartbeat.
#[utoipa::path(
    get,
    path = "/v1/operations/{id}/events",
    params(("id" = String, Path), Position),
    responses(
        (status = OK, body = Event, content_type = "application/jsonl"),
        (status = "default", body = Problem),
    ),
)]
pub(super) async fn follow(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    Path(id): Path<String>,
    Query(position): Query<Position>,
) -> Answer<Response> {
    let (stored, header) = find(&queue, &id)?;
    authorize(&caller, Access::Output(&header.application, &header.scope))?;
    let lines = events::follow(stored, position.after.unwrap_or(0))?;
    Ok(([(header::CONTENT_TYPE, "application/jsonl")], Body::from_stream(lines)).into_response())
}

/// Drops an operation if it still waits, which its verdict then says. The change `cancel` ends a
/// release that has begun.
#[utoipa::path(
    post,
    path = "/v1/operations/{id}/cancel",
    params(("id" = String, Path)),
    responses((status = ACCEPTED, body = Operation), (status = "default", body = Problem)),
)]
pub(super) async fn cancel(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    Path(id): Path<String>,
) -> Answer<(StatusCode, Json<Operation>)> {
    let (stored, header) = find(&queue, &id)?;
    authorize(&caller, Access::Cancel(&header.application, &header.scope))?;
    stored.cancel()?;
    Ok((StatusCode::ACCEPTED, describe(&stored, header)?))
}

fn find(queue: &Queue, id: &str) -> Answer<(Stored, Header)> {
    let stored = Stored::at(&queue.root, id)?;
    let header = stored.header()?.ok_or_else(|| {
        let kept = LIMITS.finished;
        let message =
            format!("there is no such operation: a server keeps the last {kept} until it reboots");
        Problem::new(Code::NotFound, message)
    })?;
    Ok((stored, header))
}

fn describe(
    stored: &Stored,
    Header { application, author, is_dry_run, .. }: Header,
) -> Answer<Json<Operation>> {
    Ok(Json(Operation {
        id: stored.id.clone(),
        application,
        author,
        is_dry_run,
        verdict: events::verdict(stored)?,
    }))
}

async fn read_request(body: Body) -> Answer<Vec<u8>> {
    let mut pieces = body.into_data_stream();
    let mut bytes = Vec::new();
    let mut size = 0;
    while size <= DISCARD_BYTES_MAX
        && let Some(piece) = pieces.next().await
    {
        let piece = piece?;
        size += piece.len();
        if size <= LIMITS.request_bytes {
            bytes.extend(piece);
        }
    }

    if size > LIMITS.request_bytes {
        let message = format!("the request is over {} MiB", LIMITS.request_bytes >> 20);
        return Err(Problem::new(Code::TooLarge, message).into());
    }
    Ok(bytes)
}
