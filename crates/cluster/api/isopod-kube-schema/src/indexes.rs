//! Sets of a Job's completion indexes, such as `1,3-5,7`, for validation and the controller.
//!
//! A set holds intervals, so its memory follows the length of its text and not the number of
//! indexes.

use std::collections::BTreeMap;
use std::fmt;

/// A set of indexes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct IndexSet {
    /// The last index of each interval, by its first. Intervals neither overlap nor touch.
    intervals: BTreeMap<i64, i64>,
}

/// A malformed list of indexes.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum IndexError {
    /// An interval has several hyphens.
    #[error(
        "the fragment {0:?} violates the requirement that an index interval can have at most two \
         parts separated by '-'"
    )]
    Fragment(String),
    /// An index is no number.
    #[error("cannot convert string to integer for index: {0:?}")]
    Number(String),
    /// An index is not below the Job's completions.
    #[error("too large index: \"{0}\"")]
    TooLarge(i64),
    /// An index is not above the one before it.
    #[error("non-increasing order, previous: {0}, current: {1}")]
    Order(i64, i64),
}

impl IndexSet {
    /// Parses a list that a user wrote. Its indexes must increase, and be below `completions`.
    pub fn parse(text: &str, completions: i64) -> Result<Self, IndexError> {
        let mut set = Self::default();
        let mut previous = None;
        for fragment in text.split(',').filter(|_| !text.is_empty()) {
            let (first, last) = parse_interval(fragment)?;
            for index in [Some(first), last].into_iter().flatten() {
                if index >= completions {
                    return Err(IndexError::TooLarge(index));
                }
                if let Some(previous) = previous.replace(index).filter(|own| *own >= index) {
                    return Err(IndexError::Order(previous, index));
                }
            }
            set.insert_interval(first, last.unwrap_or(first));
        }
        Ok(set)
    }

    /// Reads the well-formed indexes below `completions` from a stored list. A Job that was scaled
    /// down may list higher ones.
    pub fn from_stored(text: &str, completions: i64) -> Self {
        let mut set = Self::default();
        for (first, last) in text.split(',').flat_map(parse_interval) {
            let last = last.unwrap_or(first).min(completions - 1);
            if first <= last {
                set.insert_interval(first, last);
            }
        }
        set
    }

    /// Adds an index.
    pub fn insert(&mut self, index: i64) {
        self.insert_interval(index, index);
    }

    /// Returns whether the set has an index.
    pub fn contains(&self, index: i64) -> bool {
        self.intervals.range(..=index).next_back().is_some_and(|(_, last)| index <= *last)
    }

    /// Returns the number of indexes.
    pub fn count(&self) -> i64 {
        self.intervals.iter().map(|(first, last)| last - first + 1).sum()
    }

    /// Returns the number of indexes that both sets have.
    pub fn count_shared(&self, other: &Self) -> i64 {
        let mut count = 0;
        for (&first, &last) in &self.intervals {
            let earlier = other.intervals.range(..=last).rev();
            for (&start, &end) in earlier.take_while(|(_, end)| **end >= first) {
                count += end.min(last) - start.max(first) + 1;
            }
        }
        count
    }

    fn insert_interval(&mut self, mut first: i64, mut last: i64) {
        while let Some((&start, &end)) = self.intervals.range(..=last + 1).next_back()
            && end + 1 >= first
        {
            self.intervals.remove(&start);
            first = first.min(start);
            last = last.max(end);
        }
        self.intervals.insert(first, last);
    }
}

impl fmt::Display for IndexSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (position, (first, last)) in self.intervals.iter().enumerate() {
            let separator = if position == 0 { "" } else { "," };
            match last - first {
                0 => write!(f, "{separator}{first}")?,
                1 => write!(f, "{separator}{first},{last}")?,
                _ => write!(f, "{separator}{first}-{last}")?,
            }
        }
        Ok(())
    }
}

/// Parses `N` or `N-M`.
fn parse_interval(fragment: &str) -> Result<(i64, Option<i64>), IndexError> {
    let number = |word: &str| word.parse().map_err(|_| IndexError::Number(word.into()));
    match fragment.split('-').collect::<Vec<_>>()[..] {
        [only] => Ok((number(only)?, None)),
        [first, last] => Ok((number(first)?, Some(number(last)?))),
        _ => Err(IndexError::Fragment(fragment.into())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_lists_are_merged_and_cut() {
        for (text, completions, expected) in [
            ("", 9, ""),
            ("0-1,3,4,5,7", 9, "0,1,3-5,7"),
            ("0-8", 4, "0-3"),
            ("7,x,2-6,3,5-4,0-9223372036854775807", 9, "0-8"),
        ] {
            assert_eq!(IndexSet::from_stored(text, completions).to_string(), expected);
        }
    }

    #[test]
    fn a_wide_range_is_counted_without_being_expanded() {
        let wide = IndexSet::parse("2,5-1999999999", 2_000_000_000).unwrap();
        let mut done = IndexSet::from_stored("0-3,6", 9);
        done.insert(4);
        done.insert(5);

        assert_eq!(wide.intervals.len(), 2);
        assert_eq!(wide.count(), 1_999_999_996);
        assert_eq!([wide.count_shared(&done), done.count_shared(&wide)], [3, 3]);
        assert_eq!([2, 4, 5].map(|index| wide.contains(index)), [true, false, true]);
    }
}
