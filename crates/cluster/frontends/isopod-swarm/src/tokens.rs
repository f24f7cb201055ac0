//! Join tokens. Each is a token of the cluster whose secret has Docker's form:
//! `SWMTKN-1-<digest of the swarm's ID>-<m or w, and 24 random digits>`.

use http::Method;
use isopod_swarm_model::document::{ByRole, JOIN_TOKENS, TOKEN_IDS};
use isopod_swarm_model::json::{edit, view};
use isopod_swarm_model::spec::Role;
use isopod_swarm_model::{Error, Record, Result, derive_id};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::store::{Store, failure};

const ROUTE: &str = "/v1-isopod/tokens";
/// Docker's answer to a token that is missing, or that the swarm does not know.
pub(crate) const TOKEN_NEEDED: &str = "A valid join token is necessary to join this swarm";

#[derive(Serialize)]
struct TokenRequest<'a> {
    token: &'a str,
    /// `server` or `agent`.
    role: &'a str,
    /// Zero means that it does not expire.
    ttl_s: u32,
    description: String,
}

#[derive(Default, Deserialize)]
struct CreatedToken {
    id: String,
}

/// Returns whether a token makes its holder a manager.
pub(crate) fn is_for_manager(token: &str) -> Result<bool> {
    match token.split('-').collect::<Vec<_>>()[..] {
        ["SWMTKN", "1", digest, secret] if digest.len() == 50 && secret.len() == 25 => {
            Ok(secret.starts_with('m'))
        }
        [""] => Err(Error::invalid(TOKEN_NEEDED)),
        _ => Err(Error::new(400, "invalid join token")),
    }
}

/// Creates a token. Returns it with its ID.
pub(crate) async fn create(
    store: &Store,
    swarm: &str,
    role: Role,
    ttl_s: u32,
) -> Result<(String, String)> {
    let (letter, cluster_role) = match role {
        Role::Manager => ('m', "server"),
        Role::Worker => ('w', "agent"),
    };
    let digest = derive_id(swarm.as_bytes());
    let digest = format!("{digest}{}", derive_id(digest.as_bytes()));
    let token = format!("SWMTKN-1-{digest}-{letter}{}", &crate::new_id()[..24]);

    let description = format!("docker swarm join-token {}", role.name());
    let request = json!(TokenRequest { token: &token, role: cluster_role, ttl_s, description });
    let created = store.client.send(Method::POST, ROUTE, &request).await.map_err(failure)?;
    Ok((token, view::<CreatedToken>(&created).id))
}

/// Gives the swarm's record a new token for a role, and revokes the old one.
pub(crate) async fn rotate(store: &Store, swarm: &mut Record, role: Role) -> Result<()> {
    let (token, id) = create(store, swarm.id(), role, 0).await?;
    let document = &mut swarm.document;
    edit(JOIN_TOKENS.json_mut(document), |tokens: &mut ByRole| tokens.replace(role, token));
    let old = edit(TOKEN_IDS.json_mut(document), |ids: &mut ByRole| ids.replace(role, id));
    revoke(store, &old).await
}

pub(crate) async fn revoke(store: &Store, id: &str) -> Result<()> {
    if id.is_empty() {
        return Ok(());
    }
    match store.client.send(Method::DELETE, &format!("{ROUTE}/{id}"), &Value::Null).await {
        Err(error) if !error.is_not_found() => Err(failure(error)),
        _ => Ok(()),
    }
}
