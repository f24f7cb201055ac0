//! Restores a cluster's backup of an application on an engine, or the reverse, with the saved release.
//!
//! Containers cannot stand in for pods. So the application layer deploys the release again from its
//! stored source, with the saved images, files and variables, and the data goes where that mounts it.

use std::collections::BTreeMap;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use isopod_app_cluster::backups::{
    self, ClusterDraft, Crossing, EngineDraft, MountedFile, SavedRecord,
};
use isopod_client::api::apps::{Place, ServiceSummary};
use isopod_kube_client::{Key, Object};
use isopod_kube_workload::object_name;
use serde_json::Value;

use super::crossing::{self, Slot, Target, pair};
use super::on_cluster::plan_loads;
use super::order::{Load, Share, Worker};
use super::saved::{InBackup, SavedApplication};
use super::stopped::Stopped;
use super::transfers::{self, Nodes, Transfers};
use super::workloads::{self, Deployed, Mount, Storage};
use super::{Request, containers_of};
use crate::engine::SERVICE_LABEL;
use crate::hooks::{LOAD_KEY, parse_command};
use crate::manifest::{self, Data, Dump, Image, Manifest, Outcome};
use crate::restore::release::is_up;
use crate::restore::{Options, Outline, Session, dumps};

/// A larger directory fits into no Secret, and stays a path of the node.
const MAX_COPIED_BYTES: u64 = 8 << 20;
const BINDING_LIMIT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The saved release, in terms that both runtimes share.
#[derive(Default)]
struct SavedRelease {
    record: SavedRecord,
    images: Vec<InBackup<Image>>,
    /// The ID of each service's image.
    image_ids: BTreeMap<String, String>,
    /// The number of replicas of each service that was running.
    running: BTreeMap<String, u32>,
}

/// A private directory for the files that services mount. Dropping it removes the directory.
struct Stage(PathBuf);

pub(super) fn to_engine(request: &Request<'_>, saved: &SavedApplication) -> Result<()> {
    let session = request.session;
    let engine = session.engine;
    let project = &saved.name;
    let lock = crossing::lock_on_engine(request, project)?;

    let mut outline = Outline::default();
    let release = SavedRelease::of_cluster(session, saved, &mut outline)?;
    let sources = crossing::cluster_sources(request, saved, &mut outline)?;
    describe(&sources, &mut outline);
    let loads = plan_loads(saved, &mut outline)?;
    let Some(state) = request.agree_with_pushes(project, outline)? else { return Ok(()) };

    let stage = Stage::create()?;
    release.record.stage_copies(&stage.0)?;
    release.load_images(session)?;
    let draft = engine.run(EngineDraft::prepare(&engine.client, release.crossing(&stage)));
    let draft = draft.context("no data was replaced")?;
    let transfers = place(sources, |(service, target)| {
        let location = engine.run(draft.location(&release.service(service), target))?;
        location.map(|location| Target::on_engine(engine, location)).transpose()
    })?;

    let present = Vec::from_iter(containers_of(engine, project)?.into_iter().filter(is_up));
    let api = || engine.client.containers();
    let stop = || present.iter().try_for_each(|it| Ok(engine.run(api().stop(&it.id, None))?));
    let resume = || present.iter().rev().try_for_each(|it| Ok(engine.run(api().start(&it.id))?));
    let damage = transfers.run(session, state, project, stop, resume)?;

    let start = |services| engine.run(draft.start(services, session.settings.verify_timeout));
    let finish = || {
        engine.run(draft.create())?;
        draft.keep_id(&session.engine_root)?;
        for (service, dump) in loads {
            let service = release.service(&service);
            start(vec![service.clone()])?;
            load_on_engine(session, project, &service, dump)?;
        }
        engine.run(draft.create_schedules())
    };
    finish().with_context(|| half_restored(project))?;
    state.end_restore(&transfers::parts(project));

    // The release is recorded even if it does not start. `record` requires that the lock is free.
    let started = start(release.running.keys().cloned().collect());
    drop(lock);
    state.yield_to_releases(|| engine.run(draft.record()))??;
    started.with_context(|| format!("{project} is restored, but does not run"))?;
    damage.report()
}

pub(super) fn to_cluster(request: &Request<'_>, deployed: &Deployed) -> Result<()> {
    let session = request.session;
    let Deployed { cluster, project, namespace } = deployed;
    let nodes = Nodes::list(session, cluster)?;
    let own_node = nodes.own.as_ref();
    let own_node =
        own_node.context("this server has no node for the saved images; use one that has")?;
    let lease = request.lock(deployed)?;

    let mut outline = Outline::default();
    let release = SavedRelease::of_engine(request, project, &mut outline)?;
    let sources = crossing::engine_sources(request, project, &mut outline);
    describe(&sources, &mut outline);
    let loads = plan_engine_loads(request, project, &mut outline);
    let Some(state) = request.agree_with_pushes(project, outline)? else { return Ok(()) };

    let stage = Stage::create()?;
    let files = release.record.mounted_files()?;
    files.iter().try_for_each(|file| stage.extract(session, project, file))?;
    release.load_images(session)?;
    let crossing = release.crossing(&stage);
    let draft = ClusterDraft::prepare(
        &cluster.client,
        &session.engine.client,
        &own_node.metadata.name,
        namespace,
        crossing,
    );
    let draft = cluster.run(draft).context("no data was replaced")?;

    let mounts = workloads::mounts(draft.controllers.iter())?;
    let mut transfers = place_on_cluster(sources, deployed, &nodes, &mounts)?;
    transfers.keep_replaced(&nodes, deployed);
    let stopped = Stopped::of(deployed)?;
    let stop = || stopped.stop(deployed, lease.as_ref());
    let damage = transfers.run(session, state, project, stop, || stopped.resume(deployed))?;

    let finish = || {
        let variables = &release.record.variables;
        cluster.run(backups::restore_variables(&cluster.client, project, namespace, variables))?;
        let place = Place::Cluster { namespace: namespace.clone() };
        session.engine.run(session.engine.client.apps().set_place(project, place))?;
        for (service, dump) in loads {
            cluster.run(draft.start(&service))?;
            nodes.load(project, namespace, &service, dump)?;
        }
        anyhow::Ok(())
    };
    finish().with_context(|| half_restored(project))?;
    state.end_restore(&transfers::parts(project));

    cluster
        .run(draft.release())
        .with_context(|| format!("{project} is restored, but does not run"))?;
    stopped.remove()?;
    damage.report()
}

fn half_restored(project: &str) -> String {
    format!("{project} is half restored; fix this and run it again")
}

/// Adds the data to the outline by service and path, because the target volumes may not exist before
/// the release is prepared.
fn describe(sources: &[(Slot, InBackup<Data>)], outline: &mut Outline) {
    for ((service, target), InBackup { item, .. }) in sources {
        match item.outcome {
            Outcome::Saved => {
                outline.replace(format!("{} of {service}, from {}", target.display(), item.name()))
            }
            Outcome::Excluded => {
                outline.step("skip", format!("{}: its data was excluded", item.name()))
            }
            Outcome::Failed => outline.obstacles.push(format!("the backup lacks {}", item.name())),
        }
    }
}

/// Finds the target of each source, and fails unless each has one.
fn place(
    sources: Vec<(Slot, InBackup<Data>)>,
    target_of: impl Fn(&Slot) -> Result<Option<Target>>,
) -> Result<Transfers> {
    let mut outline = Outline::default();
    let transfers = pair(sources, target_of, &mut outline);
    outline.refuse_obstacles().map(|()| transfers)
}

/// Like [`place`], for the mounts of a release on a cluster, once its claims have volumes.
fn place_on_cluster(
    sources: Vec<(Slot, InBackup<Data>)>,
    deployed: &Deployed,
    nodes: &Nodes<'_>,
    mounts: &[Mount],
) -> Result<Transfers> {
    let namespace = &deployed.namespace;
    await_volumes(nodes, namespace, mounts)?;
    let pods = deployed.pods()?;

    let mut transfers =
        place(sources, |slot| Target::on_cluster(nodes, namespace, mounts, &pods, slot))?;
    require_read_paths(nodes, mounts, &mut transfers);
    Ok(transfers)
}

/// Waits for the volumes of new claims. A timeout is no error here: [`place`] reports each claim that
/// still has no volume.
fn await_volumes(nodes: &Nodes<'_>, namespace: &str, mounts: &[Mount]) -> Result<()> {
    let began = Instant::now();
    for mount in mounts {
        let Storage::Claim(name) = &mount.storage else { continue };
        while nodes.holder(&Key::new(namespace, name))?.is_none() && began.elapsed() < BINDING_LIMIT
        {
            std::thread::sleep(POLL_INTERVAL);
        }
    }
    Ok(())
}

/// Requires the host paths that are only read to exist on their nodes. A node would mount an empty
/// directory in place of a missing path.
fn require_read_paths(nodes: &Nodes<'_>, mounts: &[Mount], transfers: &mut Transfers) {
    let is_data = |path: &Path| {
        mounts.iter().any(|it| {
            it.is_writable && matches!(&it.storage, Storage::Host(data) if path.starts_with(data))
        })
    };
    for mount in mounts {
        if let Storage::Host(path) = &mount.storage
            && !is_data(path)
            && let Some(node) = nodes.named(mount.hostname.as_deref())
        {
            transfers.require(nodes.host(node), path.clone());
        }
    }
}

/// Returns the dumps of an engine's backup to load, by the names of their services on a cluster.
fn plan_engine_loads(
    request: &Request<'_>,
    project: &str,
    outline: &mut Outline,
) -> BTreeMap<String, InBackup<Dump>> {
    let backup = &request.backup.id;
    let mut loads = BTreeMap::new();
    for (service, dump) in crossing::engine_dumps(request, project) {
        if dumps::not_loaded(request.session.manifest).any(|other| other.name == dump.name) {
            crossing::note_dump(dump, backup, outline);
        } else {
            outline.replace(format!("the data of {service}: {} is loaded into it", dump.label()));
            loads.insert(
                object_name(service),
                InBackup { backup: backup.clone(), node: None, item: dump.clone() },
            );
        }
    }
    loads
}

fn load_on_engine(
    session: &Session<'_>,
    project: &str,
    service: &String,
    dump: InBackup<Dump>,
) -> Result<()> {
    let load = || {
        let mut containers = containers_of(session.engine, project)?.into_iter();
        let container = containers
            .find(|it| it.labels.get(SERVICE_LABEL) == Some(service))
            .context("it has no container")?;
        let command = parse_command(
            LOAD_KEY,
            container.labels.get(LOAD_KEY).context("it has no load command")?,
        )?;
        Worker::of(session).load(&Load { dump, container_id: container.id, command })
    };
    load().with_context(|| format!("cannot load the dump of {service}"))
}

impl SavedRelease {
    fn new(record: SavedRecord, project: &str, place: &str, outline: &mut Outline) -> Self {
        match record.release() {
            Ok((release, _)) => outline.replace(format!(
                "the release and the variables of {project}: release {} of {place} is deployed",
                release.number
            )),
            Err(error) => outline.obstacles.push(format!(
                "{project} was saved on {place}, and {error}; deploy a release that fits the saved \
                 data, and pass --keep-containers"
            )),
        }
        Self { record, ..Self::default() }
    }

    fn of_engine(request: &Request<'_>, project: &str, outline: &mut Outline) -> Result<Self> {
        let session = request.session;
        let mut release = Self::new(session.engine_record(project)?, project, "an engine", outline);
        for (name, service) in release.services() {
            let image =
                session.manifest.images.iter().find(|image| image.id == service.image_id).cloned();
            let image =
                image.map(|item| InBackup { backup: request.backup.id.clone(), node: None, item });
            release.add_image(session, &name, image, &service.image_id, outline)?;

            let containers = session.manifest.containers_of(project).filter(|it| it.state.running);
            let count =
                containers.filter(|it| it.config.labels.get(SERVICE_LABEL) == Some(&name)).count();
            if count > 0 && !service.is_job {
                release.running.insert(name, count.try_into()?);
            }
        }
        Ok(release)
    }

    fn of_cluster(
        session: &Session<'_>,
        saved: &SavedApplication,
        outline: &mut Outline,
    ) -> Result<Self> {
        let mut release = Self::new(saved.record()?, &saved.name, "a cluster", outline);
        let running = saved.running_services()?;
        for (name, service) in release.services() {
            release.add_image(
                session,
                &name,
                saved.image(&service.image),
                &service.image,
                outline,
            )?;

            let mut controllers = saved.controllers();
            let Some(controller) = controllers.find(|it| it.name() == object_name(&name)) else {
                continue;
            };
            let count = |pointer| controller.pointer(pointer).and_then(Value::as_u64);
            // A service with `restart: on-failure` is a Job.
            let is_worker = !service.is_job && count("/status/active") > Some(0);
            if running.contains(controller.name()) || is_worker {
                release.running.insert(name, count("/spec/replicas").unwrap_or(1).try_into()?);
            }
        }
        Ok(release)
    }

    fn services(&self) -> BTreeMap<String, ServiceSummary> {
        self.record.application.current_release().map(|it| it.services.clone()).unwrap_or_default()
    }

    /// Returns the compose service for a name on the cluster. An unknown name is returned as it is.
    fn service(&self, name: &str) -> String {
        self.services()
            .into_keys()
            .find(|service| object_name(service) == name)
            .unwrap_or_else(|| name.to_owned())
    }

    fn add_image(
        &mut self,
        session: &Session<'_>,
        service: &str,
        saved: Option<InBackup<Image>>,
        reference: &str,
        outline: &mut Outline,
    ) -> Result<()> {
        let id = match &saved {
            Some(image) => Some(image.item.id.clone()),
            None => session.engine.find_image(reference)?,
        };
        match id {
            Some(id) => {
                self.image_ids.insert(service.to_owned(), id);
            }
            None => outline.obstacles.push(format!(
                "the image {reference} of {service} is not in the backup; pull it first"
            )),
        }
        self.images.extend(saved);
        Ok(())
    }

    /// Loads the images as a rollback does, without moving a tag: the release names them by their IDs.
    fn load_images(&self, session: &Session<'_>) -> Result<()> {
        let options = Options { is_rollback: true, ..session.options };
        Worker::of(session).restore(
            &Share { images: self.images.clone(), options, ..Share::default() },
            None,
            || {},
        )
    }

    fn crossing<'a>(&'a self, stage: &'a Stage) -> Crossing<'a> {
        Crossing {
            record: &self.record,
            files: &stage.0,
            image_ids: &self.image_ids,
            running: &self.running,
        }
    }
}

impl Stage {
    fn create() -> Result<Self> {
        let path = crate::state::data_root().join("backup/files");
        // A killed restore may have left one. If it cannot be removed, the creation fails.
        std::fs::remove_dir_all(&path).ok();
        let created = std::fs::DirBuilder::new().mode(0o700).create(&path);
        created.with_context(|| format!("cannot create {}", path.display()))?;
        Ok(Self(path))
    }

    /// Extracts a file that a service mounts from the backup into the stage.
    fn extract(&self, session: &Session<'_>, project: &str, file: &MountedFile) -> Result<()> {
        let saved_path = saved_path_of(session.manifest, project, file);

        // A file that is not saved, or is too large, must exist on this machine.
        if crate::manifest::has_saved(session.reader, &saved_path)?
            && session.reader.disk_bytes(&saved_path)? <= MAX_COPIED_BYTES
        {
            let target = backups::staged_path(&self.0, &file.source);
            // A saved link must not lead a later file out of the stage.
            anyhow::ensure!(
                !target.ancestors().take_while(|it| *it != self.0).any(Path::is_symlink),
                "{} is behind a symbolic link",
                file.source.display()
            );
            session.reader.restore(&saved_path, &target)?;
        }
        Ok(())
    }
}

/// Returns the path in the backup of a file that a service mounts. The saved container had it from a
/// volume with a copy of the file, or else from a bind mount.
fn saved_path_of(manifest: &Manifest, project: &str, file: &MountedFile) -> PathBuf {
    let is_own =
        |labels: &BTreeMap<String, String>| labels.get(SERVICE_LABEL) == Some(&file.service);
    let containers = manifest.containers_of(project).filter(|it| is_own(&it.config.labels));
    let mut mounts = containers.flat_map(|container| &container.host_config.mounts);
    match mounts.find(|it| it.kind == "volume" && Path::new(&it.target) == file.target) {
        Some(copy) => Path::new("/volumes")
            .join(&copy.source)
            .join(copy.volume_options.as_ref().map_or("", |it| &it.subpath)),
        None => manifest::host_path(&crate::links::follow(&manifest.links, &file.source)),
    }
}

impl Drop for Stage {
    fn drop(&mut self) {
        // It is private, and the next restore removes what stays.
        std::fs::remove_dir_all(&self.0).ok();
    }
}
