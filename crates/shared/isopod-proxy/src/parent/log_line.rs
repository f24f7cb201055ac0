//! A line of the access log, as the commands that show it read it.

use std::fmt;

use isopod_base::times::Timestamp;
use serde::Deserialize;

use crate::forward::SENT_BY_BACKEND;
use crate::path_pattern;

/// A visitor chooses the method and the path.
const DESCRIPTION_CHARACTERS_MAX: usize = 300;

/// A request that has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// Its time, in seconds since 1970.
    pub time_s: i64,
    /// The name of its route.
    pub route: String,
    /// Its status, method, host and path without IDs, and the cause if that is not the backend's answer.
    pub description: String,
}

/// One request. It is displayed as one line, which may still have a visitor's control characters.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct LogLine {
    /// The start of the request, in RFC 3339.
    pub time: String,
    client: String,
    /// The request's method.
    pub method: String,
    host: String,
    /// Its path, without the query.
    pub path: String,
    protocol: String,
    /// The response's status.
    pub status: u16,
    bytes: u64,
    /// The time until the response had ended.
    pub duration_ms: u64,
    route: String,
    backend: Option<String>,
    referrer: String,
    user_agent: String,
    error: Option<String>,
}

impl LogLine {
    /// Returns the lines of some domains, projects or routes, or of all, each with its JSON.
    pub fn select<'a>(
        lines: impl IntoIterator<Item = &'a String>,
        only_errors: bool,
        names: &[String],
    ) -> Vec<(Self, &'a String)> {
        let is_shown = |line: &Self| {
            (line.status >= 500 || !only_errors)
                && (names.is_empty() || names.iter().any(|name| line.is_of(name)))
        };
        let parsed =
            lines.into_iter().filter_map(|json| Some((serde_json::from_str(json).ok()?, json)));
        parsed.filter(|(line, _)| is_shown(line)).collect()
    }

    /// Describes a line of JSON, if it is one of a failure. The maintenance page is none.
    pub(super) fn failure(json: &str) -> Option<Failure> {
        if json.ends_with(r#""error":null}"#) {
            return None;
        }
        let Self { time, status, method, host, path, route, error, .. } =
            serde_json::from_str(json).ok()?;
        let cause = error.filter(|_| status >= 500)?;

        let mut text = format!("{status} {method} {host}{}", path_pattern(&path));
        if !cause.ends_with(SENT_BY_BACKEND) {
            text += &format!(" ({cause})");
        }
        let description = text.chars().take(DESCRIPTION_CHARACTERS_MAX).collect();
        Some(Failure { time_s: Timestamp::parse(&time).ok()?.seconds(), route, description })
    }

    /// Returns whether a name is its domain, its project or its route.
    pub fn is_of(&self, name: &str) -> bool {
        let host = self.host.split(':').next().unwrap_or_default();
        // An HTTPRoute is `httproute/NAMESPACE/NAME`, and an Ingress may have that namespace.
        let http_route = self.route.strip_prefix("httproute/").filter(|key| key.contains('/'));
        let project = http_route.unwrap_or(&self.route).split('/').next();
        host.eq_ignore_ascii_case(name) || self.route == name || project == Some(name)
    }
}

impl fmt::Display for LogLine {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { time, client, method, host, path, protocol, status, bytes, duration_ms, .. } =
            self;
        let or_dash = |text: &str| if text.is_empty() { "-" } else { text }.to_owned();
        let route = or_dash(&self.route);
        let backend = or_dash(self.backend.as_deref().unwrap_or_default());
        let error =
            self.error.as_ref().map(|error| format!(" error={error:?}")).unwrap_or_default();
        write!(
            formatter,
            "{time} {client} {method} {host}{path} {protocol} {status} {bytes}B {duration_ms}ms \
             {route} {backend} {:?} {:?}{error}",
            or_dash(&self.referrer),
            or_dash(&self.user_agent),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_namespace_selects_its_ingresses_and_http_routes() {
        for (route, name, is_selected) in [
            ("shop/web", "shop", true),
            ("httproute/shop/web", "shop", true),
            ("httproute/shop/web", "httproute/shop/web", true),
            ("httproute/shop/web", "httproute", false),
            ("httproute/web", "httproute", true),
            ("httproute/web", "web", false),
        ] {
            let line = LogLine { route: route.into(), ..LogLine::default() };
            assert_eq!(line.is_of(name), is_selected, "{name} for {route}");
        }
    }
}
