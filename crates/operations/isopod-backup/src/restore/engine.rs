//! The engine's share of a restore: images, volumes, the host's files, networks and containers.

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::{Context, Result, bail};
use isopod_client::ClientError;
use isopod_client::api::{RemoveOptions, optional};
use isopod_docker_types::{
    ContainerInspect, ContainerSummary, Filters, NetworkInspect, Socket, Volume,
};

use super::application::Stopped;
use super::containers::{container_request, network_request, socket_request, volume_request};
use super::dependencies::Dependencies;
use super::dumps::{self, Load};
use super::release::{ContainerPlan, is_up};
use super::selection::Selection;
use super::transfer::Transfer;
use super::{Outline, Session, images};
use crate::engine::{SOCKETS, Storage, TASK_LABEL, name_of, storage_of, summary_name};
use crate::manifest::{Data, Image, Outcome, Owner};
use crate::output::{note, warn};

#[derive(Default)]
pub(super) struct EnginePlan<'a> {
    images: Vec<&'a Image>,
    volumes: Vec<&'a Volume>,
    data: Vec<&'a Data>,
    networks: Vec<&'a NetworkInspect>,
    sockets: Vec<&'a Socket>,
    containers: ContainerPlan<'a>,
    loads: Vec<Load<'a>>,
    /// The dumps that could not be loaded. Their projects stay stopped.
    failed_loads: Vec<Load<'a>>,
    /// The containers that the restore has stopped, and that it should start again.
    stopped: Vec<String>,
    /// The containers that an interrupted attempt has left stopped.
    interrupted: Vec<String>,
    /// Both lists on disk, for the next attempt.
    journal: Option<Stopped>,
}

impl<'a> EnginePlan<'a> {
    pub(super) fn new(
        session: &Session<'a>,
        selection: &Selection,
        outline: &mut Outline,
    ) -> Result<Self> {
        // A copy stops nothing that existed before, and after a rollback the release starts the project.
        let restarts_users = !session.options.is_copy && !session.options.is_rollback;
        let journal = restarts_users.then(|| Stopped::of_parts(&selection.parts())).transpose()?;

        let mut plan = Self { journal, ..Self::default() };
        let transfers = plan.plan_data(session, selection, outline)?;
        plan.plan_networks_and_sockets(session, outline)?;
        plan.containers = ContainerPlan::new(session, &transfers, outline)?;

        let needed = Vec::from_iter(plan.containers.to_create.iter().map(|it| it.image.as_str()));
        plan.images = images::plan(session, selection, &needed, outline)?;

        plan.loads = dumps::loads(session.manifest);
        plan.loads.retain(|load| !plan.containers.is_withheld(load.name()));
        plan.loads.iter().try_for_each(|load| load.plan(session, outline))?;
        Ok(plan)
    }

    /// Returns the transfers whose targets are known already.
    fn plan_data(
        &mut self,
        session: &Session<'a>,
        selection: &Selection,
        outline: &mut Outline,
    ) -> Result<Vec<Transfer<'a>>> {
        let engine = session.engine;
        let manifest = session.manifest;
        let existing = engine.run(engine.client.volumes().list(&Filters::default()))?;
        let find = |name: &str| existing.iter().find(|volume| volume.name == name);
        let has_failed = |name: &str| {
            manifest
                .data
                .iter()
                .any(|it| it.outcome == Outcome::Failed && it.volume_name() == Some(name))
        };
        for volume in
            manifest.volumes.iter().filter(|it| find(&it.name).is_none() && !has_failed(&it.name))
        {
            outline.step("create", format!("volume/{}", volume.name));
            self.volumes.push(volume);
        }

        let containers = engine.run(engine.client.containers().list(true, &Filters::default()))?;
        let mut transfers = Vec::new();
        for data in manifest.data.iter().chain(&manifest.unsaved) {
            let volume = data.volume_name().and_then(find).filter(|_| !session.options.is_copy);
            if let Some(volume) = volume
                && let Some(other) = selection.other_writer(volume, &containers)
            {
                let advice = format!("`--volume {}` restores it for both", volume.name);
                outline
                    .step("keep", format!("{}: {other} writes to it too; {advice}", data.name()));
                continue;
            }
            let target = match &data.owner {
                Owner::Claim(_) => continue,
                _ if data.outcome != Outcome::Saved => None,
                Owner::Host { .. } => Some(session.host_target(data)),
                Owner::Volume { name } => {
                    let saved = manifest.volumes.iter().find(|volume| volume.name == *name);
                    // A new volume is empty, unless it only binds a directory of the host.
                    let known = find(name).or(saved.filter(|it| it.options.contains_key("device")));
                    known.map(directory_of).transpose()?
                }
            };
            if session.plan_files(data, target.as_deref(), outline)? {
                self.data.push(data);
                transfers.extend(target.map(|target| Transfer { data, target }));
            }
        }
        Ok(transfers)
    }

    fn plan_networks_and_sockets(
        &mut self,
        session: &Session<'a>,
        outline: &mut Outline,
    ) -> Result<()> {
        let engine = session.engine;
        let networks = engine.run(engine.client.networks().list(&Filters::default()))?;
        for saved in &session.manifest.networks {
            if !networks.iter().any(|network| network.name == saved.name) {
                outline.step("create", format!("network/{}", saved.name));
                self.networks.push(saved);
            }
        }

        let sockets: Option<Vec<Socket>> = optional(engine.run(engine.client.get(SOCKETS)))?;
        for saved in &session.manifest.sockets {
            if !sockets.iter().flatten().any(|socket| socket.name == saved.name) {
                outline.step("create", format!("socket/{}", saved.name));
                self.sockets.push(saved);
            }
        }
        Ok(())
    }

    /// Creates the missing volumes, and returns the data to write.
    pub(super) fn prepare(&self, session: &Session<'_>) -> Result<Vec<Transfer<'a>>> {
        let engine = session.engine;
        for volume in &self.volumes {
            let created = engine.run(engine.client.volumes().create(&volume_request(volume)));
            created.with_context(|| format!("cannot create volume/{}", volume.name))?;
        }

        let transfer = |data: &&'a Data| {
            let target = match data.volume_name() {
                Some(name) => directory_of(&engine.run(engine.client.volumes().inspect(name))?)?,
                None => session.host_target(data),
            };
            Ok(Transfer { data, target })
        };
        self.data.iter().map(transfer).collect()
    }

    /// Loads the images, and returns what failed. A damaged one costs only its containers.
    pub(super) fn load_images(&self, session: &Session<'_>) -> Vec<String> {
        let results = self.images.iter().map(|image| images::load(session, image));
        results.filter_map(Result::err).map(|error| format!("{error:#}")).collect()
    }

    /// Stops the containers that use the data now, which need not be those of the plan.
    pub(super) fn stop_users(
        &mut self,
        session: &Session<'_>,
        transfers: &[&Transfer<'_>],
    ) -> Result<()> {
        let engine = session.engine;
        let all = engine.run(engine.client.containers().list(true, &Filters::default()))?;
        let mut running = Vec::from_iter(&all);
        running.retain(|container| {
            let is_user = transfers.iter().any(|it| it.is_used_by(&container.mounts));
            let name = summary_name(container);
            let is_outdated = self.containers.to_remove.contains_key(name);
            // A rollback stops the whole project, so that no cache outlives the data.
            let is_rolled_back =
                session.options.is_rollback && self.containers.to_leave_stopped.contains(name);
            let awaits_dump = self.loads.iter().any(|it| it.concerns(name, &container.labels));
            is_up(container) && (is_user || is_outdated || is_rolled_back || awaits_dump)
        });

        self.write_journal(&all, &running)?;
        for container in &running {
            let name = summary_name(container);
            note(format!("Stopping container/{name}"));
            let stopped =
                optional(engine.run(engine.client.containers().stop(&container.id, None)));
            stopped.with_context(|| format!("cannot stop container/{name}"))?;

            // The swarm replaces a stopped task. Starting the old container again would give the
            // data a second writer.
            if !container.labels.contains_key(TASK_LABEL) {
                self.stopped.push(name.to_owned());
            }
        }
        Ok(())
    }

    /// Notes on disk which containers are about to stop, beside those of an interrupted attempt.
    fn write_journal(
        &mut self,
        all: &[ContainerSummary],
        stopping: &[&ContainerSummary],
    ) -> Result<()> {
        let Some(journal) = &mut self.journal else { return Ok(()) };
        let interrupted = Vec::from_iter(
            all.iter().filter(|it| !is_up(it) && journal.container_ids.contains(&it.id)),
        );
        self.interrupted = interrupted.iter().map(|it| summary_name(it).to_owned()).collect();
        if stopping.is_empty() {
            return Ok(());
        }

        let to_restart = stopping.iter().filter(|it| !it.labels.contains_key(TASK_LABEL));
        journal.container_ids = to_restart.chain(&interrupted).map(|it| it.id.clone()).collect();
        journal.write()
    }

    /// Leaves only these containers in the journal. A later restore would otherwise start one that
    /// the user has stopped meanwhile.
    fn trim_journal(&mut self, session: &Session<'_>, still_stopped: &[String]) {
        let Some(journal) = &mut self.journal else { return };
        let mut trim = || {
            let mut ids = Vec::new();
            for name in still_stopped {
                ids.extend(session.engine.find_container(name)?.map(|it| it.id));
            }
            journal.container_ids.retain(|id| ids.contains(id));
            if journal.container_ids.is_empty() { journal.remove() } else { journal.write() }
        };
        if let Err(error) = trim() {
            warn(format!("{error:#}"));
        }
    }

    /// Returns the containers that this attempt or an interrupted one has stopped.
    fn all_stopped(&self) -> Vec<String> {
        self.stopped.iter().chain(&self.interrupted).cloned().collect()
    }

    /// Starts the stopped containers again, after a failure that has replaced nothing. Those that
    /// fail to start stay in the list, so that [`EnginePlan::unfinished`] names them.
    pub(super) fn resume(&mut self, session: &Session<'_>) {
        let engine = session.engine;
        for name in std::mem::take(&mut self.stopped) {
            let started = engine.run(engine.client.containers().start(&name));
            if let Err(error) = started {
                warn(format!("cannot start container/{name} again: {error}"));
                self.stopped.push(name);
            }
        }
        self.trim_journal(session, &self.all_stopped());
    }

    /// Removes the containers of another release. Their volumes stay.
    pub(super) fn remove_outdated(&mut self, session: &Session<'_>) -> Result<()> {
        let engine = session.engine;
        for (name, id) in &self.containers.to_remove {
            let options = RemoveOptions { force: true, volumes: false };
            let removed = optional(engine.run(engine.client.containers().remove(id, options)));
            removed.with_context(|| format!("cannot remove container/{name}"))?;
            self.stopped.retain(|stopped| stopped != name);
            self.interrupted.retain(|stopped| stopped != name);
        }
        Ok(())
    }

    /// Reports whether an exchange of the trees back would undo this plan after a failure. It would not
    /// take a dump out of its database, and the user has agreed to the containers that stay out.
    pub(super) fn is_reversible(&self) -> bool {
        self.loads.is_empty() && self.containers.withheld.is_empty()
    }

    /// Describes a restore that has failed.
    pub(super) fn unfinished(&self) -> String {
        let stopped = self.all_stopped().join(", ");
        let detail =
            if stopped.is_empty() { stopped } else { format!(" ({stopped} stay stopped)") };
        format!("the restore is unfinished{detail}; fix this and run it again")
    }

    /// Creates the networks, sockets and containers. Returns what failed.
    pub(super) fn create_containers(&self, session: &Session<'_>) -> Vec<String> {
        let engine = session.engine;
        let mut failures = self.containers.withheld.clone();
        let mut attempt = |what: String, result: Result<()>| {
            failures.extend(result.err().map(|error| format!("cannot {what}: {error:#}")));
        };

        for network in &self.networks {
            attempt(format!("create network/{}", network.name), create_network(session, network));
        }
        for socket in &self.sockets {
            let path = format!("{SOCKETS}/create");
            let created = engine.run(engine.client.post::<Socket>(&path, &socket_request(socket)));
            attempt(
                format!("create socket/{}", socket.name),
                created.map(drop).map_err(Into::into),
            );
        }
        for container in &self.containers.to_create {
            attempt(
                format!("create container/{}", name_of(container)),
                create_container(session, container),
            );
        }
        for file in &session.manifest.copied_files {
            if self.containers.to_fill.contains(&&*file.container) {
                let what = format!("copy a secret or config to container/{}", file.container);
                attempt(what, file.upload(engine));
            }
        }
        failures
    }

    /// Loads the dumps, and returns what failed.
    pub(super) fn load_dumps(
        &mut self,
        session: &Session<'_>,
        flawed: &[Transfer<'_>],
    ) -> Vec<String> {
        let engine = session.engine;
        let mut failures = Vec::new();
        for load in std::mem::take(&mut self.loads) {
            let mut loaded = load.run(session, flawed);
            if loaded.is_ok() && session.options.is_rollback {
                let stopped = engine.run(engine.client.containers().stop(load.name(), None));
                loaded = stopped.map_err(Into::into);
            }

            if let Err(error) = loaded {
                failures.push(format!("cannot load {}: {error:#}", load.dump.label()));
                self.failed_loads.push(load);
            }
        }
        failures
    }

    /// Starts the containers, but none that uses flawed data. Returns what failed.
    pub(super) fn start_containers(
        &mut self,
        session: &Session<'_>,
        flawed: &[Transfer<'_>],
    ) -> Vec<String> {
        let mut names = self.containers.to_start.clone();
        let stopped = self.stopped.iter().chain(&self.interrupted);
        let stopped = stopped.filter(|it| !self.containers.to_leave_stopped.contains(*it));
        names.extend(
            stopped.map(String::as_str).filter(|it| !self.containers.to_start.contains(it)),
        );

        // Saved containers start in their original order, and the others after them.
        let started_at = |name: &str| {
            let saved = session.manifest.containers.iter().find(|it| name_of(it) == name)?;
            isopod_base::times::Timestamp::parse(&saved.state.started_at).ok()
        };
        names.sort_by_key(|name| (started_at(name).is_none(), started_at(name)));

        let mut dependencies = Dependencies::read(session);
        let mut pending: BTreeSet<&str> = names.iter().copied().collect();
        let mut failures = Vec::new();
        let mut still_stopped = Vec::new();
        for name in names {
            if !pending.remove(name) {
                continue;
            }

            // A dependency that was once restarted comes too late in that order. If it cannot start
            // early, it is tried again in its own turn, which reports the failure.
            for early in dependencies.in_start_order(name) {
                if pending.contains(early.as_str())
                    && self.start_container(session, &early, flawed, &mut dependencies).is_ok()
                {
                    pending.remove(early.as_str());
                }
            }
            if let Err(error) = self.start_container(session, name, flawed, &mut dependencies) {
                failures.push(format!("container/{name} is not started: {error:#}"));
                still_stopped.push(name.to_owned());
            }
        }
        self.trim_journal(session, &still_stopped);
        failures
    }

    fn start_container(
        &self,
        session: &Session<'_>,
        name: &str,
        flawed: &[Transfer<'_>],
        dependencies: &mut Dependencies,
    ) -> Result<()> {
        let engine = session.engine;
        // `create_containers` has already reported a container that could not be created.
        let Some(container) = engine.find_container(name)? else { return Ok(()) };
        if let Some(transfer) = flawed.iter().find(|it| it.is_used_by(&container.mounts))
            && !session.options.accepts_damage
        {
            bail!(
                "{} lacks files; start it yourself if it can do without them",
                transfer.data.name()
            );
        }
        if container.state.running {
            return Ok(());
        }

        let labels = &container.config.labels;
        if let Some(load) = self.failed_loads.iter().find(|it| it.concerns(name, labels)) {
            bail!("{} is not loaded", load.dump.label());
        }
        dependencies.wait(session, name);
        note(format!("Starting container/{name}"));
        Ok(engine.run(engine.client.containers().start(name))?)
    }
}

/// Returns the directory with a volume's data, or fails if a restore cannot write there.
pub(super) fn directory_of(volume: &Volume) -> Result<PathBuf> {
    match storage_of(volume) {
        Storage::Directory(path)
            if volume.options.contains_key("size") && !crate::engine::is_mounted(&path) =>
        {
            bail!("the disk of volume/{} is not mounted; remove the volume first", volume.name)
        }
        Storage::Directory(path) => Ok(path),
        _ => bail!("volume/{} exists, but not as a directory; remove it first", volume.name),
    }
}

fn create_network(session: &Session<'_>, saved: &NetworkInspect) -> Result<()> {
    let engine = session.engine;
    let mut request = network_request(saved);
    let Err(error) = engine.run(engine.client.networks().create(&request)) else { return Ok(()) };

    // Most subnets were chosen by the engine, and may be taken on this machine.
    if saved.driver != "bridge" || !is_subnet_taken(&error) {
        return Err(error.into());
    }
    request.ipam = None;
    engine.run(engine.client.networks().create(&request))?;
    warn(format!("network/{} has another subnet, because its own is taken", saved.name));
    Ok(())
}

/// Only the message tells: the Engine API has no error codes, and other refusals have the status 403 too.
fn is_subnet_taken(error: &ClientError) -> bool {
    error.to_string().contains("overlap")
}

fn create_container(session: &Session<'_>, saved: &ContainerInspect) -> Result<()> {
    let engine = session.engine;
    let mut request = container_request(saved, &session.manifest.containers);

    // The image's name may belong to another image by now, so the saved image is used by its ID.
    // The name's present image is accepted only if neither the engine nor the backup has that ID.
    let named = engine.find_image(&request.config.image)?;
    let has_lost_name = named.as_ref() != Some(&saved.image);
    if has_lost_name && engine.find_image(&saved.image)?.is_some() {
        request.config.image.clone_from(&saved.image);
    } else if has_lost_name && session.manifest.has_image(&saved.image) {
        bail!("its image was not loaded, and {} may be another release", request.config.image);
    } else if named.is_none() {
        bail!(
            "its image {} is not in the backup; pull it, and restore again",
            request.config.image
        );
    }

    let created = engine.run(engine.client.containers().create(name_of(saved), "", &request))?;
    created.warnings.iter().for_each(warn);
    Ok(())
}
