//! Rules for source files: unsafe code in one crate, a document on every module, bounded size,
//! skips that are counted, and no use of the C library's resolver.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// The one crate that may hold `unsafe`.
const UNSAFE_CRATE: &str = "crates/foundation/isopod-sys/";
/// A file longer than this says why, on a line that begins `// Long:`.
const LONG_LINES: usize = 800;

/// Sources that read documents through types. Their tests may index JSON by name.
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
        if let Some(line) = self.first_libc_lookup() {
            findings.push(format!(
                "{path}:{line}: the C library's resolver crashes a static binary: use isopod_dns"
            ));
        }
        findings
    }

    /// Returns the number of the first line of the product that may look up a name with glibc.
    fn first_libc_lookup(&self) -> Option<usize> {
        let is_product =
            self.path.starts_with("crates") && !self.path.starts_with("crates/testkit");
        let lines = self.source_lines().filter(|_| is_product)?;
        // The small client's short functions for macOS and Windows have no glibc.
        let is_for_others = |index: usize| {
            lines[index.saturating_sub(2)..index].contains(&r#"#[cfg(not(target_os = "linux"))]"#)
        };
        let mut found = (0..lines.len()).filter(|index| uses_libc_resolver(lines[*index]));
        found.find(|index| !is_for_others(*index)).map(|index| index + 1)
    }

    /// Returns the lines before the unit tests, unless the whole file is one of tests.
    fn source_lines(&self) -> Option<Vec<&str>> {
        let has_part = |name: &str| self.path.components().any(|part| part.as_os_str() == name);
        if !has_part("src")
            || has_part("tests")
            || self.path.to_string_lossy().ends_with("tests.rs")
        {
            return None;
        }

        // A test module with a body ends the file. A mere `mod tests;` may stand anywhere.
        let mut lines: Vec<&str> = self.text.lines().collect();
        let opens_tests = |pair: &[&str]| pair[0] == "#[cfg(test)]" && pair[1].ends_with('{');
        lines.truncate(lines.windows(2).position(opens_tests).unwrap_or(lines.len()));
        Some(lines)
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
        let lines = self.source_lines().filter(|_| is_typed)?;
        lines.iter().position(|line| indexes_by_name(line)).map(|index| index + 1)
    }
}

/// Whether a line of code calls `getaddrinfo`. Types cannot be seen here, so the address of a socket
/// counts only if it is visibly a text, or a pair whose first part is named `host`.
fn uses_libc_resolver(line: &str) -> bool {
    const RESOLVERS: [&str; 5] =
        ["to_socket_addrs", "lookup_host(", "getaddrinfo(", "GaiResolver", "HttpConnector::new("];
    const SOCKETS: [&str; 3] = ["TcpStream::connect(", "TcpListener::bind(", "UdpSocket::bind("];
    const TEXTS: [&str; 5] = ["format!", "&format!", "(host", "(&host", "(&*host"];

    let code = line.split("//").next().unwrap_or(line);
    let is_text = |argument: &str| {
        let is_name =
            argument.strip_prefix('"').is_some_and(|it| it.starts_with(char::is_alphabetic));
        is_name || argument.contains(".as_str()") || TEXTS.iter().any(|it| argument.starts_with(it))
    };
    let mut arguments = SOCKETS.iter().filter_map(|call| Some(code.split_once(call)?.1));
    RESOLVERS.iter().any(|name| code.contains(name)) || arguments.any(is_text)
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
    fn the_product_does_not_use_the_resolver_of_glibc() {
        for (code, findings) in [
            ("(name, 0).to_socket_addrs()", 1),
            ("tokio::net::lookup_host(name)", 1),
            ("TcpStream::connect((host, 80))", 1),
            ("TcpStream::connect(address.as_str())", 1),
            (r#"TcpStream::connect(format!("{name}:80"))"#, 1),
            (r#"TcpListener::bind("localhost:0")"#, 1),
            (r#"TcpListener::bind("127.0.0.1:0")"#, 0),
            ("TcpStream::connect(addresses.as_slice())", 0),
        ] {
            let source = format!("//! Doc.\n{code};\n");
            assert_eq!(check("crates/a/src/b.rs", &source).len(), findings, "{code}");
            assert!(check("crates/a/tests/b.rs", &source).is_empty());
        }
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
