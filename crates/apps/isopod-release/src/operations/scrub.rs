//! `fork --into`: gives staging or a preview a scrubbed copy of production's data.
//!
//! ```text
//! checkpoint of production ─ fork ─ scrub ─ stop ─ checkpoint of the target ─ return to that
//! ```
//!
//! The target sees nothing before the last step, which is the transaction of `rollback --data`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use isopod_app::{
    Application, Author, Checkpoint, CheckpointReason, Loss, LossClass, Place, PullRequest, Release,
};
use isopod_app_service::checkpoint::State;
use isopod_app_service::{Requester, Secrets, consent, recorded_result};
use isopod_base::times::Timestamp;
use isopod_checkpoint::{Item, OpenCheckpoint};
use isopod_compose::{Kind, Node, Project, Service, container_name, ordered};
use isopod_compose_executor::{Labeled, Model, containers, exposure};
use isopod_docker_types::ExecCreateRequest;
use serde::{Deserialize, Serialize};

use super::Worker;
use super::fork::Blueprint;
use super::undo::Jobs;
use crate::action::Rollback;
use crate::client::Peer;
use crate::engine::{PHASE_TIMEOUT, resolve};
use crate::error::{Error, Result};
use crate::forks::Start;
use crate::site::EngineSite;

/// The field of a service with the command that scrubs its data.
const FIELD: &str = "x-isopod-scrub";
/// The command gets each variable of the target's service under this prefix, to set its passwords.
const TARGET_PREFIX: &str = "TARGET_";
/// The end of a failed command's output that its error repeats.
const TAIL_BYTES: usize = 2 << 10;
/// The exit status after `SIGKILL`.
const KILLED: i64 = 137;

/// The scrubbed data in a fork, by the service and the path in its container.
type Scrubbed = BTreeMap<(String, PathBuf), PathBuf>;

/// A checkpoint's state, with the application whose data it has a copy of.
#[derive(Serialize, Deserialize)]
pub(super) struct Marked<State> {
    #[serde(flatten)]
    pub(super) state: State,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) copied_from: Option<String>,
}

impl Worker<'_> {
    /// Replaces the data of the application `name` by a scrubbed copy of this one's. `fork` has its lock.
    pub(super) async fn copy_into(
        &self,
        name: &str,
        fork: &Worker<'_>,
        requester: Requester,
        start: &Start,
        accepted: &BTreeSet<String>,
    ) -> Result<()> {
        let source = self.engine.name;
        let peer = Peer::new(self.peer);
        let target = Worker::new(self.engine.client, self.directories, name, &peer)?;

        // Taking the lock finishes the transaction of an earlier worker, which may be this request's.
        let lock = target.lock_in_place(&requester.author).await?;
        let record = target.store.load()?;
        if record.releases.iter().any(|release| release.request_id == requester.id) {
            return recorded_result(&record.releases, &requester.id).map_err(Error::Failed);
        }
        let project = target.review_copy(source, &record, accepted)?;
        let secrets = Secrets::read(&EngineSite::new(&target), &record).await?;
        // A scrub may take an hour, and the target takes releases meanwhile.
        drop(lock);

        let copied = async {
            let checkpoint = self.open_start(&requester, start).await?;
            let scrubbed = fork.scrub(source, &checkpoint, &project, &requester).await?;

            let lock = target.lock_in_place(&requester.author).await?;
            let record = target.store.load()?;
            target.review_copy(source, &record, accepted)?;
            Ok((lock, target.store_copy(source, &record, scrubbed, &requester.author).await?))
        };
        let copied: Result<_> = copied.await;
        fork.erase_fork().await?;

        // A scrub may print the target's variables.
        let (_lock, copy) = copied.map_err(|error| match error {
            Error::Failed(text) => {
                Error::Failed(format!("{name} is untouched: {}", secrets.conceal(text)))
            }
            error => error,
        })?;

        let mut rollback = Rollback::default();
        rollback.options.wait = true;
        let returned =
            target.return_to_checkpoint(requester, &copy.id, rollback, Jobs::Run, accepted);
        Box::pin(returned).await?;
        self.peer.note(format_args!("Application {name}  Has the scrubbed data of {source}"));
        Ok(())
    }

    /// Fails if a model would show a copy of another application's data to any visitor.
    pub(super) fn check_visitors(&self, model: &Model) -> Result<()> {
        let Some(source) = self.store.data_source()? else { return Ok(()) };
        let advice = ". `isopod rollback --data` to the checkpoint that the first copy has set aside ends this rule";
        check_guarded(&model.project(self.engine.name, &[]), &source, advice)
    }

    /// Returns the project that runs, if this application may get the data of `source`.
    fn review_copy(
        &self,
        source: &str,
        record: &Application,
        accepted: &BTreeSet<String>,
    ) -> Result<Project> {
        let name = self.engine.name;
        let current = record.current_release().filter(|it| it.is_kept);
        let Some(current) = current.filter(|_| record.place == Place::Engine) else {
            return Err(Error::Failed(format!(
                "{name} does not run on the engine of {source}: deploy it there first"
            )));
        };
        if PullRequest::of(name).is_some_and(|pull| pull.is_guest) {
            return Err(Error::Failed(format!("{name} runs a guest's code, so it gets no data")));
        }
        let project = self.store.model(current.number)?.project(name, &[]);
        check_guarded(&project, source, "")?;

        // The names may be the wrong way round. Refreshing an earlier copy asks nothing.
        if self.store.data_source()?.as_deref() != Some(source) {
            let replaced =
                format!("the data of {name} is set aside, for a copy of that of {source}");
            let shown = format!(
                "whoever may deploy {name} can read all that the scrub leaves in the files, such as old \
                 rows in a database's free space and log"
            );
            let losses = [(LossClass::Abandon, replaced), (LossClass::Expose, shown)];
            consent(losses.map(|(class, text)| Loss::new(class, name, text)).into(), accepted)?;
        }
        Ok(project)
    }

    /// Starts this fork with the services that have a scrub, runs those, and stops it again.
    async fn scrub(
        &self,
        source: &str,
        checkpoint: &OpenCheckpoint,
        target: &Project,
        requester: &Requester,
    ) -> Result<Scrubbed> {
        // The commands are production's. The target may run a branch that anybody has written.
        let (release, model) = super::fork::release_of(source, checkpoint)?;
        let production = model.project(source, &[]);
        let commands = commands(&production, &release)?;

        // Any other service could carry rows elsewhere before they are scrubbed.
        let needed = ordered(&production, &Vec::from_iter(commands.keys().cloned()), false);
        let mut started = release.clone();
        started.services.retain(|name, _| needed.iter().any(|service| service.name == *name));
        let blueprint = Blueprint {
            application: source,
            checkpoint: Some(checkpoint),
            release: &started,
            model: &model,
            applied: None,
            upgrades: &[],
            wait_timeout_s: None,
            has_routes: false,
            // It lasts for as long as its lock is held.
            expires: Timestamp::now(),
        };
        let project = self.start_fork(requester.clone(), &blueprint).await?;

        let mut services = Vec::new();
        for name in needed.iter().map(|service| &service.name) {
            let Some(command) = commands.get(name) else { continue };
            let service = project.service(name).expect("a fork has each service that runs");
            let request = ExecCreateRequest {
                cmd: command.clone(),
                env: target.service(name).map(target_variables).unwrap_or_default(),
                attach_stdout: true,
                attach_stderr: true,
                ..ExecCreateRequest::default()
            };
            self.run_scrub(name, &container_name(&project, service, 1), &request).await?;
            services.push(service);
        }

        self.stop_writers().await?;
        let mut scrubbed = Scrubbed::new();
        for service in services {
            self.check_stop(&project, service).await?;
            self.add_mounts(&project, service, &mut scrubbed).await?;
        }
        Ok(scrubbed)
    }

    async fn run_scrub(
        &self,
        service: &str,
        container: &str,
        request: &ExecCreateRequest,
    ) -> Result<()> {
        self.peer.note(format_args!("Scrub {service}  Running"));
        let execs = self.engine.client.execs();
        let id = execs.create(container, request).await?;

        // The output may quote rows, so only a failure shows any of it.
        let mut tail = Vec::new();
        let read = async {
            let mut output = execs.start(&id, false).await?;
            while let Some((_, chunk)) = output.next().await? {
                tail.extend_from_slice(&chunk);
                tail.drain(..tail.len().saturating_sub(TAIL_BYTES));
            }
            Ok::<_, Error>(())
        };
        let Ok(read) = tokio::time::timeout(PHASE_TIMEOUT, read).await else {
            return Err(Error::Failed(format!("the scrub of {service} has not ended in an hour")));
        };
        read?;

        let ending = match execs.inspect(&id).await?.exit_code {
            Some(0) => {
                self.peer.note(format_args!("Scrub {service}  Completed"));
                return Ok(());
            }
            Some(code) => format!("has exited with {code}"),
            None => "has closed its output, and still runs".to_owned(),
        };
        let text = format!("the scrub of {service} {ending}\n{}", String::from_utf8_lossy(&tail));
        Err(Error::Failed(self.peer.concealed(text.trim_end().to_owned())))
    }

    /// Fails if a service was killed, since the result of its scrub may have been only in its memory.
    async fn check_stop(&self, project: &Project, service: &Service) -> Result<()> {
        let name = container_name(project, service, 1);
        let state = self.engine.client.containers().inspect(&name).await?.state;
        let is_meant = service.text("stop_signal").is_some_and(|it| it.ends_with("KILL"));
        if state.exit_code == KILLED && !is_meant {
            return Err(Error::Failed(format!(
                "{} was killed before it had stopped, and may not have saved its scrub: give it a \
                 stop_signal that it obeys, or a longer stop_grace_period",
                service.name
            )));
        }
        Ok(())
    }

    /// Adds the data to which a service of this fork writes. All of a fork's data is in volumes.
    async fn add_mounts(
        &self,
        project: &Project,
        service: &Service,
        scrubbed: &mut Scrubbed,
    ) -> Result<()> {
        for mount in service.items("volumes") {
            let is_read_only = mount.get("read_only").and_then(Node::as_bool) == Some(true);
            let volume = project.volumes.get(text(mount, "source"));
            let Some(volume) = volume.filter(|_| !is_read_only) else { continue };

            let volume = self.engine.client.volumes().inspect(text(volume, "name")).await?;
            let top = resolve(volume.mountpoint.as_ref())?.unwrap_or_default();
            let path = top.join(text(mount, "volume.subpath"));
            // A container may have put a link to the host's files in its place.
            if resolve(&path)?.is_none_or(|resolved| resolved != path) {
                let place = format!("{}:{}", service.name, text(mount, "target"));
                return Err(Error::Failed(format!("{place} is gone after the scrub, or a link")));
            }
            scrubbed.insert((service.name.clone(), text(mount, "target").into()), path);
        }
        Ok(())
    }

    /// Stores scrubbed data as a checkpoint of this application, with the release that runs.
    async fn store_copy(
        &self,
        source: &str,
        record: &Application,
        scrubbed: Scrubbed,
        author: &Author,
    ) -> Result<Checkpoint> {
        let state = State::<Model>::read(&EngineSite::new(self), record).await?;
        let (release, model) = state.release.as_ref().expect("the review has found one");
        let items = self.assign(record, &model.project(self.engine.name, &[]), scrubbed).await?;

        let mut draft = self.checkpoints().begin(self.engine.name)?;
        draft.freeze(&items, None)?;
        let description = Checkpoint {
            reason: CheckpointReason::Fork,
            author: Author { time: Timestamp::now().rfc3339(), ..author.clone() },
            release: Some(release.number),
            data: items.iter().map(|item| item.origin.name()).collect(),
            ..Checkpoint::default()
        };
        let marked = Marked { state: &state, copied_from: Some(source.to_owned()) };
        Ok(draft.commit(description, &marked, state.images())?)
    }

    /// Gives scrubbed data the volume or path that this application has at the same place of the same
    /// service. Fails if there is none, since a part of the data would not fit the rest.
    async fn assign(
        &self,
        record: &Application,
        project: &Project,
        scrubbed: Scrubbed,
    ) -> Result<Vec<Item>> {
        let own = self.engine.data_of(record).await?.items;
        let containers = containers(self.engine.client, self.engine.name).await?;

        let mut items = BTreeMap::<&Path, Item>::new();
        for ((service, destination), path) in scrubbed {
            let members = containers.iter().filter(|it| it.service() == service);
            let mut mounts = members.flat_map(|it| &it.mounts);
            let mount = mounts.find(|it| it.rw && Path::new(&it.destination) == destination);
            let source = mount.map(|it| resolve(it.source.as_ref())).transpose()?.flatten();
            let place = format!("{service}:{}", destination.display());

            let is_whole = !has_subpath(project, &service, &destination);
            let Some(item) = own.iter().find(|it| is_whole && Some(&it.path) == source.as_ref())
            else {
                return Err(Error::Failed(format!(
                    "it has no whole volume or path of its own at {place}: mount one there"
                )));
            };
            let copy = Item { origin: item.origin.clone(), path };
            if items.insert(&item.path, copy.clone()).is_some_and(|other| other != copy) {
                let name = item.origin.name();
                return Err(Error::Failed(format!("{name} would get two copies, one at {place}")));
            }
        }
        if items.is_empty() {
            return Err(Error::Failed(format!("no service with {FIELD} writes to a volume")));
        }
        Ok(items.into_values().collect())
    }
}

/// Fails unless each way into a project keeps strangers out.
fn check_guarded(project: &Project, source: &str, advice: &str) -> Result<()> {
    for service in project.services.values() {
        // The guards in Traefik's labels, and those of a proxy on a shared network, are not known here.
        let labels = service.labels("labels");
        let is_for_traefik = labels.keys().any(|it| it.to_lowercase().starts_with("traefik."))
            && labels.get("traefik.enable").is_none_or(|it| it != "false");
        let mut networks = service.references("networks").into_iter();
        let is_shared = networks.any(|(key, _)| {
            project.networks.get(key).is_some_and(|it| it.get("external").is_some())
        });
        if is_for_traefik || is_shared || exposure::is_open(service)? {
            return Err(Error::Failed(format!(
                "any visitor could read the data of {source} through {} of {}: give each of its routes \
                 basic_auth, forward_auth or allow under x-isopod, publish ports only on 127.0.0.1, and \
                 use neither Traefik's labels nor an external network{advice}",
                service.name, project.name
            )));
        }
    }
    Ok(())
}

/// Returns the scrub of each service that has one.
fn commands(production: &Project, release: &Release) -> Result<BTreeMap<String, Vec<String>>> {
    let mut commands = BTreeMap::new();
    for service in production.services.values().chain(production.disabled.values()) {
        let Some(node) = service.at(FIELD) else { continue };
        let fail = |cause: &str| {
            Error::Failed(format!("{}: services.{}.{FIELD}: {cause}", node.place, service.name))
        };

        let words = match &node.kind {
            Kind::Text(script) => Some(vec!["sh", "-ec", script]),
            Kind::List(items) => items.iter().map(Node::as_str).collect(),
            _ => None,
        };
        // An empty script, as from a variable that is not set, would succeed.
        let is_command = |words: &Vec<&str>| words.last().is_some_and(|it| !it.trim().is_empty());
        let words = words.filter(is_command).ok_or_else(|| {
            fail(
                "expected a script or a list of words. \"true\" in quotes copies the data as it is",
            )
        })?;

        let summary = release.services.get(&service.name);
        if summary.is_none_or(|it| it.is_job || it.replicas == 0) {
            return Err(fail(
                "it runs in the service's container, so put it on one that keeps running",
            ));
        }
        commands.insert(service.name.clone(), words.into_iter().map(str::to_owned).collect());
    }
    if commands.is_empty() {
        return Err(Error::Failed(format!(
            "release {} of {} has no scrub: give each service whose data is to be copied a command \
             as {FIELD}, and deploy that",
            release.number, production.name
        )));
    }
    Ok(commands)
}

fn target_variables(service: &Service) -> Vec<String> {
    let entries = service.at("environment").map(Node::entries).unwrap_or_default();
    let variable =
        |(name, value): &(String, Node)| Some(format!("{TARGET_PREFIX}{name}={}", value.as_str()?));
    entries.iter().filter_map(variable).collect()
}

fn has_subpath(project: &Project, service: &str, destination: &Path) -> bool {
    let mounts = project.service(service).map(|it| it.items("volumes")).unwrap_or_default();
    mounts.iter().any(|mount| {
        Path::new(text(mount, "target")) == destination && !text(mount, "volume.subpath").is_empty()
    })
}

fn text<'a>(node: &'a Node, path: &str) -> &'a str {
    node.at(path).and_then(Node::as_str).unwrap_or_default()
}
