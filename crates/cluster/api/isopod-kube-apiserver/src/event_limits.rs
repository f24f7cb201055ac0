//! The EventRateLimit admission plugin: token buckets for the writes of Events.

use std::collections::HashMap;
use std::num::NonZeroU32;
use std::sync::Mutex;
use std::time::Instant;

use isopod_base::lock;
use serde::Deserialize;
use serde_json::Value;

const DEFAULT_CACHE_SIZE: usize = 4096;

/// One entry of the plugin's `limits`.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct EventLimit {
    #[serde(rename = "type")]
    scope: Scope,
    qps: NonZeroU32,
    burst: NonZeroU32,
    /// The most buckets that are remembered; zero selects the default.
    #[serde(default)]
    cache_size: usize,
}

/// The Events that share a bucket.
#[derive(Debug, Clone, Copy, Deserialize)]
enum Scope {
    Server,
    Namespace,
    User,
    SourceAndObject,
}

/// A write of an Event.
pub(crate) struct EventWrite<'a> {
    pub(crate) namespace: &'a str,
    pub(crate) user: &'a str,
    pub(crate) event: &'a Value,
}

struct Bucket {
    tokens: f64,
    used_at: Instant,
}

/// The limits, each with its buckets by key.
pub(crate) struct EventLimiter(Vec<(EventLimit, Mutex<HashMap<String, Bucket>>)>);

impl EventLimiter {
    pub(crate) fn new(limits: &[EventLimit]) -> Self {
        Self(limits.iter().map(|limit| (limit.clone(), Mutex::default())).collect())
    }

    /// Charges a write to every limit, as upstream does, and returns the reason to refuse it.
    pub(crate) fn charge(&self, write: &EventWrite<'_>, now: Instant) -> Option<String> {
        let mut refusal = None;
        for (limit, buckets) in &self.0 {
            let key = limit.scope.key(write);
            let mut buckets = lock(buckets);
            if !limit.take_token(&mut buckets, &key, now) {
                refusal = Some(format!("limit reached on type {:?} for key {key}", limit.scope));
            }
        }
        refusal
    }
}

impl EventLimit {
    fn take_token(&self, buckets: &mut HashMap<String, Bucket>, key: &str, now: Instant) -> bool {
        let capacity = if self.cache_size == 0 { DEFAULT_CACHE_SIZE } else { self.cache_size };
        if buckets.len() >= capacity && !buckets.contains_key(key) {
            let oldest = buckets.values().map(|bucket| bucket.used_at).min();
            buckets.retain(|_, bucket| Some(bucket.used_at) != oldest);
        }

        let burst = f64::from(self.burst.get());
        let full = Bucket { tokens: burst, used_at: now };
        let bucket = buckets.entry(key.to_owned()).or_insert(full);
        let earned = now.duration_since(bucket.used_at).as_secs_f64() * f64::from(self.qps.get());
        bucket.tokens = (bucket.tokens + earned).min(burst);
        bucket.used_at = now;

        let has_token = bucket.tokens >= 1.0;
        if has_token {
            bucket.tokens -= 1.0;
        }
        has_token
    }
}

impl Scope {
    fn key(self, write: &EventWrite<'_>) -> String {
        match self {
            Self::Server => String::new(),
            Self::Namespace => write.namespace.to_owned(),
            Self::User => write.user.to_owned(),
            Self::SourceAndObject => source_and_object(write.event),
        }
    }
}

/// Joins the fields that tell the sender and the subject of an Event, in either API group.
fn source_and_object(event: &Value) -> String {
    let either = |core, newer| event.get(core).or(event.get(newer)).unwrap_or(&Value::Null);
    let source = either("source", "deprecatedSource");
    let object = either("involvedObject", "regarding");

    let sender = ["component", "host"].map(|field| &source[field]);
    let subject = ["kind", "namespace", "name", "uid", "apiVersion"].map(|field| &object[field]);
    sender.into_iter().chain(subject).filter_map(Value::as_str).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde_json::json;

    use super::*;

    #[test]
    fn each_namespace_has_a_burst_and_then_a_rate() {
        let limit = json!({"type": "Namespace", "qps": 1, "burst": 2, "cacheSize": 2});
        let limiter = EventLimiter::new(&[serde_json::from_value(limit).expect("a limit")]);
        let start = Instant::now();

        for (namespace, time_ms, is_admitted) in [
            ("a", 0, true),
            ("a", 1, true),
            ("a", 2, false),
            ("b", 3, true),
            ("a", 1100, true),
            ("a", 1101, false),
            // The bucket of b makes room, and that of a stays empty.
            ("c", 1102, true),
            ("a", 1103, false),
        ] {
            let write = EventWrite { namespace, user: "u", event: &Value::Null };
            let refusal = limiter.charge(&write, start + Duration::from_millis(time_ms));
            assert_eq!(refusal.is_none(), is_admitted, "{namespace} at {time_ms}");
        }
    }
}
