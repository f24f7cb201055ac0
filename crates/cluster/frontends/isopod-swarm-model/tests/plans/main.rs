//! The planners on hand-made pods: cases that a cluster reaches only by chance, or slowly.

mod assignments;
mod leases;
mod nodes;
mod plugins;
mod records;
mod updates;

use isopod_base::times::Timestamp;
use isopod_kube_schema::Object;
use isopod_swarm_model::slots::{self, Step};
use isopod_swarm_model::{Kind, Node, Observed, Record, Service, Task, decode, labels, rollout};
use serde_json::{Value, json};

fn at(seconds: i128) -> Timestamp {
    Timestamp::from_nanos((1_000_000 + seconds) * 1_000_000_000)
}

/// Returns the state of a service's update, or an empty string.
fn update_state(service: &Record) -> &str {
    service.document["UpdateStatus"]["State"].as_str().unwrap_or_default()
}

/// A service of two replicas at second 100, on the node `up` and the node `down`.
struct World {
    service: Record,
    pods: Vec<Value>,
    history: Vec<Record>,
}

impl World {
    fn new(restart: &Value, update: &Value) -> Self {
        let spec = json!({"Name": "web", "Mode": {"Replicated": {"Replicas": 2}}, "UpdateConfig": update,
            "TaskTemplate": {"ContainerSpec": {"Image": "a"}, "RestartPolicy": restart}});
        let spec = decode(spec.to_string().as_bytes(), "ServiceSpec").expect("a valid spec");
        let service = Record::new(Kind::Service, "web", "id", spec, at(0));
        Self { service, pods: Vec::new(), history: Vec::new() }
    }

    fn gated(&mut self, name: &str) -> &mut Value {
        let labels = json!({labels::SERVICE: "id", labels::REVISION: Service(&self.service).revision(),
            "pod-template-hash": "new"});
        self.pods.push(json!({
            "metadata": {"name": name, "uid": name, "labels": labels, "annotations": {labels::TASK_SPEC: "{}"}},
            "spec": {"schedulingGates": [{"name": labels::GATE}]},
        }));
        self.pods.last_mut().expect("it was just added")
    }

    fn running(&mut self, name: &str, slot: &str, node: &str) -> &mut Value {
        let pod = self.gated(name);
        pod["metadata"]["labels"][labels::TASK] = name.into();
        pod["metadata"]["labels"][labels::SLOT] = slot.into();
        pod["metadata"]["annotations"][labels::CREATED] = at(1).rfc3339().into();
        pod["metadata"]["finalizers"] = json!([labels::FINALIZER]);
        pod["spec"] = json!({"nodeName": node});
        let ready =
            json!({"type": "Ready", "status": "True", "lastTransitionTime": at(97).rfc3339()});
        pod["status"] = json!({"phase": "Running", "conditions": [ready], "containerStatuses": [{"ready": true}]});
        pod
    }

    fn outdated(&mut self, name: &str, slot: &str) -> &mut Value {
        let pod = self.running(name, slot, "up");
        pod["metadata"]["labels"][labels::REVISION] = "old".into();
        pod["metadata"]["labels"]["pod-template-hash"] = "old".into();
        pod
    }

    fn failed(&mut self, slot: &str, lifetime: std::ops::Range<i128>, restarts: &[i128]) {
        let task = Task {
            id: format!("failed-{}", lifetime.start),
            slot: slot.into(),
            revision: Service(&self.service).revision(),
            status: json!({"State": "failed"}),
            created: at(lifetime.start),
            started: Some(at(lifetime.start)),
            ended: Some(at(lifetime.end)),
            restarts: restarts.iter().copied().map(at).collect(),
            ..Task::default()
        };
        self.history.push(task.record(&self.service));
    }

    fn observe<T>(&self, read: impl FnOnce(&Observed<'_>) -> T) -> T {
        let node = |(name, status)| {
            json!({"metadata": {"name": name, "labels": {labels::HOSTNAME: name}},
                "status": {"conditions": [{"type": "Ready", "status": status}]}})
        };
        let nodes = Node::all([("up", "True"), ("down", "Unknown")].map(node).into(), &[]);
        read(&Observed::new(&self.service, &nodes, &self.pods, &self.history, at(100)))
    }

    fn plan(&self) -> String {
        let plan = self.observe(|observed| slots::plan(observed, 3, at(100)));
        let describe = |step: &Step| match step {
            Step::Archive(task) => format!("archive {}", task.id),
            Step::Forget(id) => format!("forget {id}"),
            Step::DeletePod(name) => format!("delete {name}"),
            Step::PatchPod(name, patch) => match patch.label(labels::SLOT) {
                Some(slot) if patch["spec"].is_object() => format!("start {name} in {slot}"),
                Some(slot) if patch.label(labels::TASK).is_some() => {
                    format!("queue {name} in {slot}")
                }
                Some(slot) => format!("hold {name} in {slot}"),
                None => format!("release {name}"),
            },
        };
        let wake = plan.wake.map(|wake| format!("wake in {wake:?}"));
        Vec::from_iter(plan.steps.iter().map(describe).chain(wake)).join(", ")
    }

    fn rollout(&mut self) -> String {
        self.service.document["UpdateStatus"] =
            json!({"State": "updating", "StartedAt": at(0).rfc3339()});
        let rollout = self.observe(|observed| rollout::advance(observed, at(100)));
        let state = rollout.record.as_ref().map_or("updating", update_state);
        format!("{state}, {} tolerated, wake {:?}", rollout.tolerated, rollout.wake)
    }
}

#[test]
fn the_restart_policy_decides_on_a_failed_slot() {
    for (policy, restarts, expected) in [
        (json!({}), &[][..], "queue new in 3, wake in 3s"),
        (json!({"Delay": 0}), &[], "start new in 3"),
        (json!({"Condition": "none"}), &[], "hold new in 3"),
        (json!({"Delay": 0, "MaxAttempts": 2}), &[10], "start new in 3"),
        (json!({"Delay": 0, "MaxAttempts": 2}), &[10, 90], "hold new in 3"),
        (
            json!({"Delay": 0, "MaxAttempts": 2, "Window": 60_000_000_000_u64}),
            &[10, 90],
            "start new in 3",
        ),
    ] {
        // Slot 2 is free too, but taking it would evade the policy.
        let mut world = World::new(&policy, &json!({}));
        world.running("one", "1", "up");
        world.failed("3", 95..98, restarts);
        world.gated("new");
        assert_eq!(world.plan(), expected, "{policy}");
    }
}

#[test]
fn the_update_order_decides_whether_tasks_overlap() {
    for (order, is_stopping, expected) in [
        ("stop-first", false, ""),
        ("stop-first", true, "queue new in 1"),
        ("start-first", false, "start new in 2"),
        ("start-first", true, "start new in 1"),
    ] {
        let mut world = World::new(&json!({}), &json!({"Order": order}));
        world.outdated("one", "1")["metadata"]["deletionTimestamp"] =
            is_stopping.then_some("2026-01-01T00:00:00Z").into();
        world.outdated("two", "2");
        world.gated("new");
        assert_eq!(world.plan(), expected, "{order} {is_stopping}");
    }
}

#[test]
fn a_task_on_a_lost_node_is_archived_before_its_pod_goes() {
    for node in ["down", "removed"] {
        let mut world = World::new(&json!({"Condition": "none"}), &json!({}));
        world.running("one", "1", node);
        assert_eq!(world.plan(), "archive one");
        let record = world.observe(|observed| observed.live[0].record(&world.service));
        world.history.push(record);
        world.gated("new");
        assert_eq!(world.plan(), "start new in 1, delete one, release one");
    }
}

#[test]
fn the_history_keeps_the_newest_tasks_of_slots_that_exist() {
    let mut world = World::new(&json!({}), &json!({}));
    world.running("one", "1", "up");
    world.running("two", "2", "up");
    [30, 10, 20].into_iter().for_each(|start| world.failed("1", start..start + 1, &[]));
    world.failed("3", 40..41, &[]);
    assert_eq!(world.plan(), "forget failed-10, forget failed-40");
}

#[test]
fn failures_within_the_monitor_period_trigger_the_action() {
    for (policy, lifetime, expected) in [
        (json!({}), 90..93, "paused, 0 tolerated, wake None"),
        (json!({}), 80..93, "updating, 1 tolerated, wake Some(2s)"),
        (json!({"MaxFailureRatio": 0.5}), 90..93, "updating, 1 tolerated, wake Some(2s)"),
        (
            json!({"FailureAction": "continue", "Monitor": 1}),
            93..93,
            "completed, 1 tolerated, wake None",
        ),
        (json!({"FailureAction": "rollback"}), 90..93, "rollback_started, 0 tolerated, wake None"),
    ] {
        let mut world = World::new(&json!({}), &policy);
        world.service.document["PreviousSpec"] = world.service.spec().clone();
        world.running("one", "1", "up");
        world.failed("2", lifetime, &[]);
        assert_eq!(world.rollout(), expected, "{policy}");
    }
}

#[test]
fn a_replaced_task_keeps_its_pod_until_it_leaves_the_history() {
    let mut world = World::new(&json!({}), &json!({}));
    let old = world.outdated("old", "1");
    old["metadata"]["deletionTimestamp"] = at(90).rfc3339().into();
    old["status"] = json!({"phase": "Succeeded"});
    let record = world.observe(|observed| observed.live[0].record(&world.service));
    world.history.push(record);
    world.running("one", "1", "up");
    world.running("two", "2", "up");
    assert_eq!(world.plan(), "");

    world.failed("1", 10..11, &[]);
    world.failed("1", 20..21, &[]);
    assert_eq!(world.plan(), "release old, forget old");
}
