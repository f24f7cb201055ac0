//! The keys of an OpenID Connect provider, and this server's own discovery documents as an issuer.

use std::sync::{Arc, PoisonError, RwLock};
use std::time::{Duration, Instant};

use isopod_kube_auth::{OidcError, User};
use serde_json::{Value, json};

use super::{items, string};
use crate::encode::{JSON, Response, respond};
use crate::outbound::{Outcome, Target, roots};
use crate::{Oidc, Server};

const FETCH_TIMEOUT: Duration = Duration::from_secs(10);
/// The shortest time between two fetches, so that bad tokens cannot flood the provider.
const FETCH_INTERVAL: Duration = Duration::from_secs(10);
/// The age at which keys are fetched again, so that a withdrawn one stops working.
const KEYS_LIFETIME: Duration = Duration::from_secs(3600);

/// The provider's JSON Web Key Set.
#[derive(Default)]
pub(super) struct ProviderKeys {
    current: RwLock<(Arc<Value>, Option<Instant>)>,
    fetching: tokio::sync::Mutex<()>,
}

impl ProviderKeys {
    /// Returns a token's user. An unknown signature may mean that the keys were rotated.
    pub(super) async fn authenticate(
        &self,
        oidc: &Oidc,
        token: &str,
        now_s: i64,
    ) -> Result<User, OidcError> {
        match oidc.provider.authenticate(token, &*self.get(oidc, KEYS_LIFETIME).await, now_s) {
            Err(OidcError::Signature) => {
                oidc.provider.authenticate(token, &*self.get(oidc, FETCH_INTERVAL).await, now_s)
            }
            result => result,
        }
    }

    /// Returns the keys, after a fetch if the last one was longer ago than `age_max`.
    async fn get(&self, oidc: &Oidc, age_max: Duration) -> Arc<Value> {
        let read = || self.current.read().unwrap_or_else(PoisonError::into_inner).clone();
        let is_fresh = || read().1.is_some_and(|fetched| fetched.elapsed() < age_max);
        if !is_fresh() {
            let _turn = self.fetching.lock().await;
            if !is_fresh() {
                let keys = fetch_keys(oidc).await.inspect_err(|error| {
                    tracing::warn!(%error, issuer = oidc.provider.issuer, "cannot fetch the OIDC provider's keys");
                });
                let keys = keys.map_or_else(|_| read().0, Arc::new);
                *self.current.write().unwrap_or_else(PoisonError::into_inner) =
                    (keys, Some(Instant::now()));
            }
        }
        read().0
    }
}

async fn fetch_keys(oidc: &Oidc) -> Outcome<Value> {
    let issuer = &oidc.provider.issuer;
    let discovery =
        fetch(oidc, &format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/')))
            .await?;
    if discovery["issuer"] != *issuer {
        return Err(format!("the provider calls itself {}", discovery["issuer"]).into());
    }
    fetch(oidc, string(&discovery["jwks_uri"])).await
}

async fn fetch(oidc: &Oidc, url: &str) -> Outcome<Value> {
    let target = Target::new(url, isopod_tls::client(roots(oidc.ca.as_bytes())?, None)?)?;
    let request = http::Request::get(&target.url[url::Position::BeforePath..]);
    tokio::time::timeout(FETCH_TIMEOUT, target.json(request, Default::default())).await?
}

impl Server {
    /// Serves `/.well-known/openid-configuration`.
    pub(crate) fn issuer_configuration(&self) -> Response {
        let keys = self.access.issuer.keys.jwks();
        let algorithms = std::collections::BTreeSet::from_iter(
            items(&keys["keys"]).iter().map(|key| string(&key["alg"])),
        );
        let address = std::net::SocketAddr::new(self.config.advertise_address, self.config.port);
        let document = json!({"issuer": self.access.issuer.name, "jwks_uri": format!("https://{address}/openid/v1/jwks"),
            "response_types_supported": ["id_token"], "subject_types_supported": ["public"],
            "id_token_signing_alg_values_supported": algorithms});
        respond(200, JSON, document.to_string())
    }

    /// Serves `/openid/v1/jwks`.
    pub(crate) fn issuer_keys(&self) -> Response {
        respond(200, "application/jwk-set+json", self.access.issuer.keys.jwks().to_string())
    }
}
