//! The limits and the policies of a Job that depend on its indexes or on exit codes.

use std::collections::HashSet;

use super::cursor::Cursor;
use crate::{IndexSet, names};

const PARALLELISM_MAX: i64 = 100_000;
/// Above this many completions, the lists of indexes could outgrow the Job's status.
const COMPLETIONS_SOFT_MAX: i64 = 100_000;
const PER_INDEX_MAX: i64 = 10_000;
const SUCCESS_RULES_MAX: usize = 20;
const INDEXES_BYTES_MAX: usize = 64 << 10;

pub(super) fn validate(spec: &Cursor<'_>) {
    spec.get("podFailurePolicy.rules").items().for_each(|rule| failure_rule(&rule, spec));

    if spec.get("completionMode").text() != "Indexed" {
        return;
    }
    limits(spec);
    if let Some(policy) = spec.find("successPolicy") {
        let rules = policy.get("rules");
        rules.need("at least one rules must be specified when the successPolicy is specified");
        rules.at_most(SUCCESS_RULES_MAX);
        rules.items().for_each(|rule| success_rule(&rule, spec.get("completions").int()));
    }
}

/// Checks that a Job's name leaves room for the index in the host name of its last pod.
pub(super) fn host_names(job: &Cursor<'_>) {
    let completions = job.get("spec.completions").int();
    if job.get("spec.completionMode").text() != "Indexed" || completions <= 0 {
        return;
    }

    let name = job.get("metadata.name");
    let last = format!("{}-{}", name.text(), completions - 1);
    if !names::dns_label(&last).is_empty() {
        name.invalid(&format!("will not able to create pod with invalid DNS label: {last}"));
    }
}

fn limits(spec: &Cursor<'_>) {
    let completions = spec.get("completions").int();
    let failures = spec.get("maxFailedIndexes");
    at_most(&spec.get("parallelism"), PARALLELISM_MAX, "when completion mode is Indexed");
    if spec.get("completions").is_set() && failures.int() > completions {
        failures.invalid("must be less than or equal to completions");
    }

    if completions > COMPLETIONS_SOFT_MAX && spec.get("backoffLimitPerIndex").is_set() {
        failures
            .need(&format!("must be specified when completions is above {COMPLETIONS_SOFT_MAX}"));
        let reason = format!(
            "when completions are above {COMPLETIONS_SOFT_MAX} and used with backoff limit per index"
        );
        at_most(&spec.get("parallelism"), PER_INDEX_MAX, &reason);
        at_most(&failures, PER_INDEX_MAX, &reason);
    }
}

fn success_rule(rule: &Cursor<'_>, completions: i64) {
    let indexes = rule.get("succeededIndexes");
    let count = rule.get("succeededCount");
    if indexes.value.is_null() && count.value.is_null() {
        rule.missing("at least one of succeededCount or succeededIndexes must be specified");
    }

    indexes.no_longer_than(INDEXES_BYTES_MAX);
    let listed = IndexSet::parse(indexes.text(), completions).unwrap_or_else(|error| {
        indexes.invalid(&format!("error parsing succeededIndexes: {error}"));
        IndexSet::default()
    });

    count.non_negative();
    at_most(&count, completions, "(the number of specified completions)");
    if !indexes.value.is_null() {
        let reason = "(the number of indexes in the specified succeededIndexes field)";
        at_most(&count, listed.count(), reason);
    }
}

fn failure_rule(rule: &Cursor<'_>, spec: &Cursor<'_>) {
    let action = rule.get("action");
    if action.text() == "FailIndex" && !spec.get("backoffLimitPerIndex").is_set() {
        action.invalid("requires the backoffLimitPerIndex to be set");
    }

    let codes = rule.get("onExitCodes.values");
    let mut seen = HashSet::new();
    for code in codes.items() {
        if code.int() == 0 && rule.get("onExitCodes.operator").text() == "In" {
            code.invalid("must not be 0 for the In operator");
        }
        code.unique(&mut seen);
    }
    if !codes.items().map(|code| code.int()).is_sorted() {
        codes.invalid("must be ordered");
    }
}

fn at_most(number: &Cursor<'_>, most: i64, reason: &str) {
    if number.is_set() && number.int() > most {
        number.invalid(&format!("must be less than or equal to {most} {reason}"));
    }
}
