//! The annotations of Ingresses and Services: isopod's own, Traefik's and ingress-nginx's.
//!
//! Each is honoured, or reported as having no effect. One that may restrict access, and is unknown
//! or malformed, is a [`Fault`], and the Ingress is not served.

mod nginx;
mod traefik;

use std::collections::BTreeMap;

use isopod_kube_types::core::Service;
use isopod_kube_types::networking::Ingress;
use isopod_kube_types::{Key, Meta};
use isopod_proxy::settings::{self, MiddlewareError, RouteOptions};
use isopod_proxy::{Middleware, Protocol, SettingError, StickyCookie};

pub(crate) use self::nginx::TO_HTTPS;
use crate::{Cluster, middlewares};

const OWN: &str = "proxy.isopod.io/";
/// The annotation whose every new value has the certificates ordered at once.
const RENEW: &str = "renew";
const TRAEFIK: &str = "traefik.ingress.kubernetes.io/";
const NGINX: &str = "nginx.ingress.kubernetes.io/";
const ALLOW_HTTP: &str = "kubernetes.io/ingress.allow-http";
/// Parts of the names that restrict access even without a value: ingress-nginx denies everyone for
/// an empty list of addresses, and Traefik turns TLS on.
const GUARDS_IF_EMPTY: [&str; 2] = ["source-range", "router.tls"];
/// The ends of the annotation domains of other controllers.
const OTHER_CONTROLLERS: [&str; 7] = [
    "ingress.kubernetes.io",
    "haproxy-ingress.github.io",
    "haproxy.org",
    "konghq.com",
    "nginx.com",
    "nginx.org",
    "projectcontour.io",
];
/// Parts of the names of their annotations that restrict access.
const GUARD_WORDS: [&str; 11] = [
    "auth",
    "allow-list",
    "allowlist",
    "whitelist",
    "deny",
    "blacklist",
    "cidr",
    "jwt",
    "plugins",
    "policies",
    "snippet",
];

/// The reason why an Ingress is not served.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Fault {
    #[error(
        "the built-in controller does not support {0}, which may restrict access. Remove the \
         annotation, or start with --disable traefik and install a controller that does"
    )]
    Unsupported(String),
    #[error(
        "the built-in controller does not support {0}, which may restrict access. Move it into \
         annotations, and remove the key. If the ConfigMap is gone, turn \
         providers.kubernetesIngressNGINX off and on instead"
    )]
    NginxGuard(String),
    #[error("{0}: {1}")]
    Invalid(String, SettingError),
    #[error(transparent)]
    Middleware(#[from] MiddlewareError),
}

/// The annotations of one object that have not been read yet, by lowercase name.
pub(crate) struct Annotations<'a> {
    namespace: &'a str,
    unread: BTreeMap<String, &'a str>,
}

/// The effect of an object's annotations.
#[derive(Default)]
pub(crate) struct Settings {
    pub(crate) refuses_http: bool,
    pub(crate) refuses_https: bool,
    /// The redirect of ingress-nginx, which precedes everything else.
    pub(crate) redirect: Option<Middleware>,
    /// Whether the hosts that have TLS get that redirect, as by ingress-nginx's default.
    pub(crate) redirects_tls_hosts: bool,
    pub(crate) options: RouteOptions,
    pub(crate) middlewares: Vec<Middleware>,
    pub(crate) rewrite_target: Option<String>,
    /// Whether `ImplementationSpecific` paths match exactly.
    pub(crate) matches_exactly: bool,
    pub(crate) protocol: Option<Protocol>,
    pub(crate) sticky: Option<StickyCookie>,
    /// The things that have no effect, such as `annotation NAME`.
    pub(crate) ignored: Vec<String>,
}

impl Fault {
    /// Returns the reason of the Event.
    pub(crate) fn reason(&self) -> &'static str {
        match self {
            Self::Unsupported(_) => "UnsupportedAnnotation",
            Self::NginxGuard(_) => "UnsupportedConfigMap",
            Self::Invalid(..) => "InvalidAnnotation",
            Self::Middleware(_) => "InvalidMiddleware",
        }
    }

    fn new(name: String, error: SettingError) -> Self {
        match error {
            SettingError::Unsupported => Self::Unsupported(name),
            error => Self::Invalid(name, error),
        }
    }
}

/// Reads the annotations of an Ingress.
pub(crate) fn of_ingress(ingress: &Ingress, cluster: &dyn Cluster) -> Result<Settings, Fault> {
    let mut annotations = Annotations::of(ingress);
    let mut settings = Settings::default();
    annotations.ignore_empty(&mut settings);

    annotations.take(OWN, RENEW, Ok)?;
    for (option, value) in annotations.take_all(OWN) {
        let result = settings.options.set(&option, value);
        result.map_err(|error| Fault::new(format!("{OWN}{option}"), error))?;
    }
    let misfit =
        |(key, error): (&str, _)| Fault::new(format!("{OWN}{}", key.replace('_', "-")), error);
    settings.options.check().map_err(misfit)?;
    if settings.options.certificate.files().is_some() {
        let advice = "a cluster reads no files; name a Secret under spec.tls";
        return Err(misfit(("certificate", SettingError::Conflict(advice.into()))));
    }

    settings.refuses_http = annotations.take("", ALLOW_HTTP, settings::switch)? == Some(false);
    nginx::read(&mut annotations, ingress, cluster, &mut settings)?;
    traefik::read_router(&mut annotations, cluster, &mut settings)?;

    for (name, value) in &annotations.unread {
        let Some((domain, option)) = name.split_once('/') else { continue };
        let is_harmless = if name.starts_with(NGINX) {
            nginx::is_harmless(option, value, &annotations)
        } else if name.starts_with(TRAEFIK) {
            traefik::is_harmless(option)
        } else if OTHER_CONTROLLERS.iter().any(|other| domain.ends_with(other)) {
            !GUARD_WORDS.iter().any(|word| option.contains(word))
        } else {
            continue;
        };
        if !is_harmless {
            return Err(Fault::Unsupported(name.clone()));
        }
        settings.ignored.push(format!("annotation {name}"));
    }
    Ok(settings)
}

/// Reads the annotations of a backend's Service.
pub(crate) fn of_service(service: &Service, cluster: &dyn Cluster) -> Result<Settings, Fault> {
    let mut annotations = Annotations::of(service);
    let mut settings = Settings::default();
    traefik::read_service(&mut annotations, service, cluster, &mut settings)?;

    for (option, _) in annotations.take_all(TRAEFIK) {
        settings
            .ignored
            .push(format!("annotation {TRAEFIK}{option} of Service {}", service.name()));
    }
    Ok(settings)
}

/// Returns the Secret with the users of ingress-nginx's basic authentication. It must be in the
/// namespace of the Ingress.
pub(crate) fn auth_secret(ingress: &Ingress) -> Option<Key> {
    let reference = Annotations::of(ingress).get(NGINX, "auth-secret")?;
    let (namespace, name) = reference.split_once('/').unwrap_or((ingress.namespace(), reference));
    (namespace == ingress.namespace() && !name.is_empty()).then(|| Key::new(namespace, name))
}

impl<'a> Annotations<'a> {
    pub(crate) fn of(object: &'a dyn Meta) -> Self {
        let all = object.meta().annotations.iter();
        let unread = all.map(|(name, value)| (name.to_ascii_lowercase(), value.trim()));
        Self { namespace: object.namespace(), unread: unread.collect() }
    }

    pub(crate) fn asks_for_certificates(&self) -> bool {
        self.options(&["tls"]).has_automatic_tls
            || self.get(TRAEFIK, "router.tls.certresolver").is_some()
    }

    /// Returns some of isopod's own options, without those that are malformed.
    pub(crate) fn options(&self, keys: &[&str]) -> RouteOptions {
        let mut options = RouteOptions::default();
        for (name, value) in &self.unread {
            let key = name.strip_prefix(OWN).map(|key| key.replace('-', "_"));
            if let Some(key) = key.filter(|key| keys.contains(&key.as_str())) {
                options.set(&key, value).ok();
            }
        }
        options
    }

    pub(crate) fn renewal_mark(&self) -> Option<&'a str> {
        self.get(OWN, RENEW)
    }

    /// Returns whether paths are regular expressions, as either annotation makes them in nginx.
    pub(crate) fn has_patterns(&self) -> bool {
        self.get(NGINX, "rewrite-target").is_some_and(|it| !it.is_empty())
            || self.get(NGINX, "use-regex").is_some_and(|it| settings::switch(it) == Ok(true))
    }

    pub(crate) fn priority(&self) -> Option<i64> {
        settings::priority(self.get(TRAEFIK, "router.priority")?).ok()?
    }

    /// Returns whether the Ingress only takes a share of another's requests.
    pub(crate) fn is_canary(&self) -> bool {
        self.get(NGINX, "canary").is_some_and(|it| settings::switch(it) == Ok(true))
    }

    fn get(&self, prefix: &str, option: &str) -> Option<&'a str> {
        self.unread.get(&format!("{prefix}{option}")).copied()
    }

    fn take<T>(
        &mut self,
        prefix: &str,
        option: &str,
        parse: impl FnOnce(&'a str) -> Result<T, SettingError>,
    ) -> Result<Option<T>, Fault> {
        let name = format!("{prefix}{option}");
        self.unread.remove(&name).map(parse).transpose().map_err(|error| Fault::new(name, error))
    }

    /// Like [`Self::take`], for an annotation that guards nothing: a bad value is only reported.
    fn take_tuning<T>(
        &mut self,
        prefix: &str,
        option: &str,
        settings: &mut Settings,
        parse: impl FnOnce(&'a str) -> Result<T, SettingError>,
    ) -> Option<T> {
        let name = format!("{prefix}{option}");
        let parsed = parse(self.unread.remove(&name)?);
        parsed.map_err(|error| settings.ignored.push(format!("annotation {name} ({error})"))).ok()
    }

    /// Takes the annotations without a value, which is how Helm charts often switch one off.
    fn ignore_empty(&mut self, settings: &mut Settings) {
        let empty = self.unread.extract_if(.., |name, value| {
            value.is_empty()
                && (name.starts_with(NGINX) || name.starts_with(TRAEFIK))
                && !GUARDS_IF_EMPTY.iter().any(|part| name.contains(part))
        });
        settings.ignored.extend(empty.map(|(name, _)| format!("empty annotation {name}")));
    }

    /// Takes the annotations that start with `prefix`, and returns them without it.
    fn take_all(&mut self, prefix: &str) -> Vec<(String, &'a str)> {
        let taken = self.unread.extract_if(.., |name, _| name.starts_with(prefix));
        taken.map(|(name, value)| (name[prefix.len()..].to_owned(), value)).collect()
    }

    /// Adds the steps of the `Middleware` objects that one of Traefik's annotations names.
    fn take_middlewares(
        &mut self,
        option: &str,
        cluster: &dyn Cluster,
        settings: &mut Settings,
    ) -> Result<(), Fault> {
        let Some(names) = self.take(TRAEFIK, option, Ok)? else { return Ok(()) };
        let known = cluster.middlewares();
        let mut look_up = |name: &str| {
            let found = middlewares::look_up(name, self.namespace, &known, cluster);
            found.map_err(|error| error.to_string())
        };
        let resolved = settings::resolve_middlewares(names, &mut look_up)?;

        settings.middlewares.extend(resolved.middlewares);
        settings.ignored.extend(resolved.ignored.iter().map(|name| format!("middleware {name}")));
        Ok(())
    }
}
