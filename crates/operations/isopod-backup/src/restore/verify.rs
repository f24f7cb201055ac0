//! `isopod backup verify`: restores a project as an isolated trial, waits for its health checks, and
//! removes it again.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Result, ensure};
use isopod_command::Parsed;
use isopod_docker_types::{ContainerInspect, NetworkCreateRequest};
use isopod_kube_workload::label_value;
use isopod_restic::{Reader, Repository};

use super::application::{self, SavedApplication};
use super::copy::{DETACHED_DRIVER, Renaming};
use super::selection::Selection;
use super::{Options, Plan, Session, health, trials};
use crate::catalog::Backup;
use crate::engine::{Engine, PROJECT_LABEL, TRIAL_LABEL};
use crate::manifest::Manifest;
use crate::output::{note, say, warn};
use crate::series::{Identity, Site};
use crate::settings::Settings;
use crate::state::State;
use crate::{catalog, restorable};

/// The backup to try, and the projects. Without any, all that were running are tried.
pub(crate) struct Request<'a> {
    pub(crate) backup: Option<&'a str>,
    pub(crate) from_host: Option<&'a str>,
    pub(crate) projects: &'a [String],
}

/// The outcome of a verification that has not failed. Trying no project is an error, except with
/// `--verify-own`.
enum Tried {
    /// These projects have passed.
    Projects(Vec<String>),
    /// The projects were stopped, or cannot be tried here. The last recorded result stays.
    NoneOfThem,
    /// This machine has no project, so the last recorded result is obsolete.
    NoProject,
}

/// The projects of a backup that are to be tried.
struct Candidates {
    projects: Vec<String>,
    /// Those of them that were on the cluster.
    on_cluster: Vec<SavedApplication>,
    /// Whether this machine answers for any project, even a stopped one.
    has_project: bool,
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
    let result = match try_backup(settings, request) {
        Ok(Tried::Projects(names)) => Ok(names),
        Ok(Tried::NoneOfThem) => return Ok(()),
        Ok(Tried::NoProject) => {
            state.forget_verification();
            return Ok(());
        }
        Err(error) => Err(error),
    };
    state.record_verification(&result);
    result.map(drop)
}

fn try_backup(settings: &Settings, request: &Request<'_>) -> Result<Tried> {
    let repository = settings.open()?;
    let _lock = settings.lock_to_read(&repository)?;
    let backups = catalog::list(&repository)?;
    let engine = Engine::connect(settings)?;
    let site = Site::of(&engine)?;
    let choice = match (request.projects, request.backup, request.from_host) {
        ([project], None, None) => {
            site.choose_for(&backups, &Identity::of(settings, &engine, project)?)?
        }
        (_, id, from_host) => site.choose(&backups, id, from_host)?,
    };
    let backup = choice.backup;
    let reader = repository.reader(&backup.snapshot)?;

    let manifest = Manifest::read(&reader)?;
    let trial = Trial { settings, repository: &repository, reader: &reader, engine: &engine };
    let whole = trial.session(&manifest)?;

    let wants_all = request.projects.is_empty() || request.projects == ["*"];
    let named = (!wants_all).then_some(request.projects);
    let Candidates { projects, on_cluster, has_project } =
        Candidates::find(&whole, backup, &backups, named)?;
    if projects.is_empty() && settings.verifies_own {
        return Ok(if has_project { Tried::NoneOfThem } else { Tried::NoProject });
    }
    ensure!(
        !projects.is_empty(),
        "backup {} has no compose project that was running",
        backup.short_id()
    );

    let try_project = |project: &str| {
        let deployed =
            Vec::from_iter(on_cluster.iter().filter(|it| it.name == label_value(project)));
        if deployed.is_empty() || manifest.has_containers_of(project) {
            trial.run(project)?;
        }
        deployed.iter().try_for_each(|saved| try_on_cluster(&whole, saved, backup, &backups))
    };
    let passed = try_each(&projects, backup, wants_all, try_project)?;
    if passed.is_empty() && settings.verifies_own {
        return Ok(Tried::NoneOfThem);
    }
    ensure!(!passed.is_empty(), "no project of backup {} can be tried here", backup.short_id());
    Ok(Tried::Projects(passed))
}

impl Candidates {
    /// Finds the `named` projects, or else all that were running.
    fn find(
        whole: &Session<'_>,
        backup: &Backup,
        backups: &[Backup],
        named: Option<&[String]>,
    ) -> Result<Self> {
        let Session { settings, manifest, .. } = *whole;
        let is_wanted = |name: &str| match named {
            Some(projects) => projects.iter().any(|project| label_value(project) == name),
            // The server that has started this backup tries the cluster's projects, since it has all
            // their data.
            None => !settings.is_relayed(),
        };

        let mut on_cluster = Vec::new();
        let mut has_project = manifest.containers.iter().any(|it| project_of(it).is_some());
        for (name, namespaces) in application::cluster_projects(whole) {
            if !is_wanted(&name) {
                continue;
            }
            for namespace in &namespaces {
                let saved = SavedApplication::read(whole, backup, backups, &name, namespace)?;
                if settings.verifies_own && saved.is_saved_by_others(manifest)? {
                    continue;
                }
                has_project = true;
                if named.is_some() || !saved.running_services()?.is_empty() {
                    on_cluster.push(saved);
                }
            }
        }

        let projects = match named {
            Some(projects) => projects.to_vec(),
            None => {
                let running = manifest.containers.iter().filter(|it| it.state.running);
                let names =
                    running.filter_map(project_of).chain(on_cluster.iter().map(|it| &it.name));
                Vec::from_iter(BTreeSet::from_iter(names.cloned()))
            }
        };
        Ok(Self { projects, on_cluster, has_project })
    }
}

/// Returns the projects that have passed. A project that cannot be tried on this machine is a
/// failure only if the user named it.
fn try_each(
    projects: &[String],
    backup: &Backup,
    wants_all: bool,
    try_project: impl Fn(&str) -> Result<()>,
) -> Result<Vec<String>> {
    let mut failures = Vec::new();
    let mut passed = Vec::new();
    for project in projects {
        note(format!("Verifying {project} of backup {}", backup.short_id()));
        match try_project(project) {
            Ok(()) => {
                say(format!("Verified {project} of backup {}", backup.short_id()));
                passed.push(project.clone());
            }
            Err(error) if wants_all && error.is::<application::trial::Impossible>() => {
                warn(format!("{project} is not tried: {error:#}"));
            }
            Err(error) => failures.push(format!("{project}: {error:#}")),
        }
    }
    ensure!(
        failures.is_empty(),
        "backup {} fails its trial:\n  {}",
        backup.short_id(),
        failures.join("\n  ")
    );
    Ok(passed)
}

/// Tries an application alone and, if that fails, together with those on its shared networks.
fn try_on_cluster(
    whole: &Session<'_>,
    saved: &SavedApplication,
    backup: &Backup,
    backups: &[Backup],
) -> Result<()> {
    let run = |all: &[&SavedApplication]| {
        trials::run(whole.engine, |directory| application::trial::run(whole, all, directory))
    };
    let Err(error) = run(&[saved]) else { return Ok(()) };
    if error.is::<application::trial::Impossible>() {
        return Err(error);
    }

    let neighbours = saved.neighbours(whole, backup, backups)?;
    if neighbours.is_empty() {
        return Err(error);
    }
    announce_neighbours(
        &saved.name,
        &error,
        &Vec::from_iter(neighbours.iter().map(|it| it.name.clone())),
    );
    run(&Vec::from_iter(neighbours.iter().chain([saved])))
}

fn announce_neighbours(project: &str, failure: &anyhow::Error, neighbours: &[String]) {
    warn(format!("{project} alone: {failure:#}"));
    note(format!("Trying {project} with {}, on the same networks", neighbours.join(", ")));
}

struct Trial<'a> {
    settings: &'a Settings,
    repository: &'a Repository,
    reader: &'a Reader<'a>,
    engine: &'a Engine,
}

impl Trial<'_> {
    fn session<'a>(&'a self, manifest: &'a Manifest) -> Result<Session<'a>> {
        let Self { settings, repository, reader, engine } = *self;
        let options = Options { is_copy: true, ..Options::default() };
        let engine_root = engine.data_root()?;
        Ok(Session { settings, repository, reader, engine, manifest, engine_root, options })
    }

    fn run(&self, project: &str) -> Result<()> {
        let manifest = Manifest::read(self.reader)?;
        let is_own = |it: &&ContainerInspect| project_of(it).is_some_and(|name| name == project);
        let unsaved = restorable::unsaved_mounts(
            &manifest,
            restorable::of_containers(manifest.containers.iter().filter(is_own)),
        );
        ensure!(unsaved.is_empty(), "{}", Vec::from_iter(unsaved).join("; "));

        // Often all projects share a proxy's network, so the others join only if they are needed.
        let neighbours = neighbours(&manifest, project);
        let mut selection = Selection::of_project(project);
        match self.try_selection(project, &selection) {
            Err(error) if !neighbours.is_empty() => {
                announce_neighbours(project, &error, &neighbours)
            }
            result => return result,
        }

        selection.projects.extend(neighbours);
        self.try_selection(project, &selection)
    }

    fn try_selection(&self, project: &str, selection: &Selection) -> Result<()> {
        trials::run(self.engine, |directory| self.restore_and_wait(project, selection, directory))
    }

    fn restore_and_wait(
        &self,
        project: &str,
        selection: &Selection,
        directory: &Path,
    ) -> Result<()> {
        let new_name = format!("{project}-verify-{}", &isopod_base::id::full()[..6]);
        let saved = selection.apply(Manifest::read(self.reader)?)?;
        let copy = Renaming {
            old_name: project,
            new_name: &new_name,
            directory: Some(directory),
            is_trial: true,
            is_online: false,
            keeps_networks: saved.networks.is_empty() || self.can_detach(&new_name)?,
        };
        let mut manifest = copy.of_project(saved)?;
        let running = health::take_over(&mut manifest.containers);
        ensure!(
            !running.is_empty(),
            "none of its containers was running, so there is nothing to try"
        );

        let session = self.session(&manifest)?;
        let plan = Plan::new(&session, selection, None)?;
        plan.refuse_obstacles()?;
        let failures = plan.run(&session, |_| {})?;
        ensure!(failures.is_empty(), "{}", failures.join("; "));

        health::wait(self.engine, running, self.settings.verify_timeout)
    }

    /// Returns whether the engine has the `detached` network driver, which dockerd and an earlier
    /// isopod lack. The probe creates a network, which is removed with the trial.
    fn can_detach(&self, name: &str) -> Result<bool> {
        let request = NetworkCreateRequest {
            name: name.to_owned(),
            driver: DETACHED_DRIVER.to_owned(),
            labels: [(TRIAL_LABEL.to_owned(), String::new())].into(),
            ..NetworkCreateRequest::default()
        };
        match self.engine.run(self.engine.client.networks().create(&request)) {
            Ok(_) => Ok(true),
            Err(error) if error.is_not_found() => {
                warn(
                    "the trial gets other subnets and addresses: the engine is too old for the saved ones",
                );
                Ok(false)
            }
            Err(error) => Err(error.into()),
        }
    }
}

fn project_of(container: &ContainerInspect) -> Option<&String> {
    container.config.labels.get(PROJECT_LABEL)
}

/// Returns the other projects that were running on one of a project's networks.
fn neighbours(manifest: &Manifest, project: &str) -> Vec<String> {
    let running = manifest.containers.iter().filter(|container| container.state.running);
    let mut names = BTreeSet::new();
    for network in &manifest.networks {
        let attached =
            running.clone().filter(|it| it.network_settings.networks.contains_key(&network.name));
        let projects = Vec::from_iter(attached.filter_map(project_of));
        if projects.iter().any(|name| *name == project) {
            names.extend(projects.into_iter().filter(|name| *name != project).cloned());
        }
    }
    Vec::from_iter(names)
}
