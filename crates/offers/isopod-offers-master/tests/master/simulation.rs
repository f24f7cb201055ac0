//! Seeded runs of greedy frameworks and ordinary pods, with late watches and masters that crash
//! in the middle of a batch.

use std::collections::{BTreeMap, BTreeSet};

use isopod_kube_planner::{Action, Observed, Planner};
use isopod_kube_schema::{Key, Object};
use isopod_offers_master::{Creation, Effect, Master, Reply, Request, User};
use serde_json::{Value, json};

use crate::api::{Api, NODE_MILLICORES, has_ended, set_state};

const STEP_MS: i64 = 200;
const BUSY_MS: i64 = 90_000;
const END_MS: i64 = 130_000;
/// No task or pod runs longer than 8 s, so nobody should wait much longer than a few of them.
const PATIENCE_MS: i64 = 45_000;

pub(crate) struct Random(pub(crate) u64);

impl Random {
    /// SplitMix64.
    pub(crate) fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ mixed >> 31) % bound as u64) as usize
    }
}

#[derive(Default)]
struct Framework {
    id: String,
    stream: Option<String>,
    events: Vec<Value>,
    last_start: i64,
}

struct World {
    random: Random,
    now: i64,
    api: Api,
    master: Master,
    planner: Planner,
    /// The positions of the master and of the planner in the API's log.
    cursors: [usize; 2],
    /// Requests on their way, and whether the master that made them still runs.
    requests: Vec<(Request, bool)>,
    frameworks: Vec<Framework>,
    /// The time at which each running pod ends.
    ends: BTreeMap<Key, i64>,
    waiting_pods: BTreeMap<Key, i64>,
    started: BTreeSet<String>,
    results: BTreeMap<String, String>,
    names: usize,
    crashes: usize,
}

impl World {
    fn new(seed: u64) -> Self {
        let (api, mut planner) = (Api::new(3), Planner::new("default-scheduler"));
        api.nodes.iter().for_each(|node| planner.apply(Observed::decode(node)));
        Self {
            random: Random(seed),
            now: 0,
            master: api.start_master(0),
            api,
            planner,
            cursors: [0; 2],
            requests: Vec::new(),
            frameworks: (0..3)
                .map(|index| Framework { id: format!("f{index}"), ..Framework::default() })
                .collect(),
            ends: BTreeMap::new(),
            waiting_pods: BTreeMap::new(),
            started: BTreeSet::new(),
            results: BTreeMap::new(),
            names: 0,
            crashes: 0,
        }
    }

    fn step(&mut self) {
        self.now += STEP_MS;
        self.master.advance(self.now);
        if self.now < BUSY_MS && self.waiting_pods.is_empty() && self.random.below(40) == 0 {
            self.create_pod();
        }
        (0..self.frameworks.len()).for_each(|index| self.run_framework(index));
        self.run_master();
        self.run_requests();
        self.run_scheduler();
        self.run_nodes();
        for node in &self.api.nodes {
            assert!(
                self.api.requested(node.name()) <= NODE_MILLICORES,
                "{} is overcommitted",
                node.name()
            );
        }
        assert!(
            self.waiting_pods.values().all(|since| self.now < since + PATIENCE_MS),
            "a pod starves"
        );
        assert!(
            self.frameworks.iter().all(|it| self.now.min(BUSY_MS) < it.last_start + PATIENCE_MS),
            "a framework starves"
        );
    }

    fn create_pod(&mut self) {
        self.names += 1;
        let requests = json!({"cpu": (1 + self.random.below(8)).to_string()});
        let pod = json!({"kind": "Pod", "metadata": {"namespace": "shop", "name": format!("pod-{}", self.names)},
            "spec": {"containers": [{"name": "main", "resources": {"requests": requests}}]}});
        self.waiting_pods.insert(pod.key(), self.now);
        self.api.create(pod);
    }

    fn call(&mut self, index: usize, kind: &str, body: Value) -> Reply {
        let framework = &self.frameworks[index];
        let call = json!({"type": kind, "framework_id": {"value": framework.id}, kind.to_lowercase(): body});
        self.master.scheduler_call(&User::default(), framework.stream.as_deref(), &call).unwrap()
    }

    fn run_framework(&mut self, index: usize) {
        if self.random.below(4) == 0 {
            return;
        }
        if self.frameworks[index].stream.is_none() {
            let id = &self.frameworks[index].id;
            let info = json!({"id": {"value": id}, "user": "root", "name": id, "role": id, "failover_timeout": 600.0});
            let Reply::Stream(stream) =
                self.call(index, "SUBSCRIBE", json!({"framework_info": info}))
            else {
                panic!("no stream")
            };
            self.frameworks[index].stream = Some(stream);
        }
        for event in std::mem::take(&mut self.frameworks[index].events) {
            event["offers"]["offers"].items().iter().for_each(|offer| self.answer(index, offer));
            let status = &event["update"]["status"];
            if !matches!(status["state"].text(), "" | "TASK_STARTING" | "TASK_RUNNING")
                && let Some(earlier) = self
                    .results
                    .insert(status["task_id"]["value"].text().into(), status["state"].text().into())
            {
                assert_eq!(status["state"], earlier, "a task has two results");
            }
            // Some acknowledgements are lost.
            if !status["uuid"].is_null()
                && (self.now > BUSY_MS - 30_000 || self.random.below(30) > 0)
            {
                self.call(index, "ACKNOWLEDGE", status.clone());
            }
        }
    }

    /// Launches up to two tasks, whose size depends on the framework.
    fn answer(&mut self, index: usize, offer: &Value) {
        let offered = |name: &str| {
            offer["resources"]
                .items()
                .iter()
                .find(|it| it["name"] == name)
                .and_then(|it| it["scalar"]["value"].as_f64())
        };
        let cpus = [1.0, 1.5, 2.0][index];
        let fitting = (offered("cpus").unwrap_or_default() / cpus)
            .min(offered("mem").unwrap_or_default() / 64.0) as usize;
        let task = |_| {
            self.names += 1;
            let name = format!("f{index}-{}", self.names);
            let resources = [("cpus", cpus), ("mem", 64.0)].map(
                |(name, value)| json!({"name": name, "type": "SCALAR", "scalar": {"value": value}}),
            );
            json!({"name": name, "task_id": {"value": name}, "agent_id": offer["agent_id"], "resources": resources, "command": {"value": name}})
        };
        let tasks: Vec<_> =
            (0..if self.now < BUSY_MS { fitting.min(2) } else { 0 }).map(task).collect();
        let operations = [json!({"type": "LAUNCH", "launch": {"task_infos": tasks}})];
        self.call(index, "ACCEPT", json!({"offer_ids": [offer["id"]], "operations": operations, "filters": {"refuse_seconds": 1.0}}));
    }

    /// Returns the changes that reach a watcher in this step.
    fn watch(&mut self, watcher: usize) -> Vec<(Key, Value)> {
        let unread = &self.api.log[self.cursors[watcher]..];
        let count = if self.random.below(3) == 0 {
            self.random.below(unread.len() + 1)
        } else {
            unread.len()
        };
        self.cursors[watcher] += count;
        unread[..count].to_vec()
    }

    fn run_master(&mut self) {
        self.watch(0).into_iter().for_each(|(key, pod)| self.master.observe("Pod", key, pod));
        let mut batch = self.master.poll();
        let steps = batch.puts.len() + batch.deletes.len() + batch.effects.len();
        let crashes = self.now < BUSY_MS && self.random.below(50) == 0;
        let mut budget = if crashes { self.random.below(steps + 1) } else { steps };
        let mut proceeds = || budget.checked_sub(1).inspect(|left| budget = *left).is_some();
        while !batch.puts.is_empty() && proceeds() {
            self.api.records.extend([batch.puts.swap_remove(self.random.below(batch.puts.len()))]);
        }
        while !batch.deletes.is_empty() && proceeds() {
            self.api
                .records
                .remove(&batch.deletes.swap_remove(self.random.below(batch.deletes.len())));
        }
        for effect in batch.effects.into_iter().take_while(|_| proceeds()) {
            match effect {
                Effect::Send(stream, event) => self.deliver(&stream, event),
                Effect::SendJson(stream, event) => {
                    self.deliver(&stream, serde_json::from_str(&event).unwrap())
                }
                Effect::Close(_) => panic!("no stream should end"),
                Effect::Request(request) => self.requests.push((request, true)),
            }
        }
        if crashes {
            self.crashes += 1;
            (self.master, self.cursors[0]) = (self.api.start_master(self.now), self.api.log.len());
            self.requests.iter_mut().for_each(|(_, is_awaited)| *is_awaited = false);
            self.frameworks
                .iter_mut()
                .for_each(|framework| (framework.stream, framework.events) = (None, Vec::new()));
        }
    }

    fn deliver(&mut self, stream: &str, event: Value) {
        self.frameworks
            .iter_mut()
            .find(|it| it.stream.as_deref() == Some(stream))
            .unwrap()
            .events
            .push(event);
    }

    /// Requests are late, reordered or lost, and so are their responses.
    fn run_requests(&mut self) {
        for (request, is_awaited) in std::mem::take(&mut self.requests) {
            let created =
                if let Request::CreatePod { pod, .. } = &request { Some(pod.key()) } else { None };
            let result = match self.random.below(20) {
                0..4 => {
                    self.requests.push((request, is_awaited));
                    continue;
                }
                4 => created.map(|key| (key, Creation::Unknown)),
                5 => self.api.carry_out(request).map(|(key, _)| (key, Creation::Unknown)),
                _ => self.api.carry_out(request),
            };
            result
                .into_iter()
                .filter(|_| is_awaited)
                .for_each(|(key, result)| self.master.created(&key, result));
        }
    }

    fn run_scheduler(&mut self) {
        for (key, pod) in self.watch(1) {
            if pod.is_null() {
                self.planner.forget("Pod", key)
            } else {
                self.planner.apply(Observed::decode(&pod))
            }
        }
        while let Some(decision) = self.planner.poll(self.now) {
            let pod = self.api.pods.get(&decision.pod).filter(|pod| !pod.is_terminating());
            match (decision.action, pod) {
                (Action::Bind { node }, Some(_)) => {
                    self.api.edit(&decision.pod, |pod| pod["spec"]["nodeName"] = node.into())
                }
                (Action::Unschedulable { message, .. }, Some(pod))
                    if pod["status"]["conditions"].is_null() =>
                {
                    let condition = json!({"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": message});
                    self.api.edit(&decision.pod, |pod| {
                        pod["status"] = json!({"conditions": [condition]})
                    });
                }
                (Action::Bind { .. }, None) => {
                    self.planner.fail(&decision.pod, &decision.uid, &[], self.now)
                }
                _ => {}
            }
        }
    }

    fn run_nodes(&mut self) {
        let bound = self
            .api
            .pods
            .values()
            .filter(|pod| !pod["spec"]["nodeName"].is_null() && !has_ended(pod));
        let bound: Vec<_> = bound
            .map(|pod| (pod.key(), pod["spec"]["containers"][0]["command"][2].text().to_owned()))
            .collect();
        for (key, task) in bound {
            match self.ends.get(&key) {
                Some(end) if *end > self.now => {}
                Some(_) => {
                    self.ends.remove(&key);
                    self.api.edit(&key, |pod| set_state(pod, Some(0)));
                }
                None => {
                    if self.waiting_pods.remove(&key).is_none() {
                        self.frameworks
                            .iter_mut()
                            .filter(|it| task.starts_with(&it.id))
                            .for_each(|it| it.last_start = self.now);
                        assert!(self.started.insert(task), "a task runs twice");
                    }
                    self.ends.insert(key.clone(), self.now + self.random.below(8000) as i64);
                    self.api.edit(&key, |pod| set_state(pod, None));
                }
            }
        }
    }
}

#[allow(clippy::print_stdout, reason = "a failure shows its seed")]
fn check(seed: u64) {
    println!("seed {seed}");
    let mut world = World::new(seed);
    while world.now < END_MS {
        world.step();
    }
    let finished = world
        .results
        .iter()
        .filter(|(_, state)| *state == "TASK_FINISHED")
        .map(|(task, _)| task.clone());
    assert_eq!(
        finished.collect::<BTreeSet<_>>(),
        world.started,
        "exactly the tasks that ran are reported as finished"
    );
    assert!(
        world.started.len() > 50 && world.crashes > 0,
        "{} tasks, {} crashes",
        world.started.len(),
        world.crashes
    );
    assert!(
        world.api.records.keys().all(|name| name.starts_with("framework-")),
        "a record has leaked"
    );
    assert!(
        world.api.pods.values().all(|pod| pod["metadata"]["finalizers"].items().is_empty()),
        "a finalizer has leaked"
    );
}

#[test]
fn nothing_is_overcommitted_starved_lost_or_run_twice() {
    (0..4).for_each(check);
}

mod long {
    #[test]
    fn many_seeds() {
        (4..150).for_each(super::check);
    }
}
