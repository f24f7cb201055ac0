//! Sets of completion indexes in their text form, such as `1,3-5,7`.

use std::collections::BTreeSet;

/// Reads the indexes below `end`.
pub(super) fn parse(text: &str, end: i64) -> BTreeSet<i64> {
    let range = |part: &str| {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        Some(first.parse::<i64>().ok()?..=last.parse::<i64>().ok()?.min(end - 1))
    };
    text.split(',').filter_map(range).flatten().collect()
}

pub(super) fn format(indexes: &BTreeSet<i64>) -> String {
    let sorted: Vec<i64> = indexes.iter().copied().collect();
    let run = |run: &[i64]| match run {
        [first, _, .., last] => format!("{first}-{last}"),
        short => short.iter().map(i64::to_string).collect::<Vec<_>>().join(","),
    };
    sorted.chunk_by(|a, b| a + 1 == *b).map(run).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    #[test]
    fn runs_of_three_become_ranges() {
        for (text, end, expected) in
            [("", 9, ""), ("0-1,3,4,5,7", 9, "0,1,3-5,7"), ("0-8", 4, "0-3")]
        {
            assert_eq!(super::format(&super::parse(text, end)), expected);
        }
    }
}
