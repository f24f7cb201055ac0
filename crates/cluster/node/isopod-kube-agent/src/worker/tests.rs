//! An upgrade: this agent takes over the pods of a released one, and must leave them alone.

use std::collections::BTreeMap;

use isopod_base::times::Timestamp;
use isopod_cri::v1;
use isopod_kube_pods::{
    Container, Observation, Pod, Sandbox, Step, StopCause, is_stored, merge_status, plan,
    reported_status,
};
use isopod_kube_types::Time;
use serde::Deserialize;
use serde_json::Value;

use super::observer::to_run;
use super::state::PodState;
use crate::config::annotations;

const SANDBOX: &str = "sandbox";

#[derive(Deserialize)]
struct Released {
    pod: Value,
    /// By the container's name.
    annotations: BTreeMap<String, BTreeMap<String, String>>,
}

fn released() -> Vec<Released> {
    isopod_yaml::from_str(include_str!("tests/released.yaml")).expect("the fixture is YAML")
}

/// Returns a container as the runtime would list it.
fn listed(pod: &Pod, name: &str, annotations: &BTreeMap<String, String>) -> Container {
    let reported = reported_status(pod.status(), name).expect("a status");
    let nanos = |time: Option<Time>| time.expect("a time").seconds() * 1_000_000_000;
    let mut status = v1::ContainerStatus {
        image: Some(v1::ImageSpec { image: reported.image.clone(), ..Default::default() }),
        image_ref: reported.image_id.clone(),
        ..Default::default()
    };
    if let Some(running) = &reported.state.running {
        status.set_state(v1::ContainerState::ContainerRunning);
        status.started_at = nanos(running.started_at);
    } else if let Some(ended) = &reported.state.terminated {
        status.set_state(v1::ContainerState::ContainerExited);
        status.started_at = nanos(ended.started_at);
        status.finished_at = nanos(ended.finished_at);
    }

    let listed = v1::Container {
        id: reported.container_id.replace("isopod://", ""),
        pod_sandbox_id: SANDBOX.into(),
        metadata: Some(v1::ContainerMetadata { name: name.into(), attempt: 0 }),
        annotations: annotations.clone(),
        ..Default::default()
    };
    // Without a spec, the annotations are the only source of the resources.
    to_run(listed, status, None)
}

fn observation(pod: &Pod, case: &Released) -> Observation {
    let ips = vec![pod.status().pod_ip.clone()];
    Observation {
        sandboxes: vec![Sandbox { id: SANDBOX.into(), attempt: 0, ready: true, ips }],
        containers: case.annotations.iter().map(|(name, it)| listed(pod, name, it)).collect(),
    }
}

#[test]
fn an_upgrade_restarts_no_container_and_rewrites_no_status() {
    for case in released() {
        let pod = Pod::decode(&case.pod);
        let observed = observation(&pod, &case);
        assert_eq!(plan(&pod, &observed, Timestamp::now()), []);

        let mut state = PodState::new(pod.clone(), pod.status().clone(), None);
        state.record(observed);
        assert!(state.is_current(&pod));
        assert_eq!(plan(state.allocated(), &state.observation(), Timestamp::now()), []);

        state.refresh_status("isopod", true, &["192.0.2.1".into()], Timestamp::now());
        let status = merge_status(pod.status(), state.status());
        assert!(is_stored(&status, pod.status()), "{status:#?}");
    }
}

#[test]
fn a_released_container_is_replaced_once_its_image_changes() {
    let mut case = released().remove(1);
    case.pod["spec"]["containers"][0]["image"] = "other".into();
    let pod = Pod::decode(&case.pod);

    let steps = plan(&pod, &observation(&pod, &case), Timestamp::now());
    assert!(matches!(steps[..], [Step::Stop { cause: StopCause::SpecChanged, .. }]), "{steps:?}");
}

#[test]
fn a_new_container_gets_the_released_annotations() {
    for case in released() {
        let pod = Pod::decode(&case.pod);
        for (_, spec) in pod.containers() {
            let mut expected = case.annotations[&spec.name].clone();
            // The one difference: a quantity is written in its canonical form.
            expected.values_mut().for_each(|it| *it = it.replace("1.500", "1500m"));

            let pod_ips = [pod.status().pod_ip.clone()];
            let mut found = annotations::of_run(&pod, spec, &pod_ips, 0, 0);
            // No agent or engine reads the annotations that have been added since.
            found.retain(|key, _| !key.contains(".terminationMessage") && !key.ends_with(".ports"));
            assert_eq!(found, expected);
        }
    }
}

#[test]
fn a_released_container_counts_as_having_its_pods_limits() {
    let mut case = released().remove(0);
    case.pod["spec"]["resources"] = serde_json::json!({"limits": {"cpu": "2"}});
    let pod = Pod::decode(&case.pod);

    let mut state = PodState::new(pod.clone(), pod.status().clone(), None);
    state.record(observation(&pod, &case));
    assert_eq!(plan(state.allocated(), &state.observation(), Timestamp::now()), []);
}
