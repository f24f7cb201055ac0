//! Finds the route of a request. It does no IO.

use std::cmp::Reverse;
use std::collections::HashMap;

use crate::config::{PathMatch, Route};
use crate::path;

const EMPTY_RULE: &str = "Host(``) && PathPrefix(``)";

/// An index of routes by host and path.
#[derive(Debug, Default)]
pub struct Router {
    /// The routes of each host, best first. The key may be a wildcard, or empty for any host.
    hosts: HashMap<String, Vec<Entry>>,
}

#[derive(Debug)]
struct Entry {
    path: PathMatch,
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
            let rule_length = EMPTY_RULE.len() + route.host.len() + path.text().len();
            let priority = match path {
                PathMatch::Fallback => route.priority.unwrap_or(i64::MIN),
                _ => route.priority.unwrap_or(rule_length as i64),
            };
            let entry = Entry { path, priority, serves_http, serves_https, index };
            hosts.entry(route.host.clone()).or_default().push(entry);
        }
        for entries in hosts.values_mut() {
            entries.sort_by_key(|entry| (Reverse(entry.priority), entry.rank()));
        }
        Self { hosts }
    }

    /// Returns the position of a request's route. `host` is lowercase and has no port.
    pub fn route(&self, host: &str, path: &str, is_tls: bool) -> Option<usize> {
        self.find(host, &path::normalize(path)?, is_tls)
    }

    /// Like [`Self::route`], for a normalized path.
    pub(crate) fn find(&self, host: &str, path: &str, is_tls: bool) -> Option<usize> {
        by_host(host, |key| {
            let mut entries = self.hosts.get(key)?.iter();
            entries.find(|entry| entry.matches(path, is_tls)).map(|entry| entry.index)
        })
    }

    /// Returns the positions of all routes that can take a host's requests.
    pub(crate) fn routes_of(&self, host: &str) -> impl Iterator<Item = usize> {
        let wildcard = host.split_once('.').and_then(|(_, it)| self.hosts.get(&format!("*.{it}")));
        let lists = [self.hosts.get(host), wildcard, self.hosts.get("")];
        lists.into_iter().flatten().flatten().map(|entry| entry.index)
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

    fn matches(&self, path: &str, is_tls: bool) -> bool {
        let is_served = if is_tls { self.serves_https } else { self.serves_http };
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
    }
}
