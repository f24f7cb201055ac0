//! Decides how an Event is written, by the rules and numbers of client-go's `EventCorrelator`.
//!
//! 1. From the tenth distinct message on, Events that differ only in their message are combined.
//! 2. A repeat raises the count of the first Event.
//! 3. A source may write 25 Events of one type about an object, and then one in five minutes.
//!
//! An Event that the third rule drops is still counted, so the next write has the true count.

use std::collections::{HashMap, HashSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::Object;

const DISTINCT_MESSAGES_MAX: usize = 10;
/// After this time without a similar Event, messages are no longer combined.
const COMBINING_PERIOD: Duration = Duration::from_secs(600);
const COMBINED_PREFIX: &str = "(combined from similar events): ";
const BURST: u32 = 25;
const REFILL_INTERVAL: Duration = Duration::from_secs(300);
/// The most entries of each cache.
const CACHE_SIZE: usize = 4096;

/// The request that records an Event.
#[derive(Debug, PartialEq)]
pub(super) enum Write {
    Create(Value),
    /// A later state of an Event that has been written before.
    Update(Value),
}

/// The rules that apply besides the counting of repeats.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Limit {
    Standard,
    None,
}

pub(super) struct Correlator {
    limit: Limit,
    groups: Cache<Group>,
    series: Cache<Series>,
    buckets: Cache<TokenBucket>,
}

/// The Events that differ only in their message.
struct Group {
    messages: HashSet<u64>,
    last_seen: Instant,
}

/// The occurrences that one stored Event stands for.
struct Series {
    name: Value,
    first_timestamp: Value,
    count: i64,
    is_written: bool,
}

struct TokenBucket {
    tokens: u32,
    refilled: Instant,
}

/// A bounded map that forgets the entries which have not been used for longest, half at a time.
struct Cache<T> {
    recent: HashMap<u64, T>,
    older: HashMap<u64, T>,
}

impl Correlator {
    pub(super) fn new(limit: Limit) -> Self {
        Self {
            limit,
            groups: Cache::default(),
            series: Cache::default(),
            buckets: Cache::default(),
        }
    }

    /// Returns the write for an Event, or `None` if its source has written too many.
    pub(super) fn correlate(&mut self, mut event: Value, now: Instant) -> Option<Write> {
        let object = &event["involvedObject"];
        let subject = ["kind", "namespace", "name", "uid"].map(|field| object[field].text());
        let bucket_key = hash((&event["source"], subject, &event["type"]));
        let group_key = hash((bucket_key, &event["reason"]));
        let message = event["message"].text();

        let is_limited = self.limit == Limit::Standard;
        let new_group = || Group { messages: HashSet::new(), last_seen: now };
        let is_combined =
            is_limited && self.groups.entry(group_key, new_group).add(hash(message), now);
        let series_key =
            if is_combined { group_key } else { hash((group_key, &object["fieldPath"], message)) };
        if is_combined {
            event["message"] = format!("{COMBINED_PREFIX}{message}").into();
        }

        let series = self.series.entry(series_key, || Series {
            name: event["metadata"]["name"].clone(),
            first_timestamp: event["firstTimestamp"].clone(),
            count: 0,
            is_written: false,
        });
        series.count += 1;

        let full_bucket = || TokenBucket { tokens: BURST, refilled: now };
        if is_limited && !self.buckets.entry(bucket_key, full_bucket).take(now) {
            return None;
        }

        event["metadata"]["name"] = series.name.clone();
        event["firstTimestamp"] = series.first_timestamp.clone();
        event["count"] = series.count.into();
        let was_written = std::mem::replace(&mut series.is_written, true);
        Some(if was_written { Write::Update(event) } else { Write::Create(event) })
    }
}

impl Group {
    /// Notes a message, and returns whether its Event is to be combined with the others.
    fn add(&mut self, message: u64, now: Instant) -> bool {
        if now.duration_since(self.last_seen) > COMBINING_PERIOD {
            self.messages.clear();
        }
        self.last_seen = now;

        if self.messages.len() + 1 < DISTINCT_MESSAGES_MAX {
            self.messages.insert(message);
        }
        !self.messages.contains(&message)
    }
}

impl TokenBucket {
    fn take(&mut self, now: Instant) -> bool {
        while self.tokens < BURST && now.duration_since(self.refilled) >= REFILL_INTERVAL {
            self.tokens += 1;
            self.refilled += REFILL_INTERVAL;
        }
        if self.tokens == BURST {
            self.refilled = now;
        }

        let has_token = self.tokens > 0;
        self.tokens = self.tokens.saturating_sub(1);
        has_token
    }
}

impl<T> Default for Cache<T> {
    fn default() -> Self {
        Self { recent: HashMap::new(), older: HashMap::new() }
    }
}

impl<T> Cache<T> {
    fn entry(&mut self, key: u64, create: impl FnOnce() -> T) -> &mut T {
        let known = self.older.remove(&key);
        if self.recent.len() >= CACHE_SIZE / 2 && !self.recent.contains_key(&key) {
            self.older = std::mem::take(&mut self.recent);
        }
        self.recent.entry(key).or_insert_with(|| known.unwrap_or_else(create))
    }
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    struct Source {
        correlator: Correlator,
        start: Instant,
    }

    impl Source {
        fn new() -> Self {
            Self { correlator: Correlator::new(Limit::Standard), start: Instant::now() }
        }

        /// Returns the write as `VERB NAME COUNT MESSAGE`. An Event's name is its second.
        fn record(&mut self, second: u64, pod: &str, kind: &str, message: &str) -> String {
            let event = json!({"metadata": {"name": second.to_string()}, "reason": "Unhealthy",
                "involvedObject": {"kind": "Pod", "name": pod}, "type": kind, "message": message});
            let now = self.start + Duration::from_secs(second);
            let (verb, event) = match self.correlator.correlate(event, now) {
                Some(Write::Create(event)) => ("create", event),
                Some(Write::Update(event)) => ("update", event),
                None => return "drop".into(),
            };
            format!("{verb} {} {} {}", event.name(), event["count"], event["message"].text())
        }
    }

    #[test]
    fn changing_messages_are_combined_and_then_limited() {
        let mut source = Source::new();
        let mut fail = |second: u64| source.record(second, "p", "Warning", &format!("at {second}"));
        let writes = Vec::from_iter((0..=600).map(&mut fail));

        assert_eq!(writes[8], "create 8 1 at 8");
        assert_eq!(writes[9], "create 9 1 (combined from similar events): at 9");
        assert_eq!(writes[24], "update 9 16 (combined from similar events): at 24");
        assert_eq!(writes[300], "update 9 292 (combined from similar events): at 300");
        assert_eq!(writes.iter().filter(|write| *write != "drop").count(), 27);
        assert_eq!(fail(1300), "create 1300 1 at 1300");
    }

    #[test]
    fn a_flood_does_not_silence_another_object_or_type() {
        let mut source = Source::new();
        let writes = Vec::from_iter((0..30).map(|at| source.record(at, "p", "Warning", "down")));
        assert_eq!(writes[24..26], ["update 0 25 down", "drop"]);

        assert_eq!(source.record(30, "q", "Warning", "down"), "create 30 1 down");
        assert_eq!(source.record(31, "p", "Normal", "up"), "create 31 1 up");
    }

    #[test]
    fn a_busy_object_stays_limited_while_many_others_pass() {
        let mut source = Source::new();
        let mut written = 0;
        for number in 0..2 * CACHE_SIZE {
            source.record(0, &number.to_string(), "Warning", "down");
            written += usize::from(source.record(0, "p", "Warning", "down") != "drop");
        }

        let Cache { recent, older } = &source.correlator.buckets;
        assert_eq!(written, 25);
        assert!(recent.len() + older.len() <= CACHE_SIZE);
    }
}
