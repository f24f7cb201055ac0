//! Rules for source files: unsafe code in one crate, a document on every module, bounded size, and
//! skips that are counted.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// The one crate that may hold `unsafe`.
const UNSAFE_CRATE: &str = "crates/foundation/isopod-sys/";
/// A file longer than this says why, on a line that begins `// Long:`.
const LONG_LINES: usize = 800;

/// Sources that read documents through types. Their tests and `compat.rs` may index JSON by name.
const TYPED_SOURCES: [&str; 14] = [
    "crates/cluster/api/isopod-kube-admission/",
    "crates/cluster/api/isopod-kube-auth/",
    "crates/cluster/control/isopod-kube-controllers/",
    "crates/cluster/control/isopod-kube-planner/",
    "crates/cluster/control/isopod-kube-reconcile/",
    "crates/cluster/control/isopod-kube-scheduler/",
    "crates/cluster/frontends/isopod-kube-compose/",
    "crates/cluster/frontends/isopod-kube-workload/",
    "crates/cluster/frontends/isopod-swarm/",
    "crates/cluster/frontends/isopod-swarm-model/",
    "crates/cluster/network/",
    "crates/cluster/node/",
    "crates/offers/isopod-offers-master/",
    "crates/offers/isopod-offers-server/",
];

/// A Rust file, its path relative to the root.
pub(crate) struct RustFile {
    pub(crate) path: PathBuf,
    pub(crate) lines: usize,
    text: String,
}

/// All Rust files of the workspace, the fuzz targets included.
pub(crate) fn rust_files(root: &Path) -> Result<Vec<RustFile>> {
    let mut files = Vec::new();
    for directory in ["crates", "xtask", "fuzz"] {
        collect(root, &root.join(directory), &mut files)?;
    }
    files.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(files)
}

/// The files with the most lines.
pub(crate) fn largest(files: &[RustFile], count: usize) -> Vec<&RustFile> {
    let mut sorted: Vec<&RustFile> = files.iter().collect();
    sorted.sort_by_key(|file| std::cmp::Reverse(file.lines));
    sorted.truncate(count);
    sorted
}

fn collect(root: &Path, directory: &Path, files: &mut Vec<RustFile>) -> Result<()> {
    let Ok(entries) = std::fs::read_dir(directory) else { return Ok(()) };
    for entry in entries {
        let entry = entry.with_context(|| format!("read {}", directory.display()))?;
        let path = entry.path();
        if path.is_dir() {
            if entry.file_name() != "target" && entry.file_name() != "node_modules" {
                collect(root, &path, files)?;
            }
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = std::fs::read_to_string(&path)
                .with_context(|| format!("read {}", path.display()))?;
            let lines = text.lines().count();
            files.push(RustFile { path: path.strip_prefix(root)?.to_path_buf(), lines, text });
        }
    }
    Ok(())
}

impl RustFile {
    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    pub(crate) fn has_tests(&self) -> bool {
        ["#[cfg(test)]", "#[test]", "#[tokio::test"].iter().any(|mark| self.text.contains(mark))
    }

    /// What is wrong with this file.
    pub(crate) fn check(&self) -> Vec<String> {
        let path = self.path.display();
        let mut findings = Vec::new();
        if !self.path.starts_with(UNSAFE_CRATE) {
            let at = self.text.lines().position(has_unsafe);
            findings
                .extend(at.map(|line| format!("{path}:{}: unsafe outside isopod-sys", line + 1)));
        }
        if !self.text.lines().any(|line| line.starts_with("//!")) {
            findings.push(format!("{path}: no module documentation (//!)"));
        }
        if self.lines > LONG_LINES && !self.text.contains("\n// Long: ") {
            findings.push(format!(
                "{path}: {} lines without a `// Long:` line that says why",
                self.lines
            ));
        }
        if let Some(line) = self.first_untyped_line() {
            findings.push(format!("{path}:{line}: JSON indexed by name: use isopod-kube-types"));
        }
        if let Some(line) = self.first_uncounted_skip() {
            findings
                .push(format!("{path}:{line}: a skip is only printed: call isopod_testkit::skip"));
        }
        findings
    }

    /// Returns the number of the first line in test code that prints about a skip. The runner does
    /// not read a test's output, so it would count that test as passed.
    fn first_uncounted_skip(&self) -> Option<usize> {
        let is_test_file = self.path.components().any(|part| part.as_os_str() == "tests")
            || self.path.ends_with("tests.rs");
        let start = if is_test_file { 0 } else { self.text.find("#[cfg(test)]")? };

        let prints_skip = |at: &usize| {
            let statement = self.text[*at..].split(';').next().unwrap_or_default();
            let message = statement.split('"').nth(1).unwrap_or_default().to_lowercase();
            let mut words = message.split(|c: char| !c.is_alphabetic());
            words.any(|word| ["skip", "skips", "skipped", "skipping"].contains(&word))
        };
        let prints = ["print", "println"].map(|name| format!("{name}!("));
        let calls = prints.iter().flat_map(|call| self.text[start..].match_indices(call.as_str()));
        let first = calls.map(|(at, _)| start + at).filter(prints_skip).min()?;

        Some(self.text[..first].matches('\n').count() + 1)
    }

    /// Returns the number of the first line that indexes JSON by name where types are required.
    fn first_untyped_line(&self) -> Option<usize> {
        let is_typed = TYPED_SOURCES.iter().any(|folder| self.path.starts_with(folder));
        let is_exempt = !self.path.components().any(|part| part.as_os_str() == "src")
            || ["compat.rs", "tests.rs"].iter().any(|name| self.path.ends_with(name));
        if !is_typed || is_exempt {
            return None;
        }

        // A test module with a body ends the file. A mere `mod tests;` may stand anywhere.
        let lines: Vec<&str> = self.text.lines().collect();
        let opens_tests = |pair: &[&str]| pair[0] == "#[cfg(test)]" && pair[1].ends_with('{');
        let end = lines.windows(2).position(opens_tests).unwrap_or(lines.len());
        lines[..end].iter().position(|line| indexes_by_name(line)).map(|index| index + 1)
    }
}

/// Whether a line of code has an expression such as `value["field"]`.
fn indexes_by_name(line: &str) -> bool {
    let code = line.split("//").next().unwrap_or(line);
    let ends_expression = |c: char| c.is_alphanumeric() || matches!(c, '_' | ')' | ']' | '?');
    code.match_indices("[\"").any(|(at, _)| code[..at].ends_with(ends_expression))
}

/// Whether a line of code opens an unsafe block, function or implementation.
fn has_unsafe(line: &str) -> bool {
    let code = line.split("//").next().unwrap_or(line);
    code.match_indices("unsafe ").any(|(at, word)| {
        let next = &code[at + word.len()..];
        ["{", "fn", "impl", "extern"].iter().any(|form| next.starts_with(form))
            && !code[..at].ends_with(|c: char| c.is_alphanumeric() || c == '_' || c == '"')
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(path: &str, text: &str) -> Vec<String> {
        RustFile { path: path.into(), lines: text.lines().count(), text: text.into() }.check()
    }

    #[test]
    fn unsafe_is_found_only_where_it_is_code() {
        let block = ["//! Doc.\nfn f() { unsafe", " { g() } }\n"].concat();
        assert_eq!(check("crates/a/src/b.rs", &block).len(), 1);
        assert!(check("crates/foundation/isopod-sys/src/b.rs", &block).is_empty());
        assert!(check("crates/a/src/b.rs", &block.replace("fn f", "// fn f")).is_empty());
    }

    #[test]
    fn typed_crates_index_no_json_by_name() {
        let typed = "crates/cluster/control/isopod-kube-planner/src/a.rs";
        let indexed = "//! Doc.\nlet name = pod[\"name\"];\n";
        assert_eq!(check(typed, indexed).len(), 1);
        assert!(check("crates/a/src/b.rs", indexed).is_empty());
        let after = |lines| indexed.replace("let", &format!("#[cfg(test)]\n{lines}\nlet"));
        assert!(check(typed, &after("mod tests {")).is_empty());
        assert_eq!(check(typed, &after("mod tests;")).len(), 1);
        assert!(check(&typed.replace("src", "tests"), indexed).is_empty());
        assert!(check(typed, "//! Doc.\nlet names = vec![\"a\"].join(&[\"b\"]);\n").is_empty());
    }

    #[test]
    fn a_test_reports_its_skip_to_the_runner() {
        let source = |call: &str, arguments: &str| format!("//! Doc.\n{call}!({arguments});\n");
        let test = "crates/a/tests/a/b.rs";
        for (call, arguments, findings) in [
            ("eprintln", r#""SKIP: {test}: needs root""#, 1),
            ("println", "\n    \"no docker, skipping\"\n", 1),
            ("eprint", r#""{name} is skipped""#, 1),
            ("eprintln", r#""seed {seed}", skip"#, 0),
            ("format", r#""dd skip=3""#, 0),
        ] {
            assert_eq!(check(test, &source(call, arguments)).len(), findings, "{arguments}");
        }

        // The product may print the word, and its unit tests may not.
        let printed = source("eprintln", r#""skipping a file""#);
        assert!(check("crates/a/src/b.rs", &printed).is_empty());
        let found = check("crates/a/src/b.rs", &format!("#[cfg(test)]\n{printed}"));
        assert!(found[0].starts_with("crates/a/src/b.rs:3: a skip"), "{found:?}");
    }

    #[test]
    fn modules_need_documentation_and_long_files_a_reason() {
        assert_eq!(check("crates/a/src/b.rs", "fn f() {}\n").len(), 1);
        let long = format!("//! Doc.\n{}", "// x\n".repeat(LONG_LINES));
        assert_eq!(check("crates/a/src/b.rs", &long).len(), 1);
        assert!(check("crates/a/src/b.rs", &format!("{long}// Long: a table.\n")).is_empty());
    }
}
