//! Evaluates conditions and collects their results.

use std::collections::BTreeMap;

use isopod_infra_config::Condition;
use isopod_infra_language::{Scope, describe_references, evaluate_as};
use isopod_infra_model::{CheckResult, CheckStatus, CheckedObject, Diagnostics, PlanMode};
use isopod_infra_values::{Marks, Type, Value};

use crate::graph::Item;
use crate::lock;
use crate::walk::{Phase, Walk};

/// The status and failure messages of each instance, by node.
pub(crate) type Checks = BTreeMap<usize, BTreeMap<String, (CheckStatus, Vec<String>)>>;

impl Walk<'_> {
    /// Evaluates conditions of the instance `object`. Failures in `check` blocks are only warnings.
    pub(crate) fn check(
        &self,
        node: usize,
        object: &dyn Fn() -> String,
        conditions: &[Condition],
        summary: &str,
        scope: &dyn Scope,
    ) -> Result<(), Diagnostics> {
        let item = &self.graph.nodes[node].item;
        let lenient = matches!(item, Item::Check(_))
            || (self.options.mode != PlanMode::Normal && !matches!(item, Item::Variable(_)));
        let mut errors = Vec::new();
        for condition in conditions {
            let (status, failure) = match evaluate_as(
                &condition.condition,
                &Type::Bool,
                "Invalid condition result",
                scope,
            ) {
                Ok(value) if !value.is_known() => (CheckStatus::Unknown, None),
                Ok(value) if value.as_bool() == Some(true) => (CheckStatus::Pass, None),
                Ok(value) if value.is_null() => (
                    CheckStatus::Error,
                    Some(condition.condition.span.error(
                        "Invalid condition result",
                        "Condition expression must return either true or false, not null.",
                    )),
                ),
                Ok(_) => (
                    CheckStatus::Fail,
                    Some(
                        condition
                            .condition
                            .span
                            .error(summary, message(condition, scope))
                            .with_values(describe_references(&condition.condition, scope)),
                    ),
                ),
                Err(error) => (CheckStatus::Error, Some(error)),
            };
            let mut checks = lock(&self.checks);
            let (worst, messages) =
                checks.entry(node).or_default().entry(object()).or_insert((status, Vec::new()));
            *worst = status.max(*worst);
            messages.extend(
                failure
                    .as_ref()
                    .filter(|_| status == CheckStatus::Fail)
                    .map(|failure| failure.detail.clone()),
            );
            match failure {
                Some(_)
                    if status == CheckStatus::Fail
                        && self.phase == Phase::Validate
                        && !matches!(item, Item::Variable(_)) => {}
                Some(failure) if lenient && self.phase != Phase::Validate => {
                    self.report(failure.into_warning())
                }
                failure => errors.extend(failure),
            }
        }
        if errors.is_empty() { Ok(()) } else { Err(errors) }
    }

    pub(crate) fn check_results(&self) -> Vec<CheckResult> {
        let result = |(node, objects): (&usize, &BTreeMap<String, (CheckStatus, Vec<String>)>)| {
            CheckResult {
                object_kind: match self.graph.nodes[*node].item {
                    Item::Variable(_) => "var",
                    Item::Output(_) => "output",
                    Item::Check(_) => "check",
                    _ => "resource",
                }
                .into(),
                config_addr: self.graph.name(*node),
                status: objects
                    .values()
                    .map(|(status, _)| *status)
                    .max()
                    .unwrap_or(CheckStatus::Pass),
                objects: Some(
                    objects
                        .iter()
                        .map(|(address, (status, messages))| CheckedObject {
                            object_addr: address.clone(),
                            status: *status,
                            failure_messages: messages.clone(),
                        })
                        .collect(),
                ),
            }
        };
        let mut checks = lock(&self.checks);
        let has_conditions = |item: &Item<'_>| match item {
            Item::Variable(variable) => !variable.validations.is_empty(),
            Item::Output(output) => !output.preconditions.is_empty(),
            Item::Resource(block) => {
                !block.preconditions.is_empty() || !block.postconditions.is_empty()
            }
            other => matches!(other, Item::Check(_)),
        };
        // A block without instances passes.
        for node in (0..self.graph.nodes.len())
            .filter(|node| self.selected[*node] && has_conditions(&self.graph.nodes[*node].item))
        {
            checks.entry(node).or_default();
        }
        let mut results: Vec<CheckResult> = checks.iter().map(result).collect();
        results.sort_by(|a, b| {
            (&a.object_kind, &a.config_addr).cmp(&(&b.object_kind, &b.config_addr))
        });
        results
    }
}

fn message(condition: &Condition, scope: &dyn Scope) -> String {
    match evaluate_as(&condition.error_message, &Type::String, "Invalid error message", scope) {
        Ok(Value::String(text)) => text.trim().into(),
        Ok(value) if value.marks() != Marks::NONE => {
            "The error message included a sensitive value, so it will not be displayed.".into()
        }
        Ok(_) => "The condition failed, and its error message is not known yet.".into(),
        Err(error) => format!("The condition failed, and so did its error message: {error}"),
    }
}
