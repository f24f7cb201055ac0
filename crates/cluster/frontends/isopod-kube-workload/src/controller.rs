//! The Deployment, DaemonSet or Jobs that run a workload's pods.

use isopod_kube_types::IntOrString;
use isopod_kube_types::apps::{
    DaemonSet, DaemonSetSpec, DaemonSetUpdateStrategy, Deployment, DeploymentSpec,
    DeploymentStrategy, DeploymentStrategyType, RollingUpdateDaemonSet, RollingUpdateDeployment,
    UpdateStrategyType,
};
use isopod_kube_types::batch::{CompletionMode, Job, JobSpec};
use isopod_kube_types::core::{self, PodTemplateSpec};

use crate::container::{INT32_MAX, seconds};
use crate::encoding::job_digest;
use crate::{
    Field, Mode, Object, Omission, RestartCondition, RestartPolicy, UpdatePolicy, Workload,
};

/// Kubernetes' default.
const PROGRESS_DEADLINE_SECONDS: i64 = 600;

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
    template: PodTemplateSpec,
    omissions: &mut Vec<Omission>,
) -> Vec<Object> {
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
                template.spec.node_name.clone_from(node);
                job(workload, template, 1, 1)
            };
            nodes.iter().map(on_node).collect()
        }
    };

    for object in &mut objects {
        object.metadata_mut().annotations.extend(&workload.annotations);
    }
    objects
}

/// An update policy in the terms of a Deployment or DaemonSet.
struct Pace {
    max_surge: Option<IntOrString>,
    max_unavailable: Option<IntOrString>,
    /// A batch counts as available only after this time, which delays the next.
    min_ready_seconds: i64,
}

impl Pace {
    fn of(policy: &UpdatePolicy) -> Self {
        let UpdatePolicy { parallelism, delay, start_first, drain: _ /* It is a hook. */ } = policy;
        let none = Some(IntOrString::Int(0));
        let batch = Some(match *parallelism {
            0 => IntOrString::String("100%".to_owned()),
            count => IntOrString::Int(i64::from(count).min(INT32_MAX)),
        });

        let (max_surge, max_unavailable) = if *start_first { (batch, none) } else { (none, batch) };
        Self { max_surge, max_unavailable, min_ready_seconds: seconds(*delay) }
    }
}

fn deployment(workload: &Workload, template: PodTemplateSpec, replicas: u32) -> Object {
    let update = &workload.update;
    let Pace { max_surge, max_unavailable, min_ready_seconds } = Pace::of(update);

    // Only Recreate waits until the old pod has ended, which a database on a volume relies on.
    let mut strategy = DeploymentStrategy::default();
    let is_one_batch = update.parallelism == 0 || update.parallelism >= replicas;
    if is_one_batch && !update.start_first {
        strategy.r#type = Some(DeploymentStrategyType::Recreate);
    } else {
        let rolling = RollingUpdateDeployment { max_surge, max_unavailable, ..Default::default() };
        strategy.r#type = Some(DeploymentStrategyType::RollingUpdate);
        strategy.rolling_update = Some(rolling.into());
    }

    // A long delay must not count as a lack of progress.
    let is_slow = min_ready_seconds >= PROGRESS_DEADLINE_SECONDS / 2;
    let spec = DeploymentSpec {
        replicas: Some(replicas.into()),
        selector: Some(workload.selector().into()),
        template,
        strategy,
        min_ready_seconds,
        progress_deadline_seconds: is_slow.then_some(min_ready_seconds + PROGRESS_DEADLINE_SECONDS),
        ..Default::default()
    };
    Deployment { metadata: workload.metadata(&workload.object_name), spec, ..Default::default() }
        .into()
}

fn daemon_set(workload: &Workload, template: PodTemplateSpec) -> Object {
    let Pace { max_surge, max_unavailable, min_ready_seconds } = Pace::of(&workload.update);
    let rolling = RollingUpdateDaemonSet { max_surge, max_unavailable, ..Default::default() };

    let spec = DaemonSetSpec {
        selector: Some(workload.selector().into()),
        template,
        update_strategy: DaemonSetUpdateStrategy {
            r#type: Some(UpdateStrategyType::RollingUpdate),
            rolling_update: Some(rolling.into()),
            ..Default::default()
        },
        min_ready_seconds,
        ..Default::default()
    };
    DaemonSet { metadata: workload.metadata(&workload.object_name), spec, ..Default::default() }
        .into()
}

/// A Job's spec cannot change, so its name has the spec's digest.
fn job(
    workload: &Workload,
    mut template: PodTemplateSpec,
    completions: u32,
    concurrency: u32,
) -> Object {
    let RestartPolicy { condition, max_attempts } = workload.restart;
    let (policy, retries) = match (condition, max_attempts) {
        (RestartCondition::Never, _) => (core::RestartPolicy::Never, 0),
        (_, 0) => (core::RestartPolicy::OnFailure, INT32_MAX),
        (_, attempts) => (core::RestartPolicy::Never, i64::from(attempts).min(INT32_MAX)),
    };
    template.spec.restart_policy = Some(policy);

    let mut spec = JobSpec {
        completions: Some(completions.into()),
        parallelism: Some(concurrency.into()),
        template,
        ..Default::default()
    };
    if completions > 1 && retries < INT32_MAX {
        // One task's failure must not stop the others.
        spec.completion_mode = Some(CompletionMode::Indexed);
        spec.backoff_limit_per_index = Some(retries);
    } else {
        spec.backoff_limit = Some(retries);
    }

    let name = format!("{}-{}", workload.object_name, job_digest(&spec));
    Job { metadata: workload.metadata(&name), spec, ..Default::default() }.into()
}
