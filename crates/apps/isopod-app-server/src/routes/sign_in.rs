//! The routes of sign-in. Those below [`SIGN_IN_PATH`] are open to anybody.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::{Extension, Json};
use http::{HeaderMap, StatusCode};
use isopod_app_api::sign_in::{
    ApproveClient, BeginSignIn, Challenge, ClientCode, FinishSignIn, Provider, SignInMethods,
};
use isopod_app_api::{Code, Problem, Scope, TokenSecret};
use isopod_base::times::Timestamp;
use url::Url;

use super::access::{origin, registry};
use super::answer::{Answer, Sender, read_json, visitor_address};
use super::audit::Note;
use crate::authorize::{Access, authorize};
use crate::operations::queue::Queue;
use crate::people::for_stranger;

pub(super) const SIGN_IN_PATH: &str = "/v1/sign-in";

/// Returns the ways to sign in beside passkeys.
#[utoipa::path(get, path = "/v1/sign-in", responses((status = OK, body = SignInMethods), (status = "default", body = Problem)))]
pub(super) async fn methods(State(queue): State<Arc<Queue>>) -> Answer<Json<SignInMethods>> {
    let methods = registry(&queue)?.call(|people, _| people.methods()).await;
    Ok(Json(methods.map_err(for_stranger)?))
}

/// Begins a sign-in, or the acceptance of an invitation.
#[utoipa::path(post, path = "/v1/sign-in/begin", request_body = BeginSignIn, responses((status = OK, body = Challenge), (status = "default", body = Problem)))]
pub(super) async fn begin(
    State(queue): State<Arc<Queue>>,
    headers: HeaderMap,
    body: Body,
) -> Answer<Json<Challenge>> {
    let origin = admit(&queue, &headers).await?;
    let request = read_json(body).await?;
    let begun = registry(&queue)?.call_provider(move |all, now| all.begin(&origin, request, now));
    Ok(Json(begun.await.map_err(for_stranger)?))
}

/// Finishes a sign-in, and returns the secret of a session or of a client's token.
#[utoipa::path(post, path = "/v1/sign-in/finish", request_body = FinishSignIn, responses((status = OK, body = TokenSecret), (status = "default", body = Problem)))]
pub(super) async fn finish(
    State(queue): State<Arc<Queue>>,
    headers: HeaderMap,
    body: Body,
) -> Answer<(Extension<Note>, Json<TokenSecret>)> {
    let origin = admit(&queue, &headers).await?;
    let request = read_json(body).await?;
    let ended = registry(&queue)?.call_provider(move |all, now| all.finish(&origin, request, now));
    let signed_in = ended.await.map_err(for_stranger)?;

    let action = Some(signed_in.action.to_owned());
    let note = Note { who: Some(signed_in.person), action, ..Note::default() };
    Ok((Extension(note), Json(TokenSecret { secret: signed_in.secret })))
}

/// Ends the session or the token that sends it.
#[utoipa::path(delete, path = "/v1/session", responses((status = NO_CONTENT), (status = "default", body = Problem)))]
pub(super) async fn sign_out(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
) -> Answer<(Extension<Note>, StatusCode)> {
    authorize(&caller, Access::Site(&Scope::default()))?;
    let name = caller.token.ok_or_else(|| Problem::new(Code::Invalid, "you have no session"))?;
    registry(&queue)?.call(move |people, _| people.remove_token(&name, None)).await?;
    Ok((Note::of("sign out".to_owned()), StatusCode::NO_CONTENT))
}

/// Approves a client, which then gets a token of the person whose session this is.
#[utoipa::path(post, path = "/v1/session/clients", request_body = ApproveClient, responses((status = OK, body = ClientCode), (status = "default", body = Problem)))]
pub(super) async fn approve(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    headers: HeaderMap,
    body: Body,
) -> Answer<(Extension<Note>, Json<ClientCode>)> {
    authorize(&caller, Access::Site(&Scope::default()))?;
    let registry = registry(&queue)?;
    // Each approval takes the place of somebody's ceremony.
    registry.throttle.admit(visitor_address(&headers), Timestamp::now())?;
    let approval: ApproveClient = read_json(body).await?;

    let note = Note::of(format!("approve the client {}", approval.name));
    let code = registry.call(move |people, now| people.approve(&caller, approval, now)).await?;
    Ok((note, Json(ClientCode { code })))
}

/// Stores the site's OpenID Connect provider once that has answered, or with `null` removes it.
#[utoipa::path(put, path = "/v1/provider", request_body = Option<Provider>, responses((status = OK, body = SignInMethods), (status = "default", body = Problem)))]
pub(super) async fn set_provider(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    body: Body,
) -> Answer<(Extension<Note>, Json<SignInMethods>)> {
    authorize(&caller, Access::Settings)?;
    let provider: Option<Provider> = read_json(body).await?;
    let note = Note::of(match &provider {
        Some(provider) => format!("site provider set {}", provider.issuer),
        None => "site provider rm".to_owned(),
    });

    let stored = registry(&queue)?.call_provider(move |people, _| {
        people.set_provider(provider.as_ref())?;
        people.methods()
    });
    Ok((note, Json(stored.await?)))
}

/// Counts a stranger's attempt, and returns the site's address.
async fn admit(queue: &Queue, headers: &HeaderMap) -> Answer<Url> {
    registry(queue)?.throttle.admit(visitor_address(headers), Timestamp::now())?;
    Ok(origin(queue).await.map_err(for_stranger)?)
}
