//! The values of an application's expired releases, which the logs on its nodes still have. No IO.

use isopod_app::{Application, StoredVariables, Variable};
use isopod_base::times::Timestamp;
use serde::{Deserialize, Serialize};

/// The time for which logs are searched, and a day more.
const LIFE_S: i64 = 32 * 24 * 3600;
/// The record must fit a Secret's 1 MiB.
const BYTES_MAX: usize = 128 << 10;

/// The values that pods have had, and that no kept release has.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Retired {
    /// A line from before this time may have a value that is forgotten, and so is never shown.
    pub(crate) since_s: i64,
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
        Self { since_s: time.map_or(0, Timestamp::seconds), values: Vec::new() }
    }

    /// Adds values, and forgets those beyond the limits.
    pub(crate) fn add(
        &mut self,
        variables: impl IntoIterator<Item = (String, Variable)>,
        now_s: i64,
    ) {
        for (name, variable) in variables {
            self.values.retain(|it| it.variable.value != variable.value);
            self.values.push(Entry { name, variable, retired_s: now_s });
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
        }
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
}
