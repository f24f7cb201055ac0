//! BuildKit's build checks, for `--check` and the `check` directive. Pure, like the planner.
//!
//! Rules about spelling and about `FROM` apply to the whole file. The others apply to the stages
//! that are planned, because they need the configuration of the base image.

mod rule;
mod stage;
mod syntax;
#[cfg(test)]
mod tests;

pub use rule::Rule;

use crate::export::OptionError;
use crate::plan::Plan;
use crate::request::Request;
use isopod_dockerfile::{Dockerfile, IgnoreList, Lex};
use rule::Options;
use std::cell::RefCell;
use std::collections::BTreeSet;

/// A Dockerfile with what is known about its build.
#[derive(Debug, Clone, Copy)]
pub struct LintInput<'a> {
    /// The parsed file.
    pub file: &'a Dockerfile,
    /// Its text.
    pub text: &'a str,
    /// The build's arguments.
    pub request: &'a Request,
    /// The plans whose stages are checked.
    pub plans: &'a [&'a Plan],
    /// The context's `.dockerignore`.
    pub ignore: &'a IgnoreList,
}

/// A violation of a rule.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Finding {
    /// The first and last line.
    pub lines: (usize, usize),
    /// The rule.
    pub rule: Rule,
    /// The description of the finding.
    pub detail: String,
}

/// The findings of a Dockerfile, in the order of its lines.
#[derive(Debug, Clone, Default)]
pub struct LintReport {
    /// The violations.
    pub findings: Vec<Finding>,
    /// Whether a violation fails the build (`error=true`).
    pub is_error: bool,
    /// The Dockerfile's text.
    pub text: String,
}

impl LintReport {
    /// Returns the message of a build that fails for the findings, if there are any.
    #[must_use]
    pub fn violation(&self) -> Option<String> {
        let rules: BTreeSet<String> = self.findings.iter().map(|it| it.rule.name()).collect();
        let rules = Vec::from_iter(rules).join(", ");
        (!rules.is_empty()).then(|| format!("lint violation found for rules: {rules}"))
    }
}

impl std::fmt::Display for Finding {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {} (line {})", self.rule.name(), self.detail, self.lines.0)
    }
}

/// Checks a Dockerfile. Fails if the `check` directive, or the argument that replaces it, is invalid.
pub fn lint(input: LintInput<'_>) -> Result<LintReport, OptionError> {
    let argument = input.request.build_args.get("BUILDKIT_DOCKERFILE_CHECK");
    let directive = input.file.check.as_deref().map(without_remark);
    let directive = argument.and_then(Option::as_deref).or(directive);
    let options = Options::parse(directive.unwrap_or_default())?;
    let lines = input.text.lines().collect();
    let mut linter = Linter { input, lines, options, findings: BTreeSet::new() };

    linter.check_syntax();
    for plan in input.plans {
        linter.check_plan(plan);
    }

    Ok(LintReport {
        findings: linter.findings.into_iter().collect(),
        is_error: linter.options.is_error,
        text: input.text.to_owned(),
    })
}

/// Cuts a directive at its first blank, as BuildKit does, unless that blank is beside a separator.
fn without_remark(directive: &str) -> &str {
    const SEPARATORS: [char; 3] = [',', ';', '='];
    let ends_options = |at: &usize| {
        let (before, after) = directive.split_at(*at);
        !before.trim_end().ends_with(SEPARATORS) && !after.trim_start().starts_with(SEPARATORS)
    };
    let end = directive.match_indices(' ').map(|(at, _)| at).find(ends_options);
    &directive[..end.unwrap_or(directive.len())]
}

struct Linter<'a> {
    input: LintInput<'a>,
    lines: Vec<&'a str>,
    options: Options,
    /// A set, since several plans may have the same stage.
    findings: BTreeSet<Finding>,
}

impl<'a> Linter<'a> {
    fn report(&mut self, rule: Rule, lines: (usize, usize), detail: String) {
        let mut options = self.options.clone();
        let own = self.comments_above(lines.0).find_map(|comment| {
            let value = comment.strip_prefix("check=")?;
            Options::parse(value.split(' ').next()?).ok()
        });
        options.merge(own.unwrap_or_default());
        if options.enables(rule) {
            self.findings.insert(Finding { lines, rule, detail });
        }
    }

    /// Returns the comments directly above a line, the nearest first, without the file's directives.
    fn comments_above(&self, line: usize) -> impl Iterator<Item = &'a str> + use<'a, '_> {
        let is_directive = |text: &&&str| {
            let key = text.strip_prefix('#').and_then(|it| it.split_once('=')).map(|it| it.0);
            matches!(key.map(str::trim), Some("syntax" | "escape" | "check"))
        };
        let directives = self.lines.iter().take_while(is_directive).count();
        let above = self.lines.get(directives..line.saturating_sub(1)).unwrap_or_default();
        above.iter().rev().map_while(|text| Some(text.trim().strip_prefix('#')?.trim()))
    }

    /// Returns the variables that a word uses.
    fn variables(&self, word: &str) -> BTreeSet<String> {
        let names = RefCell::new(BTreeSet::new());
        let note = |name: &str| {
            names.borrow_mut().insert(name.to_owned());
            None
        };
        // The planner reports a word that cannot be expanded.
        let _ = Lex::new(self.input.file.escape).word(word, &note);
        names.into_inner()
    }
}
