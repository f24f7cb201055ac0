//! Join tokens. Each is a token of the cluster whose secret has Docker's form:
//! `SWMTKN-1-<digest of the swarm's ID>-<m or w, and 24 random digits>`.

use http::Method;
use isopod_kube_client::Object;
use isopod_swarm_model::{Error, Record, Result, derive_id};
use serde_json::{Value, json};

use crate::store::{Store, failure};

const ROUTE: &str = "/v1-isopod/tokens";
/// The field of the swarm's record with the cluster's IDs of its tokens.
pub(crate) const IDS: &str = "TokenIDs";

/// Returns whether a token makes its holder a manager.
pub(crate) fn is_for_manager(token: &str) -> Result<bool> {
    match token.split('-').collect::<Vec<_>>()[..] {
        ["SWMTKN", "1", digest, secret] if digest.len() == 50 && secret.len() == 25 => {
            Ok(secret.starts_with('m'))
        }
        _ => Err(Error::new(400, "invalid join token")),
    }
}

/// Creates a token for the role `Manager` or `Worker`. Returns it with its ID.
pub(crate) async fn create(
    store: &Store,
    swarm: &str,
    role: &str,
    ttl_s: u32,
) -> Result<(String, Value)> {
    let (letter, cluster_role) = if role == "Manager" { ('m', "server") } else { ('w', "agent") };
    let digest = derive_id(swarm.as_bytes());
    let digest = format!("{digest}{}", derive_id(digest.as_bytes()));
    let token = format!("SWMTKN-1-{digest}-{letter}{}", &crate::new_id()[..24]);
    let request = json!({"token": token, "role": cluster_role, "ttl_s": ttl_s,
        "description": format!("docker swarm join-token {}", role.to_lowercase())});
    let mut created = store.client.send(Method::POST, ROUTE, &request).await.map_err(failure)?;
    Ok((token, created["id"].take()))
}

/// Gives the swarm's record a new token for a role, and revokes the old one.
pub(crate) async fn rotate(store: &Store, swarm: &mut Record, role: &str) -> Result<()> {
    let (token, id) = create(store, swarm.id(), role, 0).await?;
    swarm.document["JoinTokens"][role] = token.into();
    revoke(store, std::mem::replace(&mut swarm.document[IDS][role], id).text()).await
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
