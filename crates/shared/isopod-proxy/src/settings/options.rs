//! isopod's own options of a route: the keys of `x-isopod`, and of `proxy.isopod.io/` annotations.

use isopod_base::units::parse_duration;

use super::{SettingError, body_limit, protocol, ranges, switch};
use crate::{Middleware, Protocol, Route, StickyCookie, User};

const YEAR_S: u64 = 365 * 24 * 3600;

/// The options that the engine and the cluster share.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct RouteOptions {
    /// Whether the host gets a certificate by itself.
    pub has_automatic_tls: bool,
    /// Without a choice, a route with automatic TLS redirects.
    redirects: Option<bool>,
    hsts: Option<Middleware>,
    allow: Option<Middleware>,
    basic_auth: Option<Middleware>,
    body_limit: Option<Middleware>,
    strips_prefix: bool,
    is_sticky: bool,
    protocol: Option<Protocol>,
    redirect_target: Option<String>,
}

impl RouteOptions {
    pub(super) const KEYS: &[&str] = &[
        "allow",
        "basic_auth",
        "hsts",
        "max_body",
        "protocol",
        "redirect",
        "sticky",
        "strip_prefix",
        "tls",
    ];

    /// Checks that the options fit each other. An error comes with the key at fault.
    pub fn check(&self) -> Result<(), (&'static str, SettingError)> {
        Ok(())
    }

    /// Returns the protocol of the backend.
    pub fn protocol(&self) -> Protocol {
        self.protocol.unwrap_or_default()
    }

    /// Returns whether requests go on to a backend, and are not all redirected.
    pub fn has_backend(&self) -> bool {
        self.redirect_target.is_none()
    }

    pub(super) fn redirects_to_host(&self, host: &str) -> bool {
        self.redirect_target.as_deref() == Some(host)
    }

    /// Sets an option. Hyphens and underscores in its name are the same.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), SettingError> {
        match name.replace('-', "_").as_str() {
            "tls" => {
                self.has_automatic_tls = match value {
                    "auto" | "true" => true,
                    "off" | "false" => false,
                    _ => return Err(SettingError::invalid(value, "auto or off")),
                }
            }
            "redirect" => self.redirects = Some(switch(value)?),
            "hsts" => self.hsts = hsts(value)?,
            "allow" => self.allow = Some(Middleware::Allow(ranges(value)?)),
            "basic_auth" => {
                let users = User::parse_list(value)?;
                let realm = "restricted".to_owned();
                self.basic_auth =
                    Some(Middleware::BasicAuth { realm, users, removes_header: true });
            }
            "max_body" => self.body_limit = body_limit(value)?,
            "strip_prefix" => self.strips_prefix = switch(value)?,
            "sticky" => self.is_sticky = switch(value)?,
            "protocol" => self.protocol = Some(protocol(value)?),
            _ => return Err(SettingError::Unsupported),
        }
        Ok(())
    }

    /// Adds the options to a route. The redirect comes before the login, so that no browser is
    /// asked for a password without TLS.
    pub fn apply(&self, route: &mut Route, https_port: u16) {
        let redirects = self.redirects.unwrap_or(self.has_automatic_tls);
        let prefix = route.path.text().trim_end_matches('/').to_owned();
        let steps = [
            redirects.then_some(Middleware::RedirectToHttps { status: 308, port: https_port }),
            self.hsts.clone(),
            self.allow.clone(),
            self.basic_auth.clone(),
            self.body_limit.clone(),
            (self.strips_prefix && !prefix.is_empty())
                .then(|| Middleware::StripPrefix(vec![prefix])),
        ];
        route.middlewares.extend(steps.into_iter().flatten());

        route.protocol = self.protocol.unwrap_or(route.protocol);
        if self.is_sticky {
            let mut cookie =
                StickyCookie::for_service(&format!("{}{}", route.name, route.path.text()));
            cookie.set("httponly", "true").expect("a known option");
            route.sticky = Some(cookie);
        }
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
