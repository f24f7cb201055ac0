//! The answer to `/isopod/proxy`.

use isopod_client::api::proxy::{ProxyDomain, ProxyReport};
use isopod_client::api::{ProxyCertificate, ProxyRoute, ProxyStatus};
use isopod_proxy::{Certificate, Middleware, Port, Route};

use crate::authorities::Authorities;
use crate::certificates::Link;
use crate::directory::Directory;
use crate::own_certificates::OwnCertificates;
use crate::plan::{Plan, Tenancy};
use crate::ports::Ports;
use crate::settings::{DEFAULT_HTTP_PORT, DEFAULT_HTTPS_PORT, Settings};

/// The controller's state.
pub(crate) struct Snapshot<'a> {
    pub(crate) directory: &'a Directory,
    pub(crate) settings: &'a Settings,
    pub(crate) authorities: &'a Authorities,
    pub(crate) plan: &'a Plan,
    pub(crate) ports: &'a Ports,
    pub(crate) failure: Option<String>,
    pub(crate) issuer: &'a Link,
    pub(crate) own_certificates: &'a OwnCertificates,
}

impl Snapshot<'_> {
    pub(crate) fn report(&self) -> ProxyReport {
        let start_of = |host: &String| {
            // The route's entry says why a certificate is invalid.
            let description = self.served(host)?.check().ok()?;
            Some((host.clone(), description.not_before.rfc3339()))
        };
        let domain = |(host, tenancy): (&String, &Tenancy)| {
            let guests = tenancy.co_owners.union(&tenancy.guests).cloned().collect();
            (host.clone(), ProxyDomain { owner: tenancy.owner.clone(), guests })
        };
        ProxyReport {
            domains: self.plan.tenancies.iter().map(domain).collect(),
            status: self.status(),
            ordering: self.issuer.ordering(),
            not_before: self.plan.certificates.keys().filter_map(start_of).collect(),
            dns_providers: self.authorities.dns_kinds(),
            project_authorities: self.authorities.exceptions(self.settings),
            ..ProxyReport::default()
        }
    }

    fn status(&self) -> ProxyStatus {
        let mut problems = Vec::from_iter(self.plan.problems.iter().cloned());
        let private_ca = match self.directory.state() {
            Ok(state) => state.private_ca().map(String::from),
            Err(error) => {
                problems.push(format!("{error:#}"));
                None
            }
        };
        let sockets = self.ports.sockets().filter(|(port, ..)| *port != Port::Metrics);

        ProxyStatus {
            settings: self.settings.given.clone(),
            ports: sockets.map(|(_, address, _)| address.port()).collect(),
            failure: self.failure.clone(),
            routes: self.plan.routes.iter().map(|route| self.route(route)).collect(),
            problems,
            private_ca,
        }
    }

    /// Returns a route's address for a browser.
    pub(crate) fn url(&self, route: &Route) -> String {
        let (scheme, port, usual) = match self.plan.port_of(route) {
            Port::Https => ("https", self.settings.port(Port::Https), DEFAULT_HTTPS_PORT),
            _ => ("http", self.settings.port(Port::Http), DEFAULT_HTTP_PORT),
        };
        let port = if port == usual || port == 0 { String::new() } else { format!(":{port}") };
        format!("{scheme}://{}{port}{}", route.host, route.path.text())
    }

    fn route(&self, route: &Route) -> ProxyRoute {
        let has_certificate = self.plan.certificates.contains_key(&route.host);
        ProxyRoute {
            url: self.url(route),
            host: route.host.clone(),
            path: route.path.text().to_owned(),
            service: route.name.clone(),
            backends: route.endpoints.clone(),
            is_refused: route.middlewares == [Middleware::Refuse],
            certificate: has_certificate.then(|| self.certificate(&route.host)),
        }
    }

    fn certificate(&self, host: &str) -> ProxyCertificate {
        let mut failure = match self.own_certificates.get(host) {
            Some(own) => own.problem.clone(),
            None => self.issuer.failures.borrow().get(host).cloned(),
        };
        let description = match self.served(host).map(|certificate| certificate.check()) {
            Some(Ok(description)) => Some(description),
            Some(Err(error)) => {
                failure = failure.or(Some(isopod_base::chain(&error).to_string()));
                None
            }
            None => None,
        };
        ProxyCertificate {
            not_after: description.as_ref().map(|it| it.not_after.rfc3339()),
            issuer: description.map(|it| it.issuer).unwrap_or_default(),
            failure,
        }
    }

    /// Returns a host's certificate. One that cannot be read is among the plan's problems.
    fn served(&self, host: &str) -> Option<Certificate> {
        let own = self.own_certificates.get(host).and_then(|own| own.certificate.clone());
        own.or_else(|| Some(self.directory.certificate(host).ok()??.certificate))
    }
}
