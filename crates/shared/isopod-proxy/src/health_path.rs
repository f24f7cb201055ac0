//! The path that is probed during a deployment, to learn whether a route works. It does no IO.

use http::uri::PathAndQuery;
use serde::{Deserialize, Serialize};

use crate::{SettingError, path};

/// The value of a route's `health_path`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum HealthPath {
    /// The route's own path.
    #[default]
    Route,
    /// A path as the backend knows it, perhaps with a query.
    Backend(String),
    /// The route is not probed, and counts as working.
    Off,
}

/// The request targets of a route's probe, ready to be sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProbeTargets {
    /// The target for a request straight to the backend.
    pub backend: String,
    /// The target for a request through the proxy, if the route leads to the health path.
    pub public: Option<String>,
}

impl HealthPath {
    pub(crate) fn parse(value: &str) -> Result<Self, SettingError> {
        let (path, query) = split_query(value);
        let is_query_valid = value.is_ascii() || query.is_empty();
        let is_valid = path.starts_with('/')
            && !value.contains(|it: char| it == '#' || it.is_whitespace() || it.is_control())
            && !path.split('/').any(|segment| segment == "..")
            && is_query_valid
            && format!("/{query}").parse::<PathAndQuery>().is_ok();

        match value {
            "false" | "off" => Ok(Self::Off),
            "true" => Ok(Self::Route),
            _ if is_valid => Ok(Self::Backend(format!("{}{query}", path::normalize_rule(path)))),
            _ => Err(SettingError::invalid(value, "a path such as /healthz, or false")),
        }
    }

    /// Returns the targets for a route with this prefix, or `None` if the probe is off.
    pub(crate) fn targets(&self, prefix: &str, strips_prefix: bool) -> Option<ProbeTargets> {
        let own = path::normalize_rule(prefix);
        let stem = own.trim_end_matches('/');

        let (backend, public) = match self {
            Self::Off => return None,
            Self::Route if strips_prefix => ("/".to_owned(), Some(own)),
            Self::Route => (own.clone(), Some(own)),
            Self::Backend(target) if strips_prefix => {
                (target.clone(), Some(format!("{stem}{target}")))
            }
            Self::Backend(target) => {
                let rest = split_query(target).0.strip_prefix(stem);
                let is_routed = rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
                (target.clone(), is_routed.then(|| target.clone()))
            }
        };
        Some(ProbeTargets { backend, public })
    }
}

/// Returns the path, and the query with its question mark.
fn split_query(target: &str) -> (&str, &str) {
    target.split_at(target.find('?').unwrap_or(target.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_proxy_is_asked_only_for_a_path_that_the_route_leads_to() {
        for (value, prefix, strips_prefix, expected) in [
            ("true", "/", false, "/ /"),
            ("true", "", false, "/ /"),
            ("true", "/api", false, "/api /api"),
            ("true", "/api", true, "/ /api"),
            ("/up", "/", false, "/up /up"),
            ("/up?full=1", "/api/", true, "/up?full=1 /api/up?full=1"),
            ("/api?full=1", "/api", false, "/api?full=1 /api?full=1"),
            ("/api/é", "/api", false, "/api/%C3%A9 /api/%C3%A9"),
            ("/apiary", "/api", false, "/apiary -"),
            ("/up", "/api", false, "/up -"),
            ("false", "/", false, "off"),
            ("off", "/api", true, "off"),
        ] {
            let targets = HealthPath::parse(value).unwrap().targets(prefix, strips_prefix);
            let found = targets.map_or("off".to_owned(), |targets| {
                format!("{} {}", targets.backend, targets.public.as_deref().unwrap_or("-"))
            });
            assert_eq!(found, expected, "{value} at {prefix}");
        }
    }

    #[test]
    fn only_a_request_target_is_a_health_path() {
        for value in ["", "up", "http://web/up", "/a b", "/a\r\nb", "/a#b", "/a/../b", "/a?é"] {
            assert!(HealthPath::parse(value).is_err(), "{value:?}");
        }
    }
}
