//! The issuer's store in the cluster: Secrets, which the serving nodes watch.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::time::Duration;

use isopod_base::Digest;
use isopod_kube_auth::CERTIFICATES_NAMESPACE;
use isopod_kube_client::{Client, Key, Resource};
use isopod_kube_ingress::secret_text;
use isopod_kube_network::Node;
use isopod_kube_types::core::{ConfigMap, Namespace, Secret};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Json, Meta};
use isopod_proxy::issuer::{Issued, State, Store};
use isopod_proxy::{Cause, Challenge};
use serde_json::Value;

use crate::context::Context;
use crate::ingress;

const MANAGER: &str = "isopod-certificates";
/// The Secret in `kube-system` with the keys of the account and the private CA, which no node reads.
const STATE: &str = "isopod-certificate-issuer";
const STATE_KEY: &str = "state.json";
/// The Secret in `kube-system` with a key for each zone that has a DNS provider.
const DNS_PROVIDERS: &str = "isopod-dns-providers";
/// The number of ACME orders that run at once. Each has a Secret for its challenge.
const PARALLEL_ORDERS: usize = 4;
const CHALLENGE: &str = "challenge";
const CHALLENGE_KEY: &str = "challenge.json";
/// The ConfigMap from which users get the private CA's certificate.
pub(super) const PRIVATE_CA: &str = "local-ca";
const HOST_ANNOTATION: &str = "proxy.isopod.io/host";
const ISSUER_ANNOTATION: &str = "proxy.isopod.io/issuer";
const VERSION_ANNOTATION: &str = "proxy.isopod.io/version";
const VERSION: &str = "1";
/// A longer host would not fit the name of a Secret.
const HOST_BYTES_MAX: usize = 240;
/// The longest wait for all nodes to serve a challenge. The order then goes on anyway, because a
/// node whose port 80 is closed to this server never answers.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(15);
const PROPAGATION_INTERVAL: Duration = Duration::from_millis(100);

/// The result that the issuer expects of its store.
type Result<T> = std::result::Result<T, Cause>;

/// A Secret that this version cannot use, and must not overwrite.
#[derive(Debug, thiserror::Error)]
enum SecretError {
    #[error("cannot read Secret {key}")]
    Unreadable { key: Key, source: Cause },
    #[error("Secret {0} was written by a newer isopod; upgrade this server")]
    TooNew(Key),
}

pub(super) struct SecretStore<'a> {
    pub(super) context: &'a Context,
    pub(super) client: &'a Client,
}

pub(super) fn dns_providers_key() -> Key {
    Key::new("kube-system", DNS_PROVIDERS)
}

/// Returns the certificate in a Secret of [`CERTIFICATES_NAMESPACE`], if it holds one.
pub(crate) fn read_certificate(secret: &Secret) -> Option<Issued> {
    let host = secret.annotation(HOST_ANNOTATION)?;
    let issuer = secret.annotation(ISSUER_ANNOTATION)?;
    Some(Issued::new(
        host,
        issuer,
        secret_text(secret, "tls.crt")?,
        secret_text(secret, "tls.key")?,
    ))
}

/// Returns the challenge in a Secret of [`CERTIFICATES_NAMESPACE`], if it holds one. The Secret of a
/// withdrawn challenge holds `null`.
pub(crate) fn read_challenge(secret: &Secret) -> Option<Challenge> {
    let text = secret_text(secret, CHALLENGE_KEY)?;
    serde_json::from_str::<Option<Challenge>>(&text).unwrap_or_else(|error| {
        tracing::warn!(%error, "ignoring the malformed challenge in Secret {}", secret.name());
        None
    })
}

impl Store for SecretStore<'_> {
    async fn state(&mut self) -> Result<State> {
        let key = Key::new("kube-system", STATE);
        let Some(secret) = self.find(&key).await? else {
            return Ok(State::default());
        };
        let state =
            State::from_json(secret_text(&secret, STATE_KEY).unwrap_or_default().as_bytes());
        Ok(state.map_err(|source| SecretError::Unreadable { key, source })?)
    }

    async fn save_state(&mut self, state: &State) -> Result<()> {
        let secret = secret(&Key::new("kube-system", STATE), [(STATE_KEY, &state.to_json())]);
        self.client.apply(&Resource::SECRETS, &secret.to_json(), MANAGER).await?;
        Ok(())
    }

    async fn certificate(&mut self, host: &str) -> Result<Option<Issued>> {
        let key = certificate_key(host);
        let Some(secret) = self.find(&key).await? else {
            return Ok(None);
        };
        if secret.annotation(VERSION_ANNOTATION).is_some_and(|version| version != VERSION) {
            return Err(SecretError::TooNew(key).into());
        }
        Ok(read_certificate(&secret))
    }

    async fn save_certificate(&mut self, issued: &Issued) -> Result<()> {
        if let Some(authority) = self.state().await?.private_ca() {
            let map = ConfigMap {
                metadata: ObjectMeta::named(CERTIFICATES_NAMESPACE, PRIVATE_CA),
                data: [("ca.crt", authority)].into(),
                ..ConfigMap::default()
            };
            self.publish(&Resource::CONFIG_MAPS, &map.to_json()).await?;
        }
        self.publish(&Resource::SECRETS, &certificate_secret(issued).to_json()).await
    }

    async fn present(&mut self, challenge: Option<Challenge>) -> Result<()> {
        self.present_in(0, challenge).await
    }

    fn parallel_orders(&self) -> usize {
        PARALLEL_ORDERS
    }

    async fn dns_providers(&mut self) -> Result<BTreeMap<String, String>> {
        let secret = self.find(&dns_providers_key()).await?.unwrap_or_default();
        Ok(read_dns_providers(&secret))
    }

    async fn present_in(&mut self, slot: usize, challenge: Option<Challenge>) -> Result<()> {
        let name = if slot == 0 { CHALLENGE.to_owned() } else { format!("{CHALLENGE}-{slot}") };
        let key = Key::new(CERTIFICATES_NAMESPACE, &name);
        let secret = secret(&key, [(CHALLENGE_KEY, &serde_json::to_vec(&challenge)?)]);
        self.publish(&Resource::SECRETS, &secret.to_json()).await
    }

    fn propagation(
        &mut self,
        challenge: Challenge,
    ) -> Pin<Box<dyn Future<Output = Result<()>> + Send>> {
        let mut addresses = Vec::new();
        for object in ingress::serving_nodes(self.context) {
            let node = Node::of(&object);
            if !node.is_lost {
                addresses.extend(node.addresses.first().copied());
            }
        }
        Box::pin(async move {
            let everywhere = wait_until_answered(addresses, challenge);
            let answered = tokio::time::timeout(PROPAGATION_TIMEOUT, everywhere).await;
            if answered.is_err() {
                tracing::debug!("going on with an order whose challenge not every node has served");
            }
            answered.unwrap_or(Ok(()))
        })
    }
}

impl SecretStore<'_> {
    async fn find(&self, key: &Key) -> Result<Option<Secret>> {
        let found = self.client.find(&Resource::SECRETS, key).await?;
        Ok(found.as_ref().map(Secret::from_json).transpose()?)
    }

    pub(super) async fn publish(&self, resource: &Resource, object: &Value) -> Result<()> {
        Ok(publish(self.client, resource, object).await?)
    }
}

/// Writes an object in [`CERTIFICATES_NAMESPACE`], and creates that namespace if it is missing.
pub(super) async fn publish(
    client: &Client,
    resource: &Resource,
    object: &Value,
) -> std::result::Result<(), isopod_kube_client::Error> {
    let metadata = ObjectMeta::named("", CERTIFICATES_NAMESPACE);
    let namespace = Namespace { metadata, ..Namespace::default() }.to_json();
    client.apply(&Resource::NAMESPACES, &namespace, MANAGER).await?;
    client.apply(resource, object, MANAGER).await?;
    Ok(())
}

pub(super) fn certificate_secret(issued: &Issued) -> Secret {
    let certificate = &issued.certificate;
    let data = [("tls.crt", certificate.chain.as_bytes()), ("tls.key", certificate.key.as_bytes())];
    let mut secret = secret(&certificate_key(issued.host()), data);
    secret.r#type = "kubernetes.io/tls".into();
    secret.metadata.annotations.extend([
        (HOST_ANNOTATION, issued.host()),
        (ISSUER_ANNOTATION, &issued.issuer),
        (VERSION_ANNOTATION, VERSION),
    ]);
    secret
}

pub(super) fn read_dns_providers(secret: &Secret) -> BTreeMap<String, String> {
    let zones = secret.data.keys().filter_map(|zone| {
        Some((zone.trim_end_matches('.').to_ascii_lowercase(), secret_text(secret, zone)?))
    });
    zones.collect()
}

/// Asks each serving node for the challenge, since the CA may reach any node and asks only once.
async fn wait_until_answered(nodes: Vec<IpAddr>, challenge: Challenge) -> Result<()> {
    let client = isopod_http::Client::new(&isopod_http::Options::default())?;
    for address in nodes {
        let url = format!("http://{}{}", SocketAddr::new(address, 80), challenge.path());
        let request = isopod_http::Request::get(&url)?;
        let expected = challenge.key_authorization.as_bytes();
        loop {
            if let Ok(mut response) = client.send(&request).await
                && response.body.read_beginning(expected.len()).await == expected
            {
                break;
            }
            tokio::time::sleep(PROPAGATION_INTERVAL).await;
        }
    }
    Ok(())
}

pub(super) fn certificate_key(host: &str) -> Key {
    let name = match host.strip_prefix("*.") {
        _ if host.len() > HOST_BYTES_MAX => {
            format!("hash.{}", Digest::sha256(host.as_bytes()).short())
        }
        Some(parent) => format!("wildcard.{parent}"),
        None => format!("host.{host}"),
    };
    Key::new(CERTIFICATES_NAMESPACE, &name)
}

pub(super) fn secret<const N: usize>(key: &Key, data: [(&str, &[u8]); N]) -> Secret {
    Secret {
        metadata: ObjectMeta::named(&key.namespace, &key.name),
        data: data.map(|(name, bytes)| (name, bytes.to_vec())).into(),
        ..Secret::default()
    }
}
