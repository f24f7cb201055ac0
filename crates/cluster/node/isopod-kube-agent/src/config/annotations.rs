//! The annotations with which a container keeps what the agent needs after a restart.
//!
//! They are stored data: other releases of the agent and of the engine read them.

use std::collections::BTreeMap;

use isopod_kube_pods::{ContainerSpec, Pod, container_hash};
use isopod_kube_types::Json;

use crate::handlers;

pub(crate) const HASH: &str = "io.kubernetes.container.hash";
pub(crate) const CRASHES: &str = "dev.isopod.container.crashes";
/// The number of times that the pod had restarted all of its containers together when this container
/// started. The annotation is left out if the number is zero.
pub(crate) const EPOCH: &str = "dev.isopod.container.epoch";
/// The container's effective `resources` as JSON. They are compared by amount, never as text.
pub(crate) const RESOURCES: &str = "dev.isopod.container.resources";
/// The IDs of the container's image volumes, separated by commas. They must not be collected.
pub(crate) const MOUNTED_IMAGES: &str = "dev.isopod.container.mounted-images";
const RESTART_COUNT: &str = "io.kubernetes.container.restartCount";
/// This and the next two are the kubelet's, for tools that look at the runtime alone.
const MESSAGE_PATH: &str = "io.kubernetes.container.terminationMessagePath";
const MESSAGE_POLICY: &str = "io.kubernetes.container.terminationMessagePolicy";
const PORTS: &str = "io.kubernetes.container.ports";
/// This and the next are for the engine, which stops containers when the host shuts down.
const GRACE_PERIOD: &str = "io.kubernetes.pod.terminationGracePeriod";
const PRE_STOP: &str = "io.kubernetes.container.preStopHandler";

/// Returns the annotations for one run of a container.
pub(crate) fn of_run(
    pod: &Pod,
    spec: &ContainerSpec,
    pod_ips: &[String],
    attempt: u32,
    crashes: u32,
) -> BTreeMap<String, String> {
    let policy = spec.termination_message_policy.as_ref();
    let entries = [
        (MESSAGE_PATH, spec.termination_message_path.clone()),
        (MESSAGE_POLICY, policy.map(ToString::to_string).unwrap_or_default()),
        (HASH, container_hash(spec)),
        (RESTART_COUNT, attempt.to_string()),
        (GRACE_PERIOD, pod.grace_period_s().to_string()),
        (CRASHES, crashes.to_string()),
        (RESOURCES, pod.effective_resources(&spec.resources).to_json().to_string()),
    ];
    let pre_stop = handlers::resolved_pre_stop(spec, pod_ips);
    let pre_stop = pre_stop.map(|hook| (PRE_STOP, hook.to_json().to_string()));
    let ports = (!spec.ports.is_empty()).then(|| (PORTS, spec.ports.to_json().to_string()));

    entries
        .into_iter()
        .chain(pre_stop)
        .chain(ports)
        .map(|(key, value)| (key.to_owned(), value))
        .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_run_has_the_kubelets_annotations() {
        let pod = Pod::decode(&json!({"spec": {"containers": [{
            "terminationMessagePath": "/last",
            "terminationMessagePolicy": "File",
            "ports": [{"containerPort": 80}],
        }]}}));
        let annotations = of_run(&pod, &pod.spec().containers[0], &[], 0, 0);

        let found = [MESSAGE_PATH, MESSAGE_POLICY, PORTS].map(|key| annotations[key].as_str());
        assert_eq!(found, ["/last", "File", r#"[{"containerPort":80}]"#]);
    }
}
