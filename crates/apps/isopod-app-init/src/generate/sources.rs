//! Finds a program's own source files, and the environment variables that they read.

use std::collections::BTreeSet;

use anyhow::Result;

use super::{pattern, whole};
use crate::repository::Repository;

/// Files near the top come first, and those have the configuration.
const FILES_MAX: usize = 500;
/// A longer file is a bundle or data.
const FILE_BYTES_MAX: u64 = 128 << 10;

const CODE_OR_SETTINGS: &str = r".*\.(?:[cm]?[jt]s|py|rb|ru|php|go|rs|java|kt|prisma|properties|ya?ml|toml|conf|ini)|(?:conf|config)/.*\.json|(?:config|settings)\.json|\.env\.(?:example|sample|template|dist)|\.?(?:example|sample)\.env";
const NOT_IN_PRODUCTION: &str = r"^(?:examples?|benches|docs?|scripts|k8s|charts?|deploy)/|(?:^|/)(?:\.[^/]+|tests?|__tests__|spec|e2e|cypress|vendor|dist|static|assets)/|[._-](?:test|spec|min|lock)\.|(?:^|/)(?:test_|(?:docker-)?compose|openapi)";

/// The ways to read a variable. Each has the name as its only group.
const READS: [&str; 4] = [
    r"\benv\.([A-Z][A-Z0-9_]*)",
    r#"\b(?:(?:_?ENV|env|environ)(?:\.(?:get|fetch|str|bool|int|list))?[(\[]|(?:[gG]et_?[eE]nv\w*|LookupEnv|var|config)\()\s*["']([A-Z][A-Z0-9_]*)["']"#,
    r"\$\{([A-Z][A-Z0-9_]*)[:}]",
    r"(?m)^([A-Z][A-Z0-9_]*)=",
];

/// Returns the paths of the code and settings that production runs, without tests and bundles.
pub(super) fn list(repository: &Repository) -> Result<Vec<String>> {
    let is_wanted = whole(CODE_OR_SETTINGS);
    let is_unused = pattern(NOT_IN_PRODUCTION);
    let candidates =
        repository.files.iter().filter(|it| is_wanted.is_match(it) && !is_unused.is_match(it));

    let mut paths = Vec::new();
    for path in candidates.take(FILES_MAX) {
        if repository.size_bytes(path)? <= FILE_BYTES_MAX {
            paths.push(path.clone());
        }
    }
    Ok(paths)
}

/// Returns the names of the variables that these files read, or list as examples.
pub(super) fn variables(repository: &Repository, paths: &[String]) -> Result<Vec<String>> {
    let [in_node, by_call, interpolated, listed] = READS.map(pattern);
    let mut names = BTreeSet::new();
    for path in paths {
        let forms = match path.rsplit('.').next() {
            Some("example" | "sample" | "template" | "dist" | "env") => vec![&listed],
            Some("properties" | "yaml" | "yml" | "conf") => vec![&interpolated, &by_call],
            _ => vec![&in_node, &by_call],
        };

        let text = repository.text(path)?.unwrap_or_default();
        // The patterns are slow, and few lines have a name in capitals.
        let has_capitals = |line: &&str| {
            line.as_bytes().windows(3).any(|it| it.iter().all(u8::is_ascii_uppercase))
        };
        for line in text.lines().filter(has_capitals) {
            let reads = forms.iter().flat_map(|form| form.captures_iter(line));
            names.extend(reads.map(|parts| parts[1].to_owned()));
        }
    }
    Ok(names.into_iter().collect())
}
