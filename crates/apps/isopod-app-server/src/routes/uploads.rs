//! The routes that take a project's files.

use std::io::{self, BufReader, Read};
use std::sync::Arc;

use axum::Json;
use axum::body::{Body, BodyDataStream};
use axum::extract::{Path, State};
use bytes::{Buf, Bytes};
use futures_util::StreamExt;
use http::StatusCode;
use isopod_app_api::Problem;
use isopod_app_api::upload::{FILE_BYTES_MAX, Missing};
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;

use super::answer::{Answer, Sender};
use crate::authorize::{Access, authorize};
use crate::changes::check_name;
use crate::operations::queue::Queue;
use crate::uploads::Uploads;

/// A request may hold the largest file after others.
const BODY_BYTES_MAX: u64 = 2 * FILE_BYTES_MAX;
/// A client that stops sending must not keep its thread.
const SILENCE_MAX: std::time::Duration = std::time::Duration::from_secs(120);

/// A request's body, for a thread that may block.
struct BodyReader {
    runtime: Handle,
    pieces: BodyDataStream,
    unread: Bytes,
}

/// Lists the blobs of a source that the server lacks.
#[utoipa::path(
    get,
    path = "/v1/apps/{name}/sources/{digest}",
    params(("name" = String, Path), ("digest" = String, Path, description = "The SHA-256 of the manifest")),
    responses((status = OK, body = Missing), (status = "default", body = Problem)),
)]
pub(super) async fn missing(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    Path((name, digest)): Path<(String, String)>,
) -> Answer<Json<Missing>> {
    check_name(&name)?;
    authorize(&caller, Access::Upload(&name))?;
    let uploads = Uploads::of(&queue.machine.data_root, &name);
    Ok(Json(spawn_blocking(move || uploads.missing(&digest)).await??))
}

/// Stores blobs. Each follows a line with its SHA-256, a blank and its size in bytes.
#[utoipa::path(
    post,
    path = "/v1/apps/{name}/blobs",
    params(("name" = String, Path)),
    request_body(content = String, content_type = "application/octet-stream"),
    responses((status = NO_CONTENT), (status = "default", body = Problem)),
)]
pub(super) async fn receive(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    Path(name): Path<String>,
    body: Body,
) -> Answer<StatusCode> {
    check_name(&name)?;
    authorize(&caller, Access::Upload(&name))?;
    let uploads = Uploads::of(&queue.machine.data_root, &name);
    let body = BodyReader {
        runtime: Handle::current(),
        pieces: body.into_data_stream(),
        unread: Bytes::new(),
    };

    let stored = spawn_blocking(move || {
        let mut input = BufReader::new(body.take(BODY_BYTES_MAX));
        // A client that is cut off while it sends would not see the refusal.
        uploads.receive(&mut input).inspect_err(|_| drop(io::copy(&mut input, &mut io::sink())))
    });
    stored.await??;
    Ok(StatusCode::NO_CONTENT)
}

impl Read for BodyReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.unread.is_empty() {
            let next = async { tokio::time::timeout(SILENCE_MAX, self.pieces.next()).await };
            let Some(piece) = self.runtime.block_on(next)? else { return Ok(0) };
            self.unread = piece.map_err(io::Error::other)?;
        }
        (&mut self.unread).reader().read(buffer)
    }
}
