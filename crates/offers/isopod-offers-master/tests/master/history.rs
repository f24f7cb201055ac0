//! Seeded histories of every kind of call, between changes of pods and nodes and restarts.
//!
//! Unlike the simulation's, these actors have no plan, so they reach the states that no sane
//! framework would. The master must not panic, and must send only valid messages.

use std::collections::{BTreeMap, BTreeSet};

use isopod_kube_schema::{Key, Object};
use isopod_offers_master::{
    AgentQuery, Effect, Master, Peer, Refusal, Reply, Request, User, Viewer,
};
use isopod_offers_wire::{Message, encode_bytes};
use serde_json::{Value, json};

use crate::api::{Api, set_state, through_wire};
use crate::fixture::{merged, scalar};
use crate::simulation::Random;

const NODES: [&str; 3] = ["n0", "n1", "n2"];
const FRAMEWORKS: usize = 2;

struct History {
    random: Random,
    now: i64,
    api: Api,
    cursor: usize,
    master: Master,
    /// The ID of each framework, and its stream. One that is removed returns under a new ID.
    frameworks: [(String, String); FRAMEWORKS],
    /// The kind of event on each stream.
    streams: BTreeMap<String, Message>,
    /// The offers, inverse offers and statuses that the frameworks have yet to answer.
    offers: Vec<Value>,
    inverse_offers: Vec<Value>,
    statuses: Vec<(String, Value)>,
    /// The framework and the TaskInfo of each launch.
    tasks: Vec<(String, Value)>,
    /// The types of events, and the states of tasks, that have occurred.
    seen: BTreeSet<String>,
}

fn id(value: &str) -> Value {
    json!({"value": value})
}

fn union(kind: &str, body: Value) -> Value {
    json!({"type": kind, kind.to_lowercase(): body})
}

fn reserved(name: &str, amount: f64) -> Value {
    let labels = json!({"labels": [{"key": "k"}]});
    merged(scalar(name, amount), &json!({"role": "db", "reservation": {"labels": labels}}))
}

fn volume() -> Value {
    let disk = json!({"persistence": {"id": "v"}, "volume": {"container_path": "v", "mode": "RW"}});
    merged(reserved("disk", 10.0), &json!({"disk": disk}))
}

fn merge_patch(target: &mut Value, patch: &Value) {
    let Some(fields) = patch.as_object() else {
        return patch.clone_into(target);
    };
    for (name, value) in fields {
        merge_patch(&mut target[name], value);
        target.as_object_mut().unwrap().retain(|_, value| !value.is_null());
    }
}

impl History {
    fn new(seed: u64) -> Self {
        let api = Api::new(NODES.len());
        Self {
            random: Random(seed),
            now: 0,
            master: api.start_master(0),
            api,
            cursor: 0,
            frameworks: ["f", "g"].map(|name| (name.to_owned(), String::new())),
            streams: BTreeMap::new(),
            offers: Vec::new(),
            inverse_offers: Vec::new(),
            statuses: Vec::new(),
            tasks: Vec::new(),
            seen: BTreeSet::new(),
        }
    }

    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.random.below(choices.len())].clone()
    }

    /// Returns one of the latest tasks with its framework.
    fn recent_task(&mut self) -> (String, Value) {
        let index = self.tasks.len().checked_sub(1 + self.random.below(8));
        let unknown = json!({"task_id": id("unknown"), "agent_id": id("n0")});
        index.map_or(("f".into(), unknown), |index| self.tasks[index].clone())
    }

    fn step(&mut self) {
        match self.random.below(40) {
            0..10 => self.answer_offer(),
            10..20 => self.change_pod(),
            20..25 => self.act_as_executor(),
            25..30 => self.act_as_scheduler(),
            30..33 => self.act_as_operator(),
            33 => self.change_cluster(),
            34 => self.read(),
            _ => self.acknowledge(),
        }
        for index in 0..FRAMEWORKS {
            if !self.streams.contains_key(&self.frameworks[index].1) && self.random.below(3) == 0 {
                self.subscribe(index, "SUBSCRIBE");
            }
        }

        self.now += if self.random.below(50) == 0 { 31_000 } else { self.pick(&[10, 300, 1100]) };
        self.master.advance(self.now);
        self.run_master();
    }

    fn run_master(&mut self) {
        for (key, pod) in &self.api.log[self.cursor..] {
            self.master.observe("Pod", key.clone(), pod.clone());
        }
        self.cursor = self.api.log.len();

        let batch = self.master.poll();
        self.api.records.extend(batch.puts);
        self.api.records.retain(|name, _| !batch.deletes.contains(name));
        for effect in batch.effects {
            match effect {
                Effect::Send(stream, event) => self.receive(&stream, &event),
                Effect::SendJson(stream, text) => {
                    self.receive(&stream, &serde_json::from_str(&text).unwrap());
                }
                Effect::Close(stream) => {
                    self.streams.remove(&stream);
                }
                Effect::Request(request) => self.carry_out(request),
            }
        }
    }

    fn receive(&mut self, stream: &str, event: &Value) {
        let Some(message) = self.streams.get(stream) else { return };
        let event = through_wire(*message, event);
        self.seen.insert(event["type"].text().to_owned());
        self.offers.extend_from_slice(event["offers"]["offers"].items());
        self.inverse_offers.extend_from_slice(event["inverse_offers"]["inverse_offers"].items());

        let framework = self.frameworks.iter_mut().find(|(_, own)| own == stream);
        let Some((framework, _)) = framework else { return };
        for body in [&event["update"], &event["update_operation_status"]] {
            self.seen.insert(body["status"]["state"].text().to_owned());
            if !body["status"]["uuid"].is_null() {
                self.statuses.push((framework.clone(), body["status"].clone()));
            }
        }
        if event["error"]["message"] == "Framework has been removed" {
            framework.push('x');
        }
    }

    fn carry_out(&mut self, request: Request) {
        match request {
            Request::PatchNode(key, patch) => self.edit_node(&key.name, &patch),
            Request::DeleteClaim(claim) => self.master.claim_deleted(&claim),
            Request::ResizePod(key, patch) => self.api.edit(&key, |pod| {
                pod["spec"]["containers"][0]["resources"] =
                    patch["spec"]["containers"][0]["resources"].clone();
            }),
            Request::PatchPod(key, patch) if patch["metadata"]["annotations"].is_object() => {
                self.api.edit(&key, |_| {});
            }
            request => {
                if let Some((pod, result)) = self.api.carry_out(request) {
                    self.master.created(&pod, result);
                }
            }
        }
    }

    fn edit_node(&mut self, name: &str, patch: &Value) {
        let node = self.api.nodes.iter_mut().find(|node| node.name() == name).unwrap();
        merge_patch(node, patch);
        self.master.observe("Node", node.key(), node.clone());
    }

    fn note(&mut self, reply: Result<Reply, Refusal>, events: Message) -> Option<String> {
        match reply {
            Ok(Reply::Stream(stream)) => {
                self.streams.insert(stream.clone(), events);
                return Some(stream);
            }
            Ok(Reply::Response(response)) if !response.is_null() => {
                through_wire(Message::OperatorResponse, &response);
            }
            _ => {}
        }
        None
    }

    fn call(&mut self, framework: &str, kind: &str, body: Value) -> Option<String> {
        let call = merged(union(kind, body), &json!({"framework_id": id(framework)}));
        let call = through_wire(Message::SchedulerCall, &call);
        let stream = self.frameworks.iter().find(|(own, _)| own == framework).map(|it| &*it.1);
        let reply = self.master.scheduler_call(&User::default(), stream, &call);
        self.note(reply, Message::SchedulerEvent)
    }

    fn subscribe(&mut self, index: usize, kind: &str) {
        let name = self.frameworks[index].0.clone();
        let modern = ["MULTI_ROLE", "PARTITION_AWARE", "TASK_KILLING_STATE"];
        let modern = json!({
            "roles": self.pick(&[json!(["db", "eng/ci"]), json!(["db"])]),
            "capabilities": modern.map(|name| json!({"type": name})),
        });
        let info = json!({"id": id(&name), "user": "root", "name": name, "failover_timeout": 20.0});
        let info = merged(info, &[json!({"role": "db"}), modern][index]);
        if let Some(stream) = self.call(&name, kind, json!({"framework_info": info})) {
            self.frameworks[index].1 = stream;
        }
    }

    fn task(&mut self, offer: &Value, more: &Value) -> Value {
        let name = format!("t{}", self.tasks.len());
        let task = json!({
            "name": name, "task_id": id(&name), "agent_id": offer["agent_id"],
            "resources": [scalar("cpus", 1.0), scalar("mem", 64.0)], "command": {"value": "true"},
        });
        let task = merged(task, more);
        self.tasks.push((offer["framework_id"]["value"].text().to_owned(), task.clone()));
        task
    }

    fn answer_offer(&mut self) {
        let Some(offer) = self.offers.pop() else { return };
        let custom = json!({"executor_id": id("e"), "command": {"value": "run"}});
        let ports = json!({"name": "ports", "type": "RANGES",
            "ranges": {"range": [{"begin": 31_000, "end": 31_000}]}});
        let parameters =
            [("shm-size", "1m"), ("dns-opt", "a:1"), ("volume", "data:/d"), ("tty", "")];
        let docker = json!({
            "image": "i",
            "port_mappings": [{"host_port": 31_000, "container_port": 80, "protocol": "udp"}],
            "parameters": parameters.map(|(key, value)| json!({"key": key, "value": value})),
        });
        let limits = json!({"cpus": {"value": "Infinity"}});
        let fetching = json!({"value": "a", "uris": [{"value": "/x"}]});
        let more = self.pick(&[
            json!({"labels": {"labels": [{"key": "k"}]}, "limits": limits}),
            json!({"health_check": {"http": {"port": 80}}, "command": fetching}),
            json!({"max_completion_time": {"nanoseconds": 5_000_000_000_i64}}),
            json!({"resources": [reserved("cpus", 1.0), volume()]}),
            json!({"resources": [ports], "container": {"type": "DOCKER", "docker": docker}}),
            json!({"command": null, "executor": custom}),
            json!({"command": null, "executor": custom}),
        ]);

        let reservation = json!({"resources": [reserved("cpus", 1.0), reserved("disk", 10.0)]});
        let mut operation = match self.random.below(12) {
            0 => union(self.pick(&["RESERVE", "RESERVE", "UNRESERVE"]), reservation),
            1 | 2 => {
                union(self.pick(&["CREATE", "CREATE", "DESTROY"]), json!({"volumes": [volume()]}))
            }
            3 | 4 => {
                let executor =
                    self.pick(&[json!({"executor_id": id("d"), "type": "DEFAULT"}), custom]);
                let tasks = [0, 1].map(|_| self.task(&offer, &json!({})));
                union("LAUNCH_GROUP", json!({"executor": executor, "task_group": {"tasks": tasks}}))
            }
            _ => union("LAUNCH", json!({"task_infos": [self.task(&offer, &more)]})),
        };
        operation["id"] = self.pick(&[id("op"), Value::Null]);

        let filters = json!({"refuse_seconds": self.random.below(2)});
        let body =
            json!({"offer_ids": [offer["id"]], "operations": [operation], "filters": filters});
        let kind = if self.random.below(8) == 0 { "DECLINE" } else { "ACCEPT" };
        self.call(offer["framework_id"]["value"].text(), kind, body);
    }

    fn acknowledge(&mut self) {
        for (framework, mut status) in std::mem::take(&mut self.statuses) {
            if status["operation_id"].is_null() {
                self.call(&framework, "ACKNOWLEDGE", status);
            } else {
                status["uuid"] = status["uuid"]["value"].take();
                self.call(&framework, "ACKNOWLEDGE_OPERATION_STATUS", status);
            }
        }
    }

    fn act_as_scheduler(&mut self) {
        let (framework, task) = self.recent_task();
        let index = self.random.below(FRAMEWORKS);
        let executor =
            json!({"agent_id": task["agent_id"], "executor_id": id("e"), "data": "AA=="});
        let policy =
            json!({"kill_policy": {"grace_period": {"nanoseconds": self.random.below(9) << 29}}});
        let inverse: Vec<_> =
            self.inverse_offers.iter().rev().take(2).map(|it| it["id"].clone()).collect();
        let (kind, body) = match self.random.below(24) {
            0 => return self.subscribe(index, "SUBSCRIBE"),
            1 => return self.subscribe(index, "UPDATE_FRAMEWORK"),
            2 => {
                self.streams.remove(&self.frameworks[index].1);
                return self.master.disconnected(&self.frameworks[index].1);
            }
            3 => ("SUPPRESS", Value::Null),
            4..8 => ("REVIVE", Value::Null),
            8 => ("SHUTDOWN", executor),
            9 | 10 => ("MESSAGE", executor),
            11 | 12 => ("RECONCILE", json!({"tasks": self.pick(&[json!([task]), json!([])])})),
            13 | 14 => {
                let queries = self.pick(&[json!([{"operation_id": id("op")}]), json!([])]);
                ("RECONCILE_OPERATIONS", json!({"operations": queries}))
            }
            15 => ("ACCEPT_INVERSE_OFFERS", json!({"inverse_offer_ids": inverse})),
            16 => ("DECLINE_INVERSE_OFFERS", json!({"inverse_offer_ids": inverse})),
            17..20 => ("KILL", task),
            _ => ("KILL", merged(task, &policy)),
        };
        self.call(&framework, kind, body);
    }

    fn act_as_executor(&mut self) {
        let (framework, task) = self.recent_task();
        let status = json!({
            "task_id": task["task_id"],
            "state": self.pick(&["TASK_RUNNING", "TASK_RUNNING", "TASK_FINISHED", "TASK_STAGING"]),
            "uuid": encode_bytes([self.random.below(8) as u8; 16]),
            "data": "AA==",
            "reason": "REASON_TASK_CHECK_STATUS_UPDATED",
            "labels": {"labels": [{"key": "k", "value": "v"}]},
            "check_status": {"type": "TCP", "tcp": {"succeeded": true}},
        });
        let call = self.pick(&[
            union("SUBSCRIBE", json!({})),
            union("SUBSCRIBE", json!({"unacknowledged_updates": [{"status": status}]})),
            union("UPDATE", json!({"status": status})),
            union("MESSAGE", json!({"data": "AA=="})),
        ]);

        let call = merged(call, &json!({"framework_id": id(&framework), "executor_id": id("e")}));
        let node = task["agent_id"]["value"].text().to_owned();
        let peer = Peer { node, address: [10, 42, 0, 2].into() };
        let reply = self.master.executor_call(&peer, &through_wire(Message::ExecutorCall, &call));
        self.note(reply, Message::ExecutorEvent);
    }

    fn act_as_operator(&mut self) {
        let node = self.pick(&NODES);
        let agent = json!({"agent_id": id(node)});
        let machines = json!([{"hostname": "n1"}]);
        let start = json!({"start": {"nanoseconds": self.random.below(2)}});
        let schedule = json!({"windows": [{"machine_ids": machines, "unavailability": start}]});
        let drain = json!({"max_grace_period": {"seconds": 1}, "mark_gone": node == "n2"});
        let quota =
            json!({"role": "eng", "guarantee": [scalar("cpus", 4.0), scalar("mem", 512.0)]});
        let (kind, body) = match self.random.below(24) {
            0 => ("DRAIN_AGENT", merged(agent, &drain)),
            1 => (self.pick(&["DEACTIVATE_AGENT", "MARK_AGENT_GONE"]), agent),
            2 | 3 => ("UPDATE_MAINTENANCE_SCHEDULE", json!({"schedule": schedule})),
            4 => ("START_MAINTENANCE", json!({"machines": machines})),
            5..8 => ("STOP_MAINTENANCE", json!({"machines": machines})),
            8 => ("UPDATE_WEIGHTS", json!({"weight_infos": [{"role": "db", "weight": 2}]})),
            9 => ("SET_QUOTA", json!({"quota_request": quota})),
            10 => ("REMOVE_QUOTA", quota),
            11 => (
                "RESERVE_RESOURCES",
                merged(agent, &json!({"resources": [reserved("disk", 10.0)]})),
            ),
            12 => ("DESTROY_VOLUMES", merged(agent, &json!({"volumes": [volume()]}))),
            13 if node == "n0" => ("TEARDOWN", json!({"framework_id": id(&self.recent_task().0)})),
            14 if !self.streams.values().any(|it| *it == Message::OperatorEvent) => {
                ("SUBSCRIBE", Value::Null)
            }
            _ => ("REACTIVATE_AGENT", agent),
        };
        self.operate(kind, body);
    }

    fn operate(&mut self, kind: &str, body: Value) {
        let call = through_wire(Message::OperatorCall, &union(kind, body));
        let reply = self.master.operator_call(&call);
        self.note(reply, Message::OperatorEvent);
    }

    fn read(&mut self) {
        let queries = "STATE METRICS OPERATIONS ROLES QUOTA WEIGHTS MASTER FLAGS \
                       MAINTENANCE_STATUS MAINTENANCE_SCHEDULE";
        let query = self.pick(&queries.split(' ').collect::<Vec<_>>());
        self.operate(&format!("GET_{query}"), Value::Null);
        for path in Master::ENDPOINTS {
            self.master.endpoint(path, &BTreeMap::new()).unwrap();
        }
        let node = self.pick(&NODES);
        for query in [
            AgentQuery::State,
            AgentQuery::GetState,
            AgentQuery::GetContainers,
            AgentQuery::Metrics,
            AgentQuery::Sandboxes,
            AgentQuery::GetAgent,
            AgentQuery::GetOperations,
        ] {
            self.master.agent_query(node, &Viewer::Operator, query).ok();
        }
    }

    /// Plays the scheduler and the node for a pod that has not ended.
    fn change_pod(&mut self) {
        let live = self.api.pods.iter().filter(|(_, pod)| !crate::api::has_ended(pod));
        let keys: Vec<_> = live.map(|(key, _)| key.clone()).collect();
        if keys.is_empty() {
            return;
        }
        let key = self.pick(&keys);
        let choice = self.random.below(20);
        let reason = self.pick(&["OOMKilled", "StartError", "ContainerStatusUnknown", "Completed"]);

        self.api.edit(&key, |pod| {
            let terms = &pod["spec"]["affinity"]["nodeAffinity"]
                ["requiredDuringSchedulingIgnoredDuringExecution"]["nodeSelectorTerms"];
            let node = terms[0]["matchFields"][0]["values"][0].clone();
            if node.is_null() || (choice < 2 && pod["spec"]["nodeName"].is_null()) {
                let refused = json!({"type": "PodScheduled", "status": "False",
                    "reason": "Unschedulable", "message": "Insufficient cpu"});
                let phase = if choice > 15 { "Failed" } else { "Pending" };
                pod["status"] = json!({"conditions": [refused], "phase": phase});
                return;
            }

            pod["spec"]["nodeName"] = node;
            let exit_code = pod.is_terminating().then_some(143).or([0, 1].get(choice / 2).copied());
            set_state(pod, exit_code);
            let status = &mut pod["status"]["containerStatuses"][0];
            match choice {
                3 => status["state"]["terminated"]["reason"] = reason.into(),
                4 if exit_code.is_none() => {
                    status["state"] = json!({"waiting": {"reason": "ErrImagePull"}});
                }
                5 => pod["status"] = json!({"phase": "Failed", "reason": "OutOfcpu"}),
                6 => pod["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z".into(),
                _ => status["ready"] = choice.is_multiple_of(2).into(),
            }
        });
    }

    fn change_cluster(&mut self) {
        let node = self.pick(&NODES);
        let ready =
            |status| json!({"status": {"conditions": [{"type": "Ready", "status": status}]}});
        match self.random.below(10) {
            0 => self.master.observe("Node", Key::new("", node), Value::Null),
            1 => self.edit_node(node, &ready("Unknown")),
            2 => self.edit_node(node, &json!({"spec": {"unschedulable": true}})),
            3 => {
                let container = json!({"name": "c", "resources": {"requests": {"cpu": "7"}}});
                let metadata = json!({"namespace": "shop", "name": format!("p{}", self.now)});
                self.api.create(json!({"metadata": metadata, "spec": {"containers": [container]}}));
            }
            4 => {
                let ports = json!({"ports": [{"nodePort": 30_999 + self.random.below(3)}]});
                self.master.observe("Service", Key::new("shop", "s"), json!({"spec": ports}));
                self.master.observe("Namespace", Key::new("", "db"), json!({}));
            }
            5 => {
                self.master = self.api.start_master(self.now);
                self.cursor = self.api.log.len();
                self.streams.clear();
            }
            _ => {
                let healthy = merged(ready("True"), &json!({"spec": {"unschedulable": null}}));
                NODES.iter().for_each(|node| self.edit_node(node, &healthy));
            }
        }
    }
}

/// Returns the types of events, and the states of tasks, that occur in some histories.
#[allow(clippy::print_stdout, reason = "a failure shows its seed")]
fn run(seeds: std::ops::Range<u64>) -> BTreeSet<String> {
    let mut seen = BTreeSet::new();
    for seed in seeds {
        println!("seed {seed}");
        let mut history = History::new(seed);
        (0..500).for_each(|_| history.step());
        seen.append(&mut history.seen);
    }
    seen
}

#[test]
fn any_order_of_calls_and_failures_gives_valid_messages() {
    let seen = run(0..2);
    for expected in ["LAUNCH", "RESCIND", "TASK_FINISHED", "TASK_KILLED", "OPERATION_FINISHED"] {
        assert!(seen.contains(expected), "no history has {expected}: {seen:?}");
    }
}

mod long {
    #[test]
    fn many_histories() {
        super::run(2..30);
    }
}
