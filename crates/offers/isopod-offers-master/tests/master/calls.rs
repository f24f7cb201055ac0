//! Single calls, and the rules that depend on time.

use isopod_kube_schema::{Key, Object};
use isopod_offers_master::{Effect, Master, Peer, RecordError, Refusal, Reply, Request, Settings};
use isopod_offers_wire::Message;
use serde_json::{Value, json};

use crate::api::{Api, set_state, through_wire};
use crate::fixture::{Fixture, merged, scalar, task};

#[test]
fn a_declined_offer_returns_after_its_filter_or_a_revive() {
    let mut fixture = Fixture::new(&json!({}));
    let offers = fixture.offers();
    fixture.call("DECLINE", json!({"offer_ids": [offers[0]["id"]]}));
    fixture.call(
        "DECLINE",
        json!({"offer_ids": [offers[1]["id"]], "filters": {"refuse_seconds": 1e300}}),
    );
    fixture.pass(4900);
    assert_eq!(fixture.offers().len(), 0);
    fixture.pass(400);
    let again = fixture.offers();
    assert_eq!(again.iter().map(|offer| offer["hostname"].text()).collect::<Vec<_>>(), ["n0"]);
    fixture.call("SUPPRESS", Value::Null);
    fixture.call("DECLINE", json!({"offer_ids": [again[0]["id"]]}));
    fixture.pass(60_000);
    assert_eq!(fixture.offers().len(), 0);
    fixture.call("REVIVE", Value::Null);
    assert_eq!(fixture.offers().len(), 2);
}

#[test]
fn only_a_framework_with_several_roles_sees_allocations() {
    let several = json!({"roles": ["a"], "capabilities": [{"type": "MULTI_ROLE"}]});
    for (info, expected) in [(json!({"role": "a"}), Value::Null), (several, json!({"role": "a"}))] {
        let offer = Fixture::new(&info).offers().remove(0);
        assert_eq!(
            [&offer["allocation_info"], &offer["resources"][0]["allocation_info"]],
            [&expected; 2]
        );
    }
}

#[test]
fn an_unanswered_offer_goes_to_another_framework_after_a_minute() {
    let mut fixture = Fixture::new(&json!({}));
    fixture.pass(100_000);
    assert_eq!((fixture.offers().len(), fixture.take("RESCIND").len()), (2, 0));
    let constraint = json!({"selector": {"attribute_name": "rack"}, "predicate": {"text_not_matches": {"regex": "r[0x]"}}});
    fixture.subscribe("g", &json!({}), &json!({"offer_constraints": {"role_constraints": {"*": {"groups": [{"attribute_constraints": [constraint]}]}}}}));
    fixture.pass(1000);
    let offers = fixture.offers();
    assert_eq!((fixture.take("RESCIND").len(), offers.len()), (2, 1));
    assert_eq!(
        (offers[0]["framework_id"]["value"].text(), offers[0]["hostname"].text()),
        ("g", "n1")
    );
}

#[test]
fn an_invalid_task_is_refused_by_its_field() {
    let container = |more| json!({"container": merged(json!({"type": "MESOS"}), &more)});
    let docker =
        |more| container(json!({"type": "DOCKER", "docker": merged(json!({"image": "i"}), &more)}));
    let command = |more| json!({"command": merged(json!({"value": "true"}), &more)});
    let volume = |more| {
        container(json!({"volumes": [merged(json!({"container_path": "v", "mode": "RW"}), &more)]}))
    };
    for (more, expected) in [
        (json!({"task_id": {"value": "a/b"}}), "task_id:"),
        (json!({"agent_id": {"value": "n1"}}), "agent_id:"),
        (json!({"resources": []}), "resources:"),
        (
            json!({"resources": [scalar("cpus", 8.001)]}),
            "resources: the task needs cpus:8.001, and the offer has cpus:8; mem:8192",
        ),
        (json!({"resources": [scalar("cpus", -1.0)]}), "resources[0].scalar.value:"),
        (json!({"resources": [scalar("tapes", 1.0)]}), "resources[0].name:"),
        (
            json!({"resources": [merged(scalar("cpus", 1.0), &json!({"role": "db"}))]}),
            "resources: the task needs cpus(db):1",
        ),
        (json!({"command": null}), "command.value:"),
        (json!({"executor": {"executor_id": {"value": "e"}}}), "command:"),
        (json!({"check": {"type": "TCP"}}), "check:"),
        (json!({"health_check": {"type": "TCP"}}), "health_check:"),
        (json!({"limits": {"mem": {"value": 1}}}), "limits.mem:"),
        (json!({"data": "AAAA".repeat(200_000)}), "task:"),
        (command(json!({"uris": [{"value": "hdfs://x/y"}]})), "command.uris[0].value:"),
        (
            command(json!({"uris": [{"value": "/x", "output_file": "../y"}]})),
            "command.uris[0].output_file:",
        ),
        (
            command(
                json!({"environment": {"variables": [{"name": "A", "type": "SECRET", "secret": {"reference": {"name": "s"}}}]}}),
            ),
            "command.environment:",
        ),
        (docker(json!({"privileged": true})), "container.docker.privileged:"),
        (
            docker(json!({"parameters": [{"key": "pid", "value": "host"}]})),
            "container.docker.parameters:",
        ),
        (
            docker(json!({"port_mappings": [{"host_port": 22, "container_port": 22}]})),
            "container: the host_port 22",
        ),
        (
            container(
                json!({"linux_info": {"effective_capabilities": {"capabilities": ["SYS_ADMIN"]}}}),
            ),
            "container.linux_info.effective",
        ),
        (volume(json!({"host_path": "/"})), "container.volumes[0].host_path:"),
        (volume(json!({"host_path": "../.."})), "container.volumes[0].source:"),
    ] {
        let mut fixture = Fixture::new(&json!({}));
        fixture.launch(&task(&more));
        let status = fixture.take("UPDATE").pop().expect(expected)["status"].take();
        assert!(
            status["state"] == "TASK_ERROR" && status["message"].text().starts_with(expected),
            "{status}"
        );
        assert!(fixture.api.pods.is_empty());
    }
}

#[test]
fn an_update_repeats_until_it_is_acknowledged_and_holds_back_the_next() {
    let mut fixture = Fixture::new(&json!({}));
    fixture.launch(&task(&json!({})));
    fixture.start_pod();
    fixture.call(
        "ACKNOWLEDGE",
        json!({"agent_id": {"value": "n0"}, "task_id": {"value": "t"}, "uuid": "AAAA"}),
    );
    assert_eq!(fixture.states(), ["TASK_STARTING"]);
    fixture.pass(11_000);
    assert_eq!(fixture.acknowledge_all(), ["TASK_STARTING", "TASK_RUNNING"]);
    fixture.pass(700_000);
    assert!(fixture.states().is_empty());
}

#[test]
fn a_silent_node_loses_its_tasks_unless_the_framework_knows_partitions() {
    for (capabilities, silent, back) in [
        (json!([]), "TASK_LOST", &[][..]),
        (json!([{"type": "PARTITION_AWARE"}]), "TASK_UNREACHABLE", &["TASK_RUNNING"]),
    ] {
        let mut fixture = Fixture::new(&json!({"capabilities": capabilities}));
        fixture.launch(&task(&json!({})));
        fixture.start_pod();
        fixture.acknowledge_all();
        let mut node = fixture.api.nodes[0].clone();
        node["status"]["conditions"][0]["status"] = "Unknown".into();
        fixture.master.observe("Node", Key::new("", "n0"), node);
        fixture.pass(59_000);
        assert!(fixture.states().is_empty());
        fixture.pass(2000);
        assert_eq!(fixture.acknowledge_all(), [silent]);
        assert_eq!(fixture.api.pods.values().all(Object::is_terminating), back.is_empty());
        fixture.master.observe("Node", Key::new("", "n0"), fixture.api.nodes[0].clone());
        fixture.pass(2000);
        assert_eq!(fixture.acknowledge_all(), back);
    }
}

#[test]
fn an_executor_is_known_by_its_address_and_gets_a_task_once() {
    let mut fixture = Fixture::new(&json!({}));
    let info = task(
        &json!({"command": null, "executor": {"executor_id": {"value": "e"}, "command": {"value": "run"}}}),
    );
    fixture.launch(&info);
    fixture.start_pod();
    let call = |fixture: &mut Fixture, node: &str, address: &str, kind: &str, body: Value| {
        let call = json!({"type": kind, "framework_id": {"value": "f"}, "executor_id": {"value": "e"}, kind.to_lowercase(): body});
        let peer = Peer { node: node.into(), address: address.parse().unwrap() };
        let reply =
            fixture.master.executor_call(&peer, &through_wire(Message::ExecutorCall, &call));
        if let Ok(Reply::Stream(stream)) = &reply {
            fixture.other_streams.push((stream.clone(), Message::ExecutorEvent));
        }
        fixture.pass(10);
        reply.map(|_| fixture.take("LAUNCH").len())
    };
    for (node, address) in [("n1", "10.42.0.2"), ("n0", "10.42.0.3")] {
        assert!(matches!(
            call(&mut fixture, node, address, "SUBSCRIBE", json!({})),
            Err(Refusal::Forbidden(_))
        ));
    }
    assert_eq!(call(&mut fixture, "n0", "10.42.0.2", "SUBSCRIBE", json!({})), Ok(1));
    fixture.master = fixture.api.start_master(fixture.now);
    assert_eq!(
        call(&mut fixture, "n0", "10.42.0.2", "SUBSCRIBE", json!({"unacknowledged_tasks": [info]})),
        Ok(0)
    );
    let update = json!({"status": {"task_id": {"value": "t"}, "state": "TASK_RUNNING", "uuid": "AAAAAAAAAAAAAAAAAAAAAA=="}});
    for _ in 0..2 {
        assert_eq!(call(&mut fixture, "n0", "10.42.0.2", "UPDATE", update.clone()), Ok(0));
    }
    assert_eq!(call(&mut fixture, "n0", "10.42.0.2", "SUBSCRIBE", json!({})), Ok(0));
    fixture.subscribe("f", &json!({}), &json!({}));
    assert_eq!(
        (fixture.take("ACKNOWLEDGED").len(), fixture.acknowledge_all()),
        (2, vec!["TASK_RUNNING".to_owned()])
    );
}

#[test]
fn maintenance_asks_first_and_then_takes_the_machine() {
    let mut fixture = Fixture::new(&json!({}));
    fixture.launch(&task(&json!({})));
    fixture.start_pod();
    let machines = json!({"machines": [{"hostname": "N0"}]});
    assert!(matches!(
        fixture.operate("START_MAINTENANCE", machines.clone()),
        Err(Refusal::Invalid(_))
    ));
    let window = json!({"machine_ids": machines["machines"], "unavailability": {"start": {"nanoseconds": 7}}});
    fixture
        .operate("UPDATE_MAINTENANCE_SCHEDULE", json!({"schedule": {"windows": [window]}}))
        .unwrap();
    assert_eq!(fixture.offers()[0]["unavailability"], window["unavailability"]);
    let inverse = fixture.take("INVERSE_OFFERS").remove(0)["inverse_offers"][0].take();
    fixture.call("DECLINE_INVERSE_OFFERS", json!({"inverse_offer_ids": [inverse["id"]]}));
    let status = fixture.operate("GET_MAINTENANCE_STATUS", Value::Null).unwrap();
    assert_eq!(status["status"]["draining_machines"][0]["statuses"][0]["status"], "DECLINE");
    fixture.operate("START_MAINTENANCE", machines.clone()).unwrap();
    assert!(fixture.api.pods.values().all(Object::is_terminating) && fixture.offers().is_empty());
    fixture.operate("STOP_MAINTENANCE", machines).unwrap();
    assert!(fixture.offers()[0]["unavailability"].is_null());
}

#[test]
fn the_operators_settings_survive_a_restart_and_every_answer_is_a_valid_message() {
    let mut fixture = Fixture::new(&json!({"role": "db"}));
    fixture.operate("SUBSCRIBE", Value::Null).unwrap();
    fixture.launch(&task(&json!({})));
    fixture.start_pod();
    let on_agent =
        |field: &str, resource: &Value| json!({"agent_id": {"value": "n0"}, field: resource});
    let disk = |size| {
        merged(scalar("disk", size), &json!({"role": "db", "reservation": {"principal": "p"}}))
    };
    let volume = |size| {
        merged(
            disk(size),
            &json!({"disk": {"persistence": {"id": "v"}, "volume": {"container_path": "v", "mode": "RW"}}}),
        )
    };
    let quota =
        |cpus| json!({"quota_configs": [{"role": "db", "guarantees": {"cpus": {"value": cpus}}}]});
    for (kind, body, succeeds) in [
        ("RESERVE_RESOURCES", on_agent("resources", &disk(1e9)), false),
        ("RESERVE_RESOURCES", on_agent("resources", &disk(30.0)), true),
        ("CREATE_VOLUMES", on_agent("volumes", &volume(10.0)), true),
        ("CREATE_VOLUMES", on_agent("volumes", &volume(10.0)), false),
        ("UNRESERVE_RESOURCES", on_agent("resources", &disk(30.0)), false),
        (
            "GROW_VOLUME",
            merged(on_agent("volume", &volume(10.0)), &json!({"addition": disk(5.0)})),
            true,
        ),
        (
            "SHRINK_VOLUME",
            merged(on_agent("volume", &volume(15.0)), &json!({"subtract": {"value": 3}})),
            true,
        ),
        ("DESTROY_VOLUMES", on_agent("volumes", &volume(11.0)), false),
        ("UPDATE_QUOTA", quota(17), false),
        ("UPDATE_QUOTA", quota(4), true),
        ("UPDATE_WEIGHTS", json!({"weight_infos": [{"role": "db", "weight": 0}]}), false),
        ("UPDATE_WEIGHTS", json!({"weight_infos": [{"role": "db", "weight": 2}]}), true),
        ("DRAIN_AGENT", json!({"agent_id": {"value": "n1"}}), true),
    ] {
        assert_eq!(fixture.operate(kind, body.clone()).is_ok(), succeeds, "{kind} {body}");
    }
    let queries =
        "HEALTH FLAGS VERSION METRICS LOGGING_LEVEL STATE OPERATIONS MASTER MAINTENANCE_SCHEDULE";
    queries.split(' ').for_each(|name| {
        assert!(fixture.operate(&format!("GET_{name}"), Value::Null).unwrap().is_object())
    });
    assert_eq!((fixture.take("TASK_ADDED").len(), fixture.take("TASK_UPDATED").len()), (1, 2));
    let settings = |fixture: &mut Fixture| {
        let agents = fixture.operate("GET_AGENTS", Value::Null).unwrap();
        let answers = ["GET_QUOTA", "GET_WEIGHTS", "GET_ROLES", "GET_TASKS"]
            .map(|kind| fixture.operate(kind, Value::Null));
        (
            answers,
            agents["agents"][0]["total_resources"].clone(),
            agents["agents"][1]["drain_info"].clone(),
        )
    };
    let before = settings(&mut fixture);
    assert_eq!(
        (before.1.items().last().unwrap()["scalar"]["value"].as_f64(), before.2["state"].text()),
        (Some(12.0), "DRAINED")
    );
    fixture.master = fixture.api.start_master(fixture.now);
    assert_eq!(settings(&mut fixture), before);
}

#[test]
fn the_master_writes_a_cordon_and_its_mark_together_and_lifts_only_its_own() {
    const MARK: &str = "offers.isopod.io/cordoned";
    let patch = |mark: Value, unschedulable: Value| json!({"metadata": {"annotations": {MARK: mark}}, "spec": {"unschedulable": unschedulable}});
    let cordon = Some(patch(json!("true"), json!(true)));
    let lift = Some(patch(Value::Null, Value::Null));

    for (kind, is_marked, is_cordoned, expected) in [
        ("DRAIN_AGENT", false, false, &cordon),
        ("DRAIN_AGENT", true, false, &cordon),
        ("DRAIN_AGENT", false, true, &None),
        ("REACTIVATE_AGENT", true, true, &lift),
        ("REACTIVATE_AGENT", true, false, &lift),
        ("REACTIVATE_AGENT", false, true, &None),
    ] {
        let api = Api::new(1);
        let mut master = api.start_master(0);
        let call = json!({"type": kind, kind.to_lowercase(): {"agent_id": {"value": "n0"}}});
        master.operator_call(&call).unwrap();

        let mut node = api.nodes[0].clone();
        node["spec"]["unschedulable"] = is_cordoned.into();
        if is_marked {
            node["metadata"]["annotations"][MARK] = "true".into();
        }
        master.observe("Node", node.key(), node);

        let patch = master.poll().effects.into_iter().find_map(|effect| match effect {
            Effect::Request(Request::PatchNode(_, patch)) => Some(patch),
            _ => None,
        });
        assert_eq!(&patch, expected, "{kind} {is_marked} {is_cordoned}");
    }
}

#[test]
fn a_node_is_read_through_its_types() {
    let mut fixture = Fixture::new(&json!({}));
    let mut node = fixture.api.nodes[0].clone();
    fixture.offers();

    // Neither an unknown field nor an unknown value matters, and the API writes 1000 as 1k.
    node["spec"] = json!({"addedLater": 1, "taints": [{"key": "k", "effect": "AddedLater"}]});
    node["status"]["allocatable"]["pods"] = "1k".into();
    fixture.master.observe("Node", node.key(), node);
    fixture.pass(10);
    assert!(fixture.take("RESCIND").is_empty());
}

#[test]
fn an_odd_value_in_a_node_or_a_pod_does_not_end_a_task_after_a_restart() {
    let mut fixture = Fixture::new(&json!({}));
    fixture.launch(&task(&json!({})));
    fixture.start_pod();
    fixture.acknowledge_all();

    let key = fixture.api.pods.keys().next().unwrap().clone();
    fixture.api.edit(&key, |pod| pod["spec"]["priority"] = "high".into());
    fixture.api.nodes[0]["status"]["capacity"] = "much".into();
    fixture.master = fixture.api.start_master(fixture.now);
    fixture.subscribe("f", &json!({}), &json!({}));
    fixture.pass(100_000);
    assert!(fixture.states().is_empty() && !fixture.api.pods[&key].is_terminating());

    fixture.api.edit(&key, |pod| set_state(pod, Some(0)));
    fixture.pass(10);
    assert_eq!(fixture.acknowledge_all(), ["TASK_FINISHED"]);
}

#[test]
fn version_one_is_read_and_a_newer_record_is_refused() {
    let mut fixture = Fixture::new(&json!({}));
    fixture
        .master
        .restore(br#"{"version":1,"id":"policy","state":{"weights":{"web":2.0}}}"#)
        .unwrap();
    assert_eq!(
        fixture.operate("GET_WEIGHTS", Value::Null).unwrap()["weight_infos"][0]["role"],
        "web"
    );
    assert!(matches!(
        fixture.master.restore(br#"{"version":2,"id":"newer","state":1}"#),
        Err(RecordError::Version(2))
    ));
}

#[test]
fn the_records_of_the_first_release_are_restored() {
    let mut master = Master::new(Settings::default(), [0; 32], 0);
    for record in include_str!("released-records.jsonl").lines() {
        master.restore(record.as_bytes()).unwrap();
    }
    master.finish_restore();

    let mut get = |kind: &str| match master.operator_call(&json!({"type": kind})) {
        Ok(Reply::Response(mut response)) => response[kind.to_lowercase()].take(),
        other => panic!("{other:?}"),
    };
    for (kind, pointer, expected) in [
        ("GET_TASKS", "/tasks/0/limits/cpus/value", json!("Infinity")),
        ("GET_TASKS", "/tasks/1/executor_id/value", json!("e")),
        ("GET_FRAMEWORKS", "/frameworks/0/framework_info/role", json!("db")),
        ("GET_OPERATIONS", "/operations/0/info/id/value", json!("op")),
        ("GET_QUOTA", "/status/configs/0/limits/cpus/value", json!(9.0)),
        (
            "GET_MAINTENANCE_SCHEDULE",
            "/schedule/windows/0/machine_ids",
            json!([{"hostname": "other"}]),
        ),
    ] {
        assert_eq!(get(kind).pointer(pointer), Some(&expected), "{kind} {pointer}");
    }
}
