//! Follows a project onto a cluster.
//!
//! This crate knows no Kubernetes. It runs the cluster's part of the program, which the binary
//! may lack.

pub(super) mod place;

use std::collections::BTreeMap;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, Result, bail, ensure};
use isopod_client::api::RemoveOptions;
use isopod_client::api::apps::{Application, FORWARD_LABEL, Place};
use isopod_client::api::optional;
use isopod_client::{Endpoint, PLAIN_PORT};
use isopod_compose::Project;
use isopod_compose_executor::{ClusterListing, Error, Labeled, all_containers};
use isopod_docker_cli::args::{Flag, Parsed, boolean, spell, text};
use isopod_docker_cli::session::Session;
use isopod_docker_types::ContainerSummary;
use serde::Deserialize;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use self::place::Effect;
use super::console::warn;
use super::project::{Existing, named};

/// The internal part that acts on a project by its name.
pub const PART: &str = "kube-project";

/// The flags that choose a cluster. In `compose logs`, `-n` is `--tail`.
pub(super) static CLUSTER: &[Flag] = &flags(' ');
pub(super) static CLUSTER_WITH_SHORT_FORMS: &[Flag] = &flags('n');

/// The flags of `up` that only the cluster has.
pub(super) static CLUSTER_UP: &[Flag] = &[
    text("registry", ' ', "With --cluster: push the built images below this HOST[/PATH]"),
    text("storage-class", ' ', "With --cluster: storage class of new volumes"),
    text("volume-size", ' ', "With --cluster: size of new volumes"),
];

/// The flags of the engine's `up` that the cluster's has too.
const UP_FLAGS_ON_CLUSTER: &[&str] = &[
    "acme-server",
    "build",
    "detach",
    "dry-run",
    "env-file",
    "file",
    "host",
    "no-build",
    "profile",
    "progress",
    "project-directory",
    "project-name",
    "quiet-build",
    "quiet-pull",
    "remove-orphans",
    "scale",
    "wait",
    "wait-timeout",
    "yes",
];

const fn flags(namespace: char) -> [Flag; 4] {
    [
        boolean("cluster", ' ', "Use the cluster; --cluster=false uses only the engine"),
        text("context", ' ', "With --cluster: context of the kubeconfig"),
        text("kubeconfig", ' ', "With --cluster: path of the kubeconfig"),
        text("namespace", namespace, "With --cluster: namespace (default: the project's name)"),
    ]
}

/// The place where a project runs.
pub(super) enum Location {
    /// The engine, or nowhere. The names are those of the selected services.
    Engine(Project, Vec<String>),
    Cluster(ClusterProject),
}

/// The treatment of a cluster that exists and does not answer, when no flag has asked for it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum IfUnreachable {
    Warn,
    Fail,
}

/// A project on a cluster.
pub(super) struct ClusterProject {
    pub(super) project: Project,
    /// The selected services.
    pub(super) services: Vec<String>,
    pub(super) listing: ClusterListing,
    details: Box<Details>,
    /// The flags of [`PART`] that name the cluster and the project.
    address: Vec<String>,
}

/// The fields of the cluster's answer beside those of [`ClusterListing`].
#[derive(Default, Deserialize)]
struct Details {
    /// The ID of each started pod's container on the engine of its node, by the pod's name.
    container_ids: BTreeMap<String, String>,
    /// Whether `isopod move` has not finished with the project.
    is_moving: bool,
    /// The application's record, or the reason why it cannot be read.
    record: Option<Result<Application, String>>,
}

/// Returns whether `--cluster` is given. Without it, the flags that depend on it are refused.
pub(super) fn is_requested(flags: &Parsed) -> Result<bool> {
    let mut dependent = CLUSTER.iter().chain(CLUSTER_UP).filter(|flag| flag.long != "cluster");
    match dependent.find(|flag| flags.given(flag.long)) {
        Some(flag) if !flags.on("cluster") => bail!("--{} requires --cluster", flag.long),
        _ => Ok(flags.on("cluster")),
    }
}

/// Finds the place where a project runs.
pub(super) async fn locate(
    session: &Session,
    flags: &Parsed,
    operands: &[String],
) -> Result<Location> {
    let existing = Existing::find_on(session, flags, operands).await?;
    if let Some(found) = place::find(session, flags, &existing, Effect::None).await? {
        found.check_services()?;
        return Ok(Location::Cluster(found));
    }

    let (project, services) = existing.adopt(session).await?;
    Ok(Location::Engine(project, services))
}

/// Loads a project for a command that only the engine has, and fails if it runs on the cluster.
pub(super) async fn on_engine(
    session: &Session,
    flags: &Parsed,
    command: &str,
    advice: &str,
) -> Result<(Project, Vec<String>)> {
    match locate(session, flags, &flags.operands).await? {
        Location::Engine(project, services) => Ok((project, services)),
        Location::Cluster(found) => Err(found.refusal(command, advice)),
    }
}

/// Returns the engine's containers that run a project.
///
/// For a project on the cluster those are the selected pods' containers, named by their IDs.
pub(super) async fn engine_containers(
    session: &Session,
    flags: &Parsed,
    operands: &[String],
) -> Result<Vec<ContainerSummary>> {
    match locate(session, flags, operands).await? {
        Location::Engine(project, _) => Ok(all_containers(&session.client, &project.name).await?),
        Location::Cluster(found) => found.engine_containers(session, flags).await,
    }
}

/// Returns a loaded project on the cluster, for a command that would start it on the engine.
pub(super) async fn find_loaded(
    session: &Session,
    flags: &Parsed,
    project: &Project,
) -> Result<Option<ClusterProject>> {
    place::find(session, flags, &whole(project), Effect::Starts).await
}

/// Returns a project on the cluster, if `error` says that it has a name and no file.
pub(super) async fn find_without_file(
    session: &Session,
    flags: &Parsed,
    error: anyhow::Error,
) -> Result<ClusterProject> {
    let Some(Error::NoComposeFile { name: Some(name), .. }) = error.downcast_ref() else {
        return Err(error);
    };
    let project = named(name.clone());
    find_loaded(session, flags, &project).await?.ok_or(error)
}

fn whole(project: &Project) -> Existing {
    Existing { project: project.clone(), services: Vec::new(), is_by_name: false }
}

/// Runs `up` on the cluster if the project is there, and then returns its exit code.
pub(super) async fn follow_up(
    session: &Session,
    flags: &Parsed,
    project: &Project,
    is_create: bool,
    checkout: Option<&Path>,
) -> Result<Option<i32>> {
    if flags.off("cluster") && !is_create {
        return_to_engine(session, flags, project).await?;
    }
    let Some(found) = find_loaded(session, flags, project).await? else { return Ok(None) };
    if is_create {
        return Err(found.refusal("create", "use `up`"));
    }

    let mut all = super::up::UP.flags.iter().copied().flatten();
    let is_unsupported = |flag: &&Flag| {
        !UP_FLAGS_ON_CLUSTER.contains(&flag.long) && flags.given(flag.long) && !flags.off(flag.long)
    };
    if let Some(flag) = all.find(is_unsupported) {
        refuse(flags, &[flag.long])?;
    }

    let mut words = spell(flags, super::up::UP.flags);
    words.retain(|word| UP_FLAGS_ON_CLUSTER.contains(&flag_name(word)));
    let mut command = program(session)?;
    command.args(["up", "--cluster"]).args(words);
    command.args(found.address.iter().filter(|word| word.starts_with("--namespace=")));
    command.arg(format!("--host={}", session.client.endpoint)).arg("--").args(&flags.operands);
    match checkout {
        // The checkout stays locked, and may have to be restored.
        Some(_) => wait_for(command).await.map(Some),
        None => exec(command).map(Some),
    }
}

/// Returns the name in `--NAME` or `--NAME=VALUE`.
fn flag_name(word: &str) -> &str {
    word.trim_start_matches('-').split('=').next().unwrap_or_default()
}

/// Runs `compose scale` on the cluster if the project is there.
pub(super) async fn follow_scale(
    session: &Session,
    flags: &Parsed,
    project: &Project,
) -> Result<Option<i32>> {
    let found = find_loaded(session, flags, project).await?;
    found.map(|found| found.run(session, "scale", Vec::new(), &flags.operands)).transpose()
}

/// Makes the engine a project's place, for `up --cluster=false`, unless it still runs on the cluster.
async fn return_to_engine(session: &Session, flags: &Parsed, project: &Project) -> Result<()> {
    let name = &project.name;
    let namespace = match place::recorded(session, name).await? {
        Some(Place::Cluster { namespace }) => namespace,
        Some(Place::Elsewhere { .. }) => return take_back(session, flags, name).await,
        Some(Place::Engine) | None => return Ok(()),
    };

    let existing = whole(project);
    let unflagged = Parsed::default();
    let found =
        ClusterProject::find(session, &unflagged, &existing, Some(&namespace), IfUnreachable::Warn);
    match found.await? {
        Some(found) if found.details.is_moving => bail!("{name} is being moved"),
        Some(found) if found.listing.has_services => {
            warn(format!(
                "{name} runs on the cluster, and this starts a second copy with other volumes. \
                 Commands reach it with --cluster=false"
            ));
            return Ok(());
        }
        Some(found) if found.listing.has_volumes => warn(format!(
            "{name} starts without the data of its volumes on the cluster, which `isopod move --to \
             engine` would bring along"
        )),
        _ => {}
    }

    if !flags.on("dry-run") {
        session.client.apps().set_place(name, Place::Engine).await?;
    }
    Ok(())
}

/// Makes the engine the place of a project that has moved to another machine.
async fn take_back(session: &Session, flags: &Parsed, name: &str) -> Result<()> {
    // A move that is under way holds the lock.
    let _lock = super::application::lock(session, name, "up").await?;
    let Some(Place::Elsewhere { host }) = place::recorded(session, name).await? else {
        return Ok(());
    };
    warn(format!(
        "{name} has moved to {host}, and this starts a second copy on the data that is left here. \
         `isopod move` from there would bring the present data"
    ));
    if flags.on("dry-run") {
        return Ok(());
    }

    let all = isopod_compose_executor::all_containers(&session.client, name).await?;
    for forwarder in all.iter().filter(|it| it.labels.contains_key(FORWARD_LABEL)) {
        let options = RemoveOptions { force: false, volumes: true };
        session.client.containers().remove(&forwarder.id, options).await?;
    }
    session.client.apps().set_place(name, Place::Engine).await?;
    Ok(())
}

impl ClusterProject {
    /// Looks at the cluster that the flags name. Without `--cluster`, that is only one of which
    /// the engine's machine is a node: `$KUBECONFIG` may lead to somebody's production.
    /// `namespace` is the one in the engine's record.
    pub(super) async fn find(
        session: &Session,
        flags: &Parsed,
        existing: &Existing,
        namespace: Option<&str>,
        if_unreachable: IfUnreachable,
    ) -> Result<Option<Self>> {
        let endpoint = &session.client.endpoint;
        let is_requested = flags.on("cluster");
        if !is_requested
            && (flags.off("cluster") || !session.has_cluster_part || !may_be_a_nodes(endpoint))
        {
            return Ok(None);
        }

        let mut address = spell(flags, &[CLUSTER]);
        address.extend(namespace.map(|name| format!("--namespace={name}")));
        address.push(format!("--project-name={}", existing.project.name));
        if session.is_host_named || !is_requested {
            address.push(format!("--host={endpoint}"));
        }
        let known = existing.project.services.keys().chain(existing.project.disabled.keys());
        address.extend(known.chain(&existing.services).map(|name| format!("--service={name}")));

        let mut command = program(session)?;
        command.args([PART, "list"]).args(&address).stdin(Stdio::null()).stdout(Stdio::piped());
        command.args((if_unreachable == IfUnreachable::Fail).then_some("--must-answer"));
        let output = command.spawn().context("ask the cluster")?.wait_with_output().await?;
        ensure!(output.status.success(), "cannot list the project on the cluster");

        let listing: Option<ClusterListing> =
            serde_json::from_slice(&output.stdout).context("read the cluster's answer")?;
        let details: Option<Details> =
            serde_json::from_slice(&output.stdout).context("read the cluster's answer")?;
        let details = Box::new(details.unwrap_or_default());
        let Existing { project, services, .. } = existing.clone();
        Ok(listing.map(|listing| Self { project, services, listing, details, address }))
    }

    /// Returns the application's record on the cluster.
    pub(super) fn record(&self) -> Result<Application> {
        let record = self.details.record.clone().context("the cluster's answer has no record")?;
        record.map_err(anyhow::Error::msg)
    }

    /// Fails if a selected service is neither in the files nor on the cluster.
    pub(super) fn check_services(&self) -> Result<()> {
        for name in &self.services {
            let runs = self.listing.containers.iter().any(|pod| pod.service() == name);
            // A scheduled service has no pod before its first run.
            let record = self.details.record.iter().flatten();
            let mut releases = record.filter_map(Application::current_release);
            let is_deployed = runs || releases.any(|it| it.services.contains_key(name));
            ensure!(is_deployed || self.project.service(name).is_some(), "no such service: {name}");
        }
        Ok(())
    }

    /// Returns the selected pods.
    pub(super) fn pods(&self) -> impl Iterator<Item = &ContainerSummary> {
        let is_selected = |pod: &&ContainerSummary| {
            self.services.is_empty() || self.services.iter().any(|name| name == pod.service())
        };
        self.listing.containers.iter().filter(is_selected)
    }

    /// Returns the containers of the selected pods, named by their IDs on the engine.
    ///
    /// Kubernetes' API cannot do for a pod all that an engine does for a container. So those
    /// commands go to the engine, and fail for a pod of another node.
    pub(super) async fn engine_containers(
        &self,
        session: &Session,
        flags: &Parsed,
    ) -> Result<Vec<ContainerSummary>> {
        let index = flags.int("index").filter(|index| *index > 0);
        let is_selected = |pod: &&ContainerSummary| {
            pod.state == "running" && index.is_none_or(|index| i64::from(pod.number()) == index)
        };

        let mut containers = Vec::new();
        for pod in self.pods().filter(is_selected) {
            let Some(id) = self.details.container_ids.get(&pod.id) else { continue };
            ensure!(
                optional(session.client.containers().inspect(id).await)?.is_some(),
                "the pod {} runs on another node of the cluster, and only that node's engine can \
                 do this: name it with --host and add --cluster, or choose a pod with --index",
                pod.id
            );
            containers.push(ContainerSummary { names: vec![id.clone()], ..pod.clone() });
        }
        Ok(containers)
    }

    /// Returns the error of a command that has no meaning for pods.
    pub(super) fn refusal(&self, command: &str, advice: &str) -> anyhow::Error {
        anyhow::anyhow!(
            "{} runs on the cluster, which does not support `compose {command}`: {advice}",
            self.project.name
        )
    }

    /// Says where else the project runs. No command guesses which of its copies is meant.
    pub(super) fn mention_other_namespaces(&self) {
        for namespace in &self.listing.other_namespaces {
            warn(format!(
                "the project runs in the namespace {namespace} of the cluster: add --cluster \
                 --namespace {namespace}"
            ));
        }
    }

    /// Runs a command of [`PART`] that prints JSON. Returns `None` if it has failed and said why.
    pub(super) async fn ask<T: serde::de::DeserializeOwned>(
        &self,
        session: &Session,
        name: &str,
        words: &[&str],
    ) -> Result<Option<T>> {
        let mut command = program(session)?;
        command.args([PART, name]).args(&self.address).args(words);
        command.stdin(Stdio::null()).stdout(Stdio::piped());
        let output = command.spawn().context("ask the cluster")?.wait_with_output().await?;

        let answer = output.status.success().then(|| serde_json::from_slice(&output.stdout));
        answer.transpose().context("read the cluster's answer")
    }

    /// Runs a command of [`PART`] that reads a request as JSON, and returns its exit code.
    pub(super) async fn send(
        &self,
        session: &Session,
        name: &str,
        request: &impl serde::Serialize,
    ) -> Result<i32> {
        let mut command = program(session)?;
        command.args([PART, name]).args(&self.address).stdin(Stdio::piped());
        let mut child = command.spawn().context("run the cluster's command")?;

        let mut input = child.stdin.take().expect("it was piped");
        // A command that ends without reading has said why.
        input.write_all(&serde_json::to_vec(request)?).await.ok();
        drop(input);
        Ok(child.wait().await?.code().unwrap_or(1))
    }

    /// Runs a command of [`PART`], in place of this process.
    pub(super) fn run(
        &self,
        session: &Session,
        name: &str,
        flags: Vec<String>,
        operands: &[String],
    ) -> Result<i32> {
        let mut command = program(session)?;
        command.args([PART, name]).args(&self.address).args(flags).arg("--").args(operands);
        exec(command)
    }
}

/// Fails if a flag is given that has no meaning for pods.
pub(super) fn refuse(flags: &Parsed, names: &[&str]) -> Result<()> {
    match names.iter().find(|name| flags.given(name) && !flags.off(name)) {
        Some(name) => bail!("the project runs on the cluster, which does not support --{name}"),
        None => Ok(()),
    }
}

/// Returns the cluster's own `up` or `down`, which refuses the flags that it lacks.
pub(super) fn forward(
    session: &Session,
    name: &str,
    tables: &[&[Flag]],
    flags: &Parsed,
) -> Result<Command> {
    let mut command = program(session)?;
    let mut words = spell(flags, tables);
    words.retain(|word| !word.starts_with("--all-resources"));
    if flags.on("all-resources") {
        super::console::warn("--all-resources has no effect on a cluster");
    }
    command.arg(name).args(words);
    if session.is_host_named {
        command.arg(format!("--host={}", session.client.endpoint));
    }
    command.arg("--").args(&flags.operands);
    Ok(command)
}

/// Reports whether an engine is the one that a node on its machine would use. Any other socket,
/// such as a scratch engine's or a forwarded one, says nothing about that machine's cluster.
fn may_be_a_nodes(endpoint: &Endpoint) -> bool {
    match endpoint {
        Endpoint::Unix(_) => {
            let named = std::env::var("ISOPOD_HOST").ok();
            let named = named.and_then(|host| Endpoint::parse(&host, PLAIN_PORT).ok());
            *endpoint == named.unwrap_or_else(Endpoint::default_socket)
        }
        Endpoint::Tcp(url) => {
            url.strip_prefix("ssh://").is_some_and(|it| !it.trim_end_matches('/').contains('/'))
        }
    }
}

fn program(session: &Session) -> Result<Command> {
    ensure!(session.has_cluster_part, "this isopod was built without the cluster");
    let mut command = Command::new("/proc/self/exe");
    command.arg0("isopod").kill_on_drop(true);
    Ok(command)
}

/// Becomes the command, so that a signal reaches it.
pub(super) fn exec(mut command: Command) -> Result<i32> {
    Err(command.as_std_mut().exec()).context("run the cluster's command")
}

/// Runs the command, and returns its exit code.
pub(super) async fn wait_for(mut command: Command) -> Result<i32> {
    Ok(command.status().await.context("run the cluster's command")?.code().unwrap_or(1))
}
