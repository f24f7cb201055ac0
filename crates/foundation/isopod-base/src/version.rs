//! The version of the running program, and the order of versions.
//!
//! A version is the release and the time of the commit in UTC: `0.2.0+20270105093000`. Only the
//! binaries know their commit, and they [`set`] it as they start. If a library knew it, each commit
//! would recompile the workspace.

use std::sync::OnceLock;

/// The version in `Cargo.toml`, which all builds since the last release share.
const RELEASE: &str = env!("CARGO_PKG_VERSION");

static BUILD: OnceLock<Build> = OnceLock::new();

struct Build {
    version: &'static str,
    commit: &'static str,
}

/// Records the program's version and commit. Only the first call counts.
pub fn set(version: &'static str, commit: &'static str) {
    BUILD.get_or_init(|| Build { version, commit });
}

/// Returns the program's version, or only the release if it has set none.
pub fn current() -> &'static str {
    BUILD.get().map_or(RELEASE, |build| build.version)
}

/// Returns the abbreviated commit that the program was built from, or `unknown`.
pub fn commit() -> &'static str {
    BUILD.get().map_or("unknown", |build| build.commit)
}

/// Returns the line for `--version`. `cluster upgrade` and `scripts/package` read the version from
/// it, between `version ` and the comma.
pub fn line(program: &str) -> String {
    format!("{program} version {}, commit {}", current(), commit())
}

/// A version, ordered by its release and then by the time of its commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    /// The major, minor and patch numbers.
    pub release: [u64; 3],
    /// The commit's time as the digits `YYYYMMDDhhmmss`. A build without one sorts first.
    pub commit_time: Option<u64>,
}

impl Version {
    /// Parses `MAJOR.MINOR.PATCH[-PRERELEASE][+TIME]`. The name of a pre-release takes no part in
    /// the order, since its commit is older than that of the release.
    pub fn parse(text: &str) -> Option<Self> {
        let (name, build) = text.split_once('+').unwrap_or((text, ""));
        let numbers = name.split('-').next()?.split('.').map(|number| number.parse().ok());
        let release = numbers.collect::<Option<Vec<u64>>>()?.try_into().ok()?;

        Some(Self { release, commit_time: build.parse().ok() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_sort_by_release_and_then_by_commit_time() {
        let ascending = [
            "0.1.0",
            "0.1.0+20261229153052",
            "0.1.0+20261229153053",
            "0.1.1",
            "0.2.0-rc1+20270101000000",
            "0.2.0+20270102000000",
            "0.10.0+20260101000000",
            "1.0.0",
        ];
        let parsed = ascending.map(|text| Version::parse(text).expect(text));
        assert!(parsed.is_sorted_by(|a, b| a < b), "{parsed:?}");
    }

    #[test]
    fn other_text_is_no_version() {
        for text in ["", "unknown", "1.2", "1.2.3.4", "v1.2.3", "1..3", "+1"] {
            assert_eq!(Version::parse(text), None, "{text}");
        }
        assert_eq!(Version::parse("1.2.3+local"), Version::parse("1.2.3"));
    }
}
