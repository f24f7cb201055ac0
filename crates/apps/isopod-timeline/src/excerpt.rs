//! One application's entries, as they are read, sent and combined. No IO.

use std::collections::{BTreeMap, HashMap};
use std::io;

use isopod_app::Application;
use isopod_app_api::timeline::Timeline;
use isopod_log_archive::Mask;
use isopod_log_archive::frames::{self, put_field, take_field};

use crate::sample::{DAY_BYTES_MAX, Entry, Section};
use crate::series::Series;
use crate::{Batch, DAY_S, MINUTE_S, Range, SITE, Sample, Usage};

/// The entries of one application, by day.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Excerpt(pub(crate) BTreeMap<i64, Vec<u8>>);

impl Excerpt {
    /// Returns the samples that wait in a batch, with those of the whole server.
    #[must_use]
    pub fn of_batch(batch: &Batch, application: &str) -> Self {
        let mut excerpt = Self::default();
        for (day, sections) in &batch.days {
            for entries in [application, SITE].iter().filter_map(|name| sections.get(*name)) {
                excerpt.0.entry(*day).or_default().extend(entries);
            }
        }
        excerpt
    }

    /// Adds an application's part of the bytes of a day's file.
    pub fn add_day(&mut self, application: &str, day: i64, file: &[u8]) {
        for section in Section::all_in(file).filter(|it| it.application == application) {
            self.add_section(day, &section);
        }
    }

    pub(crate) fn add_section(&mut self, day: i64, section: &Section<'_>) {
        self.0.entry(day).or_default().extend_from_slice(&section.entries());
    }

    /// Adds the entries of another node. Two nodes may well have measured the same.
    pub fn add(&mut self, other: Self) {
        for (day, entries) in other.0 {
            self.0.entry(day).or_default().extend(entries);
        }
    }

    /// Adds the entries that it lacks. So a history that has been copied there and back counts once.
    pub fn unite(&mut self, other: &Self) {
        for (day, entries) in &other.0 {
            let own = self.0.entry(*day).or_default();
            let mut unmatched = HashMap::<_, usize>::new();
            Entry::all_in(own).for_each(|entry| *unmatched.entry(entry.bytes).or_default() += 1);

            let mut missing = Vec::new();
            for Entry { bytes, .. } in Entry::all_in(entries) {
                match unmatched.get_mut(bytes) {
                    Some(count) if *count > 0 => *count -= 1,
                    _ => missing.extend_from_slice(bytes),
                }
            }
            own.extend(missing);
        }
    }

    /// Makes one sample of the nodes' use by a service in each minute, since samples count as following
    /// each other. `names` has other names for services.
    pub(crate) fn join_nodes(&mut self, names: &BTreeMap<String, String>) {
        for entries in self.0.values_mut() {
            let stored = std::mem::take(entries);
            let mut minutes = BTreeMap::<_, Usage>::new();
            for entry in Entry::all_in(&stored) {
                match entry.sample() {
                    Some(Sample::Usage(service, usage)) => {
                        let service = names.get(service).map_or(service, String::as_str);
                        let sum = minutes.entry((entry.second / MINUTE_S, service)).or_default();
                        sum.span_ms = sum.span_ms.max(usage.span_ms);
                        sum.cpu_ms = sum.cpu_ms.saturating_add(usage.cpu_ms);
                        sum.memory_kib = sum.memory_kib.saturating_add(usage.memory_kib);
                        sum.restarts = sum.restarts.saturating_add(usage.restarts);
                    }
                    Some(Sample::Event(mut event)) => {
                        event.service =
                            event.service.map(|it| names.get(&it).cloned().unwrap_or(it));
                        Sample::Event(event).encode(entry.second.cast_unsigned(), entries);
                    }
                    _ => entries.extend_from_slice(entry.bytes),
                }
            }
            for ((minute, service), usage) in minutes {
                let second = minute * MINUTE_S + MINUTE_S / 2;
                Sample::Usage(service, usage).encode(second.cast_unsigned(), entries);
            }
        }
    }

    /// Masks the paths of failed requests. Those of a second whose values the mask may lack are dropped.
    pub fn conceal(&mut self, mask: &Mask, can_mask: impl Fn(i64) -> bool) {
        for (day, entries) in &mut self.0 {
            let stored = std::mem::take(entries);
            for entry in Entry::all_in(&stored) {
                match entry.failures() {
                    Some(_) if !can_mask(day * DAY_S + entry.second) => {}
                    Some((text, count)) => Sample::Failures(&mask.conceal(text), count)
                        .encode(entry.second.cast_unsigned(), entries),
                    None => entries.extend_from_slice(entry.bytes),
                }
            }
        }
    }

    /// Drops the entries up to a time.
    pub(crate) fn drop_until(&mut self, time_s: i64) {
        for (day, entries) in self.0.range_mut(..=time_s.div_euclid(DAY_S)) {
            let later = Entry::all_in(entries).filter(|it| day * DAY_S + it.second > time_s);
            *entries = Vec::from_iter(later.map(|entry| entry.bytes)).concat();
        }
    }

    /// Drops what is older than an application's first release, and so is of a deleted namesake. A
    /// cluster's nodes do not learn of a deletion. `earlier_s` is the start of its time before a `down`.
    pub fn drop_before(&mut self, application: &Application, earlier_s: Option<i64>) {
        if let Some(first_s) = application.release(1).and_then(crate::releases::time_of) {
            self.drop_until(earlier_s.map_or(first_s, |it| it.min(first_s)) - 1);
        }
    }

    /// Adds the samples up.
    #[must_use]
    pub fn timeline(&self, range: Range) -> Timeline {
        let mut series = Series::new(range);
        for (day, entries) in &self.0 {
            for entry in Entry::all_in(entries) {
                if let Some(sample) = entry.sample() {
                    series.add(day * DAY_S + entry.second, sample);
                }
            }
        }
        series.finish()
    }

    /// Returns its bytes for another machine.
    ///
    /// # Errors
    /// Fails without memory.
    pub fn encode(&self) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        for (day, entries) in &self.0 {
            put_field(&mut bytes, day.to_string().as_bytes());
            put_field(&mut bytes, &frames::compress(entries)?);
        }
        Ok(bytes)
    }

    /// Undoes [`Self::encode`].
    ///
    /// # Errors
    /// Fails for any other bytes.
    pub fn decode(mut bytes: &[u8]) -> io::Result<Self> {
        let mut excerpt = Self::default();
        while !bytes.is_empty() {
            let mut take = || {
                let day: i32 = str::from_utf8(take_field(&mut bytes)?).ok()?.parse().ok()?;
                Some((day, frames::decompress(take_field(&mut bytes)?, DAY_BYTES_MAX)?))
            };
            let (day, entries) = take().ok_or_else(|| io::Error::other("a timeline is damaged"))?;
            excerpt.0.insert(day.into(), entries);
        }
        Ok(excerpt)
    }
}
