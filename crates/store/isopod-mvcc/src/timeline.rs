//! The map from times to revisions, and the budget of compacted history that stays readable.
//!
//! Both are the same on every member, because they follow from commands alone. The leader
//! periodically proposes a *date* ([`crate::Request::Date`]), which records the time and the newest
//! revision as a [`Moment`]. A compaction uses the moments to find the oldest revision whose history
//! fits the budget. With a budget of 0, no moments are recorded.

use std::collections::VecDeque;

use crate::codec::reader::Reader;
use crate::state::State;
use crate::varint::{put, put_signed};
use crate::{DateRequest, DecodeError, KeyValue, Revision};

/// The approximate size of a version, without its key and value.
const RECORD_BYTES: u64 = 16;
/// Moments in a chunk of a snapshot.
const MOMENTS_PER_CHUNK: usize = 16 << 10;
/// The base from which a snapshot's first moment is counted.
const START: Moment = Moment { time_s: 0, revision: 0, superseded_bytes: 0 };

/// A time, and the revision that was the newest then.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Moment {
    /// Seconds since 1970.
    pub time_s: u64,
    /// The newest revision then.
    pub revision: Revision,
    /// [`Timeline::superseded_bytes`] then.
    superseded_bytes: u64,
}

/// The dates of a state, and the budget of its history.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Timeline {
    /// The budget in bytes for compacted history that stays readable; 0 disables history.
    budget_bytes: u64,
    /// The size of all versions that were superseded since history was enabled.
    superseded_bytes: u64,
    /// The size of the compacted versions that are kept as history.
    kept_bytes: u64,
    /// In the order of revisions, and of times.
    moments: VecDeque<Moment>,
}

impl Timeline {
    /// The budget in bytes for compacted history that stays readable; 0 is none.
    pub fn budget_bytes(&self) -> u64 {
        self.budget_bytes
    }

    /// The first moment that is known, and the last.
    pub fn bounds(&self) -> Option<(Moment, Moment)> {
        Some((*self.moments.front()?, *self.moments.back()?))
    }

    /// The last moment that is known at a time, in seconds since 1970.
    pub fn at(&self, time_s: u64) -> Option<Moment> {
        let after = self.moments.partition_point(|moment| moment.time_s <= time_s);
        after.checked_sub(1).map(|at| self.moments[at])
    }

    /// Returns the size of the versions that were superseded since the last moment.
    pub fn undated_bytes(&self) -> u64 {
        let dated = self.moments.back().map_or(0, |moment| moment.superseded_bytes);
        self.superseded_bytes.saturating_sub(dated)
    }

    /// Counts a version that only the history still needs.
    pub(crate) fn supersede(&mut self, key: &[u8], value: &[u8]) {
        if self.budget_bytes > 0 {
            self.superseded_bytes += key.len() as u64 + value.len() as u64 + RECORD_BYTES;
        }
    }

    /// Sets the budget, and records a moment unless `newest` has one. A budget of 0 clears everything.
    fn date(&mut self, date: DateRequest, newest: Revision) {
        let DateRequest { time_s, history_bytes } = date;
        if history_bytes == 0 {
            *self = Self::default();
            return;
        }

        self.budget_bytes = history_bytes;
        let last = self.moments.back();
        if last.is_none_or(|last| last.revision < newest) {
            // Another leader's clock may be behind: time stands still until it has caught up.
            let time_s = last.map_or(time_s, |last| last.time_s.max(time_s));
            let superseded_bytes = self.superseded_bytes;
            self.moments.push_back(Moment { time_s, revision: newest, superseded_bytes });
        }
    }

    /// Returns the bytes that had been superseded when a revision was the newest, or at the next
    /// recorded moment.
    fn superseded_at(&self, revision: Revision) -> u64 {
        let at = self.moments.partition_point(|moment| moment.revision < revision);
        self.moments.get(at).map_or(self.superseded_bytes, |moment| moment.superseded_bytes)
    }

    /// Drops the oldest moments until the history up to `compacted` fits the budget, and updates
    /// `kept_bytes`. Returns the revision at which the history then begins.
    fn cut(&mut self, compacted: Revision) -> Revision {
        let superseded = self.superseded_at(compacted);
        let bytes_since = |moment: &Moment| superseded.saturating_sub(moment.superseded_bytes);
        let budget = self.budget_bytes;
        let over_budget = self
            .moments
            .partition_point(|moment| moment.revision < compacted && bytes_since(moment) > budget);
        self.moments.drain(..over_budget);

        // Without a moment before the compaction, no history is kept.
        let oldest = self.moments.front().filter(|moment| moment.revision < compacted);
        self.kept_bytes = oldest.map_or(0, bytes_since);
        oldest.map_or(compacted, |moment| moment.revision)
    }

    /// Returns the chunks of a snapshot, or none without history. Each repeats the totals, and holds
    /// some of the moments as deltas from their predecessors.
    pub(crate) fn chunks(&self, tag: u8, retained: Revision) -> Vec<Vec<u8>> {
        let mut chunks = Vec::new();
        let mut before = START;
        let mut rest = self.moments.iter().copied();
        // A budget without moments still needs one chunk, for the totals.
        while (chunks.is_empty() && self.budget_bytes > 0) || rest.len() > 0 {
            let mut chunk = vec![tag];
            put_signed(&mut chunk, retained);
            put(&mut chunk, self.budget_bytes);
            put(&mut chunk, self.superseded_bytes);
            put(&mut chunk, self.kept_bytes);
            put(&mut chunk, rest.len().min(MOMENTS_PER_CHUNK) as u64);

            // Differences make short varints.
            for moment in rest.by_ref().take(MOMENTS_PER_CHUNK) {
                put(&mut chunk, moment.time_s - before.time_s);
                put_signed(&mut chunk, moment.revision - before.revision);
                put(&mut chunk, moment.superseded_bytes - before.superseded_bytes);
                before = moment;
            }
            chunks.push(chunk);
        }
        chunks
    }

    /// Reads one chunk of a snapshot, and returns its retained revision.
    pub(crate) fn read(&mut self, reader: &mut Reader<'_>) -> Result<Revision, DecodeError> {
        let retained = reader.signed("retained revision")?;
        self.budget_bytes = reader.number("budget of the history")?;
        self.superseded_bytes = reader.number("superseded bytes")?;
        self.kept_bytes = reader.number("kept bytes")?;

        let mut before = self.moments.back().copied().unwrap_or(START);
        let moments = reader.list("moments", |reader| {
            let offset = reader.offset();
            let seconds = reader.number("time")?;
            let revisions = reader.number("revision")?;
            let bytes = reader.number("size")?;
            let moment = before.advanced_by(seconds, revisions, bytes);
            before = moment.ok_or(DecodeError::Malformed { field: "moment", offset })?;
            Ok(before)
        })?;
        self.moments.extend(moments);
        Ok(retained)
    }
}

impl Moment {
    /// Adds the deltas that a snapshot stores. Returns `None` on overflow.
    fn advanced_by(self, seconds: u64, revisions: u64, bytes: u64) -> Option<Self> {
        Some(Self {
            time_s: self.time_s.checked_add(seconds)?,
            revision: self.revision.checked_add_unsigned(revisions)?,
            superseded_bytes: self.superseded_bytes.checked_add(bytes)?,
        })
    }
}

impl State {
    /// The mapping between times and revisions, as far as history is kept.
    pub fn timeline(&self) -> &Timeline {
        &self.timeline
    }

    /// The oldest revision that [`State::range_of_history`] reads: that of the compaction, or an
    /// older one.
    pub fn retained_revision(&self) -> Revision {
        self.revision.retained
    }

    /// Returns the approximate size of the versions that are kept only as history.
    pub fn history_bytes(&self) -> u64 {
        self.timeline.kept_bytes
    }

    /// Returns whether the state has this budget and, unless that is 0, a date for its newest
    /// revision.
    pub fn is_dated(&self, history_bytes: u64) -> bool {
        let Timeline { budget_bytes, moments, .. } = &self.timeline;
        let last = moments.back().map(|moment| moment.revision);
        *budget_bytes == history_bytes && (history_bytes == 0 || last == Some(self.revision.newest))
    }

    pub(crate) fn date(&mut self, date: DateRequest) {
        let has_new_budget = date.history_bytes != self.timeline.budget_bytes;
        self.timeline.date(date, self.revision.newest);
        if has_new_budget {
            self.cut_history();
        }
    }

    /// Drops the oldest history until the rest fits the budget. Dropped history never returns.
    pub(crate) fn cut_history(&mut self) {
        let compacted = self.revision.compacted;
        self.revision.retained = self.timeline.cut(compacted).max(self.revision.retained);
    }

    pub(crate) fn supersede(&mut self, old: &KeyValue) {
        self.timeline.supersede(&old.key, &old.value);
    }
}
