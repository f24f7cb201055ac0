//! The Deployment, DaemonSet or Jobs that run a workload's pods.

use serde_json::{Value, json};

use crate::container::seconds;
use crate::{
    Field, Mode, Omission, RestartCondition, RestartPolicy, Workload, digest, object, selector,
    unless_default,
};

const PROGRESS_DEADLINE_SECONDS: u64 = 600;

impl Workload {
    /// Returns whether it becomes Jobs.
    #[must_use]
    pub fn is_job(&self) -> bool {
        match self.mode {
            Mode::Replicated(_) => self.restart.condition != RestartCondition::Any,
            Mode::Global => false,
            Mode::ReplicatedJob { .. } | Mode::GlobalJob(_) => true,
        }
    }
}

pub(crate) fn objects(
    workload: &Workload,
    template: Value,
    omissions: &mut Vec<Omission>,
) -> Vec<Value> {
    if !workload.is_job() && workload.restart.max_attempts > 0 {
        omissions.push(Omission::new(Field::MaxAttempts, "only a job's restarts can be limited"));
    }
    let mut objects = match workload.mode {
        Mode::Replicated(count) if workload.is_job() => vec![job(workload, template, count, count)],
        Mode::Replicated(replicas) => vec![deployment(workload, template, replicas)],
        Mode::Global => {
            if workload.restart.condition != RestartCondition::Any {
                let reason = "a global service's tasks are always restarted";
                omissions.push(Omission::new(Field::RestartCondition, reason));
            }
            vec![daemon_set(workload, template)]
        }
        Mode::ReplicatedJob { completions, concurrency } => {
            vec![job(workload, template, completions, concurrency)]
        }
        Mode::GlobalJob(ref nodes) => {
            let on_node = |node: &String| {
                let mut template = template.clone();
                template["spec"]["nodeName"] = node.as_str().into();
                job(workload, template, 1, 1)
            };
            nodes.iter().map(on_node).collect()
        }
    };
    for object in &mut objects {
        object["metadata"]["annotations"] = json!(workload.annotations);
    }
    objects
}

/// Returns the `rollingUpdate` of a Deployment or DaemonSet.
fn rolling_update(workload: &Workload) -> Value {
    let batch = match workload.update.parallelism {
        0 => json!("100%"),
        count => json!(count.min(i32::MAX.unsigned_abs())),
    };
    if workload.update.start_first {
        json!({"maxSurge": batch, "maxUnavailable": 0})
    } else {
        json!({"maxSurge": 0, "maxUnavailable": batch})
    }
}

fn rolled_spec(workload: &Workload, template: Value) -> Value {
    let mut spec = json!({
        "selector": {"matchLabels": selector(workload)},
        "minReadySeconds": unless_default(seconds(workload.update.delay)),
    });
    spec["template"] = template;
    spec
}

fn deployment(workload: &Workload, template: Value, replicas: u32) -> Value {
    let update = &workload.update;
    let mut spec = rolled_spec(workload, template);
    spec["replicas"] = replicas.into();
    if seconds(update.delay) >= PROGRESS_DEADLINE_SECONDS / 2 {
        spec["progressDeadlineSeconds"] =
            (seconds(update.delay) + PROGRESS_DEADLINE_SECONDS).into();
    }
    // Only Recreate waits until the old pod has ended, which a database on a volume relies on.
    let is_one_batch = update.parallelism == 0 || update.parallelism >= replicas;
    spec["strategy"] = if is_one_batch && !update.start_first {
        json!({"type": "Recreate"})
    } else {
        json!({"type": "RollingUpdate", "rollingUpdate": rolling_update(workload)})
    };
    object(workload, "apps/v1", "Deployment", &workload.object_name, spec)
}

fn daemon_set(workload: &Workload, template: Value) -> Value {
    let mut spec = rolled_spec(workload, template);
    spec["updateStrategy"] =
        json!({"type": "RollingUpdate", "rollingUpdate": rolling_update(workload)});
    object(workload, "apps/v1", "DaemonSet", &workload.object_name, spec)
}

/// A Job's spec cannot change, so its name has the spec's digest.
fn job(workload: &Workload, mut template: Value, completions: u32, concurrency: u32) -> Value {
    let RestartPolicy { condition, max_attempts } = workload.restart;
    let unlimited = i32::MAX.unsigned_abs();
    let (policy, retries) = match (condition, max_attempts) {
        (RestartCondition::Never, _) => ("Never", 0),
        (_, 0) => ("OnFailure", unlimited),
        (_, attempts) => ("Never", attempts.min(unlimited)),
    };
    template["spec"]["restartPolicy"] = policy.into();
    let mut spec = json!({"completions": completions, "parallelism": concurrency});
    if completions > 1 && retries < unlimited {
        // One task's failure must not stop the others.
        spec["completionMode"] = "Indexed".into();
        spec["backoffLimitPerIndex"] = retries.into();
    } else {
        spec["backoffLimit"] = retries.into();
    }
    spec["template"] = template;
    let name = format!("{}-{}", workload.object_name, digest(spec.to_string().as_bytes(), 8));
    object(workload, "batch/v1", "Job", &name, spec)
}
