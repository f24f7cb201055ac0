//! The routes of a cluster's node and their health, as its parent reports them.

use std::net::SocketAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::{Health, Middleware, Route, RouteHealth, Traffic};

/// The state of one proxy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Overview {
    /// Whether port 80 or 443 is served.
    pub is_listening: bool,
    /// The routes.
    pub routes: Vec<RouteOverview>,
    /// The limits that were reached in the last minutes, as sentences.
    pub limits: Vec<String>,
    /// The access log, if it is the engine's.
    pub access_log: Option<PathBuf>,
    /// The counts for applications' timelines.
    pub traffic: TrafficTotals,
}

/// The responses that one process has counted since its start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct TrafficTotals {
    /// The ID of that process. Only its own totals can be subtracted from each other.
    pub counter: u32,
    /// The name and the host of each route that had any, and its responses.
    pub routes: Vec<((String, String), Traffic)>,
}

/// A route, and its responses in the last five minutes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RouteOverview {
    /// The Ingress, as `NAMESPACE/NAME`, or `httproute/NAMESPACE/NAME`.
    pub name: String,
    /// The host and the path.
    pub place: String,
    /// The endpoints that get requests.
    pub backends: Vec<SocketAddr>,
    /// `refused`, `redirect` or `maintenance`, if the proxy answers by itself.
    pub own_answer: Option<String>,
    /// The number of responses.
    pub requests: u64,
    /// The number of failures among them.
    pub errors: u64,
    /// The cause of the last failure, if the route counts as down.
    pub fault: Option<String>,
    /// A path that keeps failing, as a sentence.
    pub failing_path: Option<String>,
}

impl Overview {
    /// Describes routes, which `health` has from position `first` on.
    pub fn new(routes: &[Route], health: &Health, first: usize) -> Self {
        let recent = health.routes.iter().skip(first).cloned();
        let recent = recent.chain(std::iter::repeat(RouteHealth::default()));
        Self {
            routes: routes
                .iter()
                .zip(recent)
                .map(|(route, it)| RouteOverview::new(route, it))
                .collect(),
            limits: health.limits.iter().map(ToString::to_string).collect(),
            ..Self::default()
        }
    }
}

impl RouteOverview {
    fn new(route: &Route, recent: RouteHealth) -> Self {
        let own_answer = route.middlewares.iter().find_map(|step| match step {
            Middleware::Refuse | Middleware::Fail => Some("refused"),
            Middleware::Redirect { .. } | Middleware::Relocate { .. } => Some("redirect"),
            Middleware::Maintenance(_) => Some("maintenance"),
            _ => None,
        });
        let host = if route.host.is_empty() { "*" } else { &route.host };
        Self {
            name: route.name.clone(),
            place: format!("{host}{}", route.path.text()),
            backends: route.endpoints.clone(),
            own_answer: own_answer.map(String::from),
            requests: recent.requests,
            errors: recent.errors,
            fault: recent.outage().filter(|_| own_answer.is_none()).map(|fault| fault.to_string()),
            failing_path: recent
                .failing_path
                .filter(|_| own_answer.is_none())
                .map(|it| it.to_string()),
        }
    }
}
