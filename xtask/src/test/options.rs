//! The arguments of `cargo xtask test`.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use super::jobs::Job;
use super::ledger::Part;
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

impl<'a> Scope<'a> {
    /// `operand` is an area, or with `--changed` the commit to compare with.
    fn choose(operand: Option<&'a str>, crates: Vec<&'a str>, is_changed: bool) -> Result<Self> {
        if is_changed {
            ensure!(crates.is_empty(), "--changed chooses the crates itself: leave out -p");
            return Ok(Self::Changed { base: operand });
        }
        match operand {
            None if crates.is_empty() => Ok(Self::Workspace),
            None => Ok(Self::Crates(crates)),
            Some(area) if crates.is_empty() => Ok(Self::Area(area)),
            Some(area) => bail!("name either the area {area} or crates with -p, not both"),
        }
    }
}

pub(super) struct Options<'a> {
    pub(super) scope: Scope<'a>,
    /// Runs only the jobs whose id contains one of these.
    filters: Vec<&'a str>,
    pub(super) tiers: Vec<Tier>,
    /// The parts of the ledger that run. Only a run of the whole workspace has any.
    pub(super) parts: Vec<Part>,
    /// The time after which no entry of the ledger should still run.
    pub(super) budget: Option<Duration>,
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
        let mut parts = Vec::new();
        let mut names_a_part = false;
        let mut budget = None;
        let mut max_jobs = usize::MAX;
        let mut record = None;

        let mut words = arguments.iter().copied();
        while let Some(word) = words.next() {
            let mut value = || words.next().with_context(|| format!("{word} needs a value"));
            match word {
                "--long" => {
                    tiers.extend([Tier::Default, Tier::Long]);
                    parts.extend(Part::LONG);
                }
                _ if word.starts_with("--long=") => {
                    tiers.push(Tier::Long);
                    parts.push(word["--long=".len()..].parse()?);
                    names_a_part = true;
                }
                "--peers" => {
                    tiers.push(Tier::Peers);
                    parts.push(Part::Peers);
                }
                "--budget" => budget = Some(parse_budget(value()?)?),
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
        let scope = Scope::choose(operand, crates, is_changed)?;

        // Only a run of the whole workspace uses the ledger. Elsewhere, `--long` and `--peers`
        // only choose tiers.
        if scope != Scope::Workspace {
            ensure!(!names_a_part, "--long=PART does not combine with an area, -p or --changed");
            parts.clear();
        }

        let options = Self { scope, filters, tiers, parts, budget, max_jobs, record, is_dry_run };
        options.check_use_of_ledger()?;
        Ok(options)
    }

    /// Refuses `--budget` in a run without the ledger, and `--resume` in a run with it.
    fn check_use_of_ledger(&self) -> Result<()> {
        if self.parts.is_empty() {
            ensure!(
                self.budget.is_none(),
                "--budget needs --long or --peers, without an area, -p or --changed"
            );
        } else {
            ensure!(
                self.record.is_none(),
                "--long and --peers resume from the ledger: leave out --resume"
            );
        }
        Ok(())
    }

    pub(super) fn has_filters(&self) -> bool {
        !self.filters.is_empty()
    }

    pub(super) fn includes(&self, job: &Job) -> bool {
        self.tiers.contains(&job.tier) && self.matches(&job.id)
    }

    /// Returns whether an id passes `--filter`. A filter that ends with `$` must end the id.
    pub(super) fn matches(&self, id: &str) -> bool {
        let is_named = |filter: &&str| match filter.strip_suffix('$') {
            Some(end) => id.ends_with(end),
            None => id.contains(filter),
        };
        self.filters.is_empty() || self.filters.iter().any(is_named)
    }

    /// Returns whether a test of a crate can pass `--filter`. A test's id is `CRATE/TARGET/NAME`, so
    /// only a filter with both slashes tells the crate.
    pub(super) fn may_match_crate(&self, name: &str) -> bool {
        let may_match = |filter: &&str| match Vec::from_iter(filter.split('/'))[..] {
            [end_of_crate, _target, _start_of_name] => name.ends_with(end_of_crate),
            _ => true,
        };
        self.filters.is_empty() || self.filters.iter().any(may_match)
    }
}

fn parse_budget(text: &str) -> Result<Duration> {
    if text == "0" {
        return Ok(Duration::ZERO);
    }
    let in_unit = |(suffix, seconds): (char, u64)| {
        let count: u32 = text.strip_suffix(suffix)?.parse().ok()?;
        Some(Duration::from_secs(u64::from(count) * seconds))
    };
    let budget = [('s', 1), ('m', 60), ('h', 3600)].into_iter().find_map(in_unit);
    budget.with_context(|| format!("--budget {text}: expected a time such as 90s, 30m or 2h"))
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

    #[test]
    fn a_filter_rules_out_a_crate_only_if_it_matches_none_of_its_tests() {
        let id = "kube-cli/server/s3::prunes";
        for start in 0..id.len() {
            for end in start..=id.len() {
                let options = Options::parse(&["--filter", &id[start..end]]).expect("valid");
                assert!(options.may_match_crate("kube-cli"), "{}", &id[start..end]);
            }
        }

        let options = Options::parse(&["--filter", "a/b/c", "--filter", "cli/server/"]).unwrap();
        let crates = ["a", "ab", "kube-cli", "cli-base"].map(|name| options.may_match_crate(name));
        assert_eq!(crates, [true, false, true, false]);
    }

    #[test]
    fn only_a_long_or_peer_run_of_the_workspace_goes_by_the_ledger() {
        let parse = |line: &'static str| Options::parse(&Vec::from_iter(line.split(' ')));
        let options = parse("--long=fuzz --peers --budget 30m").expect("valid");
        assert_eq!(options.parts, [Part::Fuzz, Part::Peers]);
        assert_eq!(options.budget, Some(Duration::from_secs(1800)));
        assert_eq!(parse("store --long").expect("valid").parts, []);

        for line in [
            "--long=fuz",
            "--long=fuzz store",
            "--budget 1h",
            "--long store --budget 1h",
            "--long --budget 30",
            "--long --resume file",
        ] {
            assert!(parse(line).is_err(), "{line}");
        }
    }
}
