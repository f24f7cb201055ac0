//! Generates the manual's reference from the binary's help and from the sources, and fails if a page
//! is stale. `UPDATE_EXPECT=1` rewrites the pages.
//!
//! Prose is written by hand. Only the lines between a page's two markers are generated.

mod advice;
mod commands;
mod metrics;
mod ports;
mod settings;
mod variables;

use std::path::PathBuf;
use std::process::Command;

use super::documentation::repository;

const BEGIN: &str = "<!-- generated: UPDATE_EXPECT=1 scripts/test --filter e2e/reference:: -->\n";
const END: &str = "<!-- end of the generated part -->\n";

fn page_path(name: &str) -> PathBuf {
    repository().join("docs/reference").join(name)
}

fn is_updating() -> bool {
    std::env::var_os("UPDATE_EXPECT").is_some()
}

/// Compares a whole page with `expected`, or rewrites it.
fn check_page(name: &str, expected: &str) {
    if is_updating() {
        return std::fs::write(page_path(name), expected).expect("the page is written");
    }

    // An unreadable page counts as empty, and so fails the comparison.
    let found = std::fs::read_to_string(page_path(name)).unwrap_or_default();
    let difference = found.lines().zip(expected.lines()).find(|(old, new)| old != new);
    assert!(
        found == expected,
        "docs/reference/{name} is stale; UPDATE_EXPECT=1 rewrites it. First change: {difference:?}"
    );
}

/// Compares the generated part of a page with `expected`, or rewrites it.
fn check_part(name: &str, expected: &str) {
    let page = std::fs::read_to_string(page_path(name)).expect("the page exists");
    let (head, rest) = page.split_once(BEGIN).expect("the first marker");
    let (_, tail) = rest.split_once(END).expect("the second marker");
    check_page(name, &format!("{head}{BEGIN}\n{}\n\n{END}{tail}", expected.trim()));
}

/// Returns a Markdown table.
fn table<const N: usize>(titles: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> String {
    let mut text = format!("| {} |\n|{}\n", titles.join(" | "), " --- |".repeat(N));
    for row in rows {
        text += &format!("| {} |\n", row.map(|cell| cell.replace('|', "\\|")).join(" | "));
    }
    text
}

/// Returns a command's help, without what depends on the user, the version or the processor.
fn help(words: &str) -> String {
    use std::os::unix::process::CommandExt;

    let mut command = Command::new(super::isopod());
    command.arg0("isopod").args(words.split_whitespace()).arg("--help").env_clear();
    if words.is_empty() {
        command.arg("--all");
    }
    let output = command.output().expect("isopod runs");
    let text = String::from_utf8([output.stdout, output.stderr].concat()).expect("help is text");

    let text = without_version(&text);
    let text =
        text.replace(&format!("compiled for {}", std::env::consts::ARCH), "compiled for CPU");
    text.trim().lines().map(|line| without_build(line.trim_end()) + "\n").collect()
}

/// Replaces the version, except inside a longer number such as an IP address.
fn without_version(text: &str) -> String {
    let version = env!("CARGO_PKG_VERSION");
    let mut parts = text.split(version);
    let mut result = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let is_inside = result.ends_with(|last: char| last.is_ascii_digit() || last == '.');
        result += if is_inside { version } else { "VERSION" };
        result += part;
    }
    result
}

/// Removes from a line of help what changes with each commit.
fn without_build(line: &str) -> String {
    match line.split_once("VERSION+") {
        Some((indent, _)) => format!("{indent}VERSION"),
        None if line.starts_with("commit: ") => "commit: COMMIT".to_owned(),
        None => line.to_owned(),
    }
}

/// A flag in a command's help.
struct Flag {
    name: String,
    /// The type of its value. It is empty for a switch.
    kind: String,
    description: String,
}

/// Returns the long flags of a command whose help has docker's layout.
fn flags(words: &str) -> Vec<Flag> {
    let mut flags: Vec<Flag> = Vec::new();
    let help = help(words);
    let options = help.split("\n\n").filter(|section| section.starts_with("Options:"));

    for line in options.flat_map(|section| section.lines().skip(1)) {
        // A long flag starts in the seventh column, after the place of a short one.
        if let Some(rest) = line.get(6..).and_then(|rest| rest.strip_prefix("--")) {
            let (head, description) = rest.split_once("  ").unwrap_or((rest, ""));
            let (name, kind) = head.split_once(' ').unwrap_or((head, ""));
            let description = description.trim().to_owned();
            flags.push(Flag { name: name.to_owned(), kind: kind.to_owned(), description });
        } else if let Some(flag) = flags.last_mut() {
            flag.description = format!("{} {}", flag.description, line.trim());
        }
    }
    flags
}

/// Returns a file below `crates/`, without its comment lines and its module of tests.
fn source(path: impl AsRef<std::path::Path>) -> String {
    let path = repository().join("crates").join(path);
    let text = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{path:?}: {error}"));
    let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let lines = code.lines().filter(|line| !line.trim_start().starts_with("//"));
    lines.collect::<Vec<_>>().join("\n")
}
