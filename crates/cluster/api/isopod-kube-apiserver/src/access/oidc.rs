//! The keys of an OpenID Connect provider.

use std::sync::{Arc, PoisonError, RwLock};
use std::time::{Duration, Instant};

use isopod_kube_auth::{OidcError, User};
use isopod_yaml::lenient::text;
use serde_json::Value;

use crate::Oidc;
use crate::outbound::{OutboundError, Target, roots};

const FETCH_TIMEOUT: Duration = Duration::from_secs(10);
/// The shortest time between two fetches, so that bad tokens cannot flood the provider.
const FETCH_INTERVAL: Duration = Duration::from_secs(10);
/// The age at which keys are fetched again, so that a withdrawn one stops working.
const KEYS_LIFETIME: Duration = Duration::from_secs(3600);

/// An OpenID Connect provider.
pub(super) struct Provider {
    settings: Oidc,
    /// Its JSON Web Key Set, and the time of the last fetch.
    current: RwLock<(Arc<Value>, Option<Instant>)>,
    fetching: tokio::sync::Mutex<()>,
}

impl Provider {
    pub(super) fn new(settings: Oidc) -> Self {
        Self { settings, current: RwLock::default(), fetching: tokio::sync::Mutex::default() }
    }

    pub(super) fn is_issuer_of(&self, token: &str) -> bool {
        self.settings.provider.is_issuer_of(token)
    }

    /// Returns a token's user. An unknown signature may mean that the keys were rotated.
    pub(super) async fn authenticate(&self, token: &str, now_s: i64) -> Result<User, OidcError> {
        let provider = &self.settings.provider;
        match provider.authenticate(token, &*self.keys(KEYS_LIFETIME).await, now_s) {
            Err(OidcError::Signature) => {
                provider.authenticate(token, &*self.keys(FETCH_INTERVAL).await, now_s)
            }
            result => result,
        }
    }

    /// Returns the keys, after a fetch if the last one was longer ago than `age_max`.
    async fn keys(&self, age_max: Duration) -> Arc<Value> {
        let read = || self.current.read().unwrap_or_else(PoisonError::into_inner).clone();
        let is_fresh = || read().1.is_some_and(|fetched| fetched.elapsed() < age_max);
        if !is_fresh() {
            let _turn = self.fetching.lock().await;
            if !is_fresh() {
                let keys = fetch_keys(&self.settings).await.inspect_err(|error| {
                    tracing::warn!(%error, issuer = self.settings.provider.issuer, "cannot fetch the OIDC provider's keys");
                });
                let keys = keys.map_or_else(|_| read().0, Arc::new);
                *self.current.write().unwrap_or_else(PoisonError::into_inner) =
                    (keys, Some(Instant::now()));
            }
        }
        read().0
    }
}

async fn fetch_keys(oidc: &Oidc) -> Result<Value, OutboundError> {
    let issuer = &oidc.provider.issuer;
    let discovery =
        fetch(oidc, &format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/')))
            .await?;
    if discovery["issuer"] != *issuer {
        return Err(OutboundError::OtherIssuer(discovery["issuer"].to_string()));
    }
    fetch(oidc, text(&discovery["jwks_uri"])).await
}

async fn fetch(oidc: &Oidc, url: &str) -> Result<Value, OutboundError> {
    let target = Target::new(url, isopod_tls::client(roots(oidc.ca.as_bytes())?, None)?)?;
    let request = http::Request::get(&target.url[url::Position::BeforePath..]);
    tokio::time::timeout(FETCH_TIMEOUT, target.json(request, Default::default())).await?
}
