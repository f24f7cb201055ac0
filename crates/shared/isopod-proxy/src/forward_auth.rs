//! Lets another service decide about each request, as Traefik's `forwardAuth` does.

use std::net::SocketAddr;
use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, Uri};
use serde::{Deserialize, Serialize};

use crate::exchange::{Exchange, Refusal};
use crate::health::{Fault, Incident};
use crate::server::Session;
use crate::upstream::{Reply, Target};
use crate::{Protocol, SettingError};

const TIMEOUT: Duration = Duration::from_secs(30);
const ATTEMPTS: usize = 3;

/// A service that admits a request by answering with a status from 200 to 299. The visitor gets any
/// other response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForwardAuth {
    /// The service's name. The front end resolves it.
    pub service: String,
    /// The service's port.
    pub port: u16,
    /// The path and the query.
    pub target: String,
    /// The lowercase headers that the backend gets from this service, and never from the visitor.
    pub headers: Vec<String>,
    /// The service's addresses. Without one, no request passes.
    pub endpoints: Vec<SocketAddr>,
}

impl ForwardAuth {
    /// Reads `http://SERVICE:PORT/PATH`. An address or a name of the internet is refused, since a
    /// route would otherwise show its visitors whatever the proxy can reach.
    pub(crate) fn parse(url: &str) -> Result<Self, SettingError> {
        let invalid =
            || SettingError::invalid(url, "a service's URL, such as http://auth:9091/verify");
        let uri: Uri = url.parse().map_err(|_| invalid())?;
        if uri.scheme_str() != Some("http") {
            return Err(invalid());
        }
        let authority = uri.authority().ok_or_else(invalid)?.as_str();

        let (service, port) = authority.split_once(':').unwrap_or((authority, "80"));
        let is_label = |label: &str| {
            !label.is_empty()
                && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
        };
        let is_name = match split_namespace(service) {
            Some((name, namespace)) => is_label(name) && is_label(namespace),
            None => is_label(service),
        };
        if !is_name {
            return Err(invalid());
        }
        let port = crate::settings::port(port).map_err(|_| invalid())?;

        let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        let target = format!("{}{query}", uri.path());
        Ok(Self {
            service: service.into(),
            port,
            target,
            headers: Vec::new(),
            endpoints: Vec::new(),
        })
    }

    /// Asks the service about a request. If it may pass, it gets the service's `headers`.
    pub(crate) async fn check(
        &self,
        exchange: &mut Exchange<'_>,
        session: &Session,
    ) -> Result<(), Refusal> {
        remove_reserved(&mut exchange.head.headers, &self.headers);

        let asked = tokio::time::timeout(TIMEOUT, self.ask(exchange, session)).await;
        let response = asked.unwrap_or_else(|_| Err(self.failure("no response in time")))?.response;
        let status = response.status().as_u16();
        tracing::debug!(service = self.service, status, "the service of forward_auth has answered");
        if response.status().is_informational() {
            return Err(self.failure("it has switched protocols"));
        }
        if !response.status().is_success() {
            return Err(Refusal::Response(Box::new(response)));
        }

        // A response cannot have a header whose name is invalid.
        for name in self.headers.iter().filter_map(|name| HeaderName::try_from(name).ok()) {
            for value in response.headers().get_all(&name) {
                let added = exchange.head.headers.try_append(&name, value.clone());
                added.map_err(|_| StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE)?;
            }
        }
        Ok(())
    }

    async fn ask(&self, exchange: &Exchange<'_>, session: &Session) -> Result<Reply, Refusal> {
        let target = self.target.parse().map_err(|_| self.failure("its URL is invalid"))?;
        let mut question = exchange.subrequest(target);

        for (name, value) in [
            ("x-forwarded-method", exchange.head.method.as_str()),
            ("x-forwarded-uri", exchange.target().as_str()),
        ] {
            let value = HeaderValue::try_from(value).map_err(|_| StatusCode::BAD_REQUEST)?;
            question.head.headers.insert(name, value);
        }

        let is_routed = || true;
        let mut cause = "it has no ready backend".to_owned();
        for &address in self.endpoints.iter().cycle().take(ATTEMPTS) {
            let target = Target::new(address, Protocol::Http, "");
            match session.pool.send(&session.proxy.dialer, target, &is_routed, &mut question).await
            {
                Ok(reply) => return Ok(reply),
                Err(failure) => cause = format!("{address}: {}", failure.cause),
            }
        }
        Err(self.failure(&cause))
    }

    fn failure(&self, cause: &str) -> Refusal {
        let cause = format!("forward_auth to {}: {cause}", self.service);
        Incident { fault: Fault::Authenticator, cause }.into()
    }
}

/// Removes the headers that a backend could take for one of the lowercase `reserved` names. CGI and
/// WSGI read an underscore as a hyphen.
pub(crate) fn remove_reserved(headers: &mut HeaderMap, reserved: &[String]) {
    for own in reserved.iter().map(|own| own.replace('_', "-")) {
        let is_alike = |name: &&HeaderName| name.as_str().replace('_', "-") == own;
        for forged in Vec::from_iter(headers.keys().filter(is_alike).cloned()) {
            headers.remove(forged);
        }
    }
}

/// Returns the Service and the namespace in a cluster's name of the form `NAME.NAMESPACE.svc`.
pub fn split_namespace(service: &str) -> Option<(&str, &str)> {
    let short = service.strip_suffix(".cluster.local").unwrap_or(service);
    short.strip_suffix(".svc")?.split_once('.')
}
