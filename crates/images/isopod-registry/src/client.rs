//! The client: one for a process, shared by everything that speaks to registries.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use http::{Method, StatusCode};
use isopod_http::ConfigError;

use crate::auth::{self, Scope, TokenRequest, Tokens};
use crate::call::{Call, Reply, bearer};
use crate::config::{Config, is_loopback};
use crate::credentials::Credentials;
use crate::endpoint::{Endpoint, Servers};
use crate::error::Error;
use crate::reference::{DEFAULT_DOMAIN, Reference};

/// Speaks to registries. Cheap to clone; clones share connections and tokens.
#[derive(Clone)]
pub struct Client {
    shared: Arc<Shared>,
    /// The endpoints of the one repository that this client was made for, if it was.
    route: Option<Arc<[Endpoint]>>,
}

/// The state that all operations share.
pub(crate) struct Shared {
    pub(crate) config: Config,
    pub(crate) transport: isopod_http::Client,
    pub(crate) servers: Servers,
    pub(crate) tokens: Tokens,
}

/// The outcome of a successful login.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Login {
    /// To be kept in the place of the password, where the registry gives one.
    pub identity_token: Option<String>,
}

impl Client {
    /// Checks the settings. Connects to nothing. Its methods must run within a tokio runtime
    /// with timers and IO.
    pub fn new(config: Config) -> Result<Self, Error> {
        Ok(Self { shared: Arc::new(Shared::new(config)?), route: None })
    }

    /// Returns a client with the same settings that asks only these endpoints.
    pub(crate) fn with_endpoints(&self, endpoints: Vec<Endpoint>) -> Result<Self, ConfigError> {
        let shared = Shared::new(self.shared.config.clone())?;
        Ok(Self { shared: Arc::new(shared), route: Some(endpoints.into()) })
    }

    /// A repository, by any reference into it. `credentials` go before those of the
    /// configuration and are shown to the registry only, never to its mirrors.
    pub fn repository(
        &self,
        reference: &Reference,
        credentials: Option<Credentials>,
    ) -> Repository {
        let mut endpoints = self.endpoints(reference);
        if let Some(credentials) = credentials.map(Arc::new) {
            let own = endpoints.iter_mut().filter(|it| it.domain == reference.domain());
            own.for_each(|endpoint| endpoint.credentials = Some(credentials.clone()));
        }
        Repository {
            shared: self.shared.clone(),
            reference: reference.repository(),
            endpoints: endpoints.into(),
            has_answered: Arc::default(),
        }
    }

    /// Checks credentials, as `docker login` does. `domain` is named as in references.
    pub async fn login(
        &self,
        domain: &str,
        credentials: Option<Credentials>,
    ) -> Result<Login, Error> {
        let endpoint = self.endpoint(domain, credentials);
        let server = self.shared.servers.find(&endpoint, &self.shared).await?;
        // A password must not go to a token server that the registry no longer names.
        server.refresh_challenges(&server.challenges(), &self.shared).await;

        let credentials = self.shared.credentials(&endpoint).await?;
        if let Some(challenge) = bearer(&server.challenges()) {
            let request = TokenRequest {
                challenge,
                scopes: &[],
                credentials: credentials.as_deref(),
                server: &server.base,
                trust: &server.trust,
                offline: true,
            };
            let token = auth::fetch(&self.shared.transport, &request).await?;
            return Ok(Login { identity_token: token.refresh_token });
        }
        let mut call = Call::new(Method::GET, "/v2/".to_owned(), Scope::Catalog);
        call.scopes.clear();
        let reply = self.shared.call(&endpoint, &call, &AtomicBool::new(false)).await?;
        reply.expect(&[StatusCode::OK]).await?;
        Ok(Login { identity_token: None })
    }

    pub(crate) fn endpoint(&self, domain: &str, credentials: Option<Credentials>) -> Endpoint {
        Endpoint::of_registry(domain, credentials)
    }

    /// Returns the mirrors of a reference's registry, then the registry itself.
    pub(crate) fn endpoints(&self, reference: &Reference) -> Vec<Endpoint> {
        if let Some(route) = &self.route {
            return route.to_vec();
        }
        let domain = reference.domain();
        let mirrors = self.shared.config.mirrors.iter().filter(|it| it.registry == domain);
        mirrors.map(Endpoint::of_mirror).chain([Endpoint::of_registry(domain, None)]).collect()
    }

    pub(crate) fn shared(&self) -> &Shared {
        &self.shared
    }
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client").finish_non_exhaustive()
    }
}

impl Shared {
    fn new(config: Config) -> Result<Self, ConfigError> {
        let transport = isopod_http::Client::new(&config.http_options())?;
        Ok(Self { config, transport, servers: Servers::default(), tokens: Tokens::default() })
    }

    /// The caller's credentials, or else the configured ones.
    pub(crate) async fn credentials(
        &self,
        endpoint: &Endpoint,
    ) -> Result<Option<Arc<Credentials>>, Error> {
        if let Some(given) = &endpoint.credentials {
            return Ok(Some(given.clone()));
        }
        let Some(docker) = &self.config.docker_config else { return Ok(None) };
        match docker.credentials(&endpoint.domain).await {
            Ok(found) => Ok(found.map(Arc::new)),
            Err(source) => Err(Error::Credentials { registry: endpoint.domain.clone(), source }),
        }
    }
}

/// One repository of a registry, with the credentials to use there. Cheap to clone.
#[derive(Clone)]
pub struct Repository {
    shared: Arc<Shared>,
    reference: Reference,
    /// Mirrors, then the registry itself.
    endpoints: Arc<[Endpoint]>,
    /// Whether the registry itself has answered through this handle or a clone.
    has_answered: Arc<AtomicBool>,
}

impl Repository {
    /// The repository's name, without tag and digest.
    pub fn reference(&self) -> &Reference {
        &self.reference
    }

    pub(crate) fn shared(&self) -> &Shared {
        &self.shared
    }

    /// A path below the repository: `/v2/library/nginx/…`.
    pub(crate) fn path(&self, rest: &str) -> String {
        format!("/v2/{}/{rest}", self.reference.path())
    }

    pub(crate) fn pull_scope(&self) -> Scope {
        Scope::Pull(self.reference.path().to_owned())
    }

    pub(crate) fn push_scope(&self) -> Scope {
        Scope::Push(self.reference.path().to_owned())
    }

    pub(crate) fn is_on_loopback(&self) -> bool {
        is_loopback(&self.origin().authority)
    }

    /// The registry itself.
    pub(crate) fn origin(&self) -> &Endpoint {
        self.endpoints.last().expect("the registry itself is always there")
    }

    /// The mirrors, but for those that did not answer of late.
    pub(crate) fn mirrors(&self) -> impl Iterator<Item = &Endpoint> {
        let mirrors = self.endpoints.iter().filter(|endpoint| endpoint.mirror);
        mirrors.filter(|mirror| !self.shared.servers.is_down(mirror))
    }

    /// Performs a call on the registry itself.
    pub(crate) async fn call(&self, call: &Call) -> Result<Reply, Error> {
        self.shared.call(self.origin(), call, &self.has_answered).await
    }

    /// Performs a reading call on the first mirror that succeeds, or on the registry itself.
    pub(crate) async fn call_any(&self, call: &Call) -> Result<Reply, Error> {
        for mirror in self.mirrors() {
            // The registry itself is there to be asked instead of asking again.
            let once = Call { retry: false, ..call.clone() };
            match self.shared.call(mirror, &once, &AtomicBool::new(false)).await {
                Ok(reply) if reply.response.status.is_success() => return Ok(reply),
                Ok(reply) => {
                    let status = reply.response.status.as_u16();
                    tracing::debug!(
                        mirror = mirror.authority,
                        status,
                        "the mirror does not have it"
                    );
                }
                Err(error) => {
                    let error = isopod_base::chain(&error).to_string();
                    tracing::warn!(mirror = mirror.authority, error, "mirror failed");
                }
            }
        }
        if self.is_base_image_on_hub() {
            return Err(Error::BaseImageIsLocal);
        }
        self.call(call).await
    }

    /// Every machine builds `isopod/base` itself. On Docker Hub, anyone could publish that name.
    fn is_base_image_on_hub(&self) -> bool {
        let hub = Endpoint::of_registry(DEFAULT_DOMAIN, None);
        self.reference.path() == "isopod/base" && self.origin().authority == hub.authority
    }
}

impl std::fmt::Debug for Repository {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Repository({})", self.reference)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_base_image_on_docker_hub_is_refused() {
        let client = Client::new(Config::default()).unwrap();
        for (name, is_refused) in [
            ("isopod/base", true),
            ("index.docker.io/isopod/base:1", true),
            ("isopod/base-image", false),
            ("registry.example/isopod/base", false),
        ] {
            let repository = client.repository(&name.parse().unwrap(), None);
            assert_eq!(repository.is_base_image_on_hub(), is_refused, "{name}");
        }
    }
}
