//! The arguments of `cargo xtask test`.

use std::path::Path;

use anyhow::{Context, Result, bail, ensure};

use super::jobs::Job;
use super::plan::Tier;

/// The part of the workspace that a run builds and tests.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Scope<'a> {
    Workspace,
    /// One folder of `crates/`, with an `isopod` that has only the parts it needs.
    Area(&'a str),
    /// Single crates, without building `isopod` for them.
    Crates(Vec<&'a str>),
    /// The crates and tests that the changes since a commit reach.
    Changed {
        base: Option<&'a str>,
    },
}

pub(super) struct Options<'a> {
    pub(super) scope: Scope<'a>,
    /// Runs only the jobs whose id contains one of these.
    filters: Vec<&'a str>,
    pub(super) tiers: Vec<Tier>,
    /// The most jobs at a time, whatever their weights.
    pub(super) max_jobs: usize,
    /// The file that lists the tests which need not run again.
    pub(super) record: Option<&'a Path>,
    /// Whether to stop after printing what `--changed` selects.
    pub(super) is_dry_run: bool,
}

impl<'a> Options<'a> {
    pub(super) fn parse(arguments: &[&'a str]) -> Result<Self> {
        let mut operand = None;
        let mut is_changed = false;
        let mut is_dry_run = false;
        let mut crates = Vec::new();
        let mut filters = Vec::new();
        let mut tiers = Vec::new();
        let mut max_jobs = usize::MAX;
        let mut record = None;

        let mut words = arguments.iter().copied();
        while let Some(word) = words.next() {
            let mut value = || words.next().with_context(|| format!("{word} needs a value"));
            match word {
                "--long" => tiers.extend([Tier::Default, Tier::Long]),
                "--peers" => tiers.push(Tier::Peers),
                "--changed" => is_changed = true,
                "--dry-run" => is_dry_run = true,
                "--filter" => filters.push(value()?),
                "--jobs" => max_jobs = value()?.parse().context("--jobs takes a number")?,
                "--resume" => record = Some(Path::new(value()?)),
                "-p" | "--package" => crates.push(value()?),
                _ if !word.starts_with('-') && operand.is_none() => operand = Some(word),
                _ => bail!("unexpected argument {word}: see scripts/test --help"),
            }
        }

        ensure!(max_jobs > 0, "--jobs must be at least 1");
        ensure!(is_changed || !is_dry_run, "--dry-run needs --changed");
        if tiers.is_empty() {
            tiers.push(Tier::Default);
        }
        let scope = match operand {
            base if is_changed && crates.is_empty() => Scope::Changed { base },
            _ if is_changed => bail!("--changed chooses the crates itself: leave out -p"),
            None if crates.is_empty() => Scope::Workspace,
            None => Scope::Crates(crates),
            Some(area) if crates.is_empty() => Scope::Area(area),
            Some(area) => bail!("name either the area {area} or crates with -p, not both"),
        };
        Ok(Self { scope, filters, tiers, max_jobs, record, is_dry_run })
    }

    pub(super) fn includes(&self, job: &Job) -> bool {
        self.tiers.contains(&job.tier) && self.matches(&job.id)
    }

    pub(super) fn matches(&self, id: &str) -> bool {
        self.filters.is_empty() || self.filters.iter().any(|part| id.contains(part))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_scope_is_the_workspace_an_area_crates_or_a_change() {
        let scope = |arguments| Options::parse(arguments).map(|options| options.scope).ok();
        assert_eq!(scope(&["--long"]), Some(Scope::Workspace));
        assert_eq!(scope(&["store", "--filter", "x"]), Some(Scope::Area("store")));
        assert_eq!(scope(&["-p", "a", "--package", "b"]), Some(Scope::Crates(vec!["a", "b"])));
        assert_eq!(scope(&["store", "-p", "a"]), None);
        assert_eq!(scope(&["-p"]), None);
        assert_eq!(scope(&["--changed"]), Some(Scope::Changed { base: None }));
        assert_eq!(
            scope(&["--changed", "--dry-run", "a"]),
            Some(Scope::Changed { base: Some("a") })
        );
        assert_eq!(scope(&["--changed", "-p", "a"]), None);
        assert_eq!(scope(&["--dry-run"]), None);
    }
}
