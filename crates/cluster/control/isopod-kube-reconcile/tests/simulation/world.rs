//! The controllers, the server and a kubelet under a seeded order of events, with lagging
//! watches, lost events, failed requests and restarts.

use isopod_kube_reconcile::{Failure, Key, Manager, Observed, Query, Settings, Task, Work};
use isopod_kube_schema::Object;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

use crate::server::Server;

const SEEDS: u64 = 12;

pub(crate) struct World {
    pub(crate) server: Server,
    /// The phase that the kubelet gives a running pod next.
    pub(crate) fate: fn(&Value) -> &'static str,
    /// A check that runs after every write of a controller.
    pub(crate) invariant: fn(&Server),
    manager: Manager,
    /// The number of log entries that each kind's watch has passed.
    cursors: BTreeMap<String, usize>,
    running: Vec<(Task, Work)>,
    random: u64,
}

/// Runs a scenario with each seed, in a cluster of three nodes.
pub(crate) fn simulate(scenario: fn(&mut World)) {
    for seed in 0..SEEDS {
        let server = Server { now: 1_800_000_000_000, ..Server::default() };
        let (cursors, running) = (BTreeMap::new(), Vec::new());
        let mut world = World {
            server,
            fate: |_| "Running",
            invariant: |_| {},
            manager: manager(),
            cursors,
            running,
            random: seed,
        };
        for name in ["a", "b", "c"] {
            world.create(json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}}));
        }
        let run = std::thread::Builder::new()
            .name(format!("seed {seed}"))
            .spawn(move || scenario(&mut world));
        run.expect("a thread starts").join().expect("the scenario passes");
    }
}

fn manager() -> Manager {
    Manager::new(Settings {
        cluster_cidrs: vec!["10.42.0.0/16".into()],
        node_grace_period_ms: 1 << 50,
        ..Settings::default()
    })
}

impl World {
    pub(crate) fn create(&mut self, object: Value) -> Key {
        Key::of(&self.server.create(object).expect("a new name"))
    }

    pub(crate) fn patch(&mut self, key: &Key, patch: Value) {
        self.server.patch(key, &patch).expect("an existing object");
    }

    /// Runs with faults for a while, and then without until nothing has happened for `quiet_s`.
    pub(crate) fn settle(&mut self, quiet_s: i64) {
        for _ in 0..400 {
            match self.pick(100) {
                0 => self.restart(),
                1..4 => self.watch(true),
                4..45 => self.watch(false),
                45..55 => self.run_kubelet(),
                _ => self.work(true),
            }
            self.server.now += 5;
        }
        let mut last_change = (self.server.log.len(), self.server.now);
        for _ in 0..5000 {
            self.kinds().iter().for_each(|kind| self.deliver(kind, usize::MAX));
            self.work(false);
            self.run_kubelet();
            if self.server.log.len() > last_change.0 || !self.running.is_empty() {
                last_change = (self.server.log.len(), self.server.now);
                continue;
            }
            match self
                .manager
                .next_deadline()
                .filter(|time| *time <= last_change.1 + quiet_s * 1000)
            {
                Some(time) => self.server.now = time.max(self.server.now),
                None => return,
            }
        }
        panic!("no convergence; the last write is {:?}", self.server.log.last());
    }

    fn pick(&mut self, choices: usize) -> usize {
        self.random =
            self.random.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
        (self.random >> 33) as usize % choices
    }

    fn kinds(&self) -> Vec<String> {
        let kinds: BTreeSet<&str> =
            self.server.log.iter().map(|(object, _)| object["kind"].text()).collect();
        kinds.into_iter().map(str::to_owned).collect()
    }

    fn restart(&mut self) {
        (self.manager, self.running) = (manager(), Vec::new());
        self.kinds().iter().for_each(|kind| self.relist(kind));
    }

    fn relist(&mut self, kind: &str) {
        self.manager.replace(
            kind,
            self.server.list(kind).into_iter().map(Observed::decode).collect(),
            self.server.log.len() as u64,
        );
        self.cursors.insert(kind.into(), self.server.log.len());
    }

    fn watch(&mut self, loses_events: bool) {
        let kinds = self.kinds();
        let (kind, count) = (&kinds[self.pick(kinds.len())], self.pick(4));
        if loses_events { self.relist(kind) } else { self.deliver(kind, count + 1) }
    }

    fn deliver(&mut self, kind: &str, count: usize) {
        let cursor = self.cursors.entry(kind.into()).or_default();
        for (object, is_deleted) in
            self.server.log[*cursor..].iter().filter(|(own, _)| own["kind"] == kind).take(count)
        {
            self.manager.apply(Observed::decode(object), *is_deleted);
            *cursor = object.revision() as usize;
        }
    }

    /// Executes one of the outstanding runs, and starts those that are due.
    fn work(&mut self, has_faults: bool) {
        if !self.running.is_empty() {
            let index = self.pick(self.running.len());
            match self.running.swap_remove(index) {
                (task, Work::Queries(queries)) => {
                    let answer = |query| match &query {
                        Query::Get(path) => (query.clone(), self.server.get(path)),
                        _ => panic!("unexpected {query:?}"),
                    };
                    self.manager.answer(task, queries.into_iter().map(answer).collect());
                }
                (task, Work::Writes(writes, _)) => {
                    let (mut results, mut has_failed) = (Vec::new(), false);
                    for write in writes {
                        if has_failed && write.needs_success {
                            continue;
                        }
                        let is_refused = has_faults && self.pick(20) == 0;
                        let answer = if is_refused {
                            Err(Failure { code: 429, message: "busy".into() })
                        } else {
                            self.server.execute(&write)
                        };
                        (self.invariant)(&self.server);
                        has_failed |= answer.is_err();
                        results.push((write, answer));
                    }
                    self.manager.finish(task, results, self.server.now);
                }
            }
        }
        self.running.extend(std::iter::from_fn(|| self.manager.poll(self.server.now)));
    }

    /// Takes one pod one step further.
    fn run_kubelet(&mut self) {
        let step = |pod: &Value| match pod["status"]["phase"].text() {
            _ if pod.is_terminating() => {
                (pod["metadata"]["deletionGracePeriodSeconds"] != 0).then_some("Stopped")
            }
            "" => Some("Running"),
            "Running" => Some((self.fate)(pod)).filter(|phase| *phase != "Running"),
            _ => None,
        };
        let mut steps: Vec<_> = self
            .server
            .list("Pod")
            .into_iter()
            .filter_map(|pod| Some((pod.clone(), step(pod)?)))
            .collect();
        if steps.is_empty() {
            return;
        }
        let (pod, phase) = steps.swap_remove(self.pick(steps.len()));
        let (key, is_ready) = (
            Key::of(&pod),
            phase == "Running" && pod["spec"]["containers"][0]["image"] != "broken",
        );
        let ready = json!({"type": "Ready", "status": if is_ready { "True" } else { "False" }, "lastTransitionTime": self.server.timestamp()});
        let affinity = &pod["spec"]["affinity"]["nodeAffinity"];
        let required = &affinity["requiredDuringSchedulingIgnoredDuringExecution"];
        let pinned = &required["nodeSelectorTerms"][0]["matchFields"][0]["values"][0];
        let node = pinned.as_str().unwrap_or("a");
        let address = pod["status"]["podIP"].as_str().map_or(
            format!("10.42.{}.{}", pod.revision() / 250, pod.revision() % 250),
            str::to_owned,
        );
        let shown = if phase == "Stopped" { "Failed" } else { phase };
        self.patch(&key, json!({"spec": {"nodeName": node}, "status": {"phase": shown, "conditions": [ready], "podIP": address}}));
        if phase == "Stopped" {
            self.server.delete(&key, &json!({"gracePeriodSeconds": 0})).expect("the pod exists");
        }
    }
}
