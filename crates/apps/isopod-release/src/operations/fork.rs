//! `fork`: starts a copy of an application from a checkpoint, and deletes it again.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use isopod_app::{
    Application, Checkpoint, CheckpointReason, Fork, Inventory, Message, Options, Release,
    Submission, fork_name,
};
use isopod_app_service::checkpoint::State;
use isopod_app_service::fork::{self, Definition, Held, HostPath, PATH_CONTENT, Seed};
use isopod_app_service::{Requester, Secrets};
use isopod_base::Digest;
use isopod_base::files::FileError;
use isopod_base::times::Timestamp;
use isopod_base::units::human_size;
use isopod_checkpoint::{Item, OpenCheckpoint};
use isopod_client::api::optional;
use isopod_client::api::proxy::ProxyQuery;
use isopod_compose::{Node, Project, labels};
use isopod_compose_executor::{Labeled, Model, WholeModel, containers, data, routes};
use isopod_mirror::{Mirror, Pass};
use isopod_transaction::checkpoints::time_of;
use isopod_trash::Origin;

use super::Worker;
use super::plan::Situation;
use super::postgres::{Replayed, Upgrade, not_covered};
use crate::client::{Peer, Progress};
use crate::engine::resolve;
use crate::error::{Error, Result};
use crate::forks::{ForkRequest, Start};
use crate::lifecycle::{Images, Lifecycle, Verb};
use crate::site::EngineSite;
use crate::store::Goal;

/// The last line of a first release's failure. For a fork it would read as if it were about production.
const NO_RETURN: &str = "\nRelease 1 has failed, and there is none to return to.";
/// The entries of a directory that are searched for a socket.
const SEARCHED_ENTRIES_MAX: usize = 100_000;

/// The data and the release of a fork, in production's terms.
pub(super) struct Blueprint<'a> {
    /// The production's name.
    pub(super) application: &'a str,
    /// `None` if production has no data.
    pub(super) checkpoint: Option<&'a OpenCheckpoint>,
    pub(super) release: &'a Release,
    pub(super) model: &'a Model,
    /// The services that a rehearsed release applies. Without them, no job and no hook runs.
    pub(super) applied: Option<&'a BTreeSet<String>>,
    pub(super) upgrades: &'a [Upgrade],
    pub(super) wait_timeout_s: Option<u64>,
    /// Whether it keeps production's routes, under its own domains.
    pub(super) has_routes: bool,
    pub(super) expires: Timestamp,
}

impl Worker<'_> {
    /// Starts a fork. Production is locked only for a new checkpoint.
    pub(super) async fn fork(
        &self,
        requester: Requester,
        request: &ForkRequest,
        accepted: &BTreeSet<String>,
    ) -> Result<()> {
        // The successor of an interrupted worker must arrive at the same name.
        let random = format!("{:.6}", Digest::sha256(requester.id.as_bytes()).hex());
        let name = fork_name(self.engine.name, request.label.as_ref().unwrap_or(&random));
        let peer = self.peer_of_fork().await?;
        let copy = Worker::new(self.engine.client, self.directories, &name, &peer)?;

        let _lock = copy.locks.acquire(&requester.author, &peer, || !peer.has_left()).await?;
        if let Some(record) = copy.store.find()? {
            if record.fork.is_none_or(|fork| fork.request_id != requester.id) {
                return Err(Error::Failed(format!("{name} exists already: {}", removal(&name))));
            }
            copy.erase_fork().await?;
        }

        if let Some(target) = &request.into {
            return Box::pin(self.copy_into(target, &copy, requester, &request.start, accepted))
                .await;
        }

        let checkpoint = self.open_start(&requester, &request.start).await?;
        let (release, model) = release_of(self.engine.name, &checkpoint)?;
        let lifetime_ns = i128::from(request.lifetime_s) * 1_000_000_000;
        let blueprint = Blueprint {
            application: self.engine.name,
            checkpoint: Some(&checkpoint),
            release: &release,
            model: &model,
            applied: None,
            upgrades: &[],
            wait_timeout_s: None,
            has_routes: true,
            expires: Timestamp::from_nanos(Timestamp::now().nanos() + lifetime_ns),
        };

        let started = copy.start_fork(requester, &blueprint).await;
        // A service may fail only because it is cut off, and the data is still worth a look.
        if copy.store.load()?.releases.is_empty() {
            copy.erase_fork().await?;
        } else if !matches!(started, Err(Error::Interrupted)) {
            copy.announce_fork(&blueprint).await?;
        }
        started.map(drop)
    }

    /// Returns the peer for a fork of this application.
    pub(super) async fn peer_of_fork(&self) -> Result<Peer<'_>> {
        let secrets = Secrets::read(&EngineSite::new(self), &self.store.load()?).await?;
        Ok(Peer::of_fork(self.peer, secrets))
    }

    pub(super) async fn open_start(
        &self,
        requester: &Requester,
        start: &Start,
    ) -> Result<OpenCheckpoint> {
        let name = self.engine.name;
        let id = match start {
            Start::Now => {
                let taken = self.checkpoint(&requester.author, CheckpointReason::Fork).await?;
                taken.expect("only an hourly one is skipped")
            }
            Start::Checkpoint(id) => id.clone(),
            Start::Before(time) => match Box::pin(self.replay_to(requester, *time)).await? {
                Replayed::Made(checkpoint) => checkpoint.id,
                replayed => {
                    let id = last_before(&self.checkpoints().of_application(name)?, *time)?;
                    if matches!(replayed, Replayed::NotCovered) {
                        self.peer
                            .warn(format!("{}. This uses checkpoint {id}", not_covered(*time)));
                    }
                    id
                }
            },
        };
        Ok(self.checkpoints().open(name, &id)?)
    }

    /// Gives this worker's application, which is a fork, its record, its data and its release.
    /// Returns its project.
    pub(super) async fn start_fork(
        &self,
        requester: Requester,
        blueprint: &Blueprint<'_>,
    ) -> Result<Project> {
        let Blueprint { checkpoint, model, .. } = *blueprint;
        let size_bytes = checkpoint.map_or(0, |it| it.size_bytes);
        if !self.checkpoints().can_spare(size_bytes) {
            let size = human_size(size_bytes);
            return Err(Error::Failed(format!(
                "a fork needs {size}, and must leave 15% of the disk or 15 GiB free: see `isopod df`"
            )));
        }

        let items = Vec::from_iter(checkpoint.into_iter().flat_map(OpenCheckpoint::items));
        let held = Vec::from_iter(items.iter().map(|item| describe(item)));
        let production = model.project(blueprint.application, &[]);
        let mut definition = fork::define(&production, self.engine.name, &held, &examine);
        if !blueprint.has_routes {
            for service in definition.project.services.values_mut() {
                service.node.remove("x-isopod");
            }
        }
        self.add_lacking_volumes(&mut definition, &production, &held).await?;
        if let Some(checkpoint) = checkpoint {
            for gap in &checkpoint.gaps {
                self.peer.note(format_args!("Checkpoint {}  {gap}", checkpoint.id));
            }
        }
        for gap in &definition.gaps {
            self.peer.warn(format!("the fork goes without {gap}"));
        }

        // The record comes first, so that whatever a crash leaves expires.
        let fork = Fork {
            request_id: requester.id.clone(),
            taken: checkpoint.map(|it| to_the_second(time_of(it))).unwrap_or_default(),
            expires: to_the_second(blueprint.expires),
        };
        self.store.save(&Application { fork: Some(fork), ..Application::new(self.engine.name) })?;
        self.fill_volumes(&definition, checkpoint, &items).await?;

        let project = &definition.project;
        let inventory = Inventory {
            volumes: data::volumes(project),
            binds: data::binds(project),
            domains: routes::domains(project)?,
            ..Inventory::default()
        };
        let submission = Submission {
            inventory,
            commit: blueprint.release.commit.clone(),
            ..Default::default()
        };
        let goal = goal_of(project, blueprint);
        self.engine.check_host(&goal, &submission).await?;

        let (application, survey, findings) = self.assess(&requester.author, &goal.model).await?;
        let situation = Situation { application: &application, survey: &survey };
        let mut proposal = self.plan_release(&situation, goal, submission).await?;
        proposal.work.upgrades = blueprint.upgrades.to_vec();
        match self.transact(application, &findings, proposal, requester).await {
            Err(Error::Failed(text)) => {
                Err(Error::Failed(self.peer.concealed(text.replace(NO_RETURN, ""))))
            }
            result => result.map(|()| definition.project),
        }
    }

    /// Adds a gap for each volume that has data in production, and starts empty in the fork.
    async fn add_lacking_volumes(
        &self,
        definition: &mut Definition,
        production: &Project,
        held: &[Held],
    ) -> Result<()> {
        for (key, node) in &production.volumes {
            let Some(name) = node.get("name").and_then(Node::as_str) else { continue };
            let is_held = held.contains(&Held::Volume(name.to_owned()));
            if is_held || !definition.project.volumes.contains_key(key) {
                continue;
            }
            let volume = optional(self.engine.client.volumes().inspect(name).await)?;
            if volume.is_some_and(|it| data::has_data(Path::new(&it.mountpoint))) {
                definition.gaps.insert(format!("the data of the volume {name}"));
            }
        }
        Ok(())
    }

    async fn fill_volumes(
        &self,
        definition: &Definition,
        checkpoint: Option<&OpenCheckpoint>,
        items: &[&Item],
    ) -> Result<()> {
        let restore = |index: usize, target: &Path| {
            checkpoint.expect("it has the items").restore(items[index], target)
        };
        for (name, seed) in &definition.seeds {
            let mut labels = BTreeMap::from([(labels::PROJECT.into(), self.engine.name.into())]);
            let mut declared = definition.project.volumes.iter();
            let key = declared.find(|(_, it)| it.get("name").and_then(Node::as_str) == Some(name));
            labels.extend(key.map(|(key, _)| (labels::VOLUME.into(), key.clone())));
            let origin = Origin::Volume { name: name.clone(), labels, anonymous: None };
            let top = self.create_target(&origin).await?;

            match seed {
                Seed::Volume(index) => restore(*index, &top)?,
                Seed::Path(index, mounted) => {
                    restore(*index, &top.join(PATH_CONTENT))?;
                    mounted.iter().try_for_each(|inner| create_mounted(&top, inner))?;
                }
                Seed::Files(old) => match items.iter().position(|it| it.origin.name() == *old) {
                    Some(index) => restore(index, &top)?,
                    None => self.copy_files(old, top).await?,
                },
            }
        }
        Ok(())
    }

    /// Copies the files of a release that is rehearsed. A service that does not run may have sent none.
    async fn copy_files(&self, volume: &str, target: PathBuf) -> Result<()> {
        if let Some(volume) = optional(self.engine.client.volumes().inspect(volume).await)? {
            Mirror::new(volume.mountpoint.into(), target).copy(Pass::Final)?;
        }
        Ok(())
    }

    /// Prints a fork's name, its addresses and its expiry.
    async fn announce_fork(&self, blueprint: &Blueprint<'_>) -> Result<()> {
        let (client, name) = (self.engine.client, self.engine.name);
        let Application { fork, inventory, .. } = self.store.load()?;
        let Fork { taken, expires, .. } = fork.unwrap_or_default();
        self.peer.note(format_args!("Fork {name}  Has the data of {taken}"));

        let mut addresses = BTreeSet::new();
        if !inventory.domains.is_empty() {
            let query =
                ProxyQuery { names: Some(Vec::from_iter(inventory.domains)), health: false };
            let routes = client.proxy().select(&query).await?.status.routes;
            addresses.extend(routes.into_iter().map(|route| route.url));
        }
        let production = blueprint.model.project(blueprint.application, &[]);
        for container in containers(client, name).await? {
            let service = production.service(container.service());
            let ports = service.map(|it| it.items("ports")).unwrap_or_default();
            let mut networks = container.network_settings.networks.values();
            let Some(own) = networks.find(|it| !it.ip_address.is_empty()) else { continue };
            for port in ports.iter().filter_map(|port| port.get("target")?.as_int()) {
                addresses.insert(format!("{}:{port} ({})", own.ip_address, container.service()));
            }
        }
        for address in addresses {
            self.peer
                .note(format_args!("Fork {name}  Serves {address}, only to the server itself"));
        }

        self.peer.note(format_args!("Fork {name}  Expires {expires}, or {}", removal(name)));
        self.peer.send(&Message::Output(format!("{name}\n")));
        Ok(())
    }

    /// Deletes this worker's application, if it is a fork, with all that it has. The record goes last.
    pub(super) async fn erase_fork(&self) -> Result<()> {
        if self.store.load()?.fork.is_none() {
            return Ok(());
        }
        let down = Lifecycle {
            verb: Verb::Down {
                volumes: true,
                remove_orphans: true,
                images: Images::Keep,
                now: true,
            },
            project: WholeModel::default(),
            is_by_name: true,
            services: Vec::new(),
            stop_timeout_s: Some(0),
            is_dry_run: false,
        };
        let quiet = Progress { peer: None, recreate_volumes: &BTreeSet::new() };
        down.run(self.engine.client, self.engine.name, &quiet, async |_| Ok(())).await?;
        self.store.forget()
    }
}

/// Returns the release of an application's checkpoint, with its definitions.
pub(super) fn release_of(name: &str, checkpoint: &OpenCheckpoint) -> Result<(Release, Model)> {
    checkpoint.state::<State<Model>>()?.release.ok_or_else(|| {
        Error::Failed(format!("{name} was down at checkpoint {}: choose another", checkpoint.id))
    })
}

/// Returns the goal of a fork's only release, which has at most one container of each service.
fn goal_of(project: &Project, blueprint: &Blueprint<'_>) -> Goal {
    let mut model = Model::of(project);
    for (name, service) in &mut model.services {
        let original = &blueprint.model.services[name];
        service.image_id.clone_from(&original.image_id);
        service.mounted_images.clone_from(&original.mounted_images);
    }

    let is_applied = |name: &String| blueprint.applied.is_some_and(|all| all.contains(name));
    let running = blueprint.release.services.iter().filter(|(name, service)| {
        project.services.contains_key(*name) && (!service.is_job || is_applied(name))
    });
    let scale = BTreeMap::from_iter(running.map(|(name, it)| (name.clone(), it.replicas.min(1))));

    // For a goal that is no return, naming no service would mean all of them.
    let is_return = blueprint.applied.is_none() || scale.is_empty();
    let options = Options {
        services: scale.keys().cloned().collect(),
        scale,
        no_deps: true,
        wait: true,
        wait_timeout_s: blueprint.wait_timeout_s,
        ..Options::default()
    };
    Goal { model, options, removed: BTreeSet::new(), idle: BTreeMap::new(), is_return }
}

/// Returns the ID of the last checkpoint that was taken no later than `time`.
fn last_before(all: &[Checkpoint], time: Timestamp) -> Result<String> {
    if let Some(found) = all.iter().rfind(|it| time_of(it).seconds() <= time.seconds()) {
        return Ok(found.id.clone());
    }
    let oldest = all.first().map(|it| format!(": the oldest is of {}", to_the_second(time_of(it))));
    let (time, oldest) = (to_the_second(time), oldest.unwrap_or_default());
    Err(Error::Failed(format!("no checkpoint from before {time} is kept{oldest}")))
}

fn describe(item: &Item) -> Held {
    match &item.origin {
        Origin::Path(path) => Held::Path(path.clone()),
        Origin::Volume { name, anonymous: None, .. } => Held::Volume(name.clone()),
        Origin::Volume { anonymous: Some(mount), .. } => {
            Held::Anonymous { service: mount.service.clone(), target: mount.target.clone() }
        }
    }
}

fn examine(path: &Path) -> HostPath {
    match resolve(path) {
        Ok(None) => HostPath::Missing,
        Ok(Some(path)) if path.is_dir() => match is_plain_tree(&path, SEARCHED_ENTRIES_MAX) {
            Ok(true) => HostPath::Directory(path),
            Ok(false) | Err(_) => HostPath::SocketDirectory(path),
        },
        Ok(Some(path)) if path.is_file() => HostPath::File(path),
        Ok(Some(_)) | Err(_) => HostPath::Other,
    }
}

/// Reports whether a tree has at most `entries_max` entries, all of them files, directories or links.
fn is_plain_tree(top: &Path, entries_max: usize) -> std::io::Result<bool> {
    let mut pending = vec![top.to_owned()];
    let mut count = 0;
    while let Some(directory) = pending.pop() {
        for entry in directory.read_dir()? {
            let entry = entry?;
            let kind = entry.file_type()?;
            count += 1;
            if count > entries_max || !(kind.is_dir() || kind.is_file() || kind.is_symlink()) {
                return Ok(false);
            }
            if kind.is_dir() {
                pending.push(entry.path());
            }
        }
    }
    Ok(true)
}

/// Creates a missing directory within a volume, as the engine would for a bind mount. A link on the
/// way is left to the engine, which follows none out of the volume.
fn create_mounted(top: &Path, inner: &Path) -> Result<()> {
    let path = top.join(inner);
    if inner.ancestors().any(|part| top.join(part).is_symlink()) || path.exists() {
        return Ok(());
    }
    Ok(std::fs::create_dir_all(&path).map_err(FileError::at("create", &path))?)
}

pub(super) fn to_the_second(time: Timestamp) -> String {
    Timestamp::from_nanos(i128::from(time.seconds()) * 1_000_000_000).rfc3339()
}

fn removal(name: &str) -> String {
    format!("`isopod down --volumes -p {name}` deletes it")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_is_plain_only_if_a_whole_search_finds_no_socket() {
        let top = tempfile::tempdir().expect("a directory");
        std::fs::create_dir(top.path().join("run")).expect("a directory");
        std::fs::write(top.path().join("run/pid"), "1").expect("a file");
        assert!(matches!(examine(top.path()), HostPath::Directory(_)));
        assert!(!is_plain_tree(top.path(), 1).expect("it is readable"));

        std::os::unix::net::UnixListener::bind(top.path().join("run/socket")).expect("a socket");
        assert!(matches!(examine(top.path()), HostPath::SocketDirectory(_)));
    }
}
