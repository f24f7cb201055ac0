//! The routes that put the API on a domain, and that manage its tokens.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Result, bail, ensure};
use axum::extract::{Path, State};
use axum::response::Response;
use axum::{Extension, Json};
use http::StatusCode;
use isopod_app::{SITE_DOMAIN_FILE, SITE_SERVICE};
use isopod_app_api::{Code, Exposure, NewToken, Problem, Scope, SiteDomain, Token, TokenSecret};
use isopod_base::files;
use isopod_base::times::Timestamp;
use isopod_client::Client;
use isopod_client::api::ProxyStatus;
use isopod_client::api::proxy::ProxyCall;

use super::answer::{Answer, Sender, read_json};
use super::apps::read;
use super::audit::Note;
use crate::authorize::{Access, authorize};
use crate::operations::queue::Queue;
use crate::tokens::Tokens;

/// Lists the tokens.
#[utoipa::path(get, path = "/v1/tokens", responses((status = OK, body = Vec<Token>), (status = "default", body = Problem)))]
pub(super) async fn tokens(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
) -> Answer<Json<Vec<Token>>> {
    authorize(&caller, Access::Settings)?;
    Ok(Json(Tokens::of(data_root(&queue)?).list()?))
}

/// Creates a token. Only this answer has its secret.
#[utoipa::path(post, path = "/v1/tokens", request_body = NewToken, responses((status = OK, body = TokenSecret), (status = "default", body = Problem)))]
pub(super) async fn add_token(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    body: axum::body::Body,
) -> Answer<(Extension<Note>, Json<TokenSecret>)> {
    authorize(&caller, Access::Settings)?;
    let request: NewToken = read_json(body).await?;
    let note =
        Note { action: Some(format!("site tokens add {}", request.name)), ..Note::default() };
    let secret = Tokens::of(data_root(&queue)?).add(request, Timestamp::now())?;
    Ok((Extension(note), Json(TokenSecret { secret })))
}

/// Removes a token, and ends its streams. The operations that it has submitted go on.
#[utoipa::path(delete, path = "/v1/tokens/{name}", params(("name" = String, Path)), responses((status = NO_CONTENT), (status = "default", body = Problem)))]
pub(super) async fn remove_token(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    Path(name): Path<String>,
) -> Answer<StatusCode> {
    authorize(&caller, Access::Settings)?;
    Tokens::of(data_root(&queue)?).remove(&name)?;
    Ok(StatusCode::NO_CONTENT)
}

/// Returns the address at which the proxy serves the API.
#[utoipa::path(get, path = "/v1/domain", responses((status = OK, body = Exposure), (status = "default", body = Problem)))]
pub(super) async fn domain(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
) -> Answer<Response> {
    authorize(&caller, Access::Settings)?;
    read(&queue, Scope::default(), async |search| {
        Ok(exposure(search.engine.proxy().status().await?))
    })
    .await
}

/// Has the proxy serve the API at a domain, or at none. If it cannot, nothing is changed.
#[utoipa::path(put, path = "/v1/domain", request_body = SiteDomain, responses((status = OK, body = Exposure), (status = "default", body = Problem)))]
pub(super) async fn set_domain(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    body: axum::body::Body,
) -> Answer<Response> {
    authorize(&caller, Access::Settings)?;
    let SiteDomain { domain } = read_json(body).await?;
    let is_plain =
        |name: &String| isopod_proxy::settings::domain(name).is_some() && !name.contains('*');
    if !domain.iter().all(is_plain) {
        return Err(
            Problem::new(Code::Invalid, "expected one domain, such as isopod.example.com").into()
        );
    }

    let file = data_root(&queue)?.join("proxy").join(SITE_DOMAIN_FILE);
    read(&queue, Scope::default(), async move |search| expose(search.engine, file, domain).await)
        .await
}

pub(super) fn data_root(queue: &Queue) -> Result<&std::path::Path> {
    ensure!(
        !queue.machine.is_private,
        "only an engine's own server has a domain, tokens and an audit log"
    );
    Ok(&queue.machine.data_root)
}

async fn expose(engine: &Client, file: PathBuf, domain: Option<String>) -> Result<Exposure> {
    let write = |content: Option<&[u8]>| match content {
        Some(bytes) => files::replace(&file, bytes, 0o600),
        None => files::remove(&file),
    };
    // The proxy makes its directory when it starts, and reads the file at each call.
    let call = ProxyCall { check_ports: domain.is_some(), ..ProxyCall::default() };
    let settings = engine.proxy().call(&call).await?.status.settings;
    let has_https = settings.https_port != Some(0);
    ensure!(domain.is_none() || has_https, "the proxy's HTTPS is off, and tokens need it");

    let earlier = files::read(&file)?;
    let wanted = domain.map(|name| serde_json::json!({"version": 1, "domain": name}).to_string());
    write(wanted.as_ref().map(String::as_bytes))?;

    let status = engine.proxy().call(&ProxyCall::default()).await?.status;
    if let Some(problem) = status.problems.iter().find_map(|it| it.strip_prefix(SITE_SERVICE)) {
        write(earlier.as_deref())?;
        engine.proxy().call(&ProxyCall::default()).await?;
        bail!(Problem::new(Code::Conflict, format!("nothing was changed{problem}")));
    }
    Ok(exposure(status))
}

pub(super) fn exposure(status: ProxyStatus) -> Exposure {
    let Some(route) = status.routes.into_iter().find(|it| it.service == SITE_SERVICE) else {
        return Exposure::default();
    };
    let issued = route.certificate.filter(|it| it.not_after.is_some());
    Exposure { url: Some(route.url), issuer: issued.map(|it| it.issuer) }
}
