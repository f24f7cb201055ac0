//! The update monitor, on the pods that a node reports.

use isopod_kube_schema::Object;
use isopod_swarm_model::slots::{Plan, Step};
use isopod_swarm_model::{Service, assignment, labels, rollout};
use serde_json::{Value, json};

use crate::{World, at};

const SECOND: u64 = 1_000_000_000;

impl World {
    /// Returns a world whose slot 1 is outdated, and that can be rolled back.
    fn updating(policy: &Value) -> Self {
        let mut world = Self::new(&json!({}), policy);
        world.service.document["PreviousSpec"] = world.service.spec().clone();
        world.outdated("old", "1");
        world
    }

    /// Lets a pod's container run from second 10 to second 90, and writes what the leader notes.
    fn end(&mut self, name: &str, reason: &str) {
        let mut plan = Plan::default();
        self.observe(|observed| assignment::extend(&mut plan, observed, &[]).expect("valid specs"));
        let pod = self.pods.iter_mut().find(|pod| pod.name() == name).expect("the test added it");
        for step in plan.steps {
            if let Step::PatchPod(target, patch) = step
                && target == name
            {
                for (key, value) in
                    patch["metadata"]["annotations"].as_object().into_iter().flatten()
                {
                    pod["metadata"]["annotations"][key] = value.clone();
                }
            }
        }

        let terminated = json!({"exitCode": 137, "reason": reason,
            "startedAt": at(10).rfc3339(), "finishedAt": at(90).rfc3339()});
        pod["status"] = json!({
            "phase": "Failed",
            "conditions": [{"type": "Ready", "status": "False"}],
            "containerStatuses": [{"state": {"terminated": terminated}}],
        });
    }

    /// Adds a task of the new revision to slot 2. `healthy` is the second at which it became so.
    fn successor(&mut self, healthy: Option<i128>) {
        let status = &mut self.running("new", "2", "up")["status"];
        status["containerStatuses"][0]["ready"] = healthy.is_some().into();
        status["conditions"][0] = match healthy {
            Some(second) => json!({"type": "Ready", "status": "True",
                "lastTransitionTime": at(second).rfc3339()}),
            None => json!({"type": "Ready", "status": "False"}),
        };
    }
}

#[test]
fn the_monitor_counts_from_the_first_healthy_check() {
    for (action, healthy, expected) in [
        ("pause", None, "paused, 0 tolerated, wake None"),
        ("rollback", None, "rollback_started, 0 tolerated, wake None"),
        ("continue", None, "updating, 1 tolerated, wake None"),
        ("pause", Some(85), "paused, 0 tolerated, wake None"),
        ("pause", Some(84), "updating, 1 tolerated, wake None"),
    ] {
        let mut world = World::updating(&json!({"FailureAction": action, "Monitor": 5 * SECOND}));
        world.successor(healthy);
        assert_eq!(world.rollout(), "updating, 0 tolerated, wake None");

        world.end("new", "Unhealthy");
        assert_eq!(world.rollout(), expected, "{action} {healthy:?}");
    }
}

#[test]
fn a_task_tells_that_its_health_check_ended_it() {
    for (reason, cause) in [("Error", ""), ("Unhealthy", ": dockerexec: unhealthy container")] {
        let mut world = World::new(&json!({}), &json!({}));
        world.successor(None);
        world.end("new", reason);
        let error = world.observe(|observed| observed.live[0].status["Err"].clone());
        assert_eq!(error, format!("task: non-zero exit (137){cause}"));
    }
}

#[test]
fn a_restart_is_not_monitored() {
    let mut world = World::updating(&json!({}));
    world.failed("2", 10..60, &[]);
    world.failed("2", 65..66, &[]);
    assert_eq!(world.rollout(), "updating, 1 tolerated, wake None");
}

#[test]
fn the_failure_ratio_counts_only_the_slots_to_update() {
    for (created, expected) in [(1, "updating"), (-50, "paused")] {
        let mut world = World::new(&json!({}), &json!({"MaxFailureRatio": 0.5}));
        world.running("one", "1", "up")["metadata"]["annotations"][labels::CREATED] =
            at(created).rfc3339().into();
        world.failed("2", 90..91, &[]);
        assert!(world.rollout().starts_with(expected), "{created}");
    }
}

#[test]
fn replicas_that_an_update_adds_are_neither_monitored_nor_counted() {
    let rollback = json!({"State": "rollback_started", "StartedAt": at(0).rfc3339()});
    for (status, ratio, failed_slot, expected) in [
        (None, 0.0, "2", "updating"),
        (None, 0.5, "1", "paused"),
        (Some(&rollback), 0.0, "2", "rollback_started"),
        (Some(&rollback), 0.5, "1", "rollback_paused"),
    ] {
        let policy = json!({"MaxFailureRatio": ratio});
        let mut world = World::updating(&policy);
        world.service.document["Spec"]["RollbackConfig"] = policy;
        if let Some(status) = status {
            world.service.document["UpdateStatus"] = status.clone();
        }
        world.service = world.observe(|it| rollout::advance(it, at(0))).record.unwrap();
        assert_eq!(Service(&world.service).describe(false).get("DirtySlots"), None);

        world.failed(failed_slot, 10..11, &[]);
        let record = world.observe(|it| rollout::advance(it, at(100))).record;
        let service = Service(record.as_ref().unwrap_or(&world.service));
        assert_eq!(crate::update_state(service.0), expected, "{status:?} {ratio} {failed_slot}");
    }
}

#[test]
fn an_update_that_scales_down_does_not_pass_a_failed_slot_that_goes() {
    let mut world = World::updating(&json!({}));
    world.outdated("other", "2");
    world.failed("3", -50..5, &[]);
    assert_eq!(world.rollout(), "updating, 0 tolerated, wake None");
}

#[test]
fn a_resumed_update_passes_the_slot_that_had_failed() {
    let mut world = World::updating(&json!({}));
    world.failed("2", -50..5, &[]);
    world.failed("2", 10..11, &[]);
    assert_eq!(world.rollout(), "updating, 1 tolerated, wake None");
}

#[test]
fn a_release_that_failed_in_an_earlier_update_is_tried_again() {
    for (began, expected) in [(50, "start new in 2"), (0, "hold new in 2")] {
        let mut world = World::new(&json!({"Condition": "none"}), &json!({"Order": "start-first"}));
        world.service.document["UpdateStatus"] =
            json!({"State": "updating", "StartedAt": at(began).rfc3339()});
        world.outdated("one", "1");
        world.outdated("two", "2");
        world.failed("2", 10..11, &[]);
        world.gated("new");
        assert_eq!(world.plan(), expected, "{began}");
    }
}

#[test]
fn a_scale_to_zero_starts_no_update() {
    for (replicas, is_started) in [(1, true), (0, false)] {
        let mut world = World::updating(&json!({}));
        world.service.document["Spec"]["Mode"]["Replicated"]["Replicas"] = replicas.into();
        let rollout = world.observe(|observed| rollout::advance(observed, at(100)));
        assert_eq!(rollout.record.is_some(), is_started, "{replicas}");
    }
}

#[test]
fn a_failed_rollback_pauses() {
    let mut world = World::updating(&json!({}));
    world.service.document["Spec"]["RollbackConfig"] = json!({"FailureAction": "rollback"});
    world.service.document["UpdateStatus"] =
        json!({"State": "rollback_started", "StartedAt": at(0).rfc3339()});
    world.successor(None);
    world.end("new", "Unhealthy");

    let rollout = world.observe(|it| isopod_swarm_model::rollout::advance(it, at(100)));
    assert_eq!(crate::update_state(&rollout.record.unwrap()), "rollback_paused");
}

#[test]
fn a_rollback_with_no_slot_to_replace_monitors_no_task() {
    let state = |prepare: fn(&mut World)| {
        let mut world = World::new(&json!({}), &json!({}));
        world.service.document["UpdateStatus"] =
            json!({"State": "rollback_started", "StartedAt": at(50).rfc3339()});
        world.service.document["PreviousSpec"] = world.service.spec().clone();
        prepare(&mut world);
        let rollout = world.observe(|it| rollout::advance(it, at(100)));
        rollout.record.map_or("rollback_started".into(), |it| crate::update_state(&it).to_owned())
    };

    assert_eq!(state(|_| {}), "rollback_completed");
    assert_eq!(state(|world| world.failed("1", 10..11, &[])), "rollback_completed");
    assert_eq!(state(|world| _ = world.outdated("old", "1")), "rollback_started");
    assert_eq!(state(|world| world.failed("1", 60..61, &[])), "rollback_paused");

    // In these two, the old task has gone and the new one is still to come.
    fn set_image(world: &mut World, spec: &str, name: &str) {
        world.service.document[spec]["TaskTemplate"]["ContainerSpec"]["Image"] = name.into();
    }
    assert_eq!(state(|world| set_image(world, "PreviousSpec", "old")), "rollback_started");
    let after_an_old_task = state(|world| {
        set_image(world, "Spec", "old");
        world.failed("1", 10..60, &[]);
        set_image(world, "Spec", "a");
    });
    assert_eq!(after_an_old_task, "rollback_started");
}

#[test]
fn a_start_first_update_that_continues_completes_beside_the_old_task() {
    for (order, expected) in [("start-first", "completed"), ("stop-first", "updating")] {
        let mut world = World::updating(&json!({"FailureAction": "continue", "Order": order}));
        world.failed("1", 10..11, &[]);
        world.failed("2", 20..21, &[]);
        assert!(world.rollout().starts_with(expected), "{order}");
    }
}
