//! Service account tokens that are bound to a pod.

use std::collections::HashMap;
use std::time::Duration;

use http::Method;
use isopod_base::times::Timestamp;
use isopod_kube_client::{Key, Resource};
use isopod_kube_types::authentication::{BoundObjectReference, TokenRequest, TokenRequestStatus};
use isopod_kube_types::{Json, Kind, Meta, core};
use tokio::time::Instant;

use super::{Consumer, Error};
use crate::api;

const LIFETIME_DEFAULT_S: i64 = 3600;
const AGE_MAX: Duration = Duration::from_secs(24 * 3600);

/// A pod's tokens by audience and lifetime, with the time to replace each.
///
/// The times are on the wall clock, which goes on while a laptop sleeps.
#[derive(Default)]
pub(super) struct Tokens(HashMap<(String, i64), (String, Timestamp)>);

impl Tokens {
    /// Returns the time at which to look at the tokens again.
    pub(super) fn next_refresh(&self) -> Option<Instant> {
        let left = self.0.values().map(|(_, due)| Timestamp::now().elapsed_at(*due)).min()?;
        Some(Instant::now() + left.clamp(Duration::from_secs(1), Duration::from_secs(120)))
    }

    /// Returns a token. As with the kubelet, it is replaced after 80 % of its lifetime, or a day.
    pub(super) async fn get(
        &mut self,
        consumer: &Consumer<'_>,
        audience: &str,
        lifetime_s: Option<i64>,
    ) -> Result<String, Error> {
        let key = (audience.to_owned(), lifetime_s.unwrap_or(LIFETIME_DEFAULT_S));
        if let Some((token, _)) = self.0.get(&key).filter(|(_, due)| *due > Timestamp::now()) {
            return Ok(token.clone());
        }

        let (issued, granted_s) = issue(consumer, audience, lifetime_s).await?;
        let age = (Duration::from_secs(granted_s.unsigned_abs()) / 5 * 4).min(AGE_MAX);
        let due = Timestamp::from_nanos(Timestamp::now().nanos() + age.as_nanos().cast_signed());
        self.0.insert(key, (issued.token.clone(), due));
        Ok(issued.token)
    }
}

/// Returns a new token, and its lifetime in seconds, which the server may have shortened.
pub(super) async fn issue(
    consumer: &Consumer<'_>,
    audience: &str,
    lifetime_s: Option<i64>,
) -> Result<(TokenRequestStatus, i64), Error> {
    let Consumer { worker, pod, .. } = consumer;
    let lifetime_s = lifetime_s.unwrap_or(LIFETIME_DEFAULT_S);

    let mut request = TokenRequest::default();
    request.spec.audiences.extend((!audience.is_empty()).then(|| audience.to_owned()));
    request.spec.expiration_seconds = Some(lifetime_s);
    request.spec.bound_object_ref = Some(Box::new(BoundObjectReference {
        api_version: core::Pod::API_VERSION.into(),
        kind: core::Pod::KIND.into(),
        name: pod.name().into(),
        uid: pod.uid().into(),
        ..BoundObjectReference::default()
    }));

    let account = Key::new(pod.namespace(), &pod.spec().service_account_name);
    let path = format!("{}/token", Resource::SERVICE_ACCOUNTS.path(&account));
    let answer = async {
        let json = worker.agent.client.send(Method::POST, &path, &request.to_json()).await?;
        Ok::<_, api::Error>(TokenRequest::from_json(&json)?)
    };
    let TokenRequest { spec, status, .. } = answer.await.map_err(Error::Token)?;
    Ok((status, spec.expiration_seconds.unwrap_or(lifetime_s)))
}
