//! The routes that put the API on a domain, and that manage its tokens.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Result, bail, ensure};
use axum::extract::{Path, State};
use axum::response::Response;
use axum::{Extension, Json};
use isopod_app::{SITE_DOMAIN_FILE, SITE_SERVICE, parent_of};
use isopod_app_api::{
    Caller, Code, Exposure, NewToken, Problem, Removal, Role, Scope, SiteDomain, Token, TokenSecret,
};
use isopod_base::files;
use isopod_client::Client;
use isopod_client::api::ProxyStatus;
use isopod_client::api::proxy::ProxyCall;
use url::Url;

use super::answer::{Answer, Sender, read_json};
use super::apps::{compute, read};
use super::audit::Note;
use crate::authorize::{Access, authorize};
use crate::changes::check_name;
use crate::operations::queue::Queue;
use crate::people::Registry;
use crate::place::Search;

const ROLE_APPLICATIONS_MAX: usize = 200;

/// Lists the tokens, sessions and invitations: all for an admin of the site, and otherwise the caller's own.
#[utoipa::path(get, path = "/v1/tokens", responses((status = OK, body = Vec<Token>), (status = "default", body = Problem)))]
pub(super) async fn tokens(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
) -> Answer<Json<Vec<Token>>> {
    let owner = only_owner(caller)?;
    let mut all = registry(&queue)?.call(|people, now| people.tokens(now)).await?;
    all.retain(|token| owner.is_none() || token.person == owner);
    Ok(Json(all))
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
    request.role.iter().try_for_each(check_role)?;

    let rights = request.role.as_ref().map(Role::to_string).or(request.person.clone());
    let note =
        Note::of(format!("site tokens add {} for {}", request.name, rights.unwrap_or_default()));
    let secret = registry(&queue)?.call(|people, now| people.add_token(request, now)).await?;
    Ok((note, Json(TokenSecret { secret })))
}

/// Removes a token or a session, and ends its streams. The operations that it has submitted go on.
#[utoipa::path(delete, path = "/v1/tokens/{name}", params(("name" = String, Path)), responses((status = OK, body = Removal), (status = "default", body = Problem)))]
pub(super) async fn remove_token(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    Path(name): Path<String>,
) -> Answer<Json<Removal>> {
    let owner = only_owner(caller)?;
    let is_admin = owner.is_none();
    let removed = registry(&queue)?.call(move |all, _| all.remove_token(&name, owner.as_deref()));
    let role = removed.await?.role;

    let mut removal = super::people::removal(&queue, role).await;
    if !is_admin {
        // A problem may name an application that the role does not cover.
        removal.problems.fill("some variables cannot be listed".to_owned());
    }
    Ok(Json(removal))
}

/// Returns the person whose tokens a caller manages, or `None` if it manages all.
fn only_owner(caller: Caller) -> Result<Option<String>, Problem> {
    match authorize(&caller, Access::Settings) {
        Ok(()) => Ok(None),
        Err(refusal) => caller.person.map(Some).ok_or(refusal),
    }
}

/// Refuses a role that names something which is no application.
pub(super) fn check_role(role: &Role) -> Result<(), Problem> {
    let names = role.applications().unwrap_or_default();
    if names.len() > ROLE_APPLICATIONS_MAX {
        let message = format!("a role names at most {ROLE_APPLICATIONS_MAX} applications");
        return Err(Problem::new(Code::TooLarge, message));
    }
    names.into_keys().try_for_each(|name| match parent_of(name) {
        Some(parent) => {
            let message =
                format!("{name} is a copy: give a role for {parent}, which covers its previews");
            Err(Problem::new(Code::Invalid, message))
        }
        None => check_name(name),
    })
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

/// Has the proxy serve the API at a domain, or at none. If it cannot, the domain stays. The request to
/// leave one ends all people's sessions, tokens and invitations.
#[utoipa::path(put, path = "/v1/domain", request_body = SiteDomain, responses((status = OK, body = Exposure), (status = "default", body = Problem)))]
pub(super) async fn set_domain(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    body: axum::body::Body,
) -> Answer<Json<Exposure>> {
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
    let former = url(&queue).await?;
    let stays = |url: &Url| {
        domain.as_deref().zip(url.host_str()).is_some_and(|(a, b)| a.eq_ignore_ascii_case(b))
    };
    // Browsers and clients would send their secrets to whoever gets the former domain next. This comes first,
    // since a repeated request would no longer know that domain.
    if former.as_ref().is_some_and(|url| !stays(url)) {
        registry(&queue)?.call(|people, _| people.sign_out_all()).await?;
    }

    let change = async move |search: &Search<'_>| expose(search.engine, file, domain).await;
    let exposure = compute(&queue, Scope::default(), change).await?;

    let present: Option<Url> = exposure.url.as_deref().map(str::parse).transpose()?;
    let noted = registry(&queue)?.call(move |people, _| {
        let [former, present] = [&former, &present].map(|url| url.as_ref().and_then(Url::host_str));
        people.replace_domain(former, present)
    });
    noted.await?;
    Ok(Json(exposure))
}

pub(super) fn data_root(queue: &Queue) -> Result<&std::path::Path> {
    ensure!(
        !queue.machine.is_private,
        "only an engine's own server has a domain, people, tokens and an audit log"
    );
    Ok(&queue.machine.data_root)
}

pub(super) fn registry(queue: &Queue) -> Result<&Registry> {
    data_root(queue).map(|_| &*queue.registry)
}

/// Returns the address at which the proxy serves the API and the page.
pub(super) async fn origin(queue: &Queue) -> Result<Url> {
    let missing =
        || Problem::new(Code::Conflict, "the site has no domain: run `isopod site expose`");
    Ok(url(queue).await?.ok_or_else(missing)?)
}

async fn url(queue: &Queue) -> Result<Option<Url>> {
    let asked = compute(queue, Scope::default(), async |search| {
        Ok(exposure(search.engine.proxy().status().await?).url)
    });
    Ok(asked.await?.map(|text| text.parse()).transpose()?)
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
