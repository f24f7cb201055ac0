//! `/isopod/jobs`: starts the containers of scheduled services when they are due.
//!
//! The containers say which jobs exist, so a release, a rollback or `down` needs no step for them.
//! Each project has its own turns, so that a change of one costs nothing for the others. Without a job,
//! the task waits for a container's creation and has no timer. crates/apps/DESIGN.md has the promises.

mod project;
mod state;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use isopod_base::lock;
use isopod_compose::jobs::{SCHEDULE_LABEL, SCHEDULED_ANNOTATION};
use isopod_compose::{labels, normalize_name};
use isopod_engine::{ContainerDetails, ListContainers};
use tokio::sync::{Mutex, Notify};

use self::project::{Project, Turn};
use crate::api::Api;
use crate::call::{Call, Reply};
use crate::error::{ApiError, ApiResult};

/// The longest sleep while jobs exist. A timer notices neither a change of the clock nor a suspend.
const SLEEP_MAX: Duration = Duration::from_secs(60);
/// The pause before the lock of an application is tried again.
const LOCK_POLL: Duration = Duration::from_millis(500);
/// The time that a manual run waits for that lock.
const LOCK_PATIENCE: Duration = Duration::from_secs(10);

/// The engine's scheduled jobs.
#[derive(Debug, Default)]
pub(crate) struct Scheduler {
    projects: Mutex<BTreeMap<String, Project>>,
    /// The time at which each project needs its next turn.
    next_turns: std::sync::Mutex<BTreeMap<String, Instant>>,
    /// Wakes [`supervise`].
    demand: Notify,
}

impl Scheduler {
    /// Notes that a container with these labels has come or gone, which may be a job's.
    pub(crate) fn notice(&self, container_labels: &BTreeMap<String, String>) {
        if let Some(project) = scheduled_project(container_labels) {
            self.wake(project);
        }
    }

    /// Gives a project a turn now.
    fn wake(&self, project: &str) {
        self.plan_turn(project, Duration::ZERO);
    }

    /// Gives a project a turn after a pause, unless it has an earlier one.
    fn plan_turn(&self, project: &str, pause: Duration) {
        let time = Instant::now() + pause;
        let mut next_turns = lock(&self.next_turns);
        let planned = next_turns.entry(project.to_owned()).or_insert(time);
        *planned = time.min(*planned);
        self.demand.notify_one();
    }

    /// Waits for the earliest turn, and returns its project.
    async fn next_turn(&self) -> String {
        loop {
            let earliest = {
                let next_turns = lock(&self.next_turns);
                let earliest = next_turns.iter().min_by_key(|(_, time)| **time);
                earliest.map(|(project, time)| (project.clone(), *time))
            };
            match earliest {
                Some((project, time)) if time <= Instant::now() => {
                    lock(&self.next_turns).remove(&project);
                    return project;
                }
                Some((_, time)) => {
                    _ = tokio::time::timeout_at(time.into(), self.demand.notified()).await;
                }
                None => self.demand.notified().await,
            }
        }
    }
}

/// Runs the jobs for as long as the engine does.
pub(crate) async fn supervise(api: Arc<Api>) {
    while let Err(error) = advance_all(&api).await {
        tracing::warn!(%error, "cannot list the scheduled containers");
        tokio::time::sleep(SLEEP_MAX).await;
    }
    loop {
        let name = api.jobs.next_turn().await;
        if let Err(error) = advance(&api, &name).await {
            tracing::warn!(application = name, %error, "cannot list the scheduled containers");
            api.jobs.plan_turn(&name, SLEEP_MAX);
        }
    }
}

/// `GET /isopod/jobs`, with `project` for one project.
pub(crate) async fn list(call: Call) -> ApiResult<Reply> {
    let wanted = call.query.get("project").filter(|name| !name.is_empty());
    match wanted {
        Some(name) => advance(&call.api, name).await?,
        None => advance_all(&call.api).await?,
    }

    let projects = call.api.jobs.projects.lock().await;
    let selected = projects.iter().filter(|(name, _)| wanted.is_none_or(|it| it == name.as_str()));
    Reply::ok(&Vec::from_iter(selected.flat_map(|(_, project)| project.histories())))
}

/// `POST /isopod/jobs/{name}`, with a `service` and an `action`: `run`, `suspend` or `resume`.
pub(crate) async fn operate(mut call: Call) -> ApiResult<Reply> {
    call.discard_body().await;
    let (api, name) = (&call.api, &call.name);
    let service = call.query.text("service").unwrap_or_default();
    let action = call.query.text("action").unwrap_or_default();
    let unknown = || ApiError::not_found(format!("{name} has no scheduled service {service:?}"));

    let began = Instant::now();
    advance(api, name).await?;
    loop {
        let mut projects = api.jobs.projects.lock().await;
        let project = projects.get_mut(name).ok_or_else(unknown)?;
        let turn = Turn::take(api, name).await?;
        project.observe(api, &turn);
        let container = turn.newest(&service).ok_or_else(unknown)?;

        match action.as_str() {
            "suspend" | "resume" => project.set_suspended(&service, container, action == "suspend"),
            "run" if turn.is_busy() && began.elapsed() < LOCK_PATIENCE => {
                drop((projects, turn));
                tokio::time::sleep(LOCK_POLL).await;
                continue;
            }
            "run" => project.run_now(api, &turn, &service).await?,
            _ => return Err(ApiError::bad_request("expected the action run, suspend or resume")),
        }

        project.save().await;
        api.jobs.wake(name);
        let history = project.histories().find(|history| history.job.service == service);
        return Reply::ok(&history.ok_or_else(unknown)?);
    }
}

/// Gives each project with jobs a turn.
async fn advance_all(api: &Arc<Api>) -> ApiResult<()> {
    let all = containers(api, None).await?;
    let mut names = BTreeSet::from_iter(all.iter().map(|it| label(it, labels::PROJECT).to_owned()));
    names.extend(api.jobs.projects.lock().await.keys().cloned());

    for name in names {
        advance(api, &name).await?;
    }
    Ok(())
}

/// Records which of a project's runs have ended, starts those that are due, and plans its next turn.
async fn advance(api: &Arc<Api>, name: &str) -> ApiResult<()> {
    let mut projects = api.jobs.projects.lock().await;
    // A turn takes the application's lock, which is a file of that name.
    if !projects.contains_key(name) && containers(api, Some(name)).await?.is_empty() {
        return Ok(());
    }

    let turn = Turn::take(api, name).await?;
    let load = || Project::load(&api.engine.config().data_root, name);
    let project = projects.entry(name.to_owned()).or_insert_with(load);

    project.observe(api, &turn);
    let pause = project.start_due(api, &turn).await;
    project.save().await;

    match project.is_empty() {
        true => _ = projects.remove(name),
        false => api.jobs.plan_turn(name, pause),
    }
    Ok(())
}

/// Returns the containers of the scheduled services of one project, or of all.
async fn containers(api: &Api, project: Option<&str>) -> ApiResult<Vec<ContainerDetails>> {
    let mut wanted = vec![SCHEDULE_LABEL.to_owned()];
    wanted.extend(project.map(|name| format!("{}={name}", labels::PROJECT)));
    let filters = [("label".to_owned(), wanted)].into();
    let options = ListContainers { all: true, filters, ..ListContainers::default() };
    let mut all = api.engine.inspector.containers(options).await?;

    all.retain(|container| {
        scheduled_project(&container.config.labels).is_some()
            && label(container, labels::ONE_OFF) == "False"
            && container.host.annotations.contains_key(SCHEDULED_ANNOTATION)
    });
    Ok(all)
}

/// Returns the project of a container with a schedule, if its name is fit to become a path.
fn scheduled_project(container_labels: &BTreeMap<String, String>) -> Option<&str> {
    let project = container_labels.get(labels::PROJECT)?;
    let is_valid = !project.is_empty() && normalize_name(project) == *project;
    (is_valid && container_labels.contains_key(SCHEDULE_LABEL)).then_some(project)
}

fn label<'a>(container: &'a ContainerDetails, name: &str) -> &'a str {
    container.config.labels.get(name).map_or("", String::as_str)
}
