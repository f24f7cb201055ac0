//! The routes that link applications to Git hosts, and that receive their webhooks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use futures_util::StreamExt;
use http::{HeaderMap, StatusCode};
use isopod_app::parent_of;
use isopod_app_api::{
    Caller, Change, Code, Fetch, GitLink, NewGitLink, Occasion, Operation, Problem, Request, Role,
    Scope, Webhook,
};
use tokio::sync::Semaphore;

use super::access::{data_root, exposure};
use super::answer::{Answer, Sender, read_json};
use super::apps::read;
use super::operations::start;
use crate::authorize::{Access, authorize};
use crate::git::host::Host;
use crate::git::{Linked, Links, delivery};
use crate::operations::queue::Queue;
use crate::{changes, uploads};

/// The beginning of the only path that a visitor needs no token for.
pub(super) const HOOKS_PATH: &str = "/v1/hooks/";
const DELIVERY_BYTES_MAX: usize = 8 << 20;
/// Hosts wait this long for an answer.
const DELIVERY_TIME_MAX: Duration = Duration::from_secs(10);
/// A body must be read before its signature can be checked, so the bytes of all are bounded. They count
/// as they arrive, and a stranger's idle connections thus hold up no delivery.
static ROOM_BYTES: Semaphore = Semaphore::const_new(256 << 20);

/// Lists the linked repositories, by application.
#[utoipa::path(get, path = "/v1/git", responses((status = OK, body = BTreeMap<String, GitLink>), (status = "default", body = Problem)))]
pub(super) async fn links(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
) -> Answer<Json<BTreeMap<String, GitLink>>> {
    authorize(&caller, Access::Settings)?;
    let all = Links::of(data_root(&queue)?).all()?;
    Ok(Json(all.into_iter().map(|(name, linked)| (name, linked.link)).collect()))
}

/// Links an application to a repository, once the host has shown its branch to the token.
#[utoipa::path(put, path = "/v1/git/{name}", params(("name" = String, Path)), request_body = NewGitLink, responses((status = OK, body = Webhook), (status = "default", body = Problem)))]
pub(super) async fn link(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    Path(name): Path<String>,
    body: Body,
) -> Answer<Response> {
    authorize(&caller, Access::Settings)?;
    changes::check_name(&name)?;
    if parent_of(&name).is_some() {
        return Err(
            Problem::new(Code::Invalid, "a preview has its application's repository").into()
        );
    }
    let mut linked = Linked::from(read_json::<NewGitLink>(body).await?);
    linked.link.files.iter().try_for_each(|path| uploads::check_path(path))?;
    let host = Host::of(&linked)?;
    let links = Links::of(data_root(&queue)?);

    read(&queue, Scope::default(), async move |search| {
        let site = exposure(search.engine.proxy().status().await?).url;
        let site = site.context("a webhook needs the API on a domain: run `isopod site expose`")?;
        let branch = match linked.link.branch {
            Some(branch) => branch,
            None => host.default_branch().await?,
        };
        host.check_branch(&branch).await?;
        let git = std::process::Command::new("git").arg("--version").output();
        git.context("the server cannot run git: install it")?;

        linked.link.branch = Some(branch);
        let url = format!("{}{HOOKS_PATH}{name}", site.trim_end_matches('/'));
        Ok(Webhook { url, secret: links.set(&name, linked)?.secret })
    })
    .await
}

/// Removes a link. The application and its previews stay.
#[utoipa::path(delete, path = "/v1/git/{name}", params(("name" = String, Path)), responses((status = NO_CONTENT), (status = "default", body = Problem)))]
pub(super) async fn unlink(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    Path(name): Path<String>,
) -> Answer<StatusCode> {
    authorize(&caller, Access::Settings)?;
    Links::of(data_root(&queue)?).remove(&name)?;
    Ok(StatusCode::NO_CONTENT)
}

/// Receives a webhook's delivery. Its signature gives it the rights of the application's deployer.
#[utoipa::path(
    post,
    path = "/v1/hooks/{name}",
    params(("name" = String, Path)),
    responses(
        (status = ACCEPTED, body = Operation, description = "The change `fetch` is stored."),
        (status = NO_CONTENT, description = "It concerns neither the branch nor a preview."),
        (status = "default", body = Problem),
    ),
)]
pub(super) async fn deliver(
    State(queue): State<Arc<Queue>>,
    Path(name): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Answer<Response> {
    // A stranger learns neither which applications exist, nor why a file cannot be read.
    let refused = || Problem::new(Code::Unauthorized, "no linked application has this signature");
    let mut all = Links::of(data_root(&queue)?).all().map_err(|error| {
        tracing::error!("cannot check a delivery: {error:#}");
        Problem::new(Code::Failed, "the server cannot check deliveries: see the engine's log")
    })?;
    let body = read_delivery(body).await?;
    let linked = all.remove(&name).ok_or_else(refused)?;
    if !delivery::is_signed(&linked, &headers, &body) {
        return Err(refused().into());
    }

    let notice = delivery::parse(&linked.link, &headers, &body);
    let notice =
        notice.map_err(|it| Problem::new(Code::Invalid, format!("invalid delivery: {it}")))?;
    let Some(notice) = notice else { return Ok(StatusCode::NO_CONTENT.into_response()) };

    let application = notice.pull.map_or(name.clone(), |pull| pull.preview_name(&name));
    let change = Change::Fetch(Fetch { approved: None, occasion: Occasion::Delivery });
    let request = Request { author: notice.sender, ..Request::new(&application, change) };
    let caller = Caller {
        role: Role::Deployer(vec![name]),
        name: Some(linked.link.host.to_string()),
        ..Caller::default()
    };
    let body = serde_json::to_vec(&request)?;
    Ok(start(&queue, &isopod_base::id::full(), &request, &body, caller))
}

async fn read_delivery(body: Body) -> Answer<Vec<u8>> {
    let busy = || Problem::new(Code::Busy, "the delivery did not get through: send it again");
    let read = async {
        let mut pieces = body.into_data_stream();
        let mut bytes = Vec::new();
        let mut room = ROOM_BYTES.try_acquire_many(0)?;
        while let Some(piece) = pieces.next().await.transpose()? {
            if bytes.len() + piece.len() > DELIVERY_BYTES_MAX {
                let message = format!("the delivery is over {} MiB", DELIVERY_BYTES_MAX >> 20);
                return Err(Problem::new(Code::TooLarge, message).into());
            }
            room.merge(ROOM_BYTES.try_acquire_many(piece.len().try_into()?).map_err(|_| busy())?);
            bytes.extend(piece);
        }
        Ok(bytes)
    };
    tokio::time::timeout(DELIVERY_TIME_MAX, read).await.map_err(|_| busy())?
}
