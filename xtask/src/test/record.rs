//! The tests that have passed, so that an interrupted run with `--resume` need not repeat them.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::Path;

use anyhow::{Context, Result};

use super::report::Outcome;
use super::schedule::Observer;

/// A file with one test's id on each line. It says nothing of the sources, so the user must give
/// `--resume` a new file after changing them.
pub(super) struct Record {
    file: File,
    passed: BTreeSet<String>,
}

impl Record {
    pub(super) fn open(path: &Path) -> Result<Self> {
        let text = match fs::read_to_string(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
            text => text.with_context(|| format!("read {}", path.display()))?,
        };
        let file = File::options().create(true).append(true).open(path);
        let file = file.with_context(|| format!("open {}", path.display()))?;
        Ok(Self { file, passed: text.lines().map(Into::into).collect() })
    }

    /// Returns whether an earlier run has passed this test.
    pub(super) fn has(&self, id: &str) -> bool {
        self.passed.contains(id)
    }

    /// Adds a test, unless it failed or skipped something.
    pub(super) fn add(&self, outcome: &Outcome) -> Result<()> {
        if outcome.success && outcome.skips.is_empty() {
            writeln!(&self.file, "{}", outcome.id).context("record a passed test")?;
        }
        Ok(())
    }
}

impl Observer for Option<Record> {
    fn finished(&mut self, outcome: &Outcome) -> Result<()> {
        self.as_ref().map_or(Ok(()), |record| record.add(outcome))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_test_that_passed_in_full_is_not_repeated() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("passed.txt");
        let record = Record::open(&path).expect("open");
        for (id, success, skips) in
            [("passed", true, vec![]), ("failed", false, vec![]), ("skipped", true, vec!["no KVM"])]
        {
            let skips = skips.into_iter().map(Into::into).collect();
            record.add(&Outcome { id: id.into(), success, skips, ..Outcome::default() }).unwrap();
        }

        let record = Record::open(&path).expect("open");
        assert_eq!(["passed", "failed", "skipped"].map(|id| record.has(id)), [true, false, false]);
    }
}
