//! This node's share of the timelines of compose projects. `isopod-timeline`'s DESIGN.md has the whole.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use isopod_app_api::timeline::{TimelineEvent, TimelineEventKind as Kind};
use isopod_base::lock;
use isopod_base::times::Timestamp;
use isopod_kube_pods::{Container, Pod, Role, State};
use isopod_kube_types::Meta;
use isopod_kube_types::core::HostPathType;
use isopod_kube_volumes::disk_usage;
use isopod_timeline::{Batch, Meter, Reading, Sample, Store, Walks, name_on_cluster};
use tokio::task::spawn_blocking;

use super::{running, value, volumes};
use crate::agent::Agent;
use crate::log_archive::owner_of;
use crate::runtime::CallError;
use crate::worker::Worker;

const ONE_OFF_LABEL: &str = "isopod.io/one-off";
const TIDY_INTERVAL: Duration = Duration::from_secs(3600);

/// The ends of containers since the last sample.
#[derive(Default)]
pub(crate) struct Exits {
    /// `None` while no timeline is kept.
    kept_since: Option<Timestamp>,
    events: Vec<(String, TimelineEvent)>,
    restarts: BTreeMap<(String, String), u64>,
}

/// The state between two samples.
#[derive(Default)]
struct Sampler {
    last: Option<Instant>,
    meter: Meter,
    walks: Walks,
    /// Whether each container that has been ready still is, by its ID.
    readiness: HashMap<String, bool>,
}

/// Stores a sample at the end of each minute.
pub(crate) async fn keep(agent: Arc<Agent>) {
    let Some(store) = agent.options.engine_data_root.as_deref().map(Store::of) else { return };
    lock(&agent.exits).kept_since = Some(Timestamp::now());
    // A first sample without a span would share its minute with the second, and their memory would add up.
    let mut sampler = Sampler { last: Some(Instant::now()), ..Sampler::default() };
    let mut batch = Batch::default();
    let mut tidied_at: Option<Instant> = None;
    loop {
        tokio::time::sleep(isopod_timeline::rest_of_minute(Timestamp::now())).await;
        if let Err(error) = sampler.take(&agent, &mut batch).await {
            tracing::warn!(%error, "cannot measure the projects for their timelines");
        }

        let is_tidy = tidied_at.is_some_and(|time| time.elapsed() < TIDY_INTERVAL);
        tidied_at = tidied_at.filter(|_| is_tidy).or(Some(Instant::now()));
        let store = store.clone();
        let save = spawn_blocking(move || {
            let tidied = if is_tidy { Ok(()) } else { store.tidy(Timestamp::now().seconds()) };
            if let Err(error) = store.append(&mut batch).and(tidied) {
                tracing::warn!(%error, "cannot store the projects' timelines");
            }
            batch
        });
        batch = save.await.unwrap_or_default();
    }
}

impl Exits {
    /// Notes a container whose state is new, if it has ended by itself or for a failed probe.
    pub(crate) fn note(&mut self, pod: &Pod, run: &Container) {
        let (Some(kept_since), Some(key)) = (self.kept_since, service_of(pod)) else { return };
        if run.state != State::Exited || pod.is_terminating() {
            return;
        }
        // Neither the end of a debugger nor the success of a `pre_start` hook is the service's own.
        let Some((role, _)) = pod.container(&run.name) else { return };
        if role == Role::Ephemeral || role == Role::Init && run.exit_code == 0 {
            return;
        }

        let is_job = pod.controller().is_some_and(|owner| owner.kind == "Job");
        let seconds = run.started_at.elapsed_at(run.finished_at).as_secs();
        let end = match (run.exit_code, is_job) {
            (0, false) => None,
            (0, true) => Some((Kind::Job, false, format!("ran for {seconds} s"))),
            (code, true) => Some((Kind::Job, true, format!("failed with code {code}"))),
            (code, false) => Some((Kind::Crash, true, format!("exited with code {code}"))),
        };
        let kill = (Kind::OutOfMemory, true, "ran out of memory".to_owned());
        for (kind, is_problem, predicate) in
            (run.reason == "OOMKilled").then_some(kill).into_iter().chain(end)
        {
            let event = TimelineEvent {
                time_s: run.finished_at.seconds(),
                kind,
                text: format!("{} {predicate}", pod.name()),
                is_problem,
                service: Some(key.1.clone()),
                ..TimelineEvent::default()
            };
            self.events.push((key.0.clone(), event));
        }

        // An agent that starts sees the earlier ends again. A reader drops a second event, but no count.
        if !is_job && run.will_restart(pod, role) && run.finished_at >= kept_since {
            *self.restarts.entry(key).or_default() += 1;
        }
    }
}

impl Sampler {
    async fn take(&mut self, agent: &Agent, batch: &mut Batch) -> Result<(), CallError> {
        let span = self.last.replace(Instant::now()).map(|last| last.elapsed()).unwrap_or_default();
        let time_s = isopod_timeline::middle_of(span, Timestamp::now());
        let events = std::mem::take(&mut lock(&agent.exits).events);
        events.into_iter().for_each(|(name, event)| batch.push_event(&name, event));

        let workers = agent.all_workers().into_iter();
        let workers = Vec::from_iter(workers.filter_map(|it| Some((service_of(&it.pod())?, it))));
        let stats =
            if workers.is_empty() { Vec::new() } else { agent.runtime.container_stats().await? };

        let mut readings = Vec::new();
        for (service, worker) in &workers {
            for (container, stats) in running(worker, &stats) {
                self.note_readiness(&worker.pod(), &container, service, batch);
                let cpu_ns = value(stats.cpu.unwrap_or_default().usage_core_nano_seconds);
                let memory_bytes = value(stats.memory.unwrap_or_default().working_set_bytes);
                let use_so_far = Some((cpu_ns, memory_bytes));
                readings.push(Reading { id: container.id, service: service.clone(), use_so_far });
            }
        }
        self.readiness.retain(|id, _| readings.iter().any(|reading| reading.id == *id));
        let restarts = std::mem::take(&mut lock(&agent.exits).restarts);
        self.meter.push(batch, (time_s, span), readings, restarts);

        for ((name, _), worker) in &workers {
            let began = Instant::now();
            if self.walks.is_due(worker.uid(), began)
                && worker.observation().containers.iter().any(|it| it.state == State::Running)
            {
                for (volume, bytes) in sizes(worker).await {
                    batch.push(name, time_s, &Sample::Size { volume: &volume, bytes });
                }
                self.walks.note(worker.uid().to_owned(), began, Instant::now());
            }
        }
        Ok(())
    }

    fn note_readiness(
        &mut self,
        pod: &Pod,
        container: &Container,
        (name, service): &(String, String),
        batch: &mut Batch,
    ) {
        let is_ready = container.health.ready;
        if pod.is_terminating() || !is_ready && !self.readiness.contains_key(&container.id) {
            return;
        }
        if self.readiness.insert(container.id.clone(), is_ready) == Some(!is_ready) {
            let predicate = if is_ready { "is healthy again" } else { "became unhealthy" };
            let event = TimelineEvent {
                time_s: Timestamp::now().seconds(),
                kind: Kind::Health,
                text: format!("{} {predicate}", pod.name()),
                is_problem: !is_ready,
                service: Some(service.clone()),
                ..TimelineEvent::default()
            };
            batch.push_event(name, event);
        }
    }
}

/// Returns the sizes of a pod's claims, and of the directories of the host that were made for it.
async fn sizes(worker: &Worker) -> Vec<(String, u64)> {
    let claims =
        volumes::read(worker, Duration::from_secs(60), |meter| meter.claim.is_some()).await;
    let claims = claims.into_iter().filter_map(|it| Some((it.claim?.name, it.stats.used_bytes?)));

    let pod = worker.pod();
    let paths = pod.spec().volumes.iter().filter_map(|volume| volume.host_path.as_ref());
    let paths = paths.filter(|it| it.r#type == Some(HostPathType::DirectoryOrCreate));
    let paths = Vec::from_iter(paths.map(|it| it.path.clone()));
    let measure = |path: String| (path.clone(), disk_usage(&PathBuf::from(path)).bytes);
    let paths = spawn_blocking(move || Vec::from_iter(paths.into_iter().map(measure))).await;
    claims.chain(paths.into_iter().flatten()).collect()
}

/// Returns the stored name of a pod's application, and the name of its service's objects.
fn service_of(pod: &Pod) -> Option<(String, String)> {
    let (project, service) = owner_of(pod).filter(|_| pod.label(ONE_OFF_LABEL).is_none())?;
    Some((name_on_cluster(pod.namespace(), project), service.to_owned()))
}

/// Returns this node's answer about a project.
pub(crate) async fn share(
    agent: &Agent,
    namespace: &str,
    project: &str,
    range: isopod_timeline::Range,
) -> io::Result<Vec<u8>> {
    let data_root = agent.options.engine_data_root.clone();
    let data_root = data_root.ok_or_else(|| io::Error::other("this node keeps no timelines"))?;
    let (namespace, project) = (namespace.to_owned(), project.to_owned());
    spawn_blocking(move || {
        isopod_timeline::transfer::share(&data_root, &namespace, &project, range)
    })
    .await?
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_an_end_that_leads_to_another_run_is_a_restart() {
        for (policy, name, exit_code, expected) in [
            ("Always", "web", 1, (1, 1)),
            ("Always", "web", 0, (0, 1)),
            ("Always", "hook", 0, (0, 0)),
            ("Always", "hook", 1, (1, 1)),
            ("Never", "web", 1, (1, 0)),
        ] {
            let labels = json!({"isopod.io/project": "shop", "isopod.io/workload": "web"});
            let pod = Pod::decode(&json!({
                "metadata": {"namespace": "a", "name": "web-1", "labels": labels},
                "spec": {
                    "restartPolicy": policy,
                    "initContainers": [{"name": "hook"}],
                    "containers": [{"name": "web"}],
                },
            }));
            let mut exits = Exits { kept_since: Some(Timestamp::default()), ..Exits::default() };
            exits.note(&pod, &Container { name: name.into(), exit_code, ..Container::default() });

            let found = (exits.events.len(), exits.restarts.values().sum::<u64>());
            assert_eq!(found, expected, "{policy} {name} {exit_code}");
        }
    }
}
