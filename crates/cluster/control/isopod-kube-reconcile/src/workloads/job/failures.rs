//! A Job's failed pods: the failure policy, and the back-off before the next attempt.

use std::time::Duration;

use isopod_base::Backoff;
use isopod_kube_types::Meta;
use isopod_kube_types::batch::{
    ExitCodeOperator, Job, PodFailureAction, PodFailurePolicyRule, PodReplacementPolicy,
};
use isopod_kube_types::core::PodPhase;
use isopod_kube_types::lean::{ContainerStatus, Pod};

use crate::{Millis, pods};

const BACKOFF_MIN: Duration = Duration::from_secs(10);
const BACKOFF_MAX: Duration = Duration::from_secs(600);

/// The rule of the failure policy that applies to a pod.
pub(super) struct Ruling<'a> {
    pub(super) action: &'a PodFailureAction,
    /// The message for a Job that the rule ends.
    pub(super) message: String,
}

/// Whether a deleted pod counts as failed, and is replaced, only once it has ended.
pub(super) fn waits_for_failure(job: &Job) -> bool {
    job.spec.pod_replacement_policy == Some(PodReplacementPolicy::Failed)
        || job.spec.pod_failure_policy.is_some()
        || job.spec.template.metadata.annotations.get_str(crate::pods::SINGLETON) == Some("true")
}

/// Returns the first rule that matches. A rule with an unknown action is skipped, as the API says.
pub(super) fn ruling<'a>(job: &'a Job, pod: &Pod) -> Option<Ruling<'a>> {
    let rules = &job.spec.pod_failure_policy.as_ref()?.rules;
    rules.iter().enumerate().find_map(|(number, rule)| {
        let action =
            rule.action.as_ref().filter(|own| !matches!(own, PodFailureAction::Other(_)))?;
        let cause = matching_exit(rule, pod).or_else(|| matching_condition(rule, pod))?;
        Some(Ruling {
            action,
            message: format!("{cause} matching {action} rule at index {number}"),
        })
    })
}

fn matching_exit(rule: &PodFailurePolicyRule, pod: &Pod) -> Option<String> {
    let codes = rule.on_exit_codes.as_ref()?;
    container_statuses(pod).find_map(|ContainerStatus { name, state, .. }| {
        let code = state.terminated.as_ref()?.exit_code;
        let is_named = codes.container_name.as_ref().is_none_or(|wanted| wanted == name);
        let is_match = match codes.operator.as_ref()? {
            ExitCodeOperator::In => codes.values.contains(&code),
            ExitCodeOperator::NotIn => !codes.values.contains(&code),
            ExitCodeOperator::Other(_) => false,
        };
        (code != 0 && is_named && is_match)
            .then(|| format!("Container {name} for pod {} failed with exit code {code}", pod.key()))
    })
}

fn matching_condition(rule: &PodFailurePolicyRule, pod: &Pod) -> Option<String> {
    rule.on_pod_conditions.iter().find_map(|pattern| {
        let condition = pod.status.conditions.get(pattern.r#type.clone()?)?;
        (pattern.status.as_ref() == Some(&condition.status))
            .then(|| format!("Pod {} has condition {}", pod.key(), condition.r#type))
    })
}

/// Returns the end of the back-off that the failures since the last success have earned.
pub(super) fn retry_time(owned: &[&Pod]) -> Millis {
    let ends = |phase: PodPhase| {
        owned.iter().filter(move |pod| pod.is_in(phase.clone())).map(|pod| ended_at(pod))
    };
    let last_success = ends(PodPhase::Succeeded).max();
    let failures: Vec<Millis> =
        ends(PodPhase::Failed).filter(|time| Some(*time) > last_success).collect();
    failures.iter().max().map_or(0, |last| last + backoff(failures.len() as i64))
}

/// Returns 10 seconds after one failure, and twice as much after each further one.
pub(super) fn backoff(failures: i64) -> Millis {
    let doublings = (failures - 1).clamp(0, u32::MAX.into()) as u32;
    Backoff::doubled(BACKOFF_MIN, BACKOFF_MAX, doublings).as_millis() as Millis
}

pub(super) fn container_statuses(pod: &Pod) -> impl Iterator<Item = &ContainerStatus> {
    pod.status.container_statuses.iter().chain(&pod.status.init_container_statuses)
}

/// A pod records no time of its end, so this takes the closest that it has.
pub(super) fn ended_at(pod: &Pod) -> Millis {
    let exits =
        container_statuses(pod).filter_map(|own| own.state.terminated.as_ref()?.finished_at);
    exits.max().or(pods::readiness_changed(pod)).unwrap_or(pod.created()).millis()
}
