//! The spec of an Ingress as a flat list of paths. Every field is named here, so a new one does not
//! compile until it is used or reported.

use std::fmt;

use isopod_kube_network::unknown_fields;
use isopod_kube_types::networking::{
    HTTPIngressPath, HTTPIngressRuleValue, Ingress, IngressBackend, IngressRule,
    IngressServiceBackend, IngressSpec, IngressTLS, PathType, ServiceBackendPort,
};

#[derive(Default)]
pub(crate) struct Spec<'a> {
    /// The paths of all rules, and then the default backend.
    pub(crate) paths: Vec<Path<'a>>,
    pub(crate) certificates: Vec<CertificateSource<'a>>,
    /// The fields that have no effect.
    pub(crate) ignored: Vec<String>,
}

pub(crate) struct Path<'a> {
    /// The host, or empty for all.
    pub(crate) host: &'a str,
    pub(crate) text: &'a str,
    pub(crate) kind: PathKind,
    /// The backend, unless it is another kind of resource.
    pub(crate) service: Option<ServiceBackend<'a>>,
}

#[derive(Clone, Copy)]
pub(crate) enum PathKind {
    Exact,
    Prefix,
    ImplementationSpecific,
    DefaultBackend,
}

#[derive(Clone, Copy)]
pub(crate) struct ServiceBackend<'a> {
    pub(crate) name: &'a str,
    pub(crate) port: PortReference<'a>,
}

#[derive(Clone, Copy)]
pub(crate) enum PortReference<'a> {
    Name(&'a str),
    Number(i64),
}

/// An entry of `tls` that names a Secret.
pub(crate) struct CertificateSource<'a> {
    pub(crate) hosts: &'a [String],
    pub(crate) secret: &'a str,
}

impl<'a> Spec<'a> {
    pub(crate) fn of(ingress: &'a Ingress) -> Self {
        let IngressSpec {
            rules,
            default_backend,
            tls,
            // The caller chooses the Ingresses by it.
            ingress_class_name: _,
            other,
        } = &ingress.spec;
        let mut spec = Self::default();
        spec.ignored.extend(unknown_fields("spec", other));

        for (index, rule) in rules.iter().enumerate() {
            spec.add_rule(&format!("spec.rules[{index}]"), rule);
        }
        if let Some(backend) = default_backend {
            let service = spec.backend("spec.defaultBackend", backend);
            spec.paths.push(Path { host: "", text: "", kind: PathKind::DefaultBackend, service });
        }

        for (index, IngressTLS { hosts, secret_name, other }) in tls.iter().enumerate() {
            spec.ignored.extend(unknown_fields(&format!("spec.tls[{index}]"), other));
            // Without a Secret, the hosts get an automatic certificate or the default one.
            if !secret_name.is_empty() {
                spec.certificates.push(CertificateSource { hosts, secret: secret_name });
            }
        }
        spec
    }

    fn add_rule(&mut self, place: &str, rule: &'a IngressRule) {
        let IngressRule { host, http, other } = rule;
        self.ignored.extend(unknown_fields(place, other));

        // A rule without paths leaves its host to the default backend, as any other host is.
        let Some(HTTPIngressRuleValue { paths, other }) = http.as_deref() else { return };
        self.ignored.extend(unknown_fields(&format!("{place}.http"), other));

        for (index, entry) in paths.iter().enumerate() {
            let HTTPIngressPath { path, path_type, backend, other } = entry;
            let place = format!("{place}.http.paths[{index}]");
            self.ignored.extend(unknown_fields(&place, other));

            let kind = match path_type {
                Some(PathType::Exact) => PathKind::Exact,
                Some(PathType::Prefix) => PathKind::Prefix,
                Some(PathType::ImplementationSpecific) | None => PathKind::ImplementationSpecific,
                Some(PathType::Other(value)) => {
                    self.ignored.push(format!("{place}.pathType {value:?}"));
                    PathKind::ImplementationSpecific
                }
            };
            let service = self.backend(&format!("{place}.backend"), backend);
            self.paths.push(Path { host, text: path, kind, service });
        }
    }

    fn backend(&mut self, place: &str, backend: &'a IngressBackend) -> Option<ServiceBackend<'a>> {
        // A `resource` excludes a Service, and the route reports that it has none.
        let IngressBackend { service, resource: _, other } = backend;
        self.ignored.extend(unknown_fields(place, other));

        let IngressServiceBackend { name, port, other } = service.as_deref()?;
        self.ignored.extend(unknown_fields(&format!("{place}.service"), other));

        let ServiceBackendPort { name: port_name, number, other } = port;
        self.ignored.extend(unknown_fields(&format!("{place}.service.port"), other));
        let port = match port_name.as_str() {
            "" => PortReference::Number(*number),
            name => PortReference::Name(name),
        };
        Some(ServiceBackend { name, port })
    }
}

impl fmt::Display for PortReference<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Name(name) => write!(formatter, "{name:?}"),
            Self::Number(number) => write!(formatter, "{number}"),
        }
    }
}
