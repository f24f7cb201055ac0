//! Finds the crates whose tests run the product's programs. Cargo's graph does not show that.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use super::git;

const TESTKIT: &str = "isopod_testkit::";
/// The functions of the test kit that return a program of the product.
const FUNCTIONS: [&str; 3] = ["isopod", "isobox", "init"];

/// Returns the Rust files that ask the test kit for a program.
pub(super) fn callers(root: &Path) -> Result<BTreeSet<String>> {
    let search = ["grep", "-z", "-l", "--untracked", "-F", "-e", TESTKIT, "--", "crates/*.rs"];
    let paths = git::query(root, &search)?.unwrap_or_default();

    let mut callers = BTreeSet::new();
    for path in paths.split_terminator('\0') {
        let text = fs::read_to_string(root.join(path)).with_context(|| format!("read {path}"))?;
        if asks_for_a_program(&text) {
            callers.insert(path.to_owned());
        }
    }
    Ok(callers)
}

fn asks_for_a_program(text: &str) -> bool {
    let ends_name = |character: char| !character.is_alphanumeric() && character != '_';
    text.split(TESTKIT).skip(1).any(|rest| {
        let is_list = rest.starts_with('{');
        let end = if is_list { rest.find(';') } else { rest.find(ends_name) };
        let mut names = rest[..end.unwrap_or(rest.len())].split(ends_name);
        names.any(|name| FUNCTIONS.contains(&name))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn imports_and_calls_count_and_other_mentions_do_not() {
        assert!(asks_for_a_program("use isopod_testkit::{\n    Limited, isobox,\n};"));
        assert!(asks_for_a_program("Command::new(isopod_testkit::isopod())"));
        assert!(!asks_for_a_program(r#"isopod_testkit::skip(name, "needs isopod");"#));
        assert!(!asks_for_a_program("use isopod_testkit::{skip}; fn isopod() {}"));
    }
}
