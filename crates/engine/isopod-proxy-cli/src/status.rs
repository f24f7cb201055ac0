//! The answer to `/isopod/proxy`.

use std::borrow::Cow;
use std::collections::BTreeSet;

use isopod_client::api::proxy::{ProxyDomain, ProxyReport};
use isopod_client::api::{ProxyCertificate, ProxyRoute, ProxyStatus};
use isopod_proxy::{Middleware, Port, Route};

use crate::authorities::Authorities;
use crate::certificates::Link;
use crate::directory::Directory;
use crate::issued_certificates::{Checked, IssuedCertificates};
use crate::own_certificates::OwnCertificates;
use crate::plan::{self, Plan};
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
    pub(crate) issued_certificates: &'a IssuedCertificates,
    pub(crate) own_certificates: &'a OwnCertificates,
}

/// The domains, projects and services whose routes are reported, or `None` for all.
pub(crate) struct Selection(pub(crate) Option<Vec<String>>);

impl Selection {
    pub(crate) fn has(&self, route: &Route) -> bool {
        self.0.as_ref().is_none_or(|names| names.iter().any(|name| plan::is_named(route, name)))
    }
}

impl Snapshot<'_> {
    pub(crate) fn report(&self, selection: &Selection) -> ProxyReport {
        let routes = Vec::from_iter(self.plan.routes.iter().filter(|it| selection.has(it)));
        let hosts = BTreeSet::from_iter(routes.iter().map(|route| &route.host));

        let start_of = |host: &&String| {
            // The route's entry says why a certificate is invalid.
            let start = self.served(host)?.validity.as_ref().ok()?.not_before;
            Some(((*host).clone(), start.rfc3339()))
        };
        let domain = |host: &&String| {
            let tenancy = self.plan.tenancies.get(*host)?;
            let guests = tenancy.co_owners.union(&tenancy.guests).cloned().collect();
            Some(((*host).clone(), ProxyDomain { owner: tenancy.owner.clone(), guests }))
        };
        ProxyReport {
            domains: hosts.iter().filter_map(domain).collect(),
            status: self.status(&routes),
            ordering: self.issuer.ordering(),
            not_before: hosts.iter().filter_map(start_of).collect(),
            dns_providers: self.authorities.dns_kinds(),
            project_authorities: self.authorities.exceptions(self.settings),
            ..ProxyReport::default()
        }
    }

    fn status(&self, routes: &[&Route]) -> ProxyStatus {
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
            routes: routes.iter().map(|route| self.route(route)).collect(),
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
        let validity = match self.served(host).map(|it| it.validity.clone()) {
            Some(Ok(validity)) => Some(validity),
            Some(Err(reason)) => {
                failure = failure.or(Some(reason));
                None
            }
            None => None,
        };
        ProxyCertificate {
            not_after: validity.as_ref().map(|it| it.not_after.rfc3339()),
            issuer: validity.map(|it| it.issuer).unwrap_or_default(),
            failure,
        }
    }

    /// Returns a host's certificate. One that cannot be read is among the plan's problems.
    fn served(&self, host: &str) -> Option<Cow<'_, Checked>> {
        match self.own_certificates.get(host).and_then(|own| own.certificate.clone()) {
            Some(own) => Some(Cow::Owned(Checked::new(own))),
            None => self.issued_certificates.get(host).ok()?.map(Cow::Borrowed),
        }
    }
}
