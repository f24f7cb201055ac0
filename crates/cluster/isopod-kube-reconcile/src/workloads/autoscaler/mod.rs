//! HorizontalPodAutoscalers: stabilizes and limits what the metrics propose, and scales.

mod metrics;

use serde_json::{Value, json};

use crate::Key;
use crate::action::{Query, Verb};
use crate::conditions::{self, condition};
use crate::controller::Controller;
use crate::object::{Fields, Millis, Object, SECOND, kind_name, push, retain, timestamp};
use crate::plan::Plan;

pub(crate) const AUTOSCALER: Controller =
    Controller::new("horizontal-pod-autoscaler", "HorizontalPodAutoscaler", reconcile);

/// The longest stabilization window that the API allows.
const MEMORY: Millis = 3600 * SECOND;

fn reconcile<'a>(plan: &mut Plan<'a>, autoscaler: &'a Value) {
    let identity = json!([autoscaler.uid(), autoscaler["spec"]]);
    if plan.memo["identity"] == identity && !plan.has_passed(plan.memo["due"].int()) {
        return;
    }
    let due = plan.now + plan.settings.autoscaler_period_ms;
    (plan.memo["identity"], plan.memo["due"]) = (identity, due.into());
    plan.wake(due);
    let mut status = autoscaler["status"].clone();
    status["observedGeneration"] = autoscaler.metadata("generation").clone();
    if let Err((kind, reason, message)) = evaluate(plan, autoscaler, &mut status) {
        plan.warn(reason, &message);
        conditions::set(&mut status, condition(kind, false, reason, &message), plan.now);
    }
    plan.set_status(autoscaler, status).after_success();
}

/// On failure, returns the type, reason and message of a false condition.
fn evaluate(
    plan: &mut Plan<'_>,
    autoscaler: &Value,
    status: &mut Value,
) -> Result<(), (&'static str, &'static str, String)> {
    let (spec, now) = (&autoscaler["spec"], plan.now);
    let target = &spec["scaleTargetRef"];
    let key = Key::new(
        &kind_name(target["apiVersion"].text(), target["kind"].text()),
        autoscaler.namespace(),
        target["name"].text(),
    );
    let no_scale = |cause: &str| {
        (
            "AbleToScale",
            "FailedGetScale",
            format!("the HPA controller was unable to get the target's current scale: {cause}"),
        )
    };
    let collection = plan
        .cache
        .collection(&key.kind)
        .ok_or_else(|| no_scale(&format!("no matches for kind {}", target["kind"])))?;
    let Some(scale) =
        plan.ask(Query::Get(format!("{}/scale", collection.path(&key.namespace, &key.name))))
    else {
        return Ok(());
    };
    let scale = scale.as_ref().map_err(|failure| no_scale(&failure.message))?;
    let (current, least, most) = (
        scale["spec"]["replicas"].int(),
        spec["minReplicas"].as_i64().unwrap_or(1),
        spec["maxReplicas"].int(),
    );
    let set = |status: &mut Value, kind, holds, reason, message: &str| {
        conditions::set(status, condition(kind, holds, reason, message), now)
    };
    status["currentReplicas"] = current.into();
    set(
        status,
        "AbleToScale",
        true,
        "SucceededGetScale",
        "the HPA controller was able to get the target's current scale",
    );
    let (desired, cause) = if current == 0 && least > 0 {
        set(
            status,
            "ScalingActive",
            false,
            "ScalingDisabled",
            "scaling is disabled since the replica count of the target is zero",
        );
        (0, String::new())
    } else if current > most {
        (most, "Current number of replicas above Spec.MaxReplicas".into())
    } else if current < least {
        (least, "Current number of replicas below Spec.MinReplicas".into())
    } else {
        let (proposed, metric) =
            metrics::propose(plan, autoscaler, scale, status).map_err(|(reason, cause)| {
                (
                    "ScalingActive",
                    reason,
                    format!("the HPA was unable to compute the replica count: {cause}"),
                )
            })?;
        set(
            status,
            "ScalingActive",
            true,
            "ValidMetricFound",
            &format!("the HPA was able to successfully calculate a replica count from {metric}"),
        );
        let stable = stabilize(plan, &spec["behavior"], current, proposed);
        let (reason, message) = match stable.cmp(&proposed) {
            std::cmp::Ordering::Equal => {
                ("ReadyForNewScale", "recommended size matches current size")
            }
            std::cmp::Ordering::Greater => (
                "ScaleDownStabilized",
                "recent recommendations were higher than current one, applying the highest recent recommendation",
            ),
            std::cmp::Ordering::Less => (
                "ScaleUpStabilized",
                "recent recommendations were lower than current one, applying the lowest recent recommendation",
            ),
        };
        set(status, "AbleToScale", true, reason, message);
        let desired =
            limit_rate(plan, &spec["behavior"], current, stable).clamp(least, most.max(least));
        let (reason, message) = match desired {
            _ if desired == stable => {
                ("DesiredWithinRange", "the desired count is within the acceptable range")
            }
            _ if desired < stable && desired == most => (
                "TooManyReplicas",
                "the desired replica count is more than the maximum replica count",
            ),
            _ if desired < stable => (
                "ScaleUpLimit",
                "the desired replica count is increasing faster than the maximum scale rate",
            ),
            _ if desired == least => (
                "TooFewReplicas",
                "the desired replica count is less than the minimum replica count",
            ),
            _ => (
                "ScaleDownLimit",
                "the desired replica count is decreasing faster than the maximum scale rate",
            ),
        };
        set(status, "ScalingLimited", desired != stable, reason, message);
        (
            desired,
            if desired > current {
                format!("{metric} above target")
            } else {
                "All metrics below target".into()
            },
        )
    };
    status["desiredReplicas"] = desired.into();
    if desired != current {
        let (mut resized, message) =
            (scale.clone(), format!("New size: {desired}; reason: {cause}"));
        resized["spec"]["replicas"] = desired.into();
        plan.write(Verb::Update, key, "scale", resized)
            .report("SuccessfulRescale", &message)
            .or_warn("FailedRescale", format!("{message}; error: {{}}"));
        remember(plan, "changes", desired - current);
        status["lastScaleTime"] = timestamp(now);
        set(
            status,
            "AbleToScale",
            true,
            "SucceededRescale",
            &format!("the HPA controller was able to update the target scale to {desired}"),
        );
    }
    Ok(())
}

fn remember(plan: &mut Plan<'_>, list: &str, amount: i64) {
    let now = plan.now;
    retain(&mut plan.memo[list], |entry| entry[0].int() > now - MEMORY);
    push(&mut plan.memo[list], json!([now, amount]));
}

fn recent<'p>(plan: &'p Plan<'_>, list: &str, seconds: i64) -> impl Iterator<Item = i64> + use<'p> {
    let since = plan.now - seconds * SECOND;
    plan.memo[list]
        .items()
        .iter()
        .filter(move |entry| entry[0].int() > since)
        .map(|entry| entry[1].int())
}

/// Moves only as far as all the proposals within a direction's window agree.
fn stabilize(plan: &mut Plan<'_>, behavior: &Value, current: i64, proposed: i64) -> i64 {
    // After a restart, the current size stands in for the forgotten proposals.
    if plan.memo["proposals"].is_null() {
        remember(plan, "proposals", current);
    }
    let window = |direction: &str, default| {
        behavior[direction]["stabilizationWindowSeconds"].as_i64().unwrap_or(default)
    };
    let floor = recent(plan, "proposals", window("scaleUp", 0)).fold(proposed, i64::min);
    let ceiling = recent(plan, "proposals", window("scaleDown", 300)).fold(proposed, i64::max);
    remember(plan, "proposals", proposed);
    current.clamp(floor, ceiling)
}

fn limit_rate(plan: &Plan<'_>, behavior: &Value, current: i64, desired: i64) -> i64 {
    let sign = (desired - current).signum();
    let rules = &behavior[if sign > 0 { "scaleUp" } else { "scaleDown" }];
    let steps = rules["policies"].items().iter().map(|policy| {
        let start = current - recent(plan, "changes", policy["periodSeconds"].int()).sum::<i64>();
        let amount = policy["value"].int();
        let step = if policy["type"] == "Percent" { (start * amount + 99) / 100 } else { amount };
        (step + sign * (start - current)).max(0)
    });
    let step = match rules["selectPolicy"].text() {
        "Disabled" => Some(0),
        "Min" => steps.min(),
        _ => steps.max(),
    };
    let default = if sign > 0 { (2 * current).max(4) - current } else { current };
    current + sign * (desired - current).abs().min(step.unwrap_or(default))
}
