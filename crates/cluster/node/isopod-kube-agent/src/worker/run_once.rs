//! Compose's `restart: "no"` in the pod of a Deployment, whose spec can only say `Always`.
//!
//! A container that ends by itself stays ended, and its pod stays `Running` so that nothing replaces
//! it. One that a reboot stopped is started again. A file in the pod's directory tells the two apart.

use isopod_kube_pods::{Observation, Pod, Role, State, Step};
use isopod_kube_types::Meta;
use isopod_kube_volumes::PodDirectory;

use crate::describe;

/// `isopod_kube_workload::extension` describes it.
const RUN_ONCE: &str = "isopod.io/run-once";

/// Returns whether a step would restart a container that has had its one run.
pub(super) fn reruns_ended_container(
    step: &Step,
    pod: &Pod,
    observed: &Observation,
    directory: &PodDirectory,
) -> bool {
    let (Step::Start { name, .. } | Step::BackOff { name, .. }) = step else { return false };
    let is_regular = pod.container(name).is_some_and(|(role, _)| role == Role::Regular);
    if !is_regular || pod.annotation(RUN_ONCE) != Some("true") {
        return false;
    }

    let marker = directory.path().join(format!("ended-{name}"));
    let has_ended =
        observed.current(name).is_some_and(|run| run.state == State::Exited && !run.health.replace);
    if has_ended
        && !marker.exists()
        && let Err(error) = isopod_base::files::replace(&marker, b"", 0o600)
    {
        tracing::warn!("container {name} will run again after a reboot: {}", describe(&error));
    }
    has_ended || marker.exists()
}
