//! The result of a diagnosis, and its text form.

use std::fmt::Write;

use serde::{Deserialize, Serialize};

/// A fault and its remedy, before it is tied to an object.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Cause {
    /// The fault, as a clause without a final stop.
    pub problem: String,
    /// The next step, in sentences. Commands stand in backticks and work as pasted.
    pub advice: String,
}

impl Cause {
    /// Returns a cause.
    pub fn new(problem: impl Into<String>, advice: impl Into<String>) -> Self {
        Self { problem: problem.into(), advice: advice.into() }
    }

    /// Returns the cause as the problem of an object.
    pub fn of(self, object: impl Into<String>) -> Problem {
        let Self { problem, advice } = self;
        Problem { object: object.into(), problem, advice, ..Problem::default() }
    }
}

/// One cause of trouble.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Problem {
    /// The object that has it, such as `pod/web-0` or `container/web`.
    pub object: String,
    /// The namespace of a Kubernetes object.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub namespace: String,
    /// The examined object that it affects, such as the pod's `deployment/web`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub subject: String,
    /// The fault.
    pub problem: String,
    /// The lines that show the fault, such as the requests that have failed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub evidence: Vec<String>,
    /// The next step for the user.
    pub advice: String,
    /// The last lines of the log, where they may show the cause.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub log: Vec<String>,
}

/// The verdict on one hop of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum HopState {
    /// The request passes.
    Ok,
    /// The request ends here.
    Failed,
    /// The hop could not be examined.
    Unknown,
}

/// One step on the path of a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hop {
    /// The kind of step, such as `ingress` or `socket`.
    pub name: String,
    /// The verdict.
    pub state: HopState,
    /// The observation.
    pub detail: String,
}

/// A certificate that is being served.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Certificate {
    /// Its holder, such as `secret/shop/tls`.
    pub source: String,
    /// The names for which it is valid.
    pub domains: Vec<String>,
    /// The issuer's name.
    pub issuer: String,
    /// The start of its validity, in RFC 3339.
    pub not_before: Option<String>,
    /// Its expiry in RFC 3339, or `None` if it has not been issued.
    pub not_after: Option<String>,
    /// The reason why it could not be obtained or renewed.
    pub error: Option<String>,
}

/// The outcome of examining some objects or a URL.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// The path of a request, in order.
    pub hops: Vec<Hop>,
    /// The faults.
    pub problems: Vec<Problem>,
    /// The things that were examined, as short noun phrases.
    pub checked: Vec<String>,
    /// The things that could not be examined, each with the reason.
    pub unchecked: Vec<String>,
    /// The certificates that were seen.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub certificates: Vec<Certificate>,
}

impl Report {
    /// Records that something was examined.
    pub fn check(&mut self, what: &str) {
        push_new(&mut self.checked, what.to_owned());
    }

    /// Records that something could not be examined.
    pub fn skip(&mut self, what: impl Into<String>) {
        push_new(&mut self.unchecked, what.into());
    }

    /// Appends a hop that has no problem.
    pub fn hop(&mut self, name: &str, state: HopState, detail: impl Into<String>) {
        self.hops.push(Hop { name: name.to_owned(), state, detail: detail.into() });
    }

    /// Appends a hop that fails if there are problems, and returns whether it passes.
    pub fn judge(
        &mut self,
        name: &str,
        detail: impl Into<String>,
        problems: impl IntoIterator<Item = Problem>,
    ) -> bool {
        let problems = Vec::from_iter(problems);
        let passes = problems.is_empty();
        self.hop(name, if passes { HopState::Ok } else { HopState::Failed }, detail);
        problems.into_iter().for_each(|problem| self.add(problem));
        passes
    }

    /// Appends a problem, unless the same object has it already.
    pub fn add(&mut self, new: Problem) {
        let is_same = |old: &Problem| {
            old.object == new.object && old.namespace == new.namespace && old.problem == new.problem
        };
        if !self.problems.iter().any(is_same) {
            self.problems.push(new);
        }
    }

    /// Appends another report.
    pub fn merge(&mut self, other: Self) {
        self.hops.extend(other.hops);
        self.certificates.extend(other.certificates);
        other.problems.into_iter().for_each(|problem| self.add(problem));
        other.checked.iter().for_each(|what| self.check(what));
        other.unchecked.into_iter().for_each(|what| self.skip(what));
    }

    /// Returns a warning for each thing that was not examined, unless the output names it already.
    pub fn warnings(&self, is_json: bool) -> impl Iterator<Item = String> {
        let is_hidden = is_json || !self.problems.is_empty();
        let hidden = self.unchecked.iter().filter(move |_| is_hidden);
        hidden.map(|what| format!("Warning: not checked: {what}"))
    }

    /// Returns the lines for a terminal. The caller must escape their control characters.
    pub fn lines(&self, subject: &str, shows_namespaces: bool) -> Vec<String> {
        let mut lines = Vec::new();
        for Hop { name, state, detail } in &self.hops {
            let mark = match state {
                HopState::Ok => "ok",
                HopState::Failed => "FAILED",
                HopState::Unknown => "unknown",
            };
            lines.push(format!("{mark:9}{name:11}{detail}"));
        }
        if !self.hops.is_empty() {
            lines.push(String::new());
        }
        if let Some(hop) = self.hops.iter().find(|hop| hop.state == HopState::Failed) {
            lines.push(format!("The first hop that fails: {}", hop.name));
        }

        for problem in &self.problems {
            let mut object = problem.object.clone();
            if shows_namespaces && !problem.namespace.is_empty() {
                write!(object, " in {}", problem.namespace).ok();
            }
            lines.push(format!("{object}: {}", problem.problem));
            lines.extend(problem.evidence.iter().map(|line| format!("    {line}")));
            lines.push(format!("  {}", problem.advice));
            if !problem.log.is_empty() {
                lines.push("  Its log ends with:".to_owned());
            }
            lines.extend(problem.log.iter().map(|line| format!("    {line}")));
        }

        if self.problems.is_empty() {
            lines.push(format!("{subject}: no problem found"));
            if self.hops.is_empty() && !self.checked.is_empty() {
                lines.push(format!("  Checked: {}.", self.checked.join(", ")));
            }
            lines.extend(self.unchecked.iter().map(|what| format!("  Not checked: {what}.")));
        }
        lines
    }
}

/// Quotes a word of an advised command for the shell, if it needs that.
pub fn quote(word: &str) -> String {
    let is_plain =
        |character: char| character.is_ascii_alphanumeric() || "-_./:@=,".contains(character);
    match !word.is_empty() && word.chars().all(is_plain) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    }
}

fn push_new(list: &mut Vec<String>, item: String) {
    if !list.contains(&item) {
        list.push(item);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clean_report_says_what_it_covers() {
        let mut report = Report::default();
        ["probes", "ports", "probes"].into_iter().for_each(|what| report.check(what));
        report.skip("logs: forbidden");
        assert_eq!(
            report.lines("web", false),
            [
                "web: no problem found",
                "  Checked: probes, ports.",
                "  Not checked: logs: forbidden."
            ]
        );
        assert_eq!([false, true].map(|is_json| report.warnings(is_json).count()), [0, 1]);
    }

    #[test]
    fn a_trace_names_its_first_failure() {
        let mut report = Report::default();
        let problem =
            Problem { namespace: "shop".into(), ..Cause::new("gone", "Fix.").of("pod/a") };
        assert!(report.judge("name", "resolves", []));
        assert!(!report.judge("pod", "pod/a", [problem.clone()]));
        report.judge("request", "502", [problem]);
        assert_eq!(
            report.lines("", true)[4..],
            ["The first hop that fails: pod", "pod/a in shop: gone", "  Fix."]
        );
    }
}
