//! Finds the files that a crate includes or reads from outside its folder, by the `../` in their paths.
//!
//! A path may be relative to the file, to the crate or to a variable, and the text does not say which.
//! So it is resolved in every folder that its `../` could reach. A result that names no existing file
//! does no harm.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use super::git;

/// Begins the unit tests of a source file. All text after it counts as test code.
const TEST_MODULE: &str = "#[cfg(test)]\nmod tests {";

/// A file that holds the path of another file or of a folder.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Referrer {
    pub(super) path: String,
    /// Whether the reference is in the file's unit tests.
    pub(super) is_unit_test: bool,
}

/// The referrers of each file and folder.
pub(super) struct References(BTreeMap<String, BTreeSet<Referrer>>);

impl References {
    /// Reads the sources, scripts and case files. `home_of` returns the folder of a file's crate.
    pub(super) fn find<'a>(root: &Path, home_of: impl Fn(&str) -> Option<&'a str>) -> Result<Self> {
        let mut search = vec!["grep", "-z", "-l", "-I", "--untracked", "-F", "-e", "../", "--"];
        search.extend(["*.rs", "*.sh", "*.py", "*.ts", "*.txt"]);
        let paths = git::query(root, &search)?.unwrap_or_default();

        let mut references = BTreeMap::<String, BTreeSet<Referrer>>::new();
        for path in paths.split_terminator('\0') {
            let bytes = fs::read(root.join(path)).with_context(|| format!("read {path}"))?;
            let text = String::from_utf8_lossy(&bytes);
            let (code, tests) = text.split_once(TEST_MODULE).unwrap_or((&text, ""));
            let home = home_of(path).or(folders_above(path).next()).unwrap_or_default();

            for (text, is_unit_test) in [(code, false), (tests, true)] {
                for target in targets(home, text) {
                    let referrer = Referrer { path: path.into(), is_unit_test };
                    references.entry(target).or_default().insert(referrer);
                }
            }
        }
        Ok(Self(references))
    }

    /// Returns the files that refer to `path` or to a folder above it.
    pub(super) fn to<'a>(&'a self, path: &'a str) -> impl Iterator<Item = &'a Referrer> {
        let names = std::iter::once(path).chain(folders_above(path));
        names.filter_map(|name| self.0.get(name)).flatten()
    }
}

/// Returns the folders that hold a path, from the nearest. The root is not among them.
pub(super) fn folders_above(path: &str) -> impl Iterator<Item = &str> {
    path.rmatch_indices('/').map(|(at, _)| &path[..at])
}

/// Returns the paths that `text`, which comes from a file in the folder `home`, may refer to.
/// Paths inside `home`, and the folders above `home`, are left out.
fn targets(home: &str, text: &str) -> Vec<String> {
    let is_comment = |line: &str| ["//", "# "].iter().any(|mark| line.trim().starts_with(mark));
    let ends_path = |character: char| !character.is_alphanumeric() && !"/._-".contains(character);
    let lines = text.lines().filter(|line| line.contains("../") && !is_comment(line));

    let mut targets = Vec::new();
    for word in lines.flat_map(|line| line.split(ends_path)) {
        let Some((_, tail)) = word.rsplit_once("../") else { continue };
        let tail = tail.trim_end_matches(['/', '.']);
        if tail.is_empty() {
            continue;
        }

        let levels = word.matches("../").count();
        for folder in folders_above(home).chain([""]).take(levels) {
            let target = Path::new(folder).join(tail);
            let is_inside_home = target.starts_with(home);
            let is_above_home = Path::new(home).starts_with(&target);
            if !is_inside_home && !is_above_home {
                targets.push(target.display().to_string());
            }
        }
    }
    targets
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_leads_at_most_as_far_up_as_it_says() {
        for (text, expected) in [
            (r#"include_str!("../b/table.txt")"#, "crates/x/b/table.txt"),
            ("$HERE/../../y/data/.", "crates/x/y/data crates/y/data"),
            (r#"concat!(DIR, "/../../../site/")"#, "crates/x/site crates/site site"),
            (r#"join("../../..") join("../a/own") join("../../x")"#, "crates/x/x"),
            ("//! See ../b/DESIGN.md.", ""),
        ] {
            assert_eq!(targets("crates/x/a", text).join(" "), expected, "{text}");
        }
    }
}
