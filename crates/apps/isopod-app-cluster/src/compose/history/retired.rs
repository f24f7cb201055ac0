//! The values of an application's expired releases, which the logs on its nodes still have. No IO.

use isopod_app::{Application, StoredVariables, Variable};
use isopod_base::times::Timestamp;
use serde::{Deserialize, Serialize};

/// The time for which logs are searched, and a day more.
const LIFE_S: i64 = 32 * 24 * 3600;
/// The record must fit a Secret's 1 MiB.
const BYTES_MAX: usize = 128 << 10;
const PERIODS_MAX: usize = 100;

/// The values that pods have had, and that no kept release has.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Retired {
    /// A line from before this time may have a value that is forgotten, and so is never shown,
    pub(crate) since_s: i64,
    /// unless it is from one of these periods before a `down`, all of whose values are below. Each has its
    /// first and last second. Between them, a namesake may have run.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) periods: Vec<[i64; 2]>,
    /// The oldest first.
    values: Vec<Entry>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Entry {
    name: String,
    variable: Variable,
    retired_s: i64,
}

impl Retired {
    /// Returns that of a record which has not kept any.
    pub(super) fn unknown(application: &Application) -> Self {
        let releases = &application.releases;
        let oldest_kept = releases.iter().find(|it| it.is_kept).filter(|it| it.number > 1);
        let time = oldest_kept.and_then(|it| Timestamp::parse(&it.author.time).ok());
        Self { since_s: time.map_or(0, Timestamp::seconds), ..Self::default() }
    }

    /// Returns it as of the record's deletion. `in_use` has the values of the kept releases.
    pub(super) fn close(mut self, in_use: Vec<(String, Variable)>, now_s: i64) -> Self {
        self.periods.push([self.since_s, now_s]);
        self.add(in_use, now_s);
        self
    }

    /// Takes over the periods of a closed one, with their values.
    pub(crate) fn merge(&mut self, closed: Self, now_s: i64) {
        self.periods.extend(closed.periods);
        self.periods.sort_unstable();
        self.periods.dedup();
        self.periods.drain(..self.periods.len().saturating_sub(PERIODS_MAX));

        let mut all = [std::mem::take(&mut self.values), closed.values].concat();
        all.sort_by_key(|entry| entry.retired_s);
        all.into_iter().for_each(|entry| self.push(entry));
        self.add([], now_s);
    }

    /// Reports whether all values are known that pods have had from one second to another.
    pub(crate) fn covers(&self, [first_s, last_s]: [i64; 2]) -> bool {
        first_s >= self.since_s
            || self.periods.iter().any(|&[start_s, end_s]| start_s <= first_s && last_s <= end_s)
    }

    /// Adds values, and forgets those beyond the limits.
    pub(crate) fn add(
        &mut self,
        variables: impl IntoIterator<Item = (String, Variable)>,
        now_s: i64,
    ) {
        for (name, variable) in variables {
            self.push(Entry { name, variable, retired_s: now_s });
        }

        let size =
            |entry: &Entry| size_of::<Entry>() + entry.name.len() + entry.variable.value.len();
        let mut bytes: usize = self.values.iter().map(size).sum();
        while self
            .values
            .first()
            .is_some_and(|it| bytes > BYTES_MAX || now_s - it.retired_s > LIFE_S)
        {
            let oldest = self.values.remove(0);
            bytes -= size(&oldest);
            self.since_s = self.since_s.max(oldest.retired_s);
            for [start_s, _] in &mut self.periods {
                *start_s = (*start_s).max(oldest.retired_s + 1);
            }
        }
        self.periods.retain(|&[start_s, end_s]| start_s <= end_s && now_s - end_s <= LIFE_S);
    }

    fn push(&mut self, entry: Entry) {
        self.values.retain(|it| it.variable.value != entry.variable.value);
        self.values.push(entry);
    }

    /// Returns each value as a set of its own, since a name may have had several.
    pub(crate) fn variables(&self) -> impl Iterator<Item = StoredVariables> {
        self.values.iter().map(|it| [(it.name.clone(), it.variable.clone())].into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lines_of_a_forgotten_value_are_no_longer_shown() {
        let large = "x".repeat(BYTES_MAX - 1000);
        let mut retired = Retired::default();
        for (value, now_s, expected) in [
            ("a", 10, (1, 0)),
            ("b", 20, (2, 0)),
            ("a", 30, (2, 0)),
            ("c", 25 + LIFE_S, (2, 20)),
            (&large[1..], 26 + LIFE_S, (3, 20)),
            (&large, 27 + LIFE_S, (1, 26 + LIFE_S)),
        ] {
            let variable = Variable { value: value.into(), ..Variable::default() };
            retired.add([("KEY".to_owned(), variable)], now_s);
            assert_eq!((retired.variables().count(), retired.since_s), expected, "at {now_s}");
        }
    }

    #[test]
    fn a_closed_period_is_covered_until_one_of_its_values_is_forgotten() {
        let in_use =
            vec![("KEY".to_owned(), Variable { value: "a".into(), ..Variable::default() })];
        let closed = Retired { since_s: 10, ..Retired::default() }.close(in_use, 20);
        let mut retired = Retired { since_s: 30, ..Retired::default() };
        retired.merge(closed, 30);

        let covered = |retired: &Retired| {
            [[9, 9], [10, 20], [15, 35], [25, 25], [30, 99]].map(|span| retired.covers(span))
        };
        assert_eq!(covered(&retired), [false, true, false, false, true]);
        assert_eq!(retired.variables().count(), 1);

        let large = Variable { value: "x".repeat(BYTES_MAX), ..Variable::default() };
        retired.add([("KEY".to_owned(), large)], 30);
        assert!(!retired.covers([10, 10]) && !retired.covers([20, 20]));
    }
}
