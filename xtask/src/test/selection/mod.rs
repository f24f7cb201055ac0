//! `scripts/test --changed`: the crates and tests that a change reaches, and why.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::path::Path;

use anyhow::{Context, Result};

use super::inputs::{Inputs, Snapshot, Unit, git};
use super::plan::matches;
use crate::graph::Graph;

/// The files that differ between two states of the repository.
pub(super) struct Change {
    /// The two states, in words.
    title: String,
    paths: Vec<String>,
}

impl Change {
    /// Compares the working tree with the merge base of `base` and `HEAD`. If `base` is `FROM..TO`,
    /// compares `TO` with the merge base of `FROM` and `TO`.
    ///
    /// `base` defaults to the branch's upstream, or to `HEAD` if there is no upstream.
    pub(super) fn find(root: &Path, base: Option<&str>) -> Result<Self> {
        git::run(root, &["rev-parse", "HEAD"]).context("--changed needs a Git clone")?;
        let base = base.map_or_else(|| default_base(root), |base| Ok(base.to_owned()))?;

        let (from, to) = base.split_once("..").unwrap_or((&base, "HEAD"));
        let end = resolve(root, to)?;
        let start = git::query(root, &["merge-base", &resolve(root, from)?, &end])?;
        let start = start.with_context(|| format!("{from} and {to} have no commit in common"))?;

        let before = Snapshot::of_commit(root, start.trim())?;
        let (after, title) = if base.contains("..") {
            (Snapshot::of_commit(root, &end)?, format!("in {base}"))
        } else {
            (Snapshot::of_working_tree(root)?, format!("since {base}"))
        };
        Ok(Self { title, paths: before.changes(&after).into_iter().map(Into::into).collect() })
    }
}

fn default_base(root: &Path) -> Result<String> {
    let Some(branch) = git::query(root, &["symbolic-ref", "--quiet", "HEAD"])? else {
        return Ok("HEAD".into());
    };
    let upstream = git::run(root, &["for-each-ref", "--format=%(upstream:short)", branch.trim()])?;
    Ok(if upstream.trim().is_empty() { "HEAD" } else { upstream.trim() }.into())
}

fn resolve(root: &Path, revision: &str) -> Result<String> {
    let name = format!("{revision}^{{commit}}");
    let commit =
        git::query(root, &["rev-parse", "--verify", "--quiet", "--end-of-options", &name])?;
    let commit = commit.with_context(|| format!("--changed: {revision:?} names no commit"))?;
    Ok(commit.trim().to_owned())
}

/// The part of the workspace that a change reaches.
pub(super) struct Selection<'a> {
    graph: &'a Graph,
    inputs: &'a Inputs<'a>,
    change: Change,
    /// The changed units, each with one of its changed files.
    units: BTreeMap<Unit, String>,
}

impl<'a> Selection<'a> {
    pub(super) fn new(graph: &'a Graph, inputs: &'a Inputs<'a>, change: Change) -> Self {
        let mut units = BTreeMap::new();
        // The first file of a unit is shown as the reason. `Cargo.lock#CRATE` sorts before the crate's
        // own files, so going in reverse prefers those.
        for path in change.paths.iter().rev() {
            for unit in inputs.units_of(path) {
                units.entry(unit).or_insert_with(|| path.clone());
            }
        }
        Self { graph, inputs, change, units }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.change.paths.is_empty()
    }

    pub(super) fn paths(&self) -> impl Iterator<Item = &str> {
        self.change.paths.iter().map(String::as_str)
    }

    pub(super) fn is_everything(&self) -> bool {
        self.units.contains_key(&Unit::Everything)
    }

    /// Returns whether a test must run. An end-to-end test without a `covers` line always does.
    pub(super) fn includes(&self, id: &str) -> bool {
        let dependencies = self.inputs.of(id);
        dependencies.is_undeclared || self.units.keys().any(|unit| dependencies.includes(unit))
    }

    /// Returns whether a test belongs to a crate whose code changed, or reads a changed file itself.
    pub(super) fn is_direct(&self, id: &str) -> bool {
        self.units.keys().any(|unit| match unit {
            Unit::Everything => false,
            Unit::Code(name) => name == crate_of(id),
            Unit::Tests(pattern) => matches(pattern, id),
        })
    }

    /// Returns the crates that may have a selected test. The names of a crate's tests are not known
    /// before it is built, so this goes by the patterns.
    pub(super) fn crates_to_build(&self) -> Vec<&'a str> {
        let reached = self.reached_crates();
        let patterns = self.reached_patterns(&reached);
        let undeclared = self.undeclared_crates();

        let is_needed = |name: &&str| {
            let has_pattern = patterns.keys().any(|pattern| crate_of(pattern) == *name);
            has_pattern || reached.contains_key(name) || undeclared.contains(name)
        };
        self.crate_names().filter(is_needed).collect()
    }

    /// Returns the crates of which every test runs, with the reasons.
    pub(super) fn reached_crates(&self) -> BTreeMap<&'a str, String> {
        let reasons = self.crate_names().map(|name| Some((name, self.reason_for(name)?)));
        reasons.flatten().collect()
    }

    /// Returns why all tests of a crate run, or `None` if the change does not reach them all.
    fn reason_for(&self, name: &str) -> Option<String> {
        let direct = [Unit::Everything, Unit::Code(name.into()), Unit::Tests(format!("{name}/*"))];
        if let Some(path) = direct.iter().find_map(|unit| self.units.get(unit)) {
            return Some(format!("{path} changed"));
        }
        let changed = self.first_changed(&self.inputs.compiled_for_tests_of(name))?;
        Some(format!("depends on {changed}"))
    }

    /// Returns the patterns of the tests that run outside the `reached` crates, with the reasons.
    fn reached_patterns(&self, reached: &BTreeMap<&str, String>) -> BTreeMap<&str, String> {
        let mut patterns = BTreeMap::new();
        for (pattern, crates) in self.inputs.declarations() {
            if let Some(changed) = self.first_changed(&crates) {
                patterns.insert(pattern, format!("covers {changed}"));
            }
        }
        for (unit, path) in &self.units {
            if let Unit::Tests(pattern) = unit {
                patterns.insert(pattern.as_str(), format!("reads {path}"));
            }
        }

        patterns.retain(|pattern, _| {
            let name = crate_of(pattern);
            self.graph.has(name) && !reached.contains_key(name)
        });
        patterns
    }

    /// Returns the crates that may have an end-to-end test without a `covers` line.
    fn undeclared_crates(&self) -> Vec<&'a str> {
        self.crate_names()
            .filter(|name| self.inputs.of(&format!("{name}/*")).is_undeclared)
            .collect()
    }

    fn first_changed(&self, crates: &BTreeSet<&str>) -> Option<&str> {
        self.units.keys().find_map(|unit| match unit {
            Unit::Code(name) if crates.contains(name.as_str()) => Some(name.as_str()),
            _ => None,
        })
    }

    fn crate_names(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        self.graph.packages().map(|(name, _)| name)
    }

    /// Returns the selection with its reasons, for people.
    pub(super) fn describe(&self) -> String {
        let Change { title, paths } = &self.change;
        if self.is_empty() {
            return format!("Nothing changed {title}. To compare with another commit, name it.\n");
        }
        let mut text = format!("Files changed {title}: {}\n", paths.len());
        if let Some(path) = self.units.get(&Unit::Everything) {
            let _ = writeln!(
                text,
                "Everything runs: {path} is in no crate, and xtask/test-plan.txt does not narrow it."
            );
            return text;
        }

        let reached = self.reached_crates();
        let _ = writeln!(
            text,
            "Crates with all their tests: {} of {}",
            reached.len(),
            self.graph.len()
        );
        write_reasons(&mut text, &reached);

        let patterns = self.reached_patterns(&reached);
        if !patterns.is_empty() {
            text.push_str("Further tests:\n");
            write_reasons(&mut text, &patterns);
        }

        let undeclared = self.undeclared_crates().join(", ");
        if !undeclared.is_empty() {
            let _ = writeln!(
                text,
                "Always: the end-to-end tests without a `covers` line in {undeclared}"
            );
        }
        text
    }
}

/// Returns the crate with which a test's id or a pattern of ids begins.
pub(super) fn crate_of(pattern: &str) -> &str {
    pattern.split('/').next().unwrap_or(pattern)
}

fn write_reasons(text: &mut String, reasons: &BTreeMap<&str, String>) {
    let width = reasons.keys().map(|name| name.len()).max().unwrap_or(0);
    for (name, reason) in reasons {
        let _ = writeln!(text, "  {name:width$}  {reason}");
    }
}

#[cfg(test)]
mod tests;
