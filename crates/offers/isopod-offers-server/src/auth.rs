//! Authenticates and authorizes callers as users of the cluster.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use http::StatusCode;
use isopod_base::Digest;
use isopod_http::listener::ServerTls;
use isopod_kube_client::{Client, Object, Resource};
use isopod_offers_master::{API_GROUP, LOCAL_USER, Permission, User};
use isopod_tls::TlsError;
use rustls::server::WebPkiClientVerifier;
use serde_json::{Value, json};
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::web::{Exchange, Failure};
use crate::{Options, lock};

const CACHE_TIME: Duration = Duration::from_secs(10);
const CACHED_MAX: usize = 4096;

pub(crate) struct Authenticator {
    client: Client,
    /// Whether the listener is on loopback, where a call needs no credentials.
    is_local: bool,
    /// The status of each review that has succeeded, by the digest of its spec.
    cache: Mutex<HashMap<Digest, (Value, Instant)>>,
}

impl Authenticator {
    pub(crate) fn new(client: Client, is_local: bool) -> Self {
        Self { client, is_local, cache: Mutex::default() }
    }

    /// Identifies a caller by a token, as a bearer token or Basic password, or by its certificate.
    pub(crate) async fn authenticate(&self, exchange: &Exchange) -> Result<User, Failure> {
        let unauthorized = |text| Failure::new(StatusCode::UNAUTHORIZED, text);
        let Some(header) = exchange.request.headers().get(http::header::AUTHORIZATION) else {
            // A web page can make a browser call a loopback address, and then names its origin.
            let is_local = self.is_local && exchange.header("origin").is_none();
            let local = is_local.then(|| User { name: LOCAL_USER.into(), groups: Vec::new() });
            let user = exchange.certified.clone().or(local);
            return user.ok_or_else(|| {
                unauthorized("send a client certificate, or a Kubernetes token as the password")
            });
        };
        let token = header
            .to_str()
            .ok()
            .and_then(token)
            .ok_or_else(|| unauthorized("Authorization: expected Basic or Bearer"))?;
        let status =
            self.review(&Resource::TOKEN_REVIEWS, json!({"token": token}), "authenticated").await?;
        let user = &status
            .ok_or_else(|| unauthorized("the secret is not a valid Kubernetes token"))?["user"];
        let groups = user["groups"].items().iter().map(|group| group.text().to_owned());
        Ok(User { name: user["username"].text().to_owned(), groups: groups.collect() })
    }

    pub(crate) async fn authorize(
        &self,
        user: &User,
        permissions: BTreeSet<Permission>,
    ) -> Result<(), Failure> {
        for Permission { verb, resource, name } in permissions {
            let action =
                json!({"group": API_GROUP, "verb": verb, "resource": resource, "name": name});
            let spec =
                json!({"user": user.name, "groups": user.groups, "resourceAttributes": action});
            if self.review(&Resource::SUBJECT_ACCESS_REVIEWS, spec, "allowed").await?.is_none() {
                let text = format!(
                    "the user {:?} may not {verb} {resource}.{API_GROUP} {name:?}",
                    user.name
                );
                return Err(Failure::new(StatusCode::FORBIDDEN, text));
            }
        }
        Ok(())
    }

    /// Returns the status of a review if its field `verdict` is true.
    async fn review(
        &self,
        resource: &Resource,
        spec: Value,
        verdict: &str,
    ) -> Result<Option<Value>, Failure> {
        let key = Digest::sha256(spec.to_string().as_bytes());
        if let Some((status, _)) =
            lock(&self.cache).get(&key).filter(|(_, time)| time.elapsed() < CACHE_TIME)
        {
            return Ok(Some(status.clone()));
        }
        let review =
            json!({"apiVersion": resource.api_version, "kind": resource.kind, "spec": spec});
        let unavailable = |error| {
            Failure::new(
                StatusCode::SERVICE_UNAVAILABLE,
                format!("cannot check the caller: {error}"),
            )
        };
        let status =
            self.client.create(resource, &review).await.map_err(unavailable)?["status"].take();
        if status[verdict] != true {
            return Ok(None);
        }
        let mut cache = lock(&self.cache);
        if cache.len() >= CACHED_MAX {
            cache.clear();
        }
        cache.insert(key, (status.clone(), Instant::now()));
        Ok(Some(status))
    }
}

fn token(header: &str) -> Option<String> {
    let (scheme, rest) = header.split_once(' ')?;
    if scheme.eq_ignore_ascii_case("bearer") {
        return Some(rest.trim().to_owned());
    }
    let pair =
        isopod_offers_wire::decode_bytes(rest).filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
    // Kubernetes' user names have colons, and its tokens in the usual formats have none.
    Some(str::from_utf8(&pair).ok()?.rsplit_once(':')?.1.trim().to_owned())
        .filter(|token| !token.is_empty())
}

/// Returns the user that a verified certificate names, as the API server reads it.
pub(crate) fn certificate_user(certificate: &[u8]) -> Option<User> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    let groups = parsed.subject().iter_organization().filter_map(|group| group.as_str().ok());
    let groups = groups.chain(["system:authenticated"]).map(str::to_owned).collect();
    Some(User {
        name: isopod_tls::common_name(certificate).filter(|name| !name.is_empty())?,
        groups,
    })
}

/// Returns TLS settings that verify a client's certificate if it sends one.
pub(crate) fn server_tls(options: &Options) -> Result<ServerTls, TlsError> {
    let Options { certificate, key, client_ca, .. } = options.clone();
    ServerTls::reloading(vec![certificate.clone(), key.clone()], move || {
        let mut roots = rustls::RootCertStore::empty();
        isopod_tls::add_authorities(&mut roots, &client_ca)?;
        let verifier =
            WebPkiClientVerifier::builder_with_provider(Arc::new(roots), isopod_tls::provider());
        let verifier = verifier.allow_unauthenticated().build().expect("there is a CA");
        let resolver =
            isopod_tls::server(isopod_tls::read_identity(&certificate, &key)?, None)?.cert_resolver;
        let builder = rustls::ServerConfig::builder_with_provider(isopod_tls::provider());
        let builder = builder.with_safe_default_protocol_versions().expect("ring supports them");
        let mut config = builder.with_client_cert_verifier(verifier).with_cert_resolver(resolver);
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Ok(config)
    })
}
