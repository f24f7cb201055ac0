//! The requests that the audit log gets, and the route that reads it.

use std::sync::Arc;

use axum::extract::{Query, State};
use axum::response::Response;
use axum::{Extension, Json};
use http::{Method, StatusCode};
use isopod_app_api::{AuditEntry, AuditLog, AuditQuery, Problem};

use super::access::data_root;
use super::answer::{Answer, Sender};
use crate::audit::Audit;
use crate::authorize::{Access, authorize};
use crate::operations::queue::Queue;

/// What a route knows of a request beyond its path. It is an extension of the answer.
#[derive(Clone, Default)]
pub(super) struct Note {
    pub(super) who: Option<String>,
    pub(super) action: Option<String>,
    pub(super) application: Option<String>,
    pub(super) operation: Option<String>,
}

impl Note {
    /// Returns the note of an action, as a part of an answer.
    pub(super) fn of(action: String) -> Extension<Self> {
        Extension(Self { action: Some(action), ..Self::default() })
    }
}

/// A request as it has arrived.
pub(super) struct Visit {
    pub(super) method: Method,
    pub(super) path: String,
    pub(super) who: String,
    pub(super) address: Option<String>,
}

impl Visit {
    /// Returns the request's entry, unless it has only read what a viewer of the application may see.
    pub(super) fn into_entry(self, response: &Response) -> Option<AuditEntry> {
        let Self { method, path, who, address } = self;
        let status = response.status();
        let segments = Vec::from_iter(path.split('/').skip(2));
        let is_logged = match segments[..] {
            _ if matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) => true,
            // The operation that uses them gets an entry.
            ["apps", _, "blobs"] => false,
            // Anybody can begin one, and it changes nothing.
            ["sign-in", "begin"] => !status.is_success(),
            ["hooks", _] => status != StatusCode::NO_CONTENT,
            ["apps", _, "source" | "logs" | "comparison" | "output" | "terminal"] => true,
            ["apps", _, "diagnosis"] => true,
            ["apps", _, "images", _] | ["apps", _, "releases", _, "output"] => true,
            // On the socket, every command and every open dashboard reads them.
            ["operations", _, "events"] => address.is_some(),
            _ => method != Method::GET,
        };
        let named = match segments[..] {
            ["apps" | "git" | "hooks", name, ..] => Some(name.to_owned()),
            _ => None,
        };

        let note = response.extensions().get::<Note>().cloned().unwrap_or_default();
        is_logged.then(|| AuditEntry {
            time: String::new(),
            who: note.who.unwrap_or(who),
            address,
            action: note.action.unwrap_or_else(|| format!("{method} {path}")),
            application: note.application.or(named),
            operation: note.operation,
            status: status.as_u16(),
        })
    }
}

/// Returns the last changes, downloads and refusals.
#[utoipa::path(get, path = "/v1/audit", params(AuditQuery), responses((status = OK, body = AuditLog), (status = "default", body = Problem)))]
pub(super) async fn audit(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    Query(query): Query<AuditQuery>,
) -> Answer<Json<AuditLog>> {
    authorize(&caller, Access::Settings)?;
    let audit = Audit::of(data_root(&queue)?);
    Ok(Json(tokio::task::spawn_blocking(move || audit.read(&query)).await??))
}
