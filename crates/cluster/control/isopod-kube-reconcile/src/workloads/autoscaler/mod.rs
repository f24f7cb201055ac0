//! HorizontalPodAutoscalers: stabilizes and limits what the metrics propose, and scales.

mod behavior;
mod metrics;
mod samples;

use std::cmp::Ordering;

use isopod_kube_types::ConditionType::{AbleToScale, ScalingActive, ScalingLimited};
use isopod_kube_types::autoscaling::{
    HorizontalPodAutoscaler, HorizontalPodAutoscalerSpec, HorizontalPodAutoscalerStatus, Scale,
};
use isopod_kube_types::{Condition, ConditionType, Json, Meta};

use self::behavior::History;
use crate::action::{Query, Verb};
use crate::controller::Controller;
use crate::object::kind_name;
use crate::plan::Plan;
use crate::{Key, Millis};

pub(crate) const AUTOSCALER: Controller<HorizontalPodAutoscaler, State> =
    Controller::stateful("horizontal-pod-autoscaler", reconcile);

/// The condition that tells an idle target from one that its user has stopped.
const SCALED_TO_ZERO: &str = "ScaledToZero";

#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct State {
    /// The spec of the last evaluation. A changed spec is evaluated at once, before `due`.
    spec: Option<HorizontalPodAutoscalerSpec>,
    /// The time of the next periodic evaluation.
    due: Millis,
    history: History,
    /// Stands in for [`SCALED_TO_ZERO`] if the status could not be written after the scale.
    has_scaled_to_zero: bool,
}

/// The reason why an evaluation has no result.
#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("the HPA controller was unable to get the target's current scale: {0}")]
    Scale(String),
    #[error("the HPA was unable to compute the replica count: {0}")]
    Metrics(#[from] metrics::Error),
}

/// One evaluation of an autoscaler.
struct Evaluation<'p, 'a> {
    plan: &'p mut Plan<'a>,
    autoscaler: &'a HorizontalPodAutoscaler,
    state: &'p mut State,
    status: HorizontalPodAutoscalerStatus,
}

/// The size that the target should have.
struct Decision {
    replicas: i64,
    cause: String,
}

fn reconcile<'a>(plan: &mut Plan<'a>, autoscaler: &'a HorizontalPodAutoscaler, state: &mut State) {
    if state.spec.as_ref() == Some(&autoscaler.spec) && !plan.has_passed(state.due) {
        return;
    }
    state.spec = Some(autoscaler.spec.clone());
    state.due = plan.now + plan.settings.autoscaler_period_ms;
    plan.wake(state.due);

    let mut status = autoscaler.status.clone();
    status.observed_generation = Some(autoscaler.metadata.generation);
    let mut evaluation = Evaluation { plan, autoscaler, state, status };
    if let Err(error) = evaluation.run() {
        let (r#type, reason) = match &error {
            Error::Scale(_) => (AbleToScale, "FailedGetScale"),
            Error::Metrics(error) => (ScalingActive, error.reason()),
        };
        evaluation.plan.warn(reason, error.to_string());
        evaluation.set_condition(r#type, false, reason, &error.to_string());
    }

    let status = evaluation.status;
    plan.set_status(autoscaler, &status).after_success();
}

impl Evaluation<'_, '_> {
    fn run(&mut self) -> Result<(), Error> {
        let target = &self.autoscaler.spec.scale_target_ref;
        let kind = kind_name(&target.api_version, &target.kind);
        let key = Key::new(&kind, self.autoscaler.namespace(), &target.name);
        let collection = self.plan.cache.collection(&kind);
        let collection = collection
            .ok_or_else(|| Error::Scale(format!("no matches for kind {:?}", target.kind)))?;

        let path = format!("{}/scale", collection.path(&key.namespace, &key.name));
        // While the answer is outstanding, this run has no effect, and is repeated.
        let Some(scale) = self.plan.ask::<Scale>(Query::Get(path)) else {
            return Ok(());
        };
        let scale = scale.map_err(|failure| Error::Scale(failure.message))?;
        self.status.current_replicas = scale.spec.replicas;
        let message = "the HPA controller was able to get the target's current scale";
        self.set_condition(AbleToScale, true, "SucceededGetScale", message);

        self.state.has_scaled_to_zero &= scale.spec.replicas == 0;
        if self.state.has_scaled_to_zero {
            self.set_scaled_to_zero(true);
        }

        let decision = self.decide(&scale)?;
        self.status.desired_replicas = decision.replicas;
        if decision.replicas != scale.spec.replicas {
            self.rescale(key, scale, decision);
        }
        Ok(())
    }

    fn decide(&mut self, scale: &Scale) -> Result<Decision, Error> {
        let current = scale.spec.replicas;
        let decision = |replicas, cause: &str| Ok(Decision { replicas, cause: cause.to_owned() });
        let is_stopped_by_user =
            current == 0 && !self.status.conditions.is_true(SCALED_TO_ZERO.into());
        if is_stopped_by_user {
            let message = "scaling is disabled since the replica count of the target is zero";
            self.set_condition(ScalingActive, false, "ScalingDisabled", message);
            return decision(0, "");
        } else if current > self.max_replicas() {
            return decision(
                self.max_replicas(),
                "Current number of replicas above Spec.MaxReplicas",
            );
        } else if current < self.min_replicas() {
            return decision(
                self.min_replicas(),
                "Current number of replicas below Spec.MinReplicas",
            );
        }

        let metrics::Proposal { replicas, metric } =
            metrics::propose(self.plan, self.autoscaler, scale, &mut self.status)?;
        let message =
            format!("the HPA was able to successfully calculate a replica count from {metric}");
        self.set_condition(ScalingActive, true, "ValidMetricFound", &message);

        let stable = self.stabilize(current, replicas);
        let desired = self.limit(current, stable);
        match desired > current {
            true => decision(desired, &format!("{metric} above target")),
            false => decision(desired, "All metrics below target"),
        }
    }

    fn stabilize(&mut self, current: i64, proposed: i64) -> i64 {
        let behavior = self.autoscaler.spec.behavior.as_deref();
        let stable = self.state.history.stabilize(behavior, current, proposed, self.plan.now);

        let (reason, message) = match stable.cmp(&proposed) {
            Ordering::Equal => ("ReadyForNewScale", "recommended size matches current size"),
            Ordering::Greater => (
                "ScaleDownStabilized",
                "recent recommendations were higher than current one, applying the highest recent \
                 recommendation",
            ),
            Ordering::Less => (
                "ScaleUpStabilized",
                "recent recommendations were lower than current one, applying the lowest recent \
                 recommendation",
            ),
        };
        self.set_condition(AbleToScale, true, reason, message);
        stable
    }

    fn limit(&mut self, current: i64, stable: i64) -> i64 {
        let behavior = self.autoscaler.spec.behavior.as_deref();
        let reachable = self.state.history.limit_rate(behavior, current, stable, self.plan.now);
        let desired = reachable.min(self.max_replicas()).max(self.min_replicas());

        let (reason, predicate) = match desired.cmp(&stable) {
            Ordering::Equal => {
                let message = "the desired count is within the acceptable range";
                self.set_condition(ScalingLimited, false, "DesiredWithinRange", message);
                return desired;
            }
            Ordering::Less if desired == self.max_replicas() => {
                ("TooManyReplicas", "more than the maximum replica count")
            }
            Ordering::Less => ("ScaleUpLimit", "increasing faster than the maximum scale rate"),
            Ordering::Greater if desired == self.min_replicas() => {
                ("TooFewReplicas", "less than the minimum replica count")
            }
            Ordering::Greater => {
                ("ScaleDownLimit", "decreasing faster than the maximum scale rate")
            }
        };
        self.set_condition(
            ScalingLimited,
            true,
            reason,
            &format!("the desired replica count is {predicate}"),
        );
        desired
    }

    /// Plans the write of the new size. The status claims success, and is written only if the write
    /// succeeds. The history does not learn the outcome, so a failed write counts towards the rate
    /// limits until their period has passed.
    fn rescale(&mut self, target: Key, mut scale: Scale, Decision { replicas, cause }: Decision) {
        self.state.history.record_change(replicas - scale.spec.replicas, self.plan.now);
        scale.spec.replicas = replicas;
        let message = format!("New size: {replicas}; reason: {cause}");
        self.plan
            .write(Verb::Update, target, "scale", scale.to_json())
            .report("SuccessfulRescale", &message)
            .or_warn("FailedRescale", format!("{message}; error: {{}}"));

        self.status.last_scale_time = Some(self.plan.time());
        let message =
            format!("the HPA controller was able to update the target scale to {replicas}");
        self.set_condition(AbleToScale, true, "SucceededRescale", &message);
        self.set_scaled_to_zero(replicas == 0);
    }

    fn set_scaled_to_zero(&mut self, holds: bool) {
        let (reason, message) = match holds {
            true => ("ScaledToZero", "the HPA controller scaled the workload to zero"),
            false => ("NotScaledToZero", "the HPA controller did not scale the workload to zero"),
        };
        self.state.has_scaled_to_zero = holds;
        self.set_condition(SCALED_TO_ZERO.into(), holds, reason, message);
    }

    fn min_replicas(&self) -> i64 {
        self.autoscaler.spec.min_replicas.unwrap_or(1)
    }

    fn max_replicas(&self) -> i64 {
        self.autoscaler.spec.max_replicas
    }

    fn set_condition(&mut self, r#type: ConditionType, holds: bool, reason: &str, message: &str) {
        let mut condition = Condition::new(r#type, holds, reason, message);
        condition.observed_generation = self.autoscaler.metadata.generation;
        self.status.conditions.set(condition, self.plan.time());
    }
}
