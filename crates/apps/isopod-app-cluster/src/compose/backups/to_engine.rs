//! Deploys the release of a cluster's backup on an engine. The caller has the application's lock,
//! and puts the data in place between [`EngineDraft::prepare`] and [`EngineDraft::create`].
//!
//! The engine gets the project as from another machine: with copies of the files that it mounts.

use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use isopod_client::Client;
use isopod_client::api::apps::{self, Inventory, Lookup, Operation, Place, Source, Submission};
use isopod_command::output::stderr;
use isopod_compose::{Kind, Node, Plan, Project, Step, UpOptions};
use isopod_compose_executor::{
    Event, Executor, Labeled, Model, Reporter, containers, data, mark_copies, plan_up, routes,
};

use super::record::{self, is_project_file, path_at};
use super::{Crossing, staged_path};

/// A saved release whose volumes exist, and of which nothing runs yet.
pub struct EngineDraft<'a> {
    client: &'a Client,
    crossing: Crossing<'a>,
    project: Project,
    source: Source,
}

/// The place on the engine of something that a service mounts.
pub enum Location {
    /// A volume, by its name.
    Volume(String),
    /// A path of the host.
    Path(PathBuf),
}

struct Progress;

impl Reporter for Progress {
    fn report(&self, event: Event<'_>) {
        // A closed standard error must not stop the restore.
        stderr().write_all(&event.text()).ok();
    }
}

impl<'a> EngineDraft<'a> {
    /// Sends the release's files, and creates the volumes that it lacks. No container is replaced.
    pub async fn prepare(client: &'a Client, crossing: Crossing<'a>) -> Result<Self> {
        let mut source = crossing.record.release()?.1.clone();
        source.runtime_inputs = serde_json::Value::Null;
        // The data goes where the engine has it now.
        if let Lookup::Known(present) = client.apps().find(&source.name).await? {
            source.data.extend(present.inventory.data_paths());
        }

        let mut draft = Self { client, crossing, project: record::load(&source)?, source };
        draft.send_files().await?;
        draft.ensure_binds_exist()?;

        // Anonymous volumes come into being only with a container, so a project without containers
        // gets its containers now. Otherwise only the named volumes are created, and the later containers
        // inherit the anonymous volumes of the present ones.
        let mut executor = draft.executor();
        let mut plan = plan_up(&executor, &draft.creation(), false).await?;
        if containers(client, &draft.project.name).await?.is_empty() {
            draft.omit_schedules(&mut executor);
        } else {
            let volumes =
                plan.steps.into_iter().filter(|(step, _)| matches!(step, Step::CreateVolume(..)));
            plan = Plan { steps: volumes.map(|(step, _)| (step, Vec::new())).collect() };
        }
        executor.execute(&plan).await?;
        drop(executor);
        Ok(draft)
    }

    /// Returns what a service is going to have at a path.
    pub async fn location(&self, service: &str, target: &Path) -> Result<Option<Location>> {
        let mut mounts =
            self.project.services.get(service).into_iter().flat_map(|it| it.items("volumes"));
        let source = mounts
            .find(|it| path_at(it, "target") == target)
            .and_then(|it| it.get("source")?.as_str());
        if let Some(source) = source.filter(|source| !source.is_empty()) {
            let volume = self.project.volumes.get(source).and_then(|it| it.get("name")?.as_str());
            return Ok(Some(volume.map_or_else(
                || Location::Path(source.into()),
                |name| Location::Volume(name.to_owned()),
            )));
        }

        let all = containers(self.client, &self.project.name).await?;
        let mut mounts = all.iter().filter(|it| it.service() == service).flat_map(|it| &it.mounts);
        let anonymous =
            mounts.find(|it| it.kind == "volume" && Path::new(&it.destination) == target);
        Ok(anonymous.map(|mount| Location::Volume(mount.name.clone())))
    }

    /// Gives the application its saved variables and containers, and starts none.
    pub async fn create(&self) -> Result<()> {
        let apps = self.client.apps();
        let name = &self.project.name;
        let saved = &self.crossing.record.variables;
        let present = apps.variables(name).await?.unwrap_or_default();
        for changes in record::changes_to(saved, &present) {
            apps.change_variables(name, &changes).await?;
        }
        if !saved.logins.is_empty() {
            apps.store_logins(
                name,
                &saved.logins.clone().into_iter().chain(present.logins).collect(),
            )
            .await?;
        }
        apps.set_place(name, Place::Engine).await?;

        let mut executor = self.executor();
        let plan = plan_up(&executor, &self.creation(), false).await?;
        self.omit_schedules(&mut executor);
        Ok(executor.execute(&plan).await?)
    }

    /// Gives the application its saved ID, unless the engine knows it by one already.
    pub fn keep_id(&self, data_root: &Path) -> Result<()> {
        let name = &self.project.name;
        let mut archive = isopod_release::Archive::read(data_root, name)?;
        if archive.application.id.is_empty() && archive.application.releases.is_empty() {
            archive.application.id.clone_from(&self.crossing.record.application.id);
            archive.write(data_root, name)?;
        }
        Ok(())
    }

    /// Creates the containers of the scheduled services. Call it once the data is whole.
    pub async fn create_schedules(&self) -> Result<()> {
        let executor = self.executor();
        Ok(executor.execute(&plan_up(&executor, &self.creation(), false).await?).await?)
    }

    /// Starts services in their order, and waits until they are ready. The jobs on which they depend
    /// do not run again, since the restored data has their results.
    pub async fn start(&self, services: Vec<String>, timeout: std::time::Duration) -> Result<()> {
        if services.is_empty() {
            return Ok(());
        }
        let mut executor = self.executor();
        executor.wait_timeout = Some(timeout);
        let options =
            UpOptions { services, no_start: false, no_deps: true, wait: true, ..self.creation() };
        Ok(executor.execute(&plan_up(&executor, &options, false).await?).await?)
    }

    /// Makes the containers a release of the engine's record. Give the lock up first.
    pub async fn record(&self) -> Result<()> {
        let Self { project, source, .. } = self;
        let inventory = Inventory {
            directory: project.directory.clone(),
            is_remote: true,
            files: source.texts.keys().cloned().collect(),
            volumes: data::volumes(project),
            binds: data::binds(project),
            domains: routes::domains(project)?,
            data: source.data.clone(),
            ..Inventory::default()
        };
        let submission = Submission {
            model: serde_json::to_value(Model::of(project))?,
            inventory,
            source: Some(source.clone()),
            ..Submission::default()
        };
        let request = apps::request("restore", Operation::Record(Some(submission.into())));
        self.client.apps().run(&project.name, &request).await?;
        Ok(())
    }

    /// Fails if a service that is to run reads a path which this machine lacks. Data paths are restored later.
    fn ensure_binds_exist(&self) -> Result<()> {
        let binds = data::binds(&self.project);
        for bind in binds.iter().filter(|it| self.crossing.running.contains_key(&it.service)) {
            let is_data =
                bind.is_writable || self.source.data.values().any(|it| bind.source.starts_with(it));
            if is_data {
                continue;
            }
            let exists = bind.source.try_exists();
            ensure!(
                exists.with_context(|| format!("cannot examine {}", bind.source.display()))?,
                "{} mounts {}, which this machine lacks",
                bind.service,
                bind.source.display()
            );
        }
        Ok(())
    }

    /// Turns the staged files into copies. Their paths are relative from then on.
    async fn send_files(&mut self) -> Result<()> {
        let files = self.crossing.files;
        let redirect = &mut |node: &mut Node| {
            let Kind::Text(path) = &mut node.kind else { return };
            let staged = staged_path(files, Path::new(path));
            // The restore has just written the staging directory, so it can be examined. A file that
            // the backup lacks keeps its original path.
            if staged.exists() {
                *path = staged.display().to_string();
            }
        };
        for service in self.project.services.values_mut() {
            service.node.visit("volumes.*", &mut |mount| {
                if is_project_file(mount, &self.source) {
                    mount.visit("source", redirect);
                }
            });
        }
        for resource in self.project.secrets.values_mut().chain(self.project.configs.values_mut()) {
            resource.visit("file", redirect);
        }

        self.project.directory = staged_path(files, &self.source.directory);
        // The warnings are dropped: they say that a path is the server's and not this machine's,
        // and here the two are the same.
        mark_copies(self.client, &mut self.project, files).await?;
        let executor = self.executor();
        for service in self.project.services.values() {
            executor.provide(service).await?;
        }
        drop(executor);
        self.project.directory.clone_from(&self.source.directory);
        Ok(())
    }

    /// Keeps an executor from creating the scheduled services, whose schedules would start at once.
    fn omit_schedules(&self, executor: &mut Executor<'_>) {
        let scheduled =
            self.project.services.values().filter(|it| isopod_compose::jobs::is_scheduled(it));
        executor.supervision.untouched = scheduled.map(|it| it.name.clone()).collect();
    }

    /// Returns the options of an `up` that creates the saved containers and starts none.
    fn creation(&self) -> UpOptions {
        UpOptions {
            scale: self.crossing.running.clone(),
            remove_orphans: true,
            no_start: true,
            ..UpOptions::default()
        }
    }

    fn executor(&self) -> Executor<'_> {
        let mut executor = Executor::new(self.client, &self.project, &Progress);
        executor.supervision.is_on_server = true;
        executor.supervision.skips_pre_start = true;
        executor.supervision.image_ids.clone_from(self.crossing.image_ids);
        executor
    }
}
