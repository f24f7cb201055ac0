//! Any bytes are read as a stored day of timelines and as a segment of logs, bare and behind a right checksum.

#![no_main]

use isopod_log_archive::{Matches, Pattern, Query, frames};
use isopod_timeline::{Excerpt, Range};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    for file in [bytes, &frames::encode(bytes)] {
        let mut excerpt = Excerpt::decode(file).unwrap_or_default();
        excerpt.add_day("a", 0, file);
        let timeline = excerpt.timeline(Range::by_minute(0, 599));
        assert!(timeline.domains.iter().all(|domain| domain.requests.len() == 10));

        let query = Query {
            pattern: Pattern::literal("a", false).ok(),
            limit: Some(3),
            ..Query::default()
        };
        let mut matches = Matches::default();
        matches.add_segment(file, 0, &query);
        assert!(matches.finish(&query).lines.len() <= 3);
    }
});
