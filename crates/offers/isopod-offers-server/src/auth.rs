//! Authenticates and authorizes callers as users of the cluster.

use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use http::StatusCode;
use isopod_base::Cidr;
use isopod_base::Digest;
use isopod_http::listener::ServerTls;
use isopod_kube_client::{Client, Resource};
use isopod_offers_master::{API_GROUP, Account, Permission, User, Viewer};
use isopod_tls::TlsError;
use rustls::server::WebPkiClientVerifier;
use serde::{Deserialize, Serialize};
use serde_json::json;
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::web::{Exchange, Failure};
use crate::{Options, local_user, lock};

const CACHE_TIME: Duration = Duration::from_secs(10);
const CACHED_MAX: usize = 4096;

/// The evidence of who makes a call. A node passes it on to the master.
#[derive(Serialize, Deserialize)]
pub(crate) struct Caller {
    pub(crate) origin: Origin,
    /// The Authorization header.
    authorization: Option<String>,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Origin {
    /// A process of the same machine, by its user ID.
    Local(u32),
    /// A pod of the same node.
    Pod(IpAddr),
    Remote(IpAddr),
    /// A web page can make a browser send requests, which do not speak for the browser's user.
    Browser,
}

impl Caller {
    pub(crate) fn of(exchange: &Exchange) -> Self {
        let origin = match exchange.local_uid {
            _ if exchange.header("origin").is_some() => Origin::Browser,
            Some(uid) if !may_be_rebound(exchange) && !is_forwarded(exchange) => Origin::Local(uid),
            _ => Origin::Remote(exchange.peer),
        };
        let header = exchange.request.headers().get(http::header::AUTHORIZATION);
        let authorization = header.map(|it| String::from_utf8_lossy(it.as_bytes()).into_owned());
        Self { origin, authorization }
    }
}

/// Returns whether a proxy has sent the request. The socket's owner is then not the caller: the
/// API server, which is root, can be asked to proxy to a node's address, and so can an Ingress.
fn is_forwarded(exchange: &Exchange) -> bool {
    let mut names = exchange.request.headers().keys().map(http::HeaderName::as_str);
    names.any(|name| name == "forwarded" || name.starts_with("x-forwarded-"))
}

/// Returns whether a GET is for a domain name. A page whose name has been pointed at this machine
/// can read the response, and sends no Origin with a GET.
fn may_be_rebound(exchange: &Exchange) -> bool {
    let host = exchange.header("host").and_then(isopod_http::split_authority);
    let is_domain =
        |host: &str| host.contains('.') && host.trim_matches(['[', ']']).parse::<IpAddr>().is_err();
    exchange.request.method() != http::Method::POST
        && host.is_some_and(|(host, _)| is_domain(&host))
}

/// The spec of a TokenReview or a SubjectAccessReview.
#[derive(Serialize)]
#[serde(untagged, rename_all_fields = "camelCase")]
enum ReviewSpec<'a> {
    Token { token: &'a str },
    Access { user: &'a str, groups: &'a [String], resource_attributes: ResourceAttributes<'a> },
}

#[derive(Serialize)]
struct ResourceAttributes<'a> {
    group: &'a str,
    verb: &'a str,
    resource: &'a str,
    name: &'a str,
}

/// The API server's answer to a review. A verdict that is missing is a refusal.
#[derive(Deserialize)]
struct Review {
    #[serde(default)]
    status: ReviewStatus,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default)]
struct ReviewStatus {
    /// The verdict of a TokenReview, with its user.
    authenticated: bool,
    user: UserInfo,
    /// The verdict of a SubjectAccessReview.
    allowed: bool,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default)]
struct UserInfo {
    username: String,
    groups: Option<Vec<String>>,
}

pub(crate) struct Authenticator {
    client: Client,
    /// Whether the operator accepts tokens in plain HTTP from other machines.
    is_plain_allowed: bool,
    trusted_users: Vec<String>,
    anonymous_networks: Vec<Cidr>,
    /// The status of each review that has succeeded, by the digest of its spec.
    cache: Mutex<HashMap<Digest, (ReviewStatus, Instant)>>,
}

impl Authenticator {
    pub(crate) fn new(client: Client, options: &Options) -> Self {
        Self {
            client,
            is_plain_allowed: options.plain_http,
            trusted_users: options.trusted_users.clone(),
            anonymous_networks: options.anonymous_networks.clone(),
            cache: Mutex::default(),
        }
    }

    /// Identifies a caller by its token, by its certificate, or else by where it calls from.
    pub(crate) async fn authenticate(
        &self,
        caller: &Caller,
        certified: Option<&User>,
    ) -> Result<User, Failure> {
        if let Some(header) = &caller.authorization {
            return self.token_user(header).await;
        }
        if let Some(user) = certified {
            return Ok(user.clone());
        }
        match caller.origin {
            Origin::Local(uid) => {
                let (account, name) = local_user::account(uid);
                let is_it =
                    |entry: &String| Some(entry) == name.as_ref() || entry.parse() == Ok(uid);
                Ok(account.user(self.trusted_users.iter().any(is_it)))
            }
            Origin::Remote(address)
                if self.anonymous_networks.iter().any(|it| it.contains(address)) =>
            {
                Ok(Account::nobody().user(false))
            }
            _ => Err(unauthorized(
                "send a client certificate, or a Kubernetes token as the password",
            )),
        }
    }

    /// Decides what a caller of an agent's port sees.
    pub(crate) async fn viewer(&self, caller: &Caller) -> Result<Viewer, Failure> {
        let has_token = caller.authorization.is_some();
        match caller.origin {
            Origin::Pod(address) if !has_token => return Ok(Viewer::Pod(address)),
            Origin::Remote(_) if has_token && !self.is_plain_allowed => {
                let text =
                    "an agent's port has no TLS, so it takes tokens only with --offers-plain-http";
                return Err(Failure::new(StatusCode::FORBIDDEN, text));
            }
            _ => {}
        }

        let user = self.authenticate(caller, None).await?;
        self.check_rbac(&user, read_permission()).await?;
        let sees_all = has_token || matches!(caller.origin, Origin::Local(0));
        Ok(if sees_all { Viewer::Operator } else { Viewer::Owner(user) })
    }

    async fn token_user(&self, header: &str) -> Result<User, Failure> {
        let token =
            token(header).ok_or_else(|| unauthorized("Authorization: expected Basic or Bearer"))?;
        let status = self.review(ReviewSpec::Token { token: &token }).await?;
        let status =
            status.ok_or_else(|| unauthorized("the secret is not a valid Kubernetes token"))?;

        let UserInfo { username, groups } = status.user;
        Ok(User { name: username, groups: groups.unwrap_or_default() })
    }

    pub(crate) async fn authorize(
        &self,
        user: &User,
        permissions: BTreeSet<Permission>,
    ) -> Result<(), Failure> {
        // RBAC cannot tell root from the other local users. The state has everybody's environments.
        if user.is_unprivileged() && permissions.iter().any(|it| it.verb != "use") {
            let text = "this call needs credentials, root, or a user in --offers-trust-user";
            return Err(Failure::new(StatusCode::FORBIDDEN, text));
        }
        self.check_rbac(user, permissions).await
    }

    async fn check_rbac(
        &self,
        user: &User,
        permissions: BTreeSet<Permission>,
    ) -> Result<(), Failure> {
        for Permission { verb, resource, name } in permissions {
            let spec = ReviewSpec::Access {
                user: &user.name,
                groups: &user.groups,
                resource_attributes: ResourceAttributes {
                    group: API_GROUP,
                    verb,
                    resource,
                    name: &name,
                },
            };
            if self.review(spec).await?.is_none() {
                let text = format!(
                    "the user {:?} may not {verb} {resource}.{API_GROUP} {name:?}",
                    user.name
                );
                return Err(Failure::new(StatusCode::FORBIDDEN, text));
            }
        }
        Ok(())
    }

    /// Returns the status of a review, if its verdict is yes.
    async fn review(&self, spec: ReviewSpec<'_>) -> Result<Option<ReviewStatus>, Failure> {
        let key = Digest::sha256(json!(spec).to_string().as_bytes());
        if let Some((status, _)) =
            lock(&self.cache).get(&key).filter(|(_, time)| time.elapsed() < CACHE_TIME)
        {
            return Ok(Some(status.clone()));
        }

        let is_token = matches!(spec, ReviewSpec::Token { .. });
        let resource =
            if is_token { Resource::TOKEN_REVIEWS } else { Resource::SUBJECT_ACCESS_REVIEWS };
        let review =
            json!({"apiVersion": resource.api_version, "kind": resource.kind, "spec": spec});
        let answer = self.client.create(&resource, &review).await.map_err(unchecked)?;
        let status = Review::deserialize(answer).map_err(unchecked)?.status;
        let verdict = if is_token { status.authenticated } else { status.allowed };
        if !verdict {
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

/// Returns the permission to read the state.
pub(crate) fn read_permission() -> BTreeSet<Permission> {
    [Permission { verb: "get", resource: "state", name: String::new() }].into()
}

fn unchecked(error: impl std::fmt::Display) -> Failure {
    Failure::new(StatusCode::SERVICE_UNAVAILABLE, format!("cannot check the caller: {error}"))
}

fn unauthorized(text: &str) -> Failure {
    Failure::new(StatusCode::UNAUTHORIZED, text)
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
