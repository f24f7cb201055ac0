//! Versions and version constraints.

use std::cmp::Ordering;
use std::fmt;

/// A semantic version. Build metadata is kept for display and ignored otherwise.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    numbers: [u64; 3],
    prerelease: String,
    text: String,
}

/// Comma-separated conditions such as `>= 1.2, ~> 1.4`, all of which must hold.
#[derive(Clone, Debug, Default)]
pub struct Constraints(Vec<(&'static str, Version)>);

impl Version {
    /// Parses one to three numbers with an optional `v`, prerelease and build.
    pub fn parse(text: &str) -> Option<Self> {
        let text = text.strip_prefix('v').unwrap_or(text);
        if !text.chars().all(|c| c.is_ascii_alphanumeric() || ".+-".contains(c)) {
            return None;
        }
        let release = text.split('+').next()?;
        let (core, prerelease) = release.split_once('-').unwrap_or((release, ""));
        let mut numbers = [0; 3];
        for (index, part) in core.split('.').enumerate() {
            *numbers.get_mut(index)? = part.parse().ok()?;
        }
        Some(Self { numbers, prerelease: prerelease.into(), text: text.into() })
    }

    fn given_numbers(&self) -> usize {
        self.text.split(['-', '+']).next().unwrap_or_default().split('.').count()
    }
}

impl Ord for Version {
    fn cmp(&self, other: &Self) -> Ordering {
        let identifiers = |version: &Self| {
            version
                .prerelease
                .split('.')
                .map(|part| part.parse::<u64>().map_err(|_| part.to_owned()))
                .collect::<Vec<_>>()
        };
        (self.numbers, self.prerelease.is_empty(), identifiers(self)).cmp(&(
            other.numbers,
            other.prerelease.is_empty(),
            identifiers(other),
        ))
    }
}

impl PartialOrd for Version {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Constraints {
    /// Parses constraints. Empty text allows every release.
    pub fn parse(text: &str) -> Option<Self> {
        let one = |part: &str| {
            let operator = [">=", "<=", "!=", "~>", ">", "<", "=", ""]
                .into_iter()
                .find(|operator| part.starts_with(operator))?;
            Some((operator.trim_start_matches('='), Version::parse(part[operator.len()..].trim())?))
        };
        if text.trim().is_empty() {
            return Some(Self::default());
        }
        text.split(',').map(|part| one(part.trim())).collect::<Option<_>>().map(Self)
    }

    /// Adds further conditions.
    pub fn extend(&mut self, other: &Self) {
        self.0.extend(other.0.iter().cloned());
    }

    /// Tells whether a version meets all conditions. A prerelease must be named exactly.
    pub fn allow(&self, version: &Version) -> bool {
        let holds = |(operator, bound): &(&str, Version)| match (*operator, version.cmp(bound)) {
            (">=", order) => order.is_ge(),
            ("<=", order) => order.is_le(),
            (">", order) => order.is_gt(),
            ("<", order) => order.is_lt(),
            ("!=", order) => order.is_ne(),
            ("~>", order) => {
                let fixed = bound.given_numbers().max(2) - 1;
                order.is_ge() && version.numbers[..fixed] == bound.numbers[..fixed]
            }
            (_, order) => order.is_eq(),
        };
        self.0.iter().all(holds)
            && (version.prerelease.is_empty()
                || self.0.iter().any(|(operator, _)| operator.is_empty()))
    }
}

impl fmt::Display for Constraints {
    /// Writes the normal form that the lock file requires: sorted, complete and without repeats.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut sorted: Vec<_> = self.0.iter().collect();
        sorted.sort_by_key(|(operator, version)| {
            (
                version,
                [">", ">=", "", "~>", "<=", "<", "!="].iter().position(|other| other == operator),
                3 - version.given_numbers(),
            )
        });
        let mut parts: Vec<String> = sorted
            .iter()
            .map(|(operator, version)| {
                let shown = if *operator == "~>" { version.given_numbers().max(2) } else { 3 };
                let numbers: Vec<_> = version.numbers[..shown].iter().map(u64::to_string).collect();
                format!("{operator} {}-{}", numbers.join("."), version.prerelease)
                    .trim_matches([' ', '-'])
                    .to_owned()
            })
            .collect();
        parts.dedup();
        f.write_str(&parts.join(", "))
    }
}
