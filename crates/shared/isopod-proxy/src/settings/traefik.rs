//! Traefik's middlewares, from its labels or its `Middleware` objects.

use std::collections::BTreeMap;

use http::{HeaderName, HeaderValue};

use super::{SettingError, body_limit, items, port, ranges, switch};
use crate::exchange::is_hop_by_hop;
use crate::{Middleware, User};

/// The most middlewares that a route may name, with those in chains. It also ends cycles.
const NAMES_MAX: usize = 64;

/// The options of `headers` that stand for one response header. An empty value is the option's.
const SECURITY_HEADERS: [(&str, &str, &str); 7] = [
    ("browserxssfilter", "x-xss-protection", "1; mode=block"),
    ("contentsecuritypolicy", "content-security-policy", ""),
    ("contenttypenosniff", "x-content-type-options", "nosniff"),
    ("framedeny", "x-frame-options", "DENY"),
    ("customframeoptionsvalue", "x-frame-options", ""),
    ("permissionspolicy", "permissions-policy", ""),
    ("referrerpolicy", "referrer-policy", ""),
];

/// A middleware's options by their lowercase names in labels, such as `stripprefix.prefixes`.
pub type Definition = BTreeMap<String, String>;

/// The steps that a list of names stands for.
#[derive(Debug, Default, PartialEq)]
pub struct Resolved {
    /// The steps.
    pub middlewares: Vec<Middleware>,
    /// The names of those that were left out, since they guard nothing.
    pub ignored: Vec<String>,
}

/// A middleware that cannot be honoured.
#[derive(Debug, thiserror::Error)]
pub enum MiddlewareError {
    /// Its definition is missing.
    #[error("middleware {name}: {reason}")]
    Unavailable {
        /// The middleware.
        name: String,
        /// The words of the caller's look-up.
        reason: String,
    },
    /// One of its options is wrong.
    #[error("middleware {name}: {option}: {error}")]
    Option {
        /// The middleware.
        name: String,
        /// The option.
        option: String,
        /// The fault.
        error: SettingError,
    },
    /// There are too many.
    #[error("there are more than {NAMES_MAX} middlewares, or a chain contains itself")]
    TooMany,
}

/// Resolves a comma-separated list of middlewares. `look_up` may say why a name has no definition.
pub fn resolve_middlewares(
    names: &str,
    look_up: &mut dyn FnMut(&str) -> Result<Definition, String>,
) -> Result<Resolved, MiddlewareError> {
    let mut resolved = Resolved::default();
    let mut pending = reversed(names);
    for _ in 0..=NAMES_MAX {
        let Some(name) = pending.pop() else { return Ok(resolved) };
        let definition = match look_up(&name) {
            Ok(definition) => definition,
            Err(reason) => return Err(MiddlewareError::Unavailable { name, reason }),
        };
        match read(definition) {
            Ok(Meaning::Steps(steps)) => resolved.middlewares.extend(steps),
            Ok(Meaning::Chain(names)) => pending.extend(reversed(&names)),
            Ok(Meaning::Ignored) => resolved.ignored.push(name),
            Err((option, error)) => return Err(MiddlewareError::Option { name, option, error }),
        }
    }
    Err(MiddlewareError::TooMany)
}

fn reversed(names: &str) -> Vec<String> {
    Vec::from_iter(items(names)).into_iter().rev().map(String::from).collect()
}

enum Meaning {
    Steps(Vec<Middleware>),
    Chain(String),
    Ignored,
}

/// An option's name, and its fault.
type Fault = (String, SettingError);

/// The options of one kind of middleware that have not been read yet.
struct Options {
    kind: String,
    unread: Definition,
}

fn read(definition: Definition) -> Result<Meaning, Fault> {
    let first = definition.keys().next().map_or("", String::as_str);
    let kind = first.split('.').next().unwrap_or_default().to_owned();
    let mut options = Options { kind: kind.clone(), unread: definition };

    let meaning = match kind.as_str() {
        "chain" => Meaning::Chain(options.require("middlewares", |it| Ok(it.to_owned()))?),
        "compress" | "retry" => {
            options.unread.retain(|name, _| !name.starts_with(&kind));
            Meaning::Ignored
        }
        "basicauth" => Meaning::Steps(vec![Middleware::BasicAuth {
            users: options.require("users", User::parse_list)?,
            realm: options.take("realm", header_value)?.unwrap_or_else(|| "traefik".into()),
            removes_header: options.is_on("removeheader")?,
        }]),
        "buffering" => {
            // Bodies are streamed, so the thresholds for temporary files mean nothing.
            options.unread.retain(|name, _| !name.starts_with("buffering.mem"));
            let limit = options.take("maxrequestbodybytes", body_limit)?;
            Meaning::Steps(limit.flatten().into_iter().collect())
        }
        "headers" => Meaning::Steps(headers(&mut options)?),
        "ipallowlist" | "ipwhitelist" => {
            Meaning::Steps(vec![Middleware::Allow(options.require("sourcerange", ranges)?)])
        }
        "redirectscheme" => {
            options.require("scheme", |scheme| match scheme {
                "https" => Ok(()),
                _ => Err(SettingError::invalid(scheme, "https")),
            })?;
            let status = if options.is_on("permanent")? { 301 } else { 302 };
            let port = options.take("port", port)?.unwrap_or(443);
            Meaning::Steps(vec![Middleware::RedirectToHttps { status, port }])
        }
        "stripprefix" => {
            options.is_on("forceslash")?;
            let prefixes = |text: &str| Ok(items(text).map(String::from).collect());
            Meaning::Steps(vec![Middleware::StripPrefix(options.require("prefixes", prefixes)?)])
        }
        _ => return Err((kind, SettingError::Unsupported)),
    };
    match options.unread.into_keys().next() {
        Some(option) => Err((option, SettingError::Unsupported)),
        None => Ok(meaning),
    }
}

fn headers(options: &mut Options) -> Result<Vec<Middleware>, Fault> {
    let mut steps = Vec::new();

    let seconds =
        |text: &str| text.parse::<u64>().map_err(|_| SettingError::invalid(text, "a number"));
    let subdomains =
        if options.is_on("stsincludesubdomains")? { "; includeSubDomains" } else { "" };
    let preload = if options.is_on("stspreload")? { "; preload" } else { "" };
    let is_forced = options.is_on("forcestsheader")?;
    if let Some(seconds) = options.take("stsseconds", seconds)?.filter(|&seconds| seconds > 0) {
        let value = format!("max-age={seconds}{subdomains}{preload}");
        steps.push(match is_forced {
            true => Middleware::ResponseHeader("strict-transport-security".into(), value),
            false => Middleware::Hsts(value),
        });
    }

    // Responses meet the steps in reverse, so the later of two options for one header goes first.
    for (option, header, fixed) in SECURITY_HEADERS.into_iter().rev() {
        let value = match fixed {
            "" => options.take(option, header_value)?,
            _ => options.is_on(option)?.then(|| fixed.to_owned()),
        };
        steps.extend(value.map(|value| Middleware::ResponseHeader(header.into(), value)));
    }

    for name in Vec::from_iter(options.unread.keys().cloned()) {
        let Some(option) = name.strip_prefix("headers.") else { continue };
        let (step, header): (fn(_, _) -> _, _) = match option.split_once('.') {
            Some(("customrequestheaders", header)) => (Middleware::RequestHeader, header),
            Some(("customresponseheaders", header)) => (Middleware::ResponseHeader, header),
            _ => continue,
        };
        let is_end_to_end = HeaderName::try_from(header).is_ok_and(|name| !is_hop_by_hop(&name));
        if is_end_to_end && !["content-length", "host"].contains(&header) {
            steps.push(step(header.to_owned(), options.require(option, header_value)?));
        }
    }
    Ok(steps)
}

fn header_value(text: &str) -> Result<String, SettingError> {
    let checked = HeaderValue::try_from(text).map(|_| text.to_owned());
    checked.map_err(|_| SettingError::invalid(text, "one line of text"))
}

impl Options {
    fn take<T>(
        &mut self,
        option: &str,
        parse: impl FnOnce(&str) -> Result<T, SettingError>,
    ) -> Result<Option<T>, Fault> {
        let name = format!("{}.{option}", self.kind);
        self.unread.remove(&name).map(|it| parse(&it)).transpose().map_err(|error| (name, error))
    }

    fn require<T>(
        &mut self,
        option: &str,
        parse: impl FnOnce(&str) -> Result<T, SettingError>,
    ) -> Result<T, Fault> {
        let value = self.take(option, parse)?;
        value.ok_or_else(|| (format!("{}.{option}", self.kind), SettingError::Missing))
    }

    fn is_on(&mut self, option: &str) -> Result<bool, Fault> {
        Ok(self.take(option, switch)?.unwrap_or(false))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Resolves the middleware `a` among labels of the form `NAME.OPTION=VALUE`.
    fn resolve(labels: &str) -> String {
        let mut look_up = |name: &str| {
            let own = labels.split(' ').filter_map(|it| it.strip_prefix(name)?.strip_prefix('.'));
            let pairs = own.filter_map(|label| label.split_once('='));
            let definition =
                Definition::from_iter(pairs.map(|(it, value)| (it.into(), value.into())));
            if definition.is_empty() { Err("it does not exist".into()) } else { Ok(definition) }
        };
        match resolve_middlewares("a", &mut look_up) {
            Ok(Resolved { middlewares, ignored }) => format!("{middlewares:?} {ignored:?}"),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn middlewares_are_honoured_or_refused() {
        for (labels, expected) in [
            ("a.redirectscheme.scheme=https", "[RedirectToHttps { status: 302, port: 443 }] []"),
            (
                "a.buffering.maxrequestbodybytes=9 a.buffering.memrequestbodybytes=1",
                "[BodyLimit(9)] []",
            ),
            (
                "a.headers.stsseconds=60 a.headers.stspreload=true",
                r#"[Hsts("max-age=60; preload")] []"#,
            ),
            ("a.headers.customrequestheaders.x-a=", r#"[RequestHeader("x-a", "")] []"#),
            (
                "a.chain.middlewares=b,c,d b.stripprefix.prefixes=/x c.compress=true d.headers.framedeny=true",
                r#"[StripPrefix(["/x"]), ResponseHeader("x-frame-options", "DENY")] ["c"]"#,
            ),
            ("a.chain.middlewares=b", "middleware b: it does not exist"),
            (
                "a.chain.middlewares=a",
                "there are more than 64 middlewares, or a chain contains itself",
            ),
            ("a.forwardauth.address=x", "middleware a: forwardauth: it is not supported"),
            ("a.basicauth.usersfile=/x", "middleware a: basicauth.users: it is missing"),
            (
                "a.compress=true a.ipallowlist.sourcerange=::1",
                "middleware a: ipallowlist.sourcerange: it is not supported",
            ),
            (
                "a.ipallowlist.sourcerange=::1 a.ipallowlist.ipstrategy.depth=2",
                "middleware a: ipallowlist.ipstrategy.depth: it is not supported",
            ),
            (
                "a.ipwhitelist.sourcerange=10.0.0.0/8,10.0.0",
                r#"middleware a: ipwhitelist.sourcerange: "10.0.0" is not an IP address or a CIDR block"#,
            ),
            (
                "a.headers.customrequestheaders.content-length=1",
                "middleware a: headers.customrequestheaders.content-length: it is not supported",
            ),
        ] {
            assert_eq!(resolve(labels), expected, "{labels}");
        }
    }
}
