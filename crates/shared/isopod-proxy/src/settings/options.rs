//! isopod's own options of a route: the keys of `x-isopod`, and of `proxy.isopod.io/` annotations.

use std::time::Duration;

use http::{HeaderName, Uri};
use isopod_base::units::parse_duration;
use isopod_netfilter::Subnet;

use super::{SettingError, body_limit, domain, items, protocol, ranges, switch};
use crate::exchange::is_hop_by_hop;
use crate::issuer::CertificateOptions;
use crate::{
    ForwardAuth, HealthPath, Middleware, ProbeTargets, Protocol, Route, StickyCookie, User,
};

const YEAR_S: u64 = 365 * 24 * 3600;
const HOLD_MAX: Duration = Duration::from_secs(600);
const HTTPS_PORT: u16 = 443;
/// The word for [`PRIVATE_RANGES`] in a list of proxies, as in Caddy.
const PRIVATE: &str = "private_ranges";
const PRIVATE_RANGES: &str = "10.0.0.0/8,172.16.0.0/12,192.168.0.0/16,127.0.0.0/8,fc00::/7,::1";
/// The value that switches off a guard, such as one that a route inherits from its service. An
/// empty value does not do that: it is refused, since it usually comes from an unset variable.
const OFF: &str = "off";

/// The options that the engine and the cluster share.
#[derive(Clone, Debug, Default)]
pub struct RouteOptions {
    /// Whether a certificate is obtained for the host automatically.
    pub has_automatic_tls: bool,
    /// The source of that certificate.
    pub certificate: CertificateOptions,
    /// The projects that may have other paths of the host, if this route's project owns it.
    pub guests: Vec<String>,
    /// Whether HTTP is redirected to HTTPS. If unset, a route with automatic TLS redirects.
    redirects: Option<bool>,
    /// A domain, or a URL without a query.
    redirect_target: Option<String>,
    hsts: Option<Middleware>,
    allow: Option<Middleware>,
    maintenance: Option<Middleware>,
    rate_limit: Option<Middleware>,
    basic_auth: Option<Middleware>,
    forward_auth: Option<ForwardAuth>,
    forward_auth_headers: Vec<String>,
    body_limit: Option<Middleware>,
    strips_prefix: bool,
    is_sticky: bool,
    compresses: bool,
    protocol: Option<Protocol>,
    trusted_proxies: Vec<Subnet>,
    proxy_protocol: Vec<Subnet>,
    timeout: Option<Duration>,
    hold: Option<Duration>,
    requests_max: Option<usize>,
    health_path: HealthPath,
    /// Whether `forward_auth` is switched off, so that inherited headers are no mistake.
    is_forward_auth_off: bool,
}

impl RouteOptions {
    pub(super) const KEYS: &[&str] = &[
        "acme_challenge",
        "acme_fallback_server",
        "acme_profile",
        "acme_server",
        "allow",
        "basic_auth",
        "certificate",
        "certificate_key",
        "compress",
        "forward_auth",
        "forward_auth_headers",
        "health_path",
        "hold",
        "hsts",
        "maintenance",
        "max_body",
        "max_requests",
        "protocol",
        "proxy_protocol",
        "rate_limit",
        "redirect",
        "redirect_to",
        "share_with",
        "sticky",
        "strip_prefix",
        "timeout",
        "tls",
        "trusted_proxies",
    ];

    /// Sets an option. Hyphens and underscores in its name are the same.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), SettingError> {
        let unless_off = (value != OFF).then_some(value);
        match name.replace('-', "_").as_str() {
            "tls" => {
                self.has_automatic_tls = match value {
                    "auto" | "true" => true,
                    "off" | "false" => false,
                    _ => return Err(SettingError::invalid(value, "auto or off")),
                }
            }
            "redirect" => self.redirects = Some(switch(value)?),
            "redirect_to" => self.redirect_target = Some(redirect_target(value)?),
            "hsts" => self.hsts = hsts(value)?,
            "allow" => self.allow = unless_off.map(ranges).transpose()?.map(Middleware::Allow),
            "basic_auth" => self.basic_auth = unless_off.map(basic_auth).transpose()?,
            "forward_auth" => {
                self.forward_auth = unless_off.map(ForwardAuth::parse).transpose()?;
                self.is_forward_auth_off = unless_off.is_none();
            }
            "forward_auth_headers" => self.forward_auth_headers = header_names(value)?,
            "rate_limit" => self.rate_limit = unless_off.map(rate_limit).transpose()?,
            "maintenance" => self.maintenance = maintenance(value),
            "max_body" => self.body_limit = body_limit(value)?,
            "max_requests" => self.requests_max = Some(count(value)?),
            "share_with" => self.guests = unless_off.map(guests).transpose()?.unwrap_or_default(),
            "strip_prefix" => self.strips_prefix = switch(value)?,
            "sticky" => self.is_sticky = switch(value)?,
            "compress" => self.compresses = switch(value)?,
            "protocol" => self.protocol = Some(protocol(value)?),
            "trusted_proxies" => self.trusted_proxies = proxies(value)?,
            "proxy_protocol" => self.proxy_protocol = proxies(value)?,
            // A timeout of 0 counts as unset.
            "timeout" => self.timeout = Some(duration(value)?).filter(|time| !time.is_zero()),
            "health_path" => self.health_path = HealthPath::parse(value)?,
            "hold" => self.hold = Some(hold(value)?),
            other => self.certificate.set(other, value)?,
        }
        Ok(())
    }

    /// Checks that the options fit each other. An error comes with the key at fault.
    pub fn check(&self) -> Result<(), (&'static str, SettingError)> {
        let lacks_service = self.forward_auth.is_none() && !self.is_forward_auth_off;
        if lacks_service && !self.forward_auth_headers.is_empty() {
            return Err(("forward_auth_headers", SettingError::conflict("it needs forward_auth")));
        }
        self.certificate.check(self.has_automatic_tls)
    }

    /// Returns the protocol of the backend.
    pub fn protocol(&self) -> Protocol {
        self.protocol.unwrap_or_default()
    }

    /// Returns whether requests go on to a backend, and are not all redirected.
    pub fn has_backend(&self) -> bool {
        self.redirect_target.is_none()
    }

    /// Returns whether a guard keeps some visitors from the backend.
    pub fn restricts_access(&self) -> bool {
        let guards = [&self.allow, &self.basic_auth, &self.rate_limit];
        guards.into_iter().any(Option::is_some) || self.forward_auth.is_some()
    }

    /// Returns the name and the port of the service that authenticates requests.
    pub fn authenticator(&self) -> Option<(&str, u16)> {
        self.forward_auth.as_ref().map(|auth| (auth.service.as_str(), auth.port))
    }

    /// Returns the targets of a release's health probe for a route with this path, or `None` if the
    /// probe is off.
    pub fn probe_targets(&self, path: &str) -> Option<ProbeTargets> {
        self.health_path.targets(path, self.strips_prefix)
    }

    pub(super) fn redirects_to_host(&self, host: &str) -> bool {
        self.redirect_target.as_deref() == Some(host)
    }

    /// Reports whether `trusted_proxies` has an address.
    #[must_use]
    pub fn trusts(&self, address: std::net::IpAddr) -> bool {
        self.trusted_proxies.iter().any(|subnet| subnet.contains(address))
    }

    /// Adds the options to a route.
    pub fn apply(&self, route: &mut Route, https_port: u16) {
        let middlewares = self.middlewares(route.path.text(), https_port);
        route.middlewares.extend(middlewares);
        if self.is_forward_auth_off {
            self.strip_forward_auth_headers(route);
        }

        route.protocol = self.protocol.unwrap_or(route.protocol);
        route.compresses |= self.compresses;
        route.trusted_proxies.extend(&self.trusted_proxies);
        route.proxy_protocol.extend(&self.proxy_protocol);
        route.timeout = self.timeout.or(route.timeout);
        route.hold = self.hold.unwrap_or(route.hold);
        route.requests_max = self.requests_max.or(route.requests_max);
        route.health_path = self.health_path.clone();
        if self.is_sticky {
            let mut cookie =
                StickyCookie::for_service(&format!("{}{}", route.name, route.path.text()));
            cookie.set("httponly", "true").expect("a known option");
            route.sticky = Some(cookie);
        }
    }

    /// Returns the middlewares of a route with this path, in the order in which they run.
    ///
    /// The redirect to HTTPS comes before the login, so that no browser is asked for a password
    /// without TLS. The rate limit comes before the login, so that it limits password guessing.
    fn middlewares(&self, path: &str, https_port: u16) -> Vec<Middleware> {
        let redirects = self.redirects.unwrap_or(self.has_automatic_tls) && self.has_backend();
        let prefix = path.trim_end_matches('/').to_owned();
        let forward_auth = self.forward_auth.clone().map(|auth| {
            Middleware::ForwardAuth(ForwardAuth {
                headers: self.forward_auth_headers.clone(),
                ..auth
            })
        });
        let steps = [
            self.redirect(https_port),
            redirects.then_some(Middleware::RedirectToHttps { status: 308, port: https_port }),
            self.hsts.clone(),
            self.allow.clone(),
            self.maintenance.clone(),
            self.rate_limit.clone(),
            self.basic_auth.clone(),
            forward_auth,
            self.body_limit.clone(),
            (self.strips_prefix && !prefix.is_empty())
                .then(|| Middleware::StripPrefix(vec![prefix])),
        ];
        steps.into_iter().flatten().collect()
    }

    /// Removes the authenticator's headers from requests. The backend trusts these headers, so a
    /// visitor must not be able to set them on a route that has switched `forward_auth` off.
    fn strip_forward_auth_headers(&self, route: &mut Route) {
        route.reserved_headers.clone_from(&self.forward_auth_headers);

        // An engine's older proxy may serve a cluster's routes, and ignores `reserved_headers`.
        for name in &self.forward_auth_headers {
            for spelling in [name.replace('_', "-"), name.replace('-', "_")] {
                // An empty value removes the header.
                route.middlewares.push(Middleware::RequestHeader(spelling, String::new()));
            }
        }
    }

    /// Returns the middleware for `redirect_to`, if that option is set.
    fn redirect(&self, https_port: u16) -> Option<Middleware> {
        let target = self.redirect_target.as_ref()?;
        let is_url = target.contains("://");
        let origin = if is_url {
            target.clone()
        } else if !self.has_automatic_tls {
            format!("$scheme://{target}")
        } else if https_port == HTTPS_PORT {
            format!("https://{target}")
        } else {
            format!("https://{target}:{https_port}")
        };
        Some(Middleware::Redirect { status: 308, location: format!("{origin}$request_uri") })
    }
}

fn hsts(value: &str) -> Result<Option<Middleware>, SettingError> {
    let invalid = |_| SettingError::invalid(value, "true, false or a duration such as 720h");
    let seconds = match value {
        "true" => YEAR_S,
        "false" => return Ok(None),
        _ => parse_duration(value).map_err(invalid)?.as_secs(),
    };
    Ok(Some(Middleware::Hsts(format!("max-age={seconds}"))))
}

fn basic_auth(value: &str) -> Result<Middleware, SettingError> {
    let users = User::parse_list(value)?;
    Ok(Middleware::BasicAuth { realm: "restricted".into(), users, removes_header: true })
}

fn redirect_target(value: &str) -> Result<String, SettingError> {
    let is_url =
        value.parse().is_ok_and(|uri: Uri| matches!(uri.scheme_str(), Some("http" | "https")));
    // `$` would start a variable of the redirect, and the request's own URI is appended.
    if is_url && !value.contains(['$', '?', '#']) {
        return Ok(value.trim_end_matches('/').to_owned());
    }
    let host = domain(value).filter(|host| !host.starts_with('*'));
    host.ok_or_else(|| SettingError::invalid(value, "a domain, or a URL without a query"))
}

fn rate_limit(value: &str) -> Result<Middleware, SettingError> {
    let parse = || {
        let (requests, unit) = value.split_once('/')?;
        let period = match unit.trim() {
            unit @ ("s" | "m" | "h") => parse_duration(&format!("1{unit}")).ok()?,
            other => parse_duration(other).ok()?,
        };
        let requests = requests.trim().parse().ok().filter(|&requests| requests > 0)?;
        let is_sane = !period.is_zero() && period.as_secs() <= YEAR_S;
        is_sane.then_some(Middleware::RateLimit { requests, period })
    };
    parse().ok_or_else(|| SettingError::invalid(value, "a rate such as 10/s, 100/m or 5/15m"))
}

/// Reads a switch, or else the text of the page. `on`, `off`, `yes` and `no` count as switches, so
/// that `maintenance: no` does not take a site down with "no" as its message.
fn maintenance(value: &str) -> Option<Middleware> {
    let is_on = match value.trim().to_ascii_lowercase().as_str() {
        "" | OFF | "no" => Ok(false),
        "on" | "yes" => Ok(true),
        _ => switch(value),
    };
    match is_on {
        Ok(false) => None,
        Ok(true) => Some(Middleware::maintenance("")),
        Err(_) => Some(Middleware::maintenance(value)),
    }
}

fn proxies(value: &str) -> Result<Vec<Subnet>, SettingError> {
    if value == OFF { Ok(Vec::new()) } else { ranges(&value.replace(PRIVATE, PRIVATE_RANGES)) }
}

/// Parses the headers to copy from the authenticator. Those that frame or address a request are
/// refused.
fn header_names(value: &str) -> Result<Vec<String>, SettingError> {
    let parse = |item: &str| {
        let name = HeaderName::try_from(item).ok().filter(|name| {
            !is_hop_by_hop(name) && !["content-length", "host"].contains(&name.as_str())
        });
        let name =
            name.ok_or_else(|| SettingError::invalid(item, "a header such as Remote-User"))?;
        Ok(name.as_str().to_owned())
    };
    items(value).map(parse).collect()
}

fn guests(value: &str) -> Result<Vec<String>, SettingError> {
    let is_name =
        |name: &String| name.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_.".contains(&it));
    let names = Vec::from_iter(items(value).map(String::from));
    if names.is_empty() || !names.iter().all(is_name) {
        return Err(SettingError::invalid(value, "a list of the names of projects"));
    }
    Ok(names)
}

fn count(value: &str) -> Result<usize, SettingError> {
    let count = value.parse().ok().filter(|&count| count > 0);
    count.ok_or_else(|| SettingError::invalid(value, "a number above 0"))
}

fn duration(value: &str) -> Result<Duration, SettingError> {
    parse_duration(value).map_err(|_| SettingError::invalid(value, "a duration such as 30s"))
}

fn hold(value: &str) -> Result<Duration, SettingError> {
    let time = duration(value).ok().filter(|&time| time <= HOLD_MAX);
    time.ok_or_else(|| SettingError::invalid(value, "a duration of at most 10m"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn maintenance_is_a_switch_or_a_message() {
        for value in ["", "false", "0", "off", "Off", "no", "NO"] {
            assert_eq!(maintenance(value), None, "{value:?}");
        }
        for value in ["true", "1", "on", "Yes"] {
            assert_eq!(maintenance(value), Some(Middleware::maintenance("")), "{value:?}");
        }
        assert_eq!(maintenance("No orders"), Some(Middleware::maintenance("No orders")));
    }

    #[test]
    fn every_listed_key_is_known_and_refuses_nonsense() {
        for key in RouteOptions::KEYS.iter().filter(|&&key| key != "maintenance") {
            let error = RouteOptions::default().set(key, "? ?").expect_err(key);
            assert_ne!(error, SettingError::Unsupported, "{key}");
        }
        for (key, value) in [
            ("allow", ""),
            ("basic_auth", ""),
            ("forward_auth", ""),
            ("forward_auth", "http://10.0.0.1/"),
            ("forward_auth", "http://example.com/"),
            ("forward_auth", "https://auth/"),
            ("forward_auth", "http://auth:0/"),
            ("rate_limit", "0/s"),
            ("rate_limit", "5"),
            ("rate_limit", "5/0s"),
            ("trusted_proxies", ""),
            ("proxy_protocol", "true"),
            ("redirect_to", "https://a.test/?$host"),
            ("share_with", ""),
            ("share_with", "*"),
            ("hold", "11m"),
            ("timeout", "30"),
        ] {
            assert!(RouteOptions::default().set(key, value).is_err(), "{key}: {value}");
        }
    }
}
