//! The way of an application's data into the trash, and back.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use isopod_app::{Application, Author, Inventory, Options, Place, Release, VariableChanges};
use isopod_app_service::{Guidance, Requester, consent};
use isopod_base::files::FileError;
use isopod_base::times::Timestamp;
use isopod_client::api::optional;
use isopod_compose::labels;
use isopod_compose_executor::data::has_data;
use isopod_compose_executor::{Labeled, Model, WholeModel, containers, is_copy};
use isopod_docker_types::{ContainerSummary, Filters, VolumeCreateRequest};
use isopod_transaction::checkpoints::time_of;
use isopod_transaction::review::{self, Removal};
use isopod_trash::{AnonymousMount, Item, OpenEntry, Origin, Trash};

use super::Worker;
use super::review::is_anonymous;
use crate::action::Rollback;
use crate::client::Progress;
use crate::error::{Error, Result};
use crate::lifecycle::{Lifecycle, Verb};
use crate::store::Goal;

const NO_ROOM: &str = "the disk is short of space, so nothing goes to the trash";

impl Worker<'_> {
    /// Moves the record and the deleted data to the trash, before `down` removes the containers and
    /// volumes. A container that still runs shuts down on the data in the trash.
    pub(super) async fn keep_removed(
        &self,
        author: &Author,
        removal: &Removal,
        removed_containers: &BTreeSet<&str>,
    ) -> Result<()> {
        let trash = Trash::of(self.engine.data_root);
        let keep = async {
            let mut entry = trash.create(self.engine.name, author)?;
            for name in &removal.deleted {
                let Some((origin, path)) = self.describe(name, removed_containers).await? else {
                    continue;
                };
                entry.add(origin, &path)?;
                // The volume exists until the end of `down`, which may fail.
                std::fs::create_dir(&path).map_err(FileError::at("create", &path))?;
            }
            for name in &removal.detached {
                if let Some((origin, path)) = self.describe(name, removed_containers).await? {
                    entry.note(origin, &path)?;
                }
            }
            Ok(entry)
        };

        if trash.is_disk_short() {
            self.peer.warn(NO_ROOM);
            return Ok(());
        }
        match keep.await {
            Ok(entry) => self.announce(&entry),
            Err(Error::Trash(error)) if error.is_disk_full() => self.peer.warn(NO_ROOM),
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Returns a volume's description and directory, unless its data must stay where it is.
    async fn describe(
        &self,
        name: &str,
        removed_containers: &BTreeSet<&str>,
    ) -> Result<Option<(Origin, PathBuf)>> {
        let Some(volume) = optional(self.engine.client.volumes().inspect(name).await)? else {
            return Ok(None);
        };
        // The engine deletes neither a volume that stays in use, nor the files of a device.
        let users = self.users_of(name).await?;
        let stays = users.iter().any(|user| !removed_containers.contains(user.name()));
        if stays || volume.options.contains_key("device") {
            return Ok(None);
        }
        if volume.driver != "local" || !volume.options.is_empty() {
            self.peer.warn(format!("the trash cannot keep {name}, which has a driver or options"));
            return Ok(None);
        }

        let anonymous = users.first().filter(|_| is_anonymous(name)).and_then(|user| {
            let target = user.mounts.iter().find(|it| it.name == name)?.destination.clone();
            let (service, container) = (user.service().to_owned(), user.name().to_owned());
            Some(AnonymousMount { service, container, target })
        });
        let origin = Origin::Volume { name: volume.name, labels: volume.labels, anonymous };
        Ok(Some((origin, volume.mountpoint.into())))
    }

    /// Deletes an entry for good. The checkpoints that have nothing but its volumes go too, unless
    /// those exist again. Any other checkpoint with that data is named.
    pub(super) async fn erase(&self, id: &str) -> Result<()> {
        let name = self.engine.name;
        let entry = Trash::of(self.engine.data_root).open(name, id)?;
        let moved = entry.items.iter().filter(|item| !item.is_left_in_place);
        let erased = BTreeSet::from_iter(moved.map(|item| item.origin.name()));
        // After `rollback --data`, the checkpoints are the history of the volumes that are in use.
        let volumes = self.engine.client.volumes();
        let mut gone = BTreeSet::new();
        for origin in entry.items.iter().map(|item| &item.origin) {
            if matches!(origin, Origin::Volume { .. })
                && optional(volumes.inspect(&origin.name()).await)?.is_none()
            {
                gone.insert(origin.name());
            }
        }

        // A later checkpoint has the data of a new volume of the same name.
        let mut earlier = self.checkpoints().of_application(name)?;
        let deleted_at = Timestamp::parse(&entry.author.time).ok();
        earlier.retain(|it| deleted_at.is_some_and(|time| time_of(it) <= time));

        let mut kept = Vec::new();
        for checkpoint in earlier {
            if checkpoint.data.iter().all(|data| gone.contains(data)) {
                self.checkpoints().erase(name, &checkpoint.id)?;
            } else if checkpoint.data.iter().any(|data| erased.contains(data)) {
                kept.push(checkpoint.id);
            }
        }
        if !gone.is_empty() {
            self.checkpoints().erase_bases(name, None)?;
        }
        entry.erase()?;

        if !kept.is_empty() {
            self.peer.warn(format!(
                "the checkpoints {} have versions of this data: `isopod checkpoints --erase` deletes one",
                kept.join(", ")
            ));
        }
        Ok(())
    }

    /// Brings back an entry's data, record and variables, and starts its release. Whatever that replaces
    /// goes to the trash. After an interruption, a second call goes on with the data that is left.
    pub(super) async fn undelete(
        &self,
        requester: Requester,
        id: &str,
        accepted: &BTreeSet<String>,
    ) -> Result<()> {
        let trash = Trash::of(self.engine.data_root);
        let entry = trash.open(self.engine.name, id)?;
        let was_deployed = self.review_undeletion(&entry, accepted).await?;

        let mut replaced = trash.create(self.engine.name, &requester.author)?;
        self.stop_all().await?;
        let variables = self.store.variables()?.own;
        let application = self.restore_record(&entry).await?;
        let restored = self.store.variables()?.own;
        let has_replaced_variable =
            variables.iter().any(|(name, old)| restored.get(name) != Some(old));

        // A directory returns before the paths inside it. An anonymous volume needs a container, and
        // that needs the other volumes.
        let (anonymous, named): (Vec<_>, Vec<_>) =
            entry.items.iter().rev().partition(|item| mount_of(&item.origin).is_some());
        for item in named {
            self.put_back(item, &mut replaced).await?;
        }
        if let Some(release) = application.current_release().filter(|_| !anonymous.is_empty()) {
            let origins = Vec::from_iter(anonymous.iter().map(|item| &item.origin));
            self.create_users(release, self.store.model(release.number)?, &origins).await?;
        }
        for item in anonymous {
            self.put_back(item, &mut replaced).await?;
        }

        if has_all_data(&entry, &application.inventory)
            && !self.store.in_directory(entry.record_directory()).is_incomplete()
        {
            self.store.mark_complete()?;
        }

        if was_deployed || has_replaced_variable || !replaced.items.is_empty() {
            self.announce(&replaced);
        } else {
            replaced.erase()?;
        }
        let started = self.start_release(requester, application.current).await;
        if !matches!(started, Err(Error::Interrupted)) {
            entry.erase()?;
        }
        started
    }

    /// Fails unless the losses are accepted. Returns whether the application has containers.
    async fn review_undeletion(
        &self,
        entry: &OpenEntry,
        accepted: &BTreeSet<String>,
    ) -> Result<bool> {
        let name = self.engine.name;
        if entry.is_of_cluster {
            let places =
                Vec::from_iter(entry.items.iter().map(|it| it.location.display().to_string()));
            return Err(Error::Failed(format!(
                "this is data of a cluster's pods, and no server has the rest of the entry: copy what \
                 you need from {}",
                places.join(", ")
            )));
        }
        if self.store.load()?.place != Place::Engine {
            return Err(Error::Failed(format!("{name} has moved away: move it back first")));
        }

        let mut replaced = Vec::new();
        for item in entry.items.iter().filter(|item| item.is_present()) {
            let users = self.running_users(&item.origin).await?;
            if let Some(user) = users.iter().find(|it| it.label(labels::PROJECT) != name) {
                let (user, data) = (user.name(), item.origin.name());
                return Err(Error::Failed(format!("{user} uses {data} too: stop it first")));
            }
            // A copy of files is named after its content, so the present one is no loss.
            let is_copy = is_copy(&item.origin.name());
            let target = self.find_target(&item.origin).await?;
            if !is_copy && target.is_some_and(|path| path != item.location && has_data(&path)) {
                replaced.push(item.origin.name());
            }
        }

        let has_containers = !containers(self.engine.client, name).await?.is_empty();
        consent(review::undeletion(name, has_containers, &replaced), accepted)?;
        Ok(has_containers)
    }

    pub(super) async fn stop_all(&self) -> Result<()> {
        let stop = Lifecycle {
            verb: Verb::Stop,
            project: WholeModel::default(),
            is_by_name: true,
            services: Vec::new(),
            stop_timeout_s: None,
            is_dry_run: false,
        };
        let progress = Progress { peer: Some(self.peer), recreate_volumes: &BTreeSet::new() };
        stop.run(self.engine.client, self.engine.name, &progress, async |_| Ok(())).await.map(drop)
    }

    /// Makes the entry's record the application's, and stores its variables. Later ones stay.
    async fn restore_record(&self, entry: &OpenEntry) -> Result<Application> {
        let saved = self.store.in_directory(entry.record_directory());
        let application = self.store.replace_with(&saved)?;

        let variables = saved.variables()?;
        for (is_for_previews, stored) in [(false, variables.own), (true, variables.previews)] {
            let values = stored.into_iter().map(|(name, it)| (name, Some(it))).collect();
            let changes = VariableChanges { is_for_previews, values };
            if !changes.values.is_empty() {
                self.engine.client.apps().change_variables(self.engine.name, &changes).await?;
            }
        }
        Ok(application)
    }

    /// Creates the containers that had these anonymous volumes, and starts none.
    pub(super) async fn create_users(
        &self,
        release: &Release,
        model: Model,
        origins: &[&Origin],
    ) -> Result<()> {
        let survey = self.engine.survey().await?;
        let services = origins.iter().filter_map(|origin| Some(&mount_of(origin)?.service));
        // A replica that was added since must not lose its own anonymous volumes.
        let replicas = |name: &String| {
            let present = survey.get(name).map_or(0, |deployed| deployed.replicas);
            Some((name.clone(), release.services.get(name)?.replicas.max(present)))
        };
        let idle = BTreeMap::from_iter(services.filter_map(replicas));
        if idle.is_empty() {
            return Ok(());
        }

        let options = Options::default();
        let goal = Goal { model, options, removed: BTreeSet::new(), idle, is_return: true };
        self.engine.apply(&goal, &Guidance::default(), &|| false).await
    }

    async fn put_back(&self, item: &Item, replaced: &mut OpenEntry) -> Result<()> {
        let name = item.origin.name();
        if !item.is_present() {
            if item.is_left_in_place {
                self.peer.warn(format!("the anonymous volume {name} has been deleted since"));
            }
            return Ok(());
        }
        let target = self.create_target(&item.origin).await?;
        if target == item.location {
            return Ok(());
        }

        if has_data(&target) {
            replaced.add(item.origin.clone(), &target)?;
        }
        item.put_back(&target)?;
        if item.is_left_in_place {
            self.engine.client.volumes().remove(&name).await?;
        }
        if !is_copy(&name) {
            self.peer.note(format_args!("Data {name}  Restored"));
        }
        Ok(())
    }

    /// Returns the place that data returns to, and creates it if it is a volume which does not exist.
    pub(super) async fn create_target(&self, origin: &Origin) -> Result<PathBuf> {
        Ok(match (self.find_target(origin).await?, origin) {
            (Some(path), _) => path,
            (None, Origin::Path(path)) => path.clone(),
            (None, Origin::Volume { name, labels, .. }) => {
                let (name, labels) = (name.clone(), labels.clone());
                let request = VolumeCreateRequest { name, labels, ..Default::default() };
                self.engine.client.volumes().create(&request).await?.mountpoint.into()
            }
        })
    }

    /// Returns the anonymous volume that is now mounted where an earlier one was.
    pub(super) async fn anonymous_volume(&self, origin: &Origin) -> Result<Option<String>> {
        let Some(AnonymousMount { container, target, .. }) = mount_of(origin) else {
            return Ok(None);
        };
        let user = optional(self.engine.client.containers().inspect(container).await)?;
        let mount = user.into_iter().flat_map(|it| it.mounts).find(|it| it.destination == *target);
        Ok(mount.map(|it| it.name).filter(|name| is_anonymous(name)))
    }

    /// Returns the place that data would return to, unless that is a volume which does not exist.
    pub(super) async fn find_target(&self, origin: &Origin) -> Result<Option<PathBuf>> {
        let client = self.engine.client;
        let name = match origin {
            Origin::Path(path) => return Ok(Some(path.clone())),
            Origin::Volume { name, .. } => {
                self.anonymous_volume(origin).await?.unwrap_or(name.clone())
            }
        };

        match optional(client.volumes().inspect(&name).await)? {
            Some(volume) if volume.driver != "local" || !volume.options.is_empty() => {
                Err(Error::Failed(format!(
                    "{name} has a driver or options now: remove the volume first"
                )))
            }
            volume => Ok(volume.map(|it| it.mountpoint.into())),
        }
    }

    async fn start_release(&self, requester: Requester, number: Option<u64>) -> Result<()> {
        if number.is_none() {
            self.peer.note("The application was down: `isopod up` starts it");
            return Ok(());
        }
        let rollback = Rollback {
            to: number,
            base: None,
            has_data: false,
            checkpoint: None,
            options: Options { wait: true, ..Options::default() },
            variables: BTreeMap::new(),
            is_dry_run: false,
        };
        let started = self.roll_back(requester, rollback, &BTreeSet::new()).await;
        if started.as_ref().is_err_and(|error| !matches!(error, Error::Interrupted)) {
            self.peer.warn("the data is back, but its release has not started: use `isopod up`");
        }
        started
    }

    async fn users_of(&self, volume: &str) -> Result<Vec<ContainerSummary>> {
        let mut filters = Filters::default();
        filters.add("volume", volume.to_owned());
        Ok(self.engine.client.containers().list(true, &filters).await?)
    }

    async fn running_users(&self, origin: &Origin) -> Result<Vec<ContainerSummary>> {
        let mut filters = Filters::default();
        if let Origin::Volume { name, .. } = origin {
            filters.add("volume", name.clone());
        }
        let mut running = self.engine.client.containers().list(false, &filters).await?;
        running.retain(|container| {
            container.mounts.iter().any(|mount| match origin {
                Origin::Volume { name, .. } => mount.name == *name,
                Origin::Path(path) => Path::new(&mount.source).starts_with(path),
            })
        });
        Ok(running)
    }

    fn announce(&self, entry: &OpenEntry) {
        self.peer.note(format_args!("For a week, `isopod trash restore {}` undoes this", entry.id));
    }
}

/// Reports whether an entry has each volume and path that a failed restore or upgrade can have changed.
fn has_all_data(entry: &OpenEntry, inventory: &Inventory) -> bool {
    let kept = BTreeSet::from_iter(entry.items.iter().map(|item| item.origin.name()));
    let mut volumes = inventory.volumes.iter().filter(|it| !it.is_external && !is_copy(&it.name));
    let mut paths = inventory.data_paths().into_values().filter(|path| has_data(path));
    volumes.all(|volume| kept.contains(&volume.name))
        && paths.all(|path| kept.iter().any(|it| path.starts_with(it)))
}

pub(super) fn mount_of(origin: &Origin) -> Option<&AnonymousMount> {
    match origin {
        Origin::Volume { anonymous, .. } => anonymous.as_ref(),
        Origin::Path(_) => None,
    }
}
