//! Chooses an image's version for a range in the syntax of npm, Composer, Bundler or Python.

use std::cmp::Ordering;

use super::pattern;

/// Returns the first candidate within the range, or else the range's own first version.
///
/// A candidate such as `3.12` stands for the latest release of that line.
pub(super) fn choose(range: &str, candidates: &[String]) -> Option<String> {
    let comparator = pattern(r"([<>=!~^]*)\s*v?(\d+(?:\.\d+)*)");
    let allows = |candidate: &&String| {
        let mut alternatives = range.split('|').filter(|it| comparator.is_match(it));
        alternatives.any(|alternative| {
            let mut comparators = comparator.captures_iter(alternative);
            comparators.all(|it| satisfies(&numbers(candidate), &it[1], &numbers(&it[2])))
        })
    };
    if let Some(candidate) = candidates.iter().find(allows) {
        return Some(candidate.clone());
    }

    let precision = numbers(candidates.first()?).len();
    let first = comparator.captures(range)?;
    Some(Vec::from_iter(first[2].split('.').take(precision)).join("."))
}

fn satisfies(line: &[u64], operator: &str, bound: &[u64]) -> bool {
    let compare = |bound: &[u64]| {
        let length = line.len().min(bound.len());
        line[..length].cmp(&bound[..length])
    };
    let order = compare(bound);
    let is_within_line = order == Ordering::Equal && bound.len() > line.len();
    match operator {
        ">=" => order.is_ge(),
        ">" => order.is_gt() || is_within_line,
        "<=" => order.is_le(),
        "<" => order.is_lt(),
        "!=" => order.is_ne() || is_within_line,
        "^" => order.is_ge() && line.first() == bound.first(),
        "~=" | "~>" => order.is_ge() && compare(&bound[..bound.len().max(2) - 1]).is_eq(),
        _ => order.is_eq(),
    }
}

fn numbers(version: &str) -> Vec<u64> {
    version.split('.').map(|number| number.parse().unwrap_or(u64::MAX)).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_preferred_version_within_the_range_is_chosen() {
        let node = ["24", "22", "26", "20"].as_slice();
        let python = ["3.13", "3.12", "3.14", "3.11"].as_slice();
        for (candidates, range, expected) in [
            (node, ">=18", Some("24")),
            (node, ">= 25.1", Some("26")),
            (node, "20.x || 22.x", Some("22")),
            (node, "^20.19.0", Some("20")),
            (node, ">=18 <23", Some("22")),
            (node, ">24.1", Some("24")),
            (node, "14.17.0", Some("14")),
            (node, "*", None),
            (python, ">=3.9,<3.13", Some("3.12")),
            (python, "^3.11", Some("3.13")),
            (python, "~=3.11", Some("3.13")),
            (python, "~=3.11.2", Some("3.11")),
            (python, "==3.12.*", Some("3.12")),
            (python, ">=3.10, !=3.13", Some("3.12")),
            (python, "~3.8.1", Some("3.8")),
        ] {
            let candidates = Vec::from_iter(candidates.iter().map(|it| (*it).to_owned()));
            assert_eq!(super::choose(range, &candidates).as_deref(), expected, "{range}");
        }
    }
}
