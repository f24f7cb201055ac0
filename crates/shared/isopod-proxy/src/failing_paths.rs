//! Finds a path that keeps failing while the rest of its route works.
//!
//! A path is watched from its first failure on. The requests for other paths pay one atomic load
//! while nothing is watched, and otherwise a hash.

use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::lock;

/// A path keeps failing once so many of its last 32 requests have failed.
const FAILURES_MIN: u32 = 5;
/// This many successes in a row always end a failure.
const RECOVERY_MAX: u32 = 5;
/// A path is forgotten this long after its last failure.
const MEMORY_MS: u64 = 15 * 60_000;
/// The paths that one route watches.
const WATCHED_MAX: usize = 16;
/// The length of [`FailingPath::request`].
pub(crate) const REQUEST_BYTES_MAX: usize = 96;

/// A path that keeps failing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailingPath {
    /// The method and the [`path_pattern`], as `POST /orders/*`.
    pub request: String,
    /// The number of failures among its last requests.
    pub failures: u64,
    /// The number of those requests.
    pub requests: u64,
}

/// The watched paths of one route.
#[derive(Default)]
pub(crate) struct FailingPaths {
    /// A Bloom filter of the keys in `watched`, so that other requests take no lock.
    filter: AtomicU64,
    watched: Mutex<Vec<Watch>>,
}

struct Watch {
    key: Key,
    request: String,
    /// A bit for each of the last requests, set for a failure. The lowest is the latest.
    outcomes: u32,
    requests: u32,
    last_failure_ms: u64,
}

/// A method with a path's pattern, or with all paths in its directory. The latter catches pages
/// that differ by a name, such as `/products/red-shoes`.
#[derive(Clone, Copy)]
struct Key {
    hash: u64,
    is_directory: bool,
}

/// Returns a path with `*` for each segment that looks like an ID or a token. That groups the requests
/// for one page, and keeps secrets such as a link to reset a password out of alerts.
pub fn path_pattern(path: &str) -> String {
    format!("/{}", Vec::from_iter(segments(path)).join("/"))
}

fn segments(path: &str) -> impl Iterator<Item = &str> {
    path.split('/').filter(|segment| !segment.is_empty()).map(|segment| {
        let digits = segment.bytes().filter(u8::is_ascii_digit).count();
        let is_id = digits == segment.len() || digits > 0 && segment.len() >= 8;
        let is_data = segment.contains(['@', '%', '=']);
        if is_id || is_data || segment.len() >= 24 { "*" } else { segment }
    })
}

impl Key {
    /// Returns the key of a request's own pattern, and that of its directory if it differs.
    fn of(method: &str, path: &str) -> impl Iterator<Item = Self> + Clone + use<> {
        let mut own = DefaultHasher::new();
        method.hash(&mut own);
        let mut directory = None;
        for (index, segment) in segments(path).enumerate() {
            // The top directory is the whole route, whose health is counted anyway.
            directory = (index > 0 && segment != "*").then(|| own.clone());
            segment.hash(&mut own);
        }

        let directory = directory.map(|mut hasher| {
            "*".hash(&mut hasher);
            Self { hash: hasher.finish(), is_directory: true }
        });
        std::iter::once(Self { hash: own.finish(), is_directory: false }).chain(directory)
    }

    fn bit(self) -> u64 {
        1 << (self.hash % u64::from(u64::BITS))
    }

    fn describe(self, method: &str, path: &str) -> String {
        let pattern = path_pattern(path);
        let mut request = match pattern.rsplit_once('/').filter(|_| self.is_directory) {
            Some((directory, _)) => format!("{method} {directory}/*"),
            None => format!("{method} {pattern}"),
        };
        request.truncate(request.floor_char_boundary(REQUEST_BYTES_MAX));
        request
    }
}

impl FailingPaths {
    /// Counts a request that a backend has answered, or should have.
    pub(crate) fn count(&self, method: &str, path: &str, has_failed: bool, now_ms: u64) {
        let filter = self.filter.load(Ordering::Relaxed);
        if filter == 0 && !has_failed {
            return;
        }
        let keys = Key::of(method, path);
        if !has_failed && keys.clone().all(|key| filter & key.bit() == 0) {
            return;
        }

        let mut watched = lock(&self.watched);
        watched.retain(|watch| watch.is_recent(now_ms));
        for key in keys {
            if let Some(watch) = watched.iter_mut().find(|it| it.key.hash == key.hash) {
                watch.add(has_failed, now_ms);
            } else if has_failed {
                let request = key.describe(method, path);
                begin(&mut watched, Watch::new(key, request, now_ms));
            }
        }
        watched.retain(|watch| watch.outcomes != 0);
        self.filter.store(watched.iter().fold(0, |all, it| all | it.key.bit()), Ordering::Relaxed);
    }

    /// Returns the path with the most failures, if it keeps failing. A directory comes last.
    pub(crate) fn worst(&self, now_ms: u64) -> Option<FailingPath> {
        let watched = lock(&self.watched);
        let failing = watched.iter().filter(|it| it.is_recent(now_ms) && it.keeps_failing());
        let worst = failing.max_by_key(|it| (!it.key.is_directory, it.outcomes.count_ones()))?;
        Some(FailingPath {
            request: worst.request.clone(),
            failures: worst.outcomes.count_ones().into(),
            requests: worst.requests.into(),
        })
    }

    /// Forgets all failures.
    pub(crate) fn clear(&self) {
        let mut watched = lock(&self.watched);
        watched.clear();
        self.filter.store(0, Ordering::Relaxed);
    }
}

/// Adds a watch. In a full table, it replaces the oldest of those with the fewest failures.
fn begin(watched: &mut Vec<Watch>, new: Watch) {
    if watched.len() == WATCHED_MAX {
        let weight = |&it: &usize| (watched[it].outcomes.count_ones(), watched[it].last_failure_ms);
        let least = (0..WATCHED_MAX).min_by_key(weight).expect("the table is full");
        watched.remove(least);
    }
    watched.push(new);
}

impl Watch {
    fn new(key: Key, request: String, now_ms: u64) -> Self {
        Self { key, request, outcomes: 1, requests: 1, last_failure_ms: now_ms }
    }

    fn add(&mut self, has_failed: bool, now_ms: u64) {
        self.outcomes = self.outcomes << 1 | u32::from(has_failed);
        self.requests = (self.requests + 1).min(u32::BITS);
        if has_failed {
            self.last_failure_ms = now_ms;
        }
    }

    fn is_recent(&self, now_ms: u64) -> bool {
        self.last_failure_ms + MEMORY_MS > now_ms
    }

    /// A path has recovered once it has more successes in a row than it had between two failures.
    /// So one success is enough if every request failed, and two are needed if every other one did.
    fn keeps_failing(&self) -> bool {
        if self.outcomes.count_ones() < FAILURES_MIN {
            return false;
        }

        let successes = self.outcomes.trailing_zeros();
        let mut earlier = self.outcomes >> successes >> 1;
        let mut longest_run = 0;
        while earlier != 0 {
            let run = earlier.trailing_zeros();
            longest_run = longest_run.max(run);
            earlier = earlier >> run >> 1;
        }
        successes <= longest_run && successes < RECOVERY_MAX
    }
}

impl fmt::Display for FailingPath {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { request, failures, requests } = self;
        write!(formatter, "{request} keeps failing, in {failures} of its last {requests} requests")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Requests `/checkout` for each `x` (a failure) and `.` (a success), between visits of `/`.
    fn play(outcomes: &str) -> FailingPaths {
        let paths = FailingPaths::default();
        for outcome in outcomes.chars() {
            paths.count("POST", "/checkout", outcome == 'x', 1);
            paths.count("GET", "/checkout", false, 1);
            paths.count("GET", "/", false, 1);
        }
        paths
    }

    #[test]
    fn a_path_fails_from_its_fifth_failure_until_it_recovers() {
        for (outcomes, expected) in [
            ("xxxx", None),
            ("...xxxxx", Some((5, 5))),
            ("xxxxx.", None),
            ("xxxxx.x", Some((6, 7))),
            ("x.x.x.x.x.", Some((5, 10))),
            ("x.x.x.x.x..", None),
            ("xxxx.........x....", Some((5, 18))),
            ("xxxx.........x.....", None),
            (&"x".repeat(99), Some((32, 32))),
            (&"x.........".repeat(9), None),
        ] {
            let worst = play(outcomes).worst(1);
            assert_eq!(worst.map(|it| (it.failures, it.requests)), expected, "{outcomes}");
        }
    }

    #[test]
    fn a_path_is_forgotten_in_time_and_after_32_successes() {
        let paths = play("xxxxx");
        assert_eq!(
            paths.worst(MEMORY_MS).map(|it| it.to_string()).as_deref(),
            Some("POST /checkout keeps failing, in 5 of its last 5 requests")
        );
        assert_eq!(paths.worst(MEMORY_MS + 1), None);

        let paths = play(&format!("x{}", ".".repeat(32)));
        assert_eq!(paths.filter.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn the_pages_of_one_kind_count_together() {
        type Path = fn(u8) -> String;
        let cases: [(Path, &str); 5] = [
            (|it| format!("/v1/orders/{it}/pay/"), "GET /v1/orders/*/pay"),
            (|it| format!("/reset/c0ffee-{it}"), "GET /reset/*"),
            (|_| "/leave/a@b.test".to_owned(), "GET /leave/*"),
            (|it| format!("/products/shoe-{}", char::from(b'a' + it)), "GET /products/*"),
            (|_| "/api/checkout".into(), "GET /api/checkout"),
        ];
        for (path, expected) in cases {
            let paths = FailingPaths::default();
            (0..26).for_each(|it| paths.count("GET", &path(it), true, 1));

            assert_eq!(paths.worst(1).map(|it| it.request).as_deref(), Some(expected));
            assert!(lock(&paths.watched).len() <= WATCHED_MAX);
        }
    }

    #[test]
    fn a_scanner_does_not_displace_a_failing_path() {
        let paths = play("xxxxx");
        for length in 1..99 {
            paths.count("GET", &"/é".repeat(length), true, 1);
        }
        assert_eq!(paths.worst(1).map(|it| it.request).as_deref(), Some("POST /checkout"));
        assert!(lock(&paths.watched).iter().all(|it| it.request.len() <= REQUEST_BYTES_MAX));
    }
}
