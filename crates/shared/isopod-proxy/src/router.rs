//! Finds the route of a request. It does no IO.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU32, Ordering};

use http::HeaderMap;

use crate::config::{PathMatch, Route};
use crate::path;
use crate::selector::{RequestView, Selector};

/// The most dots in a name of DNS. It bounds the work for a host that a client has made up.
const DOTS_MAX: usize = 127;
const EMPTY_RULE: &str = "Host(``) && PathPrefix(``)";

/// An index of routes by host and path.
#[derive(Debug, Default)]
pub struct Router {
    /// The routes of each host, best first. The key may be a wildcard, or empty for any host.
    hosts: HashMap<String, Vec<Entry>>,
    has_spanning_wildcards: bool,
    has_shares: bool,
    draws: AtomicU32,
}

#[derive(Debug)]
struct Entry {
    path: PathMatch,
    selector: Option<Box<Selector>>,
    priority: i64,
    serves_http: bool,
    serves_https: bool,
    index: usize,
}

impl Router {
    /// Indexes routes.
    pub fn new(routes: &[Route]) -> Self {
        let mut hosts: HashMap<String, Vec<Entry>> = HashMap::new();
        for (index, route) in routes.iter().enumerate() {
            let Route { serves_http, serves_https, .. } = *route;
            let path = route.path.normalized();
            let rule_length = Self::default_priority(&route.host, path.text());
            let priority = match path {
                PathMatch::Fallback => route.priority.unwrap_or(i64::MIN),
                _ => route.priority.unwrap_or(rule_length),
            };
            let selector = route.selector.clone();
            let entry = Entry { path, selector, priority, serves_http, serves_https, index };
            hosts.entry(route.host.clone()).or_default().push(entry);
        }
        for entries in hosts.values_mut() {
            entries.sort_by_key(|entry| (Reverse(entry.priority), entry.rank()));
        }

        let mut selectors = routes.iter().filter_map(|route| route.selector.as_deref());
        Self {
            hosts,
            has_spanning_wildcards: selectors.clone().any(|selector| selector.spans_labels),
            has_shares: selectors.any(|selector| selector.share.is_some()),
            draws: AtomicU32::new(0),
        }
    }

    /// Returns the rank of a route without a priority. `path` is normalized, so the prefix `/` is empty.
    pub fn default_priority(host: &str, path: &str) -> i64 {
        (EMPTY_RULE.len() + host.len() + path.len()) as i64
    }

    /// Returns the position of the route of a GET without headers. `host` is lowercase and has no port.
    pub fn route(&self, host: &str, path: &str, is_tls: bool) -> Option<usize> {
        let headers = &HeaderMap::new();
        let request = RequestView { host, is_tls, method: "GET", headers, query: "", draw: 0 };
        self.find(&request, &path::normalize(path)?)
    }

    /// Returns the position of a request's route. `path` is normalized.
    pub fn find(&self, request: &RequestView<'_>, path: &str) -> Option<usize> {
        self.entries_of(request.host).find(|entry| entry.matches(request, path)).map(|it| it.index)
    }

    /// Returns the next request's [`RequestView::draw`].
    ///
    /// The multiples of the golden ratio fill each share evenly, even over a few requests.
    pub fn draw(&self) -> u32 {
        const GOLDEN_RATIO: u32 = 0x9e37_79b9;

        if self.has_shares { self.draws.fetch_add(GOLDEN_RATIO, Ordering::Relaxed) } else { 0 }
    }

    /// Returns the positions of all routes that can take a host's requests.
    pub(crate) fn routes_of(&self, host: &str) -> impl Iterator<Item = usize> {
        self.entries_of(host).map(|entry| entry.index)
    }

    /// Returns the routes of a host by its name, then by ever shorter wildcards, then as any host.
    fn entries_of(&self, host: &str) -> impl Iterator<Item = &Entry> {
        let entries = |key: &str| self.hosts.get(key).into_iter().flatten();
        let depth_max = if self.has_spanning_wildcards { DOTS_MAX } else { 1 };
        let dots = host.match_indices('.').take(depth_max).enumerate();
        let by_wildcard = dots.flat_map(move |(depth, (position, _))| {
            let all = entries(&format!("*{}", &host[position..]));
            all.filter(move |entry| depth == 0 || entry.spans_labels())
        });
        entries(host).chain(by_wildcard).chain(std::iter::once("").flat_map(entries))
    }
}

/// Looks a host up by its name, then by its wildcard, then as any host.
pub(crate) fn by_host<T>(host: &str, look_up: impl Fn(&str) -> Option<T>) -> Option<T> {
    let by_wildcard = || look_up(&format!("*.{}", host.split_once('.')?.1));
    look_up(host).or_else(by_wildcard).or_else(|| look_up(""))
}

impl Entry {
    fn rank(&self) -> u8 {
        match self.path {
            PathMatch::Exact(_) => 0,
            PathMatch::Prefix(_) => 1,
            PathMatch::Text(_) => 2,
            PathMatch::Pattern(_) => 3,
            PathMatch::Fallback => 4,
        }
    }

    fn spans_labels(&self) -> bool {
        self.selector.as_ref().is_some_and(|selector| selector.spans_labels)
    }

    fn matches(&self, request: &RequestView<'_>, path: &str) -> bool {
        let is_served = if request.is_tls { self.serves_https } else { self.serves_http };
        is_served
            && match &self.path {
                PathMatch::Exact(exact) => path == exact,
                PathMatch::Prefix(prefix) => {
                    path.strip_prefix(prefix).is_some_and(|it| it.is_empty() || it.starts_with('/'))
                }
                PathMatch::Text(prefix) => path.starts_with(prefix),
                PathMatch::Pattern(pattern) => pattern.regex.is_match(path),
                PathMatch::Fallback => true,
            }
            && self.selector.as_ref().is_none_or(|selector| selector.matches(request))
    }
}
