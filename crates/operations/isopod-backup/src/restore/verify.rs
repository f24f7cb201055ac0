//! `isopod backup verify`: restores a project as an isolated trial, waits for its health checks, and
//! removes it again.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use isopod_client::api::{RemoveOptions, optional};
use isopod_command::Parsed;
use isopod_docker_types::{ContainerInspect, Filters};
use isopod_restic::{Reader, Repository};

use super::copy::Renaming;
use super::selection::Selection;
use super::{Options, Plan, Session};
use crate::catalog;
use crate::engine::{Engine, PROJECT_LABEL, TRIAL_LABEL, name_of};
use crate::manifest::Manifest;
use crate::output::{note, say, warn};
use crate::settings::Settings;
use crate::state::State;

/// The directory of a trial's files, in the engine's data root.
const DIRECTORY: &str = "backup/verify";
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A container without a health check has passed once it has stayed up for this long.
const STEADY_TIME: Duration = Duration::from_secs(5);
const MAX_RESTARTS: i64 = 8;
const MAX_QUOTED_CHARACTERS: usize = 300;

/// The backup to try, and the projects. Without any, all that were running are tried.
pub(crate) struct Request<'a> {
    pub(crate) backup: Option<&'a str>,
    pub(crate) from_host: Option<&'a str>,
    pub(crate) projects: &'a [String],
}

pub(crate) fn command(flags: &Parsed) -> Result<()> {
    let settings = Settings::load(flags)?;
    crate::rootless::enter_for_engine(&settings);
    let request = Request {
        backup: catalog::named_id(flags.get("backup")),
        from_host: flags.get("from-host"),
        projects: &flags.operands,
    };
    run(&settings, &State::lock()?, &request)
}

/// Tries a backup, and records the result for `isopod status`.
pub(crate) fn run(settings: &Settings, state: &State, request: &Request<'_>) -> Result<()> {
    let result = try_backup(settings, request);
    state.record_verification(&result);
    result.map(drop)
}

/// Returns the names of the projects that have passed.
fn try_backup(settings: &Settings, request: &Request<'_>) -> Result<Vec<String>> {
    let repository = settings.open()?;
    let _lock = settings.lock_to_read(&repository)?;
    let backups = catalog::list(&repository)?;
    let backup =
        catalog::choose(&backups, request.backup, request.from_host, &catalog::host_name())?;
    let reader = repository.reader(&backup.snapshot)?;
    let engine = Engine::connect(settings)?;

    let mut projects = request.projects.to_vec();
    if projects.is_empty() || projects == ["*"] {
        let manifest = Manifest::read(&reader)?;
        let running = manifest.containers.iter().filter(|container| container.state.running);
        let names = running.filter_map(|it| it.config.labels.get(PROJECT_LABEL).cloned());
        projects = Vec::from_iter(BTreeSet::from_iter(names));
    }
    ensure!(
        !projects.is_empty(),
        "backup {} has no compose project that was running",
        backup.short_id()
    );

    let trial = Trial { settings, repository: &repository, reader: &reader, engine: &engine };
    let mut failures = Vec::new();
    for project in &projects {
        note(format!("Verifying {project} of backup {}", backup.short_id()));
        match trial.run(project) {
            Ok(()) => say(format!("Verified {project} of backup {}", backup.short_id())),
            Err(error) => failures.push(format!("{project}: {error:#}")),
        }
    }
    ensure!(
        failures.is_empty(),
        "backup {} fails its trial:\n  {}",
        backup.short_id(),
        failures.join("\n  ")
    );
    Ok(projects)
}

struct Trial<'a> {
    settings: &'a Settings,
    repository: &'a Repository,
    reader: &'a Reader<'a>,
    engine: &'a Engine,
}

impl Trial<'_> {
    fn run(&self, project: &str) -> Result<()> {
        let engine_root = self.engine.data_root()?;
        let directory = engine_root.join(DIRECTORY);

        // An earlier trial may have been killed.
        remove_trials(self.engine, &directory)?;
        let result = self.restore_and_wait(project, engine_root, &directory);
        let removed = remove_trials(self.engine, &directory);
        if let (Err(_), Err(error)) = (&result, &removed) {
            warn(format!("{error:#}"));
        }
        result.and(removed)
    }

    fn restore_and_wait(
        &self,
        project: &str,
        engine_root: PathBuf,
        directory: &Path,
    ) -> Result<()> {
        let new_name = format!("{project}-verify-{}", &isopod_base::id::full()[..6]);
        let selection = Selection::of_project(project);
        let copy = Renaming {
            old_name: project,
            new_name: &new_name,
            directory: Some(directory),
            is_trial: true,
        };
        let manifest = copy.of_project(selection.apply(Manifest::read(self.reader)?)?)?;
        let running = Vec::from_iter(manifest.containers.iter().filter(|it| it.state.running));
        ensure!(
            !running.is_empty(),
            "none of its containers was running, so there is nothing to try"
        );

        let mut private = std::fs::DirBuilder::new();
        std::os::unix::fs::DirBuilderExt::mode(&mut private, 0o700);
        private.recursive(true).create(directory)?;
        let session = Session {
            settings: self.settings,
            repository: self.repository,
            reader: self.reader,
            engine: self.engine,
            manifest: &manifest,
            engine_root,
            options: Options { is_copy: true, ..Options::default() },
        };
        let plan = Plan::new(&session, &selection, None)?;
        plan.refuse_obstacles()?;
        let failures = plan.run(&session, |_| {})?;
        ensure!(failures.is_empty(), "{}", failures.join("; "));

        await_health(self.engine, &running, self.settings.verify_timeout)
    }
}

fn await_health(engine: &Engine, containers: &[&ContainerInspect], limit: Duration) -> Result<()> {
    let began = Instant::now();
    let mut steady: Option<(Vec<String>, Instant)> = None;
    loop {
        let inspect = |saved: &&ContainerInspect| {
            engine.find_container(name_of(saved))?.context("somebody has removed a container")
        };
        let current = containers.iter().map(inspect).collect::<Result<Vec<_>>>()?;
        let is_hopeless = |it: &&ContainerInspect| {
            !it.state.running && !it.state.restarting || it.restart_count > MAX_RESTARTS
        };
        if let Some(problem) = current.iter().filter(is_hopeless).find_map(problem_of) {
            bail!("{problem}");
        }

        let starts = Vec::from_iter(current.iter().map(|it| it.state.started_at.clone()));
        let problem = current.iter().find_map(problem_of);
        match (&problem, &steady) {
            (None, _) if current.iter().all(|it| it.state.health.is_some()) => return Ok(()),
            (None, Some((earlier, since))) if *earlier == starts => {
                if since.elapsed() >= STEADY_TIME {
                    return Ok(());
                }
            }
            _ if began.elapsed() > limit => {
                let problem = problem.unwrap_or_else(|| "a container keeps restarting".to_owned());
                bail!("{problem}, and --verify-timeout is over");
            }
            (None, _) => steady = Some((starts, Instant::now())),
            (Some(_), _) => steady = None,
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn problem_of(container: &ContainerInspect) -> Option<String> {
    let name = name_of(container);
    let state = &container.state;
    // A job was running at the time of the backup, and has finished its work.
    if !state.running && !state.restarting && state.exit_code == 0 && state.health.is_none() {
        return None;
    }
    if !state.running || state.restarting {
        return Some(format!("container/{name} has exited with {}", state.exit_code));
    }

    let health = state.health.as_ref().filter(|health| health.status != "healthy")?;
    let output = health.log.last().map_or("", |check| check.output.trim());
    Some(format!("container/{name} is {} ({output:.MAX_QUOTED_CHARACTERS$})", health.status))
}

fn remove_trials(engine: &Engine, directory: &Path) -> Result<()> {
    let mut trials = Filters::default();
    trials.add("label", TRIAL_LABEL);
    let client = &engine.client;

    let remove = async {
        for container in client.containers().list(true, &trials).await? {
            let options = RemoveOptions { force: true, volumes: false };
            optional(client.containers().remove(&container.id, options).await)?;
        }
        for volume in client.volumes().list(&trials).await? {
            client.volumes().remove(&volume.name).await?;
        }
        for network in client.networks().list(&trials).await? {
            client.networks().remove(&network.id).await?;
        }
        if directory.exists() {
            std::fs::remove_dir_all(directory)?;
        }
        anyhow::Ok(())
    };
    engine.run(remove).context("cannot remove the trial")
}
