//! A line of the access log, as the commands that show it read it.

use std::fmt;

use serde::Deserialize;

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
