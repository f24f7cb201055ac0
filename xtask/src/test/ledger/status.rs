//! `cargo xtask ledger`: the entries that are due, and the check that a release must pass.

use std::collections::BTreeMap;
use std::fmt::Write;

use anyhow::{Context, Result, bail, ensure};

use super::file::{Ledger, Run, Verdict};
use super::sources::Sources;
use super::{TEST_LIST, relist_steps, steps};
use crate::test::Workspace;
use crate::test::plan::matches;

/// What is known about an entry on the present sources, with the most urgent first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Status {
    Failed,
    Never,
    Stale,
    Skipped,
    Partial,
    Passed,
}

impl Status {
    pub(super) fn of(id: &str, ledger: &Ledger, sources: &Sources<'_>) -> Result<Self> {
        let Some(Run { verdict, sources: tested, .. }) = ledger.last_run(id) else {
            return Ok(Self::Never);
        };
        Ok(match verdict {
            Verdict::Failed => Self::Failed,
            _ if *tested != sources.hash_of(id)? => Self::Stale,
            Verdict::Skipped => Self::Skipped,
            Verdict::Partial => Self::Partial,
            Verdict::Passed => Self::Passed,
        })
    }

    /// Returns whether the entry must run before a release.
    pub(super) fn is_due(self) -> bool {
        !matches!(self, Self::Partial | Self::Passed)
    }

    fn name(self) -> &'static str {
        match self {
            Self::Failed => "failed",
            Self::Never => "never run",
            Self::Stale => "stale",
            Self::Skipped => "skipped",
            Self::Partial => "partial",
            Self::Passed => "passed",
        }
    }
}

/// The permission to release while some entries are due.
struct Waiver<'a> {
    pattern: &'a str,
    reason: &'a str,
}

impl<'a> Waiver<'a> {
    fn parse(text: &'a str) -> Result<Self> {
        let (pattern, reason) = text.split_once('=').unwrap_or((text, ""));
        let is_complete = !pattern.is_empty() && !reason.trim().is_empty();
        ensure!(is_complete, "--waive {text}: expected ID=REASON, where ID may hold `*`");
        Ok(Self { pattern, reason })
    }
}

/// The status of every entry.
pub(super) struct Survey {
    ledger: Ledger,
    statuses: Vec<(Status, String)>,
}

impl Survey {
    pub(super) fn take(workspace: &Workspace<'_>) -> Result<Self> {
        let sources = Sources::read(workspace)?;
        let mut ledger = Ledger::read(workspace.root)?;
        relist_steps(&mut ledger, workspace, &steps::list(workspace.root)?);

        let mut statuses = Vec::new();
        for id in ledger.entries.keys() {
            statuses.push((Status::of(id, &ledger, &sources)?, id.clone()));
        }
        statuses.sort();
        Ok(Self { ledger, statuses })
    }

    fn due(&self) -> impl Iterator<Item = (Status, &str)> {
        let all = self.statuses.iter().map(|(status, id)| (*status, id.as_str()));
        all.filter(|(status, _)| status.is_due())
    }

    /// Returns a line for each entry that is due.
    fn table(&self, waivers: &[Waiver<'_>]) -> String {
        let mut text = String::new();
        for (status, id) in self.due() {
            let part = self.ledger.entries[id].part.name();
            let finished = self.ledger.last_run(id).map_or("", |run| &run.finished);
            let _ = write!(text, "{:9}  {finished:20}  {part:7}  {id}", status.name());

            if let Some(waiver) = waivers.iter().find(|waiver| matches(waiver.pattern, id)) {
                let _ = write!(text, " (waived: {})", waiver.reason);
            }
            text.push('\n');
        }
        text
    }

    /// Returns the number of entries with each status.
    pub(super) fn summary(&self) -> String {
        let mut counts = BTreeMap::<Status, usize>::new();
        for (status, _) in &self.statuses {
            *counts.entry(*status).or_default() += 1;
        }
        let counts = counts.iter().map(|(status, count)| format!("{count} {}", status.name()));

        let mut text = format!("The ledger: {}\n", Vec::from_iter(counts).join(", "));
        if self.due().any(|(_, id)| id == TEST_LIST) {
            text.push_str(
                "It may lack tests: `scripts/test --long --budget 0` builds and lists them.\n",
            );
        }
        text
    }

    /// Fails if an entry is due and not waived, or if a waiver is needless.
    fn check(&self, waivers: &[Waiver<'_>]) -> Result<()> {
        for Waiver { pattern, .. } in waivers {
            let is_used = self.due().any(|(_, id)| matches(pattern, id));
            ensure!(is_used, "--waive {pattern}: no entry that is due has this id");
        }

        let is_waived = |id: &str| waivers.iter().any(|waiver| matches(waiver.pattern, id));
        let open = Vec::from_iter(self.due().map(|(_, id)| id).filter(|id| !is_waived(id)));
        let Some(first) = open.first() else { return Ok(()) };
        bail!(
            "entries that have not passed on these sources: {}. Run `scripts/test --long --peers` and \
             commit the ledger, or give a reason for each: --waive '{first}=REASON'",
            open.len()
        )
    }
}

/// Passes the entries that are due to `print`. With `--check`, fails unless all are waived.
pub(super) fn report(
    workspace: &Workspace<'_>,
    arguments: &[&str],
    print: impl FnOnce(&str),
) -> Result<()> {
    let mut is_check = false;
    let mut waivers = Vec::new();
    let mut words = arguments.iter().copied();
    while let Some(word) = words.next() {
        match word {
            "--check" => is_check = true,
            "--waive" => {
                waivers.push(Waiver::parse(words.next().context("--waive needs a value")?)?)
            }
            _ => bail!("unexpected argument {word}: see cargo xtask help"),
        }
    }
    ensure!(is_check || waivers.is_empty(), "--waive needs --check");

    let survey = Survey::take(workspace)?;
    print(&format!("{}{}", survey.table(&waivers), survey.summary()));
    if is_check { survey.check(&waivers) } else { Ok(()) }
}
