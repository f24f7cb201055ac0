//! The ledger's file: one line for each entry, with its last result.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use super::Part;
use super::lock::Lock;

pub(super) const PATH: &str = "xtask/ledger.txt";
const VERSION: u32 = 1;
const NEVER: &str = "never";
const HEADER: &str = "\
# The last result of each long and peer test, demo, fuzz target and soak. Only scripts/test writes
# this file: see docs/project/contributing.md. In a merge conflict, keep either side's line.
#
# RESULT SOURCES FINISHED SECONDS PART ID
";

/// How a run of an entry ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Passed,
    /// Some cases passed, and the test plan accepts the skip of each of the others.
    Partial,
    /// It tested nothing, or left out something that it should have tested.
    Skipped,
    Failed,
}

impl Verdict {
    const ALL: [Self; 4] = [Self::Passed, Self::Partial, Self::Skipped, Self::Failed];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Partial => "partial",
            Self::Skipped => "skipped",
            Self::Failed => "failed",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Run {
    pub(super) verdict: Verdict,
    /// The hash of the sources that the entry depended on.
    pub(super) sources: String,
    /// The time at which the run ended, in UTC and in the form of RFC 3339, which sorts as text.
    pub(super) finished: String,
    pub(super) duration: Duration,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) part: Part,
    pub(super) last: Option<Run>,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Ledger {
    pub(super) entries: BTreeMap<String, Entry>,
}

impl Ledger {
    /// Reads the file. Without one, nothing has run.
    pub(super) fn read(root: &Path) -> Result<Self> {
        match fs::read_to_string(root.join(PATH)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Self::default()),
            text => Self::parse(&text.with_context(|| format!("read {PATH}"))?),
        }
    }

    /// Applies `change` and replaces the file atomically. The file is read again first, since Git may
    /// have brought in other results.
    pub(super) fn update(root: &Path, change: impl FnOnce(&mut Self)) -> Result<()> {
        let _lock = Lock::wait_for_ledger(root)?;
        let mut ledger = Self::read(root)?;
        change(&mut ledger);

        let path = root.join(PATH);
        let draft = path.with_extension("new");
        let replace = || {
            let mut file = File::create(&draft)?;
            file.write_all(ledger.render().as_bytes())?;
            file.sync_all()?;
            fs::rename(&draft, &path)
        };
        replace().with_context(|| format!("write {PATH}"))
    }

    /// Makes `listed` the only entries of their kind. Those that are new have never run.
    pub(super) fn relist(&mut self, is_of_kind: impl Fn(&str) -> bool, listed: &[(&str, Part)]) {
        let listed = BTreeMap::from_iter(listed.iter().copied());
        self.entries.retain(|id, _| !is_of_kind(id) || listed.contains_key(id.as_str()));

        for (id, part) in listed {
            self.entries.entry(id.into()).or_insert(Entry { part, last: None }).part = part;
        }
    }

    pub(super) fn last_run(&self, id: &str) -> Option<&Run> {
        self.entries.get(id)?.last.as_ref()
    }

    fn parse(text: &str) -> Result<Self> {
        let numbered = (1..).zip(text.lines());
        let mut lines = numbered.filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));

        let version = lines.next().and_then(|(_, line)| line.strip_prefix("version "));
        match version.map(str::parse::<u32>) {
            Some(Ok(VERSION)) => {}
            Some(Ok(newer)) if newer > VERSION => {
                bail!("{PATH} has version {newer}, which is newer than this runner's {VERSION}")
            }
            _ => bail!("{PATH} does not begin with `version {VERSION}`: restore it from Git"),
        }

        let mut ledger = Self::default();
        for (number, line) in lines {
            let unreadable = || format!("{PATH}:{number}: cannot read {line:?}: remove the line");
            let (id, entry) = parse_entry(line).with_context(unreadable)?;
            let is_new = ledger.entries.insert(id.into(), entry).is_none();
            ensure!(is_new, "{PATH}:{number}: {id} is there twice: remove one of the lines");
        }
        Ok(ledger)
    }

    fn render(&self) -> String {
        let mut text = format!("{HEADER}version {VERSION}\n");
        for (id, Entry { part, last }) in &self.entries {
            let _ = match last {
                Some(Run { verdict, sources, finished, duration }) => {
                    write!(text, "{} {sources} {finished} {}", verdict.name(), duration.as_secs())
                }
                None => write!(text, "{NEVER} - - -"),
            };
            let _ = writeln!(text, " {} {id}", part.name());
        }
        text
    }
}

fn parse_entry(line: &str) -> Option<(&str, Entry)> {
    let fields = Vec::from_iter(line.splitn(6, ' '));
    let [result, sources, finished, seconds, part, id] = fields[..] else { return None };

    let last = match result {
        NEVER => None,
        _ => Some(Run {
            verdict: Verdict::ALL.into_iter().find(|verdict| verdict.name() == result)?,
            sources: sources.into(),
            finished: finished.into(),
            duration: Duration::from_secs(seconds.parse().ok()?),
        }),
    };
    Some((id, Entry { part: part.parse().ok()?, last }))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "version 1
never - - - tests a/t/long::x
partial 0123456789abcdef 2026-01-02T03:04:05Z 61 demos demo/a
";

    #[test]
    fn the_first_version_is_read_and_written_unchanged() {
        let ledger = Ledger::parse(TEXT).expect("a ledger");
        assert_eq!(ledger.last_run("a/t/long::x"), None);
        assert_eq!(ledger.last_run("demo/a").expect("a run").verdict, Verdict::Partial);
        assert_eq!(ledger.render(), format!("{HEADER}{TEXT}"));
    }

    #[test]
    fn a_damaged_or_newer_file_is_refused() {
        for (old, new, expected) in [
            ("version 1", "version 2", "is newer than"),
            ("version 1\n", "", "does not begin with"),
            ("partial", "<<<<<<< HEAD\npartial", "ledger.txt:3: cannot read"),
            ("partial", "fine", "ledger.txt:3: cannot read"),
            ("a/t/long::x", "demo/a", "demo/a is there twice"),
        ] {
            let error = Ledger::parse(&TEXT.replace(old, new)).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn a_new_list_keeps_results_and_entries_of_another_kind() {
        let mut ledger = Ledger::parse(TEXT).expect("a ledger");
        ledger.relist(|id| id.starts_with("a/"), &[("a/t/long::y", Part::Tests)]);
        ledger.relist(|id| id.starts_with("demo/"), &[("demo/a", Part::Demos)]);
        assert_eq!(ledger, Ledger::parse(&TEXT.replace("::x", "::y")).expect("a ledger"));
    }
}
