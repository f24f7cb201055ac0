//! Plans and statuses for tables of observations.

use isopod_base::times::Timestamp;
use isopod_kube_pods::*;
use isopod_kube_types::core::PodStatus;
use isopod_kube_types::{ConditionType, Map};
use serde_json::json;

use super::typed;

/// Builds a pod. A container whose name begins with `i` is an init container, with `s` a sidecar.
fn pod(policy: &str, names: &str) -> Pod {
    let spec = |name: &str| match &name[..1] {
        "s" => json!({"name": name, "restartPolicy": "Always", "startupProbe": {}}),
        _ => json!({"name": name, "readinessProbe": {}}),
    };
    let (init, regular): (Vec<&str>, Vec<&str>) =
        names.split(' ').partition(|name| name.starts_with(['i', 's']));
    let init = Vec::from_iter(init.into_iter().map(spec));
    let regular = Vec::from_iter(regular.into_iter().map(spec));
    super::pod(json!({"restartPolicy": policy, "initContainers": init, "containers": regular}))
}

fn at(seconds: i128) -> Timestamp {
    Timestamp::from_nanos(seconds * 1_000_000_000)
}

/// Builds an observation from runs such as `a:running,ready` and `a:exit=1,crashes=2`, newest
/// first. Each run ends at the time 1000. The word `down` stops the sandbox.
fn observe(text: &str) -> Observation {
    let sandbox = Sandbox { id: "box".into(), ready: !text.contains("down"), ..Sandbox::default() };
    let run = |(index, (name, facts)): (usize, (&str, &str))| {
        let mut run = Container {
            id: format!("{name}{index}"),
            sandbox_id: "box".into(),
            name: name.into(),
            hash: container_hash(&typed(json!({"name": name}))),
            epoch: Some(0),
            started_at: at(999),
            finished_at: at(1000),
            ..Container::default()
        };
        for fact in facts.split(',') {
            match fact.split_once('=').unwrap_or((fact, "")) {
                ("running", _) => run.state = State::Running,
                ("created", _) => run.state = State::Created,
                ("exit", code) => run.exit_code = code.parse().expect("a number"),
                ("crashes", count) => run.crashes = count.parse().expect("a number"),
                ("epoch", count) => run.epoch = count.parse().ok(),
                ("stable", _) => run.started_at = at(100),
                ("began", time) => run.started_at = at(time.parse().expect("a number")),
                ("ended", time) => run.finished_at = at(time.parse().expect("a number")),
                ("started", _) => run.health.started = true,
                ("ready", _) => run.health.ready = true,
                ("dead", _) => run.health.failed = Some(ProbeKind::Liveness),
                ("replace", _) => run.health.replace = true,
                ("outdated", _) => run.hash.clear(),
                ("earlier", _) => run.sandbox_id = "earlier".into(),
                _ => panic!("unknown fact {fact}"),
            }
        }
        run
    };
    let runs = text.split(' ').filter_map(|run| run.split_once(':'));
    Observation { sandboxes: vec![sandbox], containers: runs.enumerate().map(run).collect() }
}

fn summary(step: Step) -> String {
    match step {
        Step::Start { name, attempt, .. } => format!("start {name}#{attempt}"),
        Step::BackOff { name, remaining, .. } => format!("wait {name} {remaining:?}"),
        Step::Stop { id, cause } => format!("stop {id} {cause:?}"),
        Step::Remove { id } => format!("remove {id}"),
        other => format!("{other:?}"),
    }
}

#[test]
fn plans() {
    for (policy, names, observed, expected) in [
        ("Always", "a b", "", "start a#0; start b#0"),
        ("Always", "a b", "a:running b:running", ""),
        ("Always", "a", "a:exit=0", "start a#1"),
        ("Always", "a", "a:exit=1,crashes=1", "wait a 9s"),
        ("Always", "a", "a:exit=1,crashes=40", "wait a 299s"),
        ("Always", "a", "a:exit=1,crashes=40,stable", "start a#1"),
        ("Always", "a", "a:exit=1,crashes=4,outdated", "start a#1"),
        ("Always", "a", "a:exit=137,crashes=1,earlier,began=950", "start a#1"),
        ("Always", "a", "a:exit=137,crashes=1,earlier", "wait a 9s"),
        ("Always", "a", "a:exit=1,crashes=1,began=8999,ended=9000", "start a#1"),
        ("Always", "a", "a:running,outdated", "stop a0 SpecChanged"),
        ("Always", "a", "a:running,dead", "stop a0 Probe(Liveness)"),
        ("Always", "a", "a:created", "remove a0; start a#0"),
        ("Always", "a", "a:running a:exit=1 a:exit=1", "remove a2"),
        ("Always", "a", "down a:running", "RunSandbox { attempt: 1 }"),
        ("Never", "a", "down a:running", "Finish"),
        ("Never", "a b", "a:exit=1 b:running", ""),
        ("OnFailure", "a", "a:exit=0", "Finish"),
        ("OnFailure", "a", "a:exit=0,dead,replace", "start a#1"),
        ("Always", "i i2 a", "", "start i#0"),
        ("Always", "i i2 a", "i:running", ""),
        ("Always", "i i2 a", "i:exit=0", "start i2#0"),
        ("Always", "i a", "i:exit=1", "start i#1"),
        ("Never", "i a", "i:exit=1", "Finish"),
        ("Always", "i a", "i:exit=0,earlier a:exit=137,earlier", "start i#1"),
        ("Always", "i a", "a:running", ""),
        ("Never", "s a", "s:running", ""),
        ("Never", "s a", "s:running,started", "start a#0"),
        ("Never", "s a", "s:exit=0 a:running", "start s#1"),
        ("Always", "s a", "s:running a:exit=1", "start a#1"),
        ("Never", "s a", "s:running,started a:exit=0", "Finish"),
    ] {
        let steps = plan(&pod(policy, names), &observe(observed), at(1001));
        let steps: Vec<_> = steps.into_iter().map(summary).collect();
        assert_eq!(steps.join("; "), expected, "{policy} [{names}] [{observed}]");
    }
}

fn status(
    pod: &Pod,
    observed: &Observation,
    stopped: bool,
    previous: &PodStatus,
    now: Timestamp,
) -> PodStatus {
    let progress = &Progress { stopping: stopped, stopped, ..Progress::default() };
    pod_status(&StatusInput {
        pod,
        observed,
        progress,
        previous,
        runtime: "r",
        has_recursive_read_only: true,
        is_cgroup_outdated: false,
        host_ips: &[],
        now,
    })
}

#[test]
fn phases_and_conditions() {
    for (policy, names, observed, stopped, expected) in [
        ("Always", "a", "", false, "Pending, , containers with unready status: [a]"),
        (
            "Always",
            "a b",
            "a:running,ready b:running",
            false,
            "Running, , containers with unready status: [b]",
        ),
        ("Always", "a", "a:running,ready", false, "Running, , "),
        (
            "Always",
            "i i2 a",
            "i:exit=0",
            false,
            "Pending, containers with incomplete status: [i2], containers with unready status: [a]",
        ),
        (
            "Always",
            "s a",
            "s:exit=1 a:running,ready",
            false,
            "Running, , containers with unready status: [s]",
        ),
        (
            "Never",
            "s a",
            "s:running,started a:exit=0",
            false,
            "Running, , containers with unready status: [a]",
        ),
        ("Never", "s a", "s:exit=137 a:exit=0", true, "Succeeded, , "),
        ("Never", "a b", "a:exit=0 b:exit=2", true, "Failed, , "),
        ("Never", "i a", "i:exit=1", true, "Failed, containers with incomplete status: [i], "),
        ("Always", "a", "", true, "Failed, , "),
    ] {
        let status = status(
            &pod(policy, names),
            &observe(observed),
            stopped,
            &PodStatus::default(),
            at(1001),
        );
        let message = |kind| &status.conditions.get(kind).unwrap().message;
        let actual = format!(
            "{}, {}, {}",
            status.phase.as_ref().unwrap(),
            message(ConditionType::Initialized),
            message(ConditionType::Ready)
        );
        assert_eq!(actual, expected, "{policy} [{names}] [{observed}]");
    }
}

#[test]
fn a_pod_succeeds_only_if_each_container_has_exited() {
    for (state, expected) in
        [(State::Exited, "Succeeded"), (State::Created, "Failed"), (State::Unknown, "Failed")]
    {
        let mut observed = observe("a:exit=0 b:exit=0");
        observed.containers[1].state = state;
        let status = status(&pod("Never", "a b"), &observed, true, &PodStatus::default(), at(1001));
        assert_eq!(status.phase.unwrap().to_string(), expected, "{state:?}");
    }
}

#[test]
fn a_pod_without_a_ready_sandbox_says_why() {
    let message = |observed: &_| {
        let status = status(&pod("Always", "a"), observed, false, &PodStatus::default(), at(1001));
        status.conditions.get(ConditionType::PodReadyToStartContainers).unwrap().message.clone()
    };
    let mut observed = observe("a:running");
    assert_eq!(message(&observed), "");
    observed.sandboxes[0].ready = false;
    assert_eq!(message(&observed), "pod sandbox is not ready");
    observed.sandboxes.clear();
    assert_eq!(message(&observed), "no pod sandbox exists");
}

#[test]
fn a_status_does_not_change_with_time() {
    let (pod, observed) = (pod("Always", "i a"), observe("a:running,ready a:exit=1 i:exit=0"));
    let first = status(&pod, &observed, false, &PodStatus::default(), at(1001));
    assert_eq!(first.container_statuses[0].last_state.terminated.as_ref().unwrap().exit_code, 1);
    assert_eq!(status(&pod, &observed, false, &first, at(2000)), first);
}

#[test]
fn a_finished_container_that_the_runtime_has_lost_does_not_run_again() {
    let pod = pod("OnFailure", "a b");
    let reported =
        status(&pod, &observe("a:exit=0 b:running"), false, &PodStatus::default(), at(1001));
    let mut observed = observe("");
    observed.recall(&pod, &reported);
    assert_eq!(
        Vec::from_iter(plan(&pod, &observed, at(1002)).into_iter().map(summary)),
        ["start b#1"]
    );
}

#[test]
fn the_fields_and_conditions_of_others_survive_a_merge() {
    let with = |conditions| {
        typed(json!({"qosClass": "Burstable", "addedLater": 1, "conditions": conditions}))
    };
    let current = with(json!([{"type": "gate"}, {"type": "PodResizePending"}]));
    let merged = merge_status(&current, &typed(json!({"conditions": [{"type": "Ready"}]})));
    assert_eq!(merged, with(json!([{"type": "gate"}, {"type": "Ready"}])));
}

#[test]
fn a_status_is_stored_even_if_an_older_server_dropped_fields() {
    let container = json!({"name": "a", "resources": {"requests": {"cpu": "1"}},
        "volumeMounts": [{"name": "v", "mountPath": "/v"}]});
    let pod =
        Pod::decode(&json!({"metadata": {"generation": 2}, "spec": {"containers": [container]}}));
    let ours = status(&pod, &observe("a:running"), false, &PodStatus::default(), at(1001));

    let mut stored = ours.clone();
    stored.observed_generation = 1;
    assert!(!is_stored(&ours, &stored));

    stored.observed_generation = 0;
    stored.other = Default::default();
    stored.conditions.0.iter_mut().for_each(|it| it.observed_generation = 0);
    stored.container_statuses[0].volume_mounts.clear();
    stored.container_statuses[0].allocated_resources = Map::new();
    assert!(is_stored(&ours, &stored));

    stored.container_statuses[0].ready = false;
    assert!(!is_stored(&ours, &stored));
}

#[test]
fn a_value_that_does_not_fit_its_type_stops_no_container() {
    for odd_values in [1, 200] {
        let pod = super::pod(json!({"containers": [{"name": "a", "args": vec![7; odd_values]}]}));
        assert_eq!(plan(&pod, &observe("a:running"), at(1001)), [], "{odd_values}");
    }
}

#[test]
fn a_stopped_pod_shows_as_lost_only_the_containers_that_the_kubelet_does() {
    for (names, observed, expected) in [
        ("a", "", "a"),
        ("i i2 a", "", "i"),
        ("i s a", "i:exit=0", ""),
        ("i a", "i:exit=1", ""),
        ("i a b", "i:exit=0", "a b"),
        ("s a", "s:exit=0", "a"),
    ] {
        let none = PodStatus::default();
        let status = status(&pod("Never", names), &observe(observed), true, &none, at(1001));
        let all = status.init_container_statuses.iter().chain(&status.container_statuses);
        let lost = all.filter(|it| it.state.terminated.is_some() && it.container_id.is_empty());
        assert_eq!(Vec::from_iter(lost.map(|it| &*it.name)).join(" "), expected, "{names}");
    }

    let stored = typed(json!({"containerStatuses": [{"name": "a", "state": {"terminated": {}}}]}));
    let status = status(&pod("Never", "i a"), &observe(""), true, &stored, at(1001));
    assert!(status.container_statuses[0].state.terminated.is_some());
}

/// Builds a pod whose containers have the policy `Never`, and a rule for all exit codes above 1.
fn pod_with_rules(action: &str) -> Pod {
    let rule = json!({"action": action, "exitCodes": {"operator": "NotIn", "values": [0, 1]}});
    let spec = |name| json!({"name": name, "restartPolicy": "Never", "restartPolicyRules": [rule]});
    super::pod(json!({"initContainers": [spec("i")], "containers": [spec("a"), spec("b")]}))
}

#[test]
fn plans_with_restart_rules() {
    const ALL: &str = "RestartAllContainers";
    for (action, observed, expected) in [
        ("Restart", "a:exit=2 b:exit=1", "start a#1"),
        ("Restart", "a:exit=0 b:exit=1", "Finish"),
        ("Restart", "i:exit=2", "start i#1"),
        ("Restart", "i:exit=1", "Finish"),
        (ALL, "i:exit=0 a:exit=1 b:running", ""),
        (ALL, "i:exit=0 a:exit=143,replace b:running", "start a#1"),
        (ALL, "i:exit=0 a:exit=143,replace,dead b:running", "stop b2 SpecChanged"),
        (ALL, "i:exit=0 a:exit=2 b:running", "stop b2 SpecChanged"),
        (ALL, "i:exit=0 a:exit=2 b:exit=137", "start i#1"),
        (ALL, "i:running,epoch=1 a:exit=2 b:exit=137", ""),
        (ALL, "i:exit=1,epoch=1 a:exit=2 b:exit=137", "Finish"),
        (ALL, "i:exit=0,epoch=1 a:exit=2 b:exit=0", "start a#1; start b#1"),
        (ALL, "i:exit=0,epoch=1 a:exit=2,crashes=1 b:exit=0", "wait a 9s; start b#1"),
        (ALL, "a:running,epoch=1 b:running,epoch=1 a:exit=2 b:exit=137", ""),
        (ALL, "a:exit=0,epoch=1 b:exit=0,epoch=1 a:exit=2", "Finish"),
    ] {
        let steps = plan(&pod_with_rules(action), &observe(observed), at(1001));
        let steps: Vec<_> = steps.into_iter().map(summary).collect();
        assert_eq!(steps.join("; "), expected, "{action} [{observed}]");
    }
}

#[test]
fn a_restart_of_all_containers_shows_in_the_status() {
    let pod = pod_with_rules("RestartAllContainers");
    for (observed, is_restarting) in [("a:exit=2 b:running", true), ("a:exit=2 b:exit=137", false)]
    {
        let status = status(&pod, &observe(observed), false, &PodStatus::default(), at(1001));
        let condition = status.conditions.get("AllContainersRestarting".into()).unwrap();
        assert_eq!(condition.is_true(), is_restarting);

        let waiting = status.container_statuses[0].state.waiting.as_ref().unwrap();
        assert_eq!(waiting.reason, "RestartingAllContainers");
        assert!(!status.container_statuses[1].ready);
    }
}

#[test]
fn a_running_init_container_is_resized() {
    let init = json!({"name": "i", "resources": {"requests": {"cpu": "1"}}});
    let pod = super::pod(json!({"initContainers": [init], "containers": [{"name": "a"}]}));
    assert_eq!(plan(&pod, &observe("i:running"), at(1001)), [Step::Resize { id: "i0".into() }]);
}

#[test]
fn a_pods_new_limit_reaches_its_containers_before_its_status() {
    let sized = |memory| {
        let container = json!({"name": "a", "resources": {"requests": {"cpu": "100m"}}});
        super::pod(json!({"resources": {"limits": {"memory": memory}}, "containers": [container]}))
    };
    let in_force =
        |memory| typed(json!({"requests": {"cpu": "100m"}, "limits": {"memory": memory}}));
    let old = sized("1Gi");
    let new = sized("2Gi");

    let mut observed = observe("a:running");
    observed.containers[0].resources = in_force("1Gi");
    assert_eq!(plan(&old, &observed, at(1001)), []);
    assert_eq!(plan(&new, &observed, at(1001)), [Step::Resize { id: "a0".into() }]);

    let before = status(&old, &observed, false, &PodStatus::default(), at(1001));
    let during = status(&new, &observed, false, &before, at(1001));
    assert_eq!(during.resources, Some(Box::new(in_force("1Gi"))));
    assert_eq!(during.allocated_resources, typed(json!({"cpu": "100m"})));
    assert!(during.conditions.get(ConditionType::PodResizeInProgress).is_some());

    // An agent that starts now goes on from the old size.
    let mut stored = new.object().clone();
    stored.status = during.clone();
    assert_eq!(Pod::from(stored).as_reported().spec(), old.spec());

    observed.containers[0].resources = in_force("2Gi");
    let after = merge_status(&during, &status(&new, &observed, false, &during, at(1001)));
    assert_eq!(after.resources, Some(Box::new(in_force("2Gi"))));
}
