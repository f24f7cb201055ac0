//! `/isopod/jobs`: starts the containers of scheduled services when they are due.
//!
//! The containers say which jobs exist, so a release, a rollback or `down` needs no step for them.
//! Without one, the task waits for a container's creation and has no timer. crates/apps/DESIGN.md
//! has the promises.

mod project;
mod state;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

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
    has_jobs: AtomicBool,
    /// Wakes [`supervise`].
    demand: Notify,
}

impl Scheduler {
    pub(crate) fn wake(&self) {
        self.demand.notify_one();
    }

    /// Notes that a container is gone, which may have been a job's.
    pub(crate) fn notice_removal(&self) {
        if self.has_jobs.load(Ordering::Relaxed) {
            self.wake();
        }
    }
}

/// Runs the jobs for as long as the engine does.
pub(crate) async fn supervise(api: Arc<Api>) {
    loop {
        let sleep = advance_all(&api).await.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot list the scheduled containers");
            Some(SLEEP_MAX)
        });

        let demand = api.jobs.demand.notified();
        match sleep {
            Some(sleep) => _ = tokio::time::timeout(sleep, demand).await,
            None => demand.await,
        }
    }
}

/// `GET /isopod/jobs`, with `project` for one project.
pub(crate) async fn list(call: Call) -> ApiResult<Reply> {
    advance_all(&call.api).await?;
    let wanted = call.query.get("project").filter(|name| !name.is_empty());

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
    advance_all(api).await?;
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
        api.jobs.wake();
        let history = project.histories().find(|history| history.job.service == service);
        return Reply::ok(&history.ok_or_else(unknown)?);
    }
}

/// Records what has ended and starts what is due. Returns the time until it is needed again.
async fn advance_all(api: &Arc<Api>) -> ApiResult<Option<Duration>> {
    let mut projects = api.jobs.projects.lock().await;
    let all = containers(api).await?;
    let mut names = BTreeSet::from_iter(all.iter().map(|it| label(it, labels::PROJECT).to_owned()));
    names.extend(projects.keys().cloned());

    let mut sleep = SLEEP_MAX;
    for name in names {
        let turn = Turn::take(api, &name).await?;
        let load = || Project::load(&api.engine.config().data_root, &name);
        let project = projects.entry(name.clone()).or_insert_with(load);

        project.observe(api, &turn);
        sleep = sleep.min(project.start_due(api, &turn).await);
        project.save().await;
    }

    projects.retain(|_, project| !project.is_empty());
    api.jobs.has_jobs.store(!projects.is_empty(), Ordering::Relaxed);
    Ok((!projects.is_empty()).then_some(sleep))
}

/// Returns the containers of scheduled services.
async fn containers(api: &Api) -> ApiResult<Vec<ContainerDetails>> {
    let filters = [("label".to_owned(), vec![SCHEDULE_LABEL.to_owned()])].into();
    let options = ListContainers { all: true, filters, ..ListContainers::default() };
    let mut all = api.engine.inspector.containers(options).await?;

    all.retain(|container| {
        // The name becomes a path.
        let project = label(container, labels::PROJECT);
        !project.is_empty()
            && normalize_name(project) == project
            && label(container, labels::ONE_OFF) == "False"
            && container.host.annotations.contains_key(SCHEDULED_ANNOTATION)
    });
    Ok(all)
}

fn label<'a>(container: &'a ContainerDetails, name: &str) -> &'a str {
    container.config.labels.get(name).map_or("", String::as_str)
}
