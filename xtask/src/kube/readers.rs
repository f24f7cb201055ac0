//! Finds the code that may read a field of the API.
//!
//! The API server reads fields by their JSON names and other code through structs, so the compiler
//! cannot tell. This searches for names instead: a file counts if it names both the field and its
//! holder, since `mode` alone could be anything. A match is a place to look at, and no proof.

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use anyhow::Result;

/// The code that carries out the API. Front ends only write objects or show them.
const SEARCHED: [&str; 4] = [
    "crates/cluster/api",
    "crates/cluster/control",
    "crates/cluster/network",
    "crates/cluster/node",
];
/// Parts of the paths of files that name a field only to declare, test, drop or refuse it.
const SKIPPED: [&str; 4] =
    ["/generated/", "/tests", "/disabled_fields.rs", "kube-pods/src/support"];

/// The names that each file uses, in the form of [`fold`].
#[derive(Default)]
pub(super) struct Readers(Vec<(PathBuf, HashSet<String>)>);

impl Readers {
    pub(super) fn load(root: &Path) -> Result<Self> {
        let mut readers = Self::default();
        for file in crate::sources::rust_files(root)? {
            readers.add(&file.path, file.text());
        }
        Ok(readers)
    }

    pub(super) fn add(&mut self, path: &Path, source: &str) {
        let is_searched = SEARCHED.iter().any(|area| path.starts_with(area));
        if !is_searched || SKIPPED.iter().any(|part| path.to_string_lossy().contains(part)) {
            return;
        }

        // Unit tests and comments read no field, and neither does the pattern `field: _,`.
        let lines = source.lines().map(str::trim).take_while(|line| *line != "mod tests {");
        let code = lines.filter(|line| !line.starts_with("//") && !line.ends_with(": _,"));
        let words = code.flat_map(|line| line.split(|it: char| !it.is_alphanumeric() && it != '_'));
        self.0.push((path.to_owned(), words.map(fold).collect()));
    }

    /// Returns the files that name a field and one of its holders.
    pub(super) fn of(&self, field: &str, holders: &[&str]) -> Vec<&Path> {
        let field = fold(field);
        let holders = Vec::from_iter(holders.iter().copied().map(fold));
        let files = self.0.iter().filter(|(_, names)| {
            names.contains(&field) && holders.iter().any(|holder| names.contains(holder))
        });
        files.map(|(path, _)| path.as_path()).collect()
    }
}

/// Makes `podIPs` and `pod_ips` equal.
fn fold(name: &str) -> String {
    name.replace('_', "").to_lowercase()
}
