//! Follows a project onto a cluster, where `isopod-app-cluster` carries the command out.

use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;

use anyhow::{Result, bail, ensure};
use isopod_app_api::Scope;
use isopod_app_cluster::{Address, Deployed, MANIFEST_FLAGS, Reach, names_manifests};
use isopod_app_commands::flags::scope;
use isopod_app_server::place::{Effect, IfUnreachable, OnCluster, Search};
use isopod_client::api::RemoveOptions;
use isopod_client::api::apps::{Application, FORWARD_LABEL, Place, parent_of};
use isopod_client::api::optional;
use isopod_client::{Client, Endpoint, PLAIN_PORT};
use isopod_compose::Project;
use isopod_compose_executor::{ClusterListing, Error, Labeled, all_containers};
use isopod_docker_cli::args::{Flag, Parsed, reparse, spell};
use isopod_docker_cli::output::is_broken_pipe;
use isopod_docker_cli::session::{Exit, Session};
use isopod_docker_types::ContainerSummary;

use super::console::warn;
use super::init::SERVERS_FILE;
use super::project::{Existing, named};

/// The internal part that a binary with the cluster has.
pub const PART: &str = "kube-project";

/// The flags of `up` and `down` that a compose project on a cluster takes beside [`MANIFEST_FLAGS`].
const PROJECT_FLAGS: [&str; 17] = [
    "acme-server",
    "backup",
    "env-file",
    "existing",
    "file",
    "profile",
    "progress",
    "project-directory",
    "project-name",
    "quiet-build",
    "quiet-pull",
    "registry",
    "remove-orphans",
    "scale",
    "storage-class",
    "volume-size",
    "yes",
];

/// The place where a project runs.
pub(super) enum Location {
    /// The engine, or nowhere. The names are those of the selected services.
    Engine(Project, Vec<String>),
    Cluster(ClusterProject),
}

/// A project on a cluster.
pub(super) struct ClusterProject {
    pub(super) project: Project,
    /// The selected services.
    pub(super) services: Vec<String>,
    pub(super) listing: ClusterListing,
    pub(super) deployed: Box<Deployed>,
    /// The ID of each started pod's container on the engine of its node, by the pod's name.
    container_ids: BTreeMap<String, String>,
}

/// Returns the search for an application from this process.
pub(super) fn search<'a>(
    session: &'a Session,
    flags: &Parsed,
    scope: &'a Scope,
) -> Result<Search<'a>> {
    let cluster = match reach(session, flags) {
        Some(reach) => Some((reach, address(session, flags)?)),
        None => None,
    };
    Ok(Search { engine: &session.client, cluster, scope })
}

/// Returns the application on the cluster, or `None` if it belongs to the engine.
async fn find(
    session: &Session,
    flags: &Parsed,
    existing: &Existing,
    effect: Effect,
) -> Result<Option<OnCluster>> {
    let Existing { project, services, .. } = existing;
    let known = project.services.keys().chain(project.disabled.keys()).chain(services);
    // `up` checks `--existing` once it has loaded its project.
    let scope = Scope { existing: None, ..scope(flags)? };
    search(session, flags, &scope)?
        .find(&project.name, &Vec::from_iter(known.cloned()), effect)
        .await
}

/// Reads the project that the flags and operands name.
pub(super) async fn read_project(
    session: &Session,
    flags: &Parsed,
    operands: &[String],
) -> Result<Existing> {
    Existing::find_on(session, flags, operands).await.inspect_err(|error| {
        // The server may store it. The loader gives this cause only as text.
        let lacks_variable = format!("{error:#}").contains("required variable");
        let is_for_this_machine = is_local(session) && !flags.on("cluster");
        if lacks_variable && is_for_this_machine && Path::new(SERVERS_FILE).is_file() {
            warn(format!("this command is for this machine: {}", servers_advice()));
        }
    })
}

/// Finds the place where a project runs.
pub(super) async fn locate(
    session: &Session,
    flags: &Parsed,
    operands: &[String],
) -> Result<Location> {
    let existing = read_project(session, flags, operands).await?;
    if let Some(found) = find(session, flags, &existing, Effect::None).await? {
        found
            .check_services(&existing.services, |name| existing.project.service(name).is_some())?;
        return Ok(Location::Cluster(ClusterProject::new(existing, found)));
    }

    let (project, services) = existing.adopt(session).await?;
    mention_servers(session, &project).await;
    Ok(Location::Engine(project, services))
}

/// Warns if this machine has nothing of a project that names its servers, as `compose` ignores them.
pub(super) async fn mention_servers(session: &Session, project: &Project) {
    if !is_local(session) || !project.directory.join(SERVERS_FILE).is_file() {
        return;
    }

    // The command itself reports an engine that does not answer.
    let name = &project.name;
    if all_containers(&session.client, name).await.is_ok_and(|all| all.is_empty()) {
        warn(format!("{name} has no container on this machine: {}", servers_advice()));
    }
}

fn is_local(session: &Session) -> bool {
    matches!(session.client.endpoint, Endpoint::Unix(_))
}

fn servers_advice() -> String {
    format!("for the server in {SERVERS_FILE}, add --host ssh://USER@HOST")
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
    let existing = whole(project);
    let found = find(session, flags, &existing, Effect::Starts).await?;
    Ok(found.map(|found| ClusterProject::new(existing, found)))
}

/// Gives this machine's engine the present variables of an application that is on the cluster. The
/// engine has only a copy, which a change through another server does not reach.
pub(super) async fn refresh_variables(session: &Session, flags: &Parsed, name: &str) -> Result<()> {
    // Only `--cluster` finds a project that has no services. It fails without a running server, which
    // a first deployment has yet to start. A release refuses variables that this has missed.
    let existing = whole(&named(name.to_owned()));
    let is_cluster_up =
        flags.on("cluster") && find(session, flags, &existing, Effect::None).await.is_ok();
    let is_specific = is_cluster_up || flags.off("cluster") || flags.given("namespace");
    let unflagged = Parsed::default();
    let own_flags = if is_specific { flags } else { &unflagged };

    // A preview has its application's variables for previews, also before its first deployment.
    let parent = parent_of(name).filter(|_| !flags.off("cluster")).map(|it| (it, &unflagged));
    for (name, flags) in parent.into_iter().chain([(name, own_flags)]) {
        let existing = whole(&named(name.to_owned()));
        if let Some(found) = find(session, flags, &existing, Effect::None).await? {
            found.deployed.variables().await?;
        }
    }
    Ok(())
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

/// Returns the cluster that has the project of an `up`, if one does.
pub(super) async fn follow_up(
    session: &Session,
    flags: &Parsed,
    project: &Project,
    is_create: bool,
) -> Result<Option<Address>> {
    if flags.off("cluster") && !is_create {
        return_to_engine(session, flags, project).await?;
    }
    let Some(found) = find_loaded(session, flags, project).await? else { return Ok(None) };
    if is_create {
        return Err(found.refusal("create", "use `up`"));
    }

    refuse_others(flags, super::up::UP.flags)?;
    Ok(Some(found.deployed.address))
}

/// Makes the engine a project's place, for `up --cluster=false`, unless it still runs on the cluster.
async fn return_to_engine(session: &Session, flags: &Parsed, project: &Project) -> Result<()> {
    let name = &project.name;
    let anywhere = Scope::default();
    let search = search(session, &Parsed::default(), &anywhere)?;
    let namespace = match search.recorded(name).await? {
        Some(Place::Cluster { namespace }) => namespace,
        Some(Place::Elsewhere { .. }) => return take_back(session, flags, &search, name).await,
        Some(Place::Engine) | None => return Ok(()),
    };

    match search.ask_cluster(name, &[], Some(&namespace), IfUnreachable::Warn).await? {
        Some(found) if found.is_moving => bail!("{name} is being moved"),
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
async fn take_back(
    session: &Session,
    flags: &Parsed,
    search: &Search<'_>,
    name: &str,
) -> Result<()> {
    // A move that is under way holds the lock.
    let _lock = super::application::lock(session, name, "up").await?;
    let Some(Place::Elsewhere { host }) = search.recorded(name).await? else {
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
    fn new(Existing { project, services, .. }: Existing, found: OnCluster) -> Self {
        let OnCluster { deployed, listing, container_ids, is_moving: _ } = found;
        Self { project, services, listing, deployed, container_ids }
    }

    /// Returns the application's record on the cluster.
    pub(super) fn record(&self) -> Result<Application> {
        self.deployed.record.clone().map_err(anyhow::Error::msg)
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
            let Some(id) = self.container_ids.get(&pod.id) else { continue };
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
}

/// Fails if a flag is given that has no meaning for pods.
pub(super) fn refuse(flags: &Parsed, names: &[&str]) -> Result<()> {
    match names.iter().find(|name| flags.given(name) && !flags.off(name)) {
        Some(name) => bail!("the project runs on the cluster, which does not support --{name}"),
        None => Ok(()),
    }
}

/// Reports whether an engine is the one that a node on its machine would use. Any other socket,
/// such as a scratch engine's or a forwarded one, says nothing about that machine's cluster.
fn may_be_a_nodes(endpoint: &Endpoint) -> bool {
    match endpoint {
        Endpoint::Unix(_) => {
            *endpoint == node_endpoint().unwrap_or_else(|_| Endpoint::default_socket())
        }
        Endpoint::Tcp(url) => {
            url.strip_prefix("ssh://").is_some_and(|it| !it.trim_end_matches('/').contains('/'))
        }
    }
}

/// Returns the flags of `up` or `down` that are given, and that a folder of manifests does not take.
fn beyond_manifests(flags: &Parsed, tables: &[&[Flag]]) -> Vec<&'static str> {
    let names = tables.iter().copied().flatten().map(|flag| flag.long);
    names.filter(|name| flags.given(name) && !MANIFEST_FLAGS.contains(name)).collect()
}

/// Fails if a flag of `up` or `down` is given that a project on the cluster does not take.
pub(super) fn refuse_others(flags: &Parsed, tables: &[&[Flag]]) -> Result<()> {
    let mut others = beyond_manifests(flags, tables);
    others.retain(|name| !PROJECT_FLAGS.contains(name) && *name != "all-resources");

    if flags.on("all-resources") {
        warn("--all-resources has no effect on a cluster");
    }
    refuse(flags, &others)
}

/// Fails if a flag is given that a folder of manifests does not take.
pub(super) fn refuse_for_manifests(flags: &Parsed, tables: &[&[Flag]]) -> Result<()> {
    match beyond_manifests(flags, tables).first() {
        Some(name) => bail!("--{name} applies only to a compose project"),
        None => Ok(()),
    }
}

/// Adds `--cluster` to an `up` or `down` of a folder that has only manifests.
pub(super) fn follow_manifests(
    session: &Session,
    flags: Parsed,
    tables: &[&'static [Flag]],
) -> Result<Parsed> {
    let is_open = session.has_cluster_part && !flags.given("cluster");
    if !is_open || !beyond_manifests(&flags, tables).is_empty() || !names_manifests(&flags.operands)
    {
        return Ok(flags);
    }
    let mut words = spell(&flags, tables);
    words.push("--cluster".to_owned());
    reparse(tables, &words, flags.operands.clone())
}

/// Returns the session for an `up --cluster`. Unless `--host` names a machine, it has the engine that a
/// node of this machine uses, whatever Docker's variables say.
pub(super) fn node_session(session: Rc<Session>) -> Result<Rc<Session>> {
    if session.is_host_named {
        return Ok(session);
    }
    let client = Client::new(node_endpoint()?, true, None);
    let mut own = Session::new(session.program.clone(), client, session.config_directory().into());
    own.has_cluster_part = session.has_cluster_part;
    Ok(Rc::new(own))
}

fn node_endpoint() -> Result<Endpoint> {
    match std::env::var("ISOPOD_HOST") {
        Ok(host) if !host.is_empty() => Ok(Endpoint::parse(&host, PLAIN_PORT)?),
        _ => Ok(Endpoint::default_socket()),
    }
}

/// Returns the clusters that a command may use, if any.
pub(super) fn reach(session: &Session, flags: &Parsed) -> Option<Reach> {
    if flags.on("cluster") {
        return Some(Reach::Named);
    }
    let may_follow = !flags.off("cluster") && session.has_cluster_part;
    (may_follow && may_be_a_nodes(&session.client.endpoint)).then_some(Reach::OwnOnly)
}

/// Returns the way to the cluster. Without `--cluster`, it leads through the engine's machine.
pub(super) fn address(session: &Session, flags: &Parsed) -> Result<Address> {
    ensure!(session.has_cluster_part, "this isopod was built without the cluster");
    let is_through_engine = session.is_host_named || !flags.on("cluster");
    let host = is_through_engine.then(|| session.client.endpoint.clone());
    Ok(Address { host, ..Address::from_flags(flags)? })
}

/// Runs an operation on the cluster. Its exit code and message are those of the cluster's commands.
pub(super) fn run(
    operation: impl Future<Output = Result<()>>,
) -> impl Future<Output = Result<i32>> {
    // These futures are large, and would otherwise be part of every command's.
    let operation = Box::pin(operation);
    async {
        let Err(error) = operation.await else { return Ok(0) };
        match error.downcast_ref() {
            Some(isopod_app_cluster::Exit(code)) => Ok(*code),
            None if is_broken_pipe(&error) => Err(error),
            None => {
                let message = format!("isopod: {}", isopod_base::chain(error.as_ref()));
                // The worker of an upload still needs the losses.
                Err(error.context(Exit { code: 1, message }))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use isopod_app_cluster::given_wait_timeout;

    #[test]
    fn a_timeout_of_zero_is_the_default_as_on_the_engine() {
        let words = ["--wait-timeout=0".to_owned()];
        let flags = isopod_docker_cli::args::reparse(crate::up::UP.flags, &words, vec![]).unwrap();
        assert_eq!(given_wait_timeout(&flags), None);
    }
}
