//! The compose projects' share of the inventory: their files and bind mounts.
//!
//! The engine's record of an application is the best source, and also covers one that is down. A
//! project that has no record is known from its containers, and after `down` from the last backup.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use isopod_app_api::upload::UPLOADS_DIRECTORY;
use isopod_client::api::apps::{self, Application, Place};
use isopod_docker_types::ContainerInspect;

use super::inventory::{Inventory, may_hold_data, means_absent};
use super::pushed::PushedSource;
use crate::engine::{
    CONFIG_FILES_LABEL, Engine, PROJECT_LABEL, WORKING_DIR_LABEL, name_of, resolved,
};
use crate::manifest::{Manifest, Outcome, Owner, Project};
use crate::output::warn;

/// A service, a container or a pod that has a bind mount.
#[derive(Clone, Copy, Default)]
pub(super) struct BindUser<'a> {
    /// Its name in messages, if it can write to the mount.
    pub(super) writer: Option<&'a str>,
    /// The project whose restore includes the mount.
    pub(super) project: Option<&'a str>,
    /// That project's directory on this machine.
    pub(super) directory: Option<&'a Path>,
}

impl Inventory {
    pub(super) fn add_applications(&mut self, engine: &Engine, data_root: &Path) -> Result<()> {
        let listing = engine.run(engine.client.apps().list_readable());
        let listing = listing.context("cannot list the applications")?;
        for application in listing.records.iter().filter(|it| it.fork.is_none()) {
            self.add_application(application, data_root);
        }
        for (name, reason) in &listing.unreadable {
            self.add_gap("applications", format!("cannot read the record of {name}: {reason}"));
        }
        Ok(())
    }

    pub(super) fn add_application(&mut self, application: &Application, data_root: &Path) {
        let project = Some(application.name.as_str());
        let own = data_root.join(apps::DIRECTORY).join(&application.name);
        self.add_existing_path(&own, project);
        if !matches!(own.join(isopod_trash::INCOMPLETE_FILE).try_exists(), Ok(false)) {
            self.add_gap(&application.name, "an upgrade or a rollback has half replaced its data");
        }

        let inventory = &application.inventory;
        let directory = Some(inventory.directory.as_path()).filter(|it| it.is_absolute());

        // A container's labels name the files of the release that made it, which may have come from a
        // laptop. Only the record knows the files that belong on this machine.
        self.missing_files.retain(|_, owner| owner.as_deref() != project);
        if !inventory.is_remote {
            inventory.files.iter().for_each(|file| self.add_project_file(file, project));
            if let Some(directory) = directory {
                self.add_environment_files(directory, project);
            }
        }
        if !matches!(application.place, Place::Elsewhere { .. }) {
            for bind in &inventory.binds {
                let writer = format!("service {} of {}", bind.service, application.name);
                let user = BindUser {
                    writer: bind.is_writable.then_some(&writer),
                    project,
                    directory: checkout_of(&bind.source, application).or(directory),
                };
                self.add_bind(&bind.source, user);
            }
        }

        let release = application.current_release().or(application.releases.last());
        let kept = application.releases.iter().filter(|release| release.is_kept);
        let services = kept.chain(release).flat_map(|release| release.services.values());
        let mut saved = Project {
            directory: directory.map(Path::to_owned),
            volumes: inventory.volumes.iter().map(|volume| volume.name.clone()).collect(),
            images: services.map(|service| service.image_id.clone()).collect(),
            ..Project::default()
        };
        if let Some(source) = PushedSource::of(application) {
            self.add_pushed_source(&source, &mut saved);
        }
        self.manifest.projects.insert(application.name.clone(), saved);
        if application.place == Place::Engine {
            self.manifest.applications.insert(application.name.clone(), application.id.clone());
        }
    }

    /// Adds the files that a container's labels name, and its bind mounts.
    pub(super) fn add_files_of(&mut self, container: &ContainerInspect) {
        let label = |name| container.config.labels.get(name).map(String::as_str);
        let project = label(PROJECT_LABEL);
        // An upload's files exist only during an `up`, and are those of the next release then.
        let is_lasting =
            |path: &&Path| path.is_absolute() && !path.iter().any(|name| name == UPLOADS_DIRECTORY);
        let directory = label(WORKING_DIR_LABEL).map(Path::new).filter(is_lasting);

        let files = label(CONFIG_FILES_LABEL).into_iter().flat_map(|files| files.split(','));
        for file in files.map(Path::new).filter(is_lasting) {
            self.add_project_file(file, project);
        }
        if let Some(directory) = directory {
            self.add_environment_files(directory, project);
        }

        for mount in container.mounts.iter().filter(|mount| mount.kind == "bind") {
            let writer = mount.rw.then(|| name_of(container));
            self.add_bind(Path::new(&mount.source), BindUser { writer, project, directory });
        }
    }

    /// Goes on saving the files of projects that have neither containers nor a record any more.
    pub(super) fn add_forgotten_projects(&mut self, previous: &Manifest) {
        let containers = self.manifest.containers.iter();
        let labelled = containers.filter_map(|it| it.config.labels.get(PROJECT_LABEL));
        let known: BTreeSet<_> = labelled.chain(self.manifest.projects.keys()).cloned().collect();

        for data in previous.data.iter().chain(&previous.nested) {
            let Owner::Host { projects } = &data.owner else { continue };
            // A path that has become a link now leads to something that was never the project's.
            // A path that is gone or inaccessible is dropped, and `losses` then keeps its last copy.
            let is_still_real = data.path.canonicalize().is_ok_and(|real| real == data.path);
            if data.outcome != Outcome::Saved || !is_still_real {
                continue;
            }
            for project in projects.iter().filter(|project| !known.contains(*project)) {
                self.add_path(data.path.clone(), Some(project));
                let links = previous.links.iter().filter(|link| link.leads_to(&data.path));
                links.for_each(|link| self.add_links(&link.path));
            }
        }
    }

    fn add_project_file(&mut self, file: &Path, project: Option<&str>) {
        if file.metadata().is_err_and(|error| means_absent(&error)) {
            self.missing_files.insert(file.to_owned(), project.map(str::to_owned));
        } else if may_hold_data(&resolved(file)) {
            self.add_existing_path(file, project);
        }
    }

    fn add_environment_files(&mut self, directory: &Path, project: Option<&str>) {
        // A failed listing is no gap: there may be no `.env` file, and the files that the project is
        // known to read are added by name.
        let entries = crate::directories::list(directory).unwrap_or_else(|error| {
            warn(format!("cannot look for .env files in {}: {error}", directory.display()));
            Vec::new()
        });
        for path in entries {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            let has_env_name = name.ends_with(".env") || name.starts_with(".env.");
            // `add_existing_path` reports a path that cannot be examined.
            let may_be_file = || path.metadata().map_or(true, |it| it.is_file());
            if has_env_name && may_be_file() {
                self.add_existing_path(&path, project);
            }
        }
    }

    /// Saves a bind mount inside its project's directory. A mount outside it is only noted, and
    /// becomes a gap later if it is writable and nothing else saves it.
    pub(super) fn add_bind(&mut self, source: &Path, user: BindUser<'_>) {
        let BindUser { writer, project, directory } = user;
        let real = resolved(source);
        if !may_hold_data(&real) {
            return;
        }
        self.add_links(source);

        // A project in `/` does not own the whole machine.
        let owns = |directory: PathBuf| directory.parent().is_some() && real.starts_with(directory);
        if directory.map(resolved).is_some_and(owns) {
            self.add_path(real.clone(), project);
        }

        let bind = self.binds.entry(real).or_default();
        bind.names.insert(source.display().to_string());
        bind.projects.extend(project.map(str::to_owned));
        bind.writer = bind.writer.take().or(writer.map(str::to_owned));
    }
}

/// Returns the project directory in which a relative path got its location. The path stays there
/// when a later release comes from another checkout.
fn checkout_of<'a>(source: &Path, application: &'a Application) -> Option<&'a Path> {
    let mut locations = application.inventory.data.iter();
    let (relative, location) = locations.find(|(_, location)| source.starts_with(location))?;
    location.ancestors().nth(relative.components().count())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_files_of_the_record_can_be_missing() {
        let root = tempfile::tempdir().unwrap();
        let [on_laptop, on_server] = ["laptop.yaml", "ci.yaml"].map(|name| root.path().join(name));
        let mut application = Application::new("shop");
        application.inventory.files.extend([on_server.clone()]);

        let mut inventory = Inventory::default();
        inventory.add_project_file(&on_laptop, Some("shop"));
        inventory.add_application(&application, root.path());
        assert_eq!(Vec::from_iter(inventory.missing_files.into_keys()), [on_server]);
    }

    #[test]
    fn half_replaced_data_is_a_gap() {
        let root = tempfile::tempdir().unwrap();
        let own = root.path().join(apps::DIRECTORY).join("shop");
        std::fs::create_dir_all(&own).unwrap();
        std::fs::write(own.join(isopod_trash::INCOMPLETE_FILE), "").unwrap();

        let mut inventory = Inventory::default();
        inventory.add_application(&Application::new("shop"), root.path());
        assert!(inventory.manifest.gaps.concat().contains("half replaced"));
    }

    #[test]
    fn the_files_of_an_upload_are_not_the_projects() {
        let root = tempfile::tempdir().unwrap();
        for (name, count) in [("checkout", 1), (UPLOADS_DIRECTORY, 0)] {
            let file = root.path().join(name).join("compose.yaml");
            let mut container = ContainerInspect::default();
            container.config.labels.insert(CONFIG_FILES_LABEL.into(), file.display().to_string());

            let mut inventory = Inventory::default();
            inventory.add_files_of(&container);
            assert_eq!(inventory.missing_files.len(), count);
        }
    }
}
