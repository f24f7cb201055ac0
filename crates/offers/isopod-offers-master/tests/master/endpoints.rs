//! The read-only endpoints of the master, and the answers for an agent's API.

use isopod_kube_schema::Object;
use isopod_offers_master::{Account, AgentQuery, Master, Refusal, Viewer};
use isopod_offers_wire::{AgentMessage, Encoding};
use serde_json::{Value, json};

use crate::fixture::{Fixture, task};

fn with_running_task() -> Fixture {
    let user = Account { uid: 1000, gid: 100, groups: Vec::new() }.user(false);
    let mut fixture = Fixture::of_user(user, &json!({}));
    fixture.launch(&task(&json!({"labels": {"labels": [{"key": "k", "value": "v"}]}})));
    fixture.start_pod();
    fixture.acknowledge_all();
    fixture
}

fn get(fixture: &mut Fixture, target: &str) -> Value {
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let parameters = query.split('&').filter_map(|pair| pair.split_once('='));
    let parameters = parameters.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    fixture.master.endpoint(path, &parameters).unwrap()
}

#[test]
fn the_endpoints_have_mesos_older_model() {
    let mut fixture = with_running_task();
    for path in Master::ENDPOINTS {
        assert!(!get(&mut fixture, path).is_null(), "{path}");
    }
    let resources = json!({"cpus": 1.0, "mem": 64.0, "disk": 0.0, "gpus": 0.0});
    for (target, pointer, expected) in [
        ("/state", "/activated_slaves", json!(2)),
        ("/state", "/frameworks/0/used_resources", resources.clone()),
        ("/state", "/frameworks/0/tasks/0/slave_id", json!("n0")),
        ("/state-summary", "/slaves/0/TASK_RUNNING", json!(1)),
        ("/state-summary", "/frameworks/0/slave_ids", json!(["n0"])),
        ("/slaves", "/slaves/0/used_resources", resources),
        ("/slaves", "/slaves/0/resources/ports", json!("[31000-32000]")),
        ("/slaves?slave_id=n1", "/slaves/0/attributes", json!({"rack": "r1"})),
        ("/frameworks?framework_id=other", "/frameworks", json!([])),
        ("/tasks", "/tasks/0/labels/0/key", json!("k")),
        ("/tasks?order=asc&limit=-1", "/tasks/0/labels/0/key", json!("k")),
        ("/tasks?limit=0", "/tasks", json!([])),
        ("/tasks?offset=1", "/tasks", json!([])),
        ("/roles", "/roles/0/frameworks", json!(["f"])),
        ("/metrics/snapshot", "/master~1cpus_percent", json!(0.0625)),
        ("/metrics/snapshot", "/master~1tasks_running", json!(1.0)),
    ] {
        assert_eq!(
            get(&mut fixture, target).pointer(pointer),
            Some(&expected),
            "{target} {pointer}"
        );
    }

    let key = fixture.api.pods.keys().next().unwrap().clone();
    fixture.api.edit(&key, |pod| crate::api::set_state(pod, Some(0)));
    fixture.pass(10);
    fixture.acknowledge_all();
    assert_eq!(get(&mut fixture, "/metrics/snapshot")["master/tasks_finished"], 1.0);
    assert_eq!(get(&mut fixture, "/state")["frameworks"][0]["completed_tasks"][0]["id"], "t");
    let sandboxes = fixture.master.agent_query("n0", &Viewer::Operator, AgentQuery::Sandboxes);
    assert_eq!(sandboxes.unwrap()[0]["paths"][2], "/frameworks/f/executors/t/runs/latest");
}

#[test]
fn an_agent_shows_each_caller_only_its_own_frameworks() {
    let mut fixture = with_running_task();
    let owner = |uid| Viewer::Owner(Account { uid, ..Account::nobody() }.user(false));
    let pod = |address: &str| Viewer::Pod(address.parse().unwrap());
    for (node, viewer, count) in [
        ("n0", Viewer::Operator, 1),
        ("n1", Viewer::Operator, 0),
        ("n0", owner(1000), 1),
        ("n0", owner(1001), 0),
        ("n0", pod("10.42.0.2"), 1),
        ("n0", pod("10.42.0.3"), 0),
    ] {
        let mut ask = |query| fixture.master.agent_query(node, &viewer, query).unwrap();
        let lists = [
            ask(AgentQuery::State)["frameworks"].take(),
            ask(AgentQuery::GetTasks)["launched_tasks"].take(),
            ask(AgentQuery::Sandboxes),
        ];
        assert_eq!(lists.map(|list| list.items().len()), [count; 3], "{node} {viewer:?}");
    }
}

#[test]
fn a_task_that_asks_before_its_address_is_known_has_to_wait() {
    let mut fixture = Fixture::new(&json!({}));
    fixture.launch(&task(&json!({})));
    let viewer = Viewer::Pod("10.42.0.2".parse().unwrap());
    let early = fixture.master.agent_query("n0", &viewer, AgentQuery::State);
    assert!(matches!(early, Err(Refusal::Unavailable(_))));

    fixture.start_pod();
    let state = fixture.master.agent_query("n0", &viewer, AgentQuery::State).unwrap();
    assert_eq!(state["frameworks"][0]["id"], "f");
}

#[test]
fn every_answer_of_an_agent_is_a_valid_message() {
    let mut fixture = with_running_task();
    for name in "FLAGS METRICS STATE CONTAINERS OPERATIONS AGENT RESOURCE_PROVIDERS".split(' ') {
        let kind = format!("GET_{name}");
        let query = serde_json::from_value(json!(kind)).unwrap();
        let answer = fixture.master.agent_query("n0", &Viewer::Operator, query).unwrap();
        let response = json!({"type": kind, kind.to_lowercase(): answer});
        let [json, protobuf] = [Encoding::Json, Encoding::Protobuf].map(|encoding| {
            let bytes = encoding.encode_agent(AgentMessage::Response, &response);
            encoding.decode_agent(AgentMessage::Response, &bytes).unwrap()
        });
        assert_eq!(json, protobuf);
    }
}
