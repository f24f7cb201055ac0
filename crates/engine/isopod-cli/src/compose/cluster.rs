//! Follows a project onto a cluster.
//!
//! This crate knows no Kubernetes. It runs the cluster's part of the program, which the binary
//! may lack.

use std::os::unix::process::CommandExt;
use std::process::Stdio;

use anyhow::{Context, Result, bail, ensure};
use isopod_client::{Endpoint, PLAIN_PORT};
use isopod_compose::Project;
use isopod_compose_executor::{ClusterListing, Labeled, all_containers};
use tokio::process::Command;

use super::console::warn;
use super::project::Existing;
use crate::args::{Flag, Parsed, boolean, spell, text};
use crate::session::Session;

/// The internal part that acts on a project by its name.
pub(crate) const PART: &str = "kube-project";

/// The flags that choose a cluster. In `compose logs`, `-n` is `--tail`.
pub(super) static CLUSTER: &[Flag] = &flags(' ');
pub(super) static CLUSTER_WITH_SHORT_FORMS: &[Flag] = &flags('n');

/// The flags of `up` that only the cluster has.
pub(super) static CLUSTER_UP: &[Flag] = &[
    text("registry", ' ', "With --cluster: push the built images below this HOST[/PATH]"),
    text("storage-class", ' ', "With --cluster: storage class of new volumes"),
    text("volume-size", ' ', "With --cluster: size of new volumes"),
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
    /// The flags of [`PART`] that name the cluster and the project.
    address: Vec<String>,
}

/// Returns whether `--cluster` is given. Without it, the flags that depend on it are refused.
pub(super) fn is_requested(flags: &Parsed) -> Result<bool> {
    let mut dependent = CLUSTER.iter().chain(CLUSTER_UP).filter(|flag| flag.long != "cluster");
    match dependent.find(|flag| flags.given(flag.long)) {
        Some(flag) if !flags.on("cluster") => bail!("--{} requires --cluster", flag.long),
        _ => Ok(flags.on("cluster")),
    }
}

/// Finds a project: on the engine if it has containers there, or else on the cluster.
pub(super) async fn locate(
    session: &Session,
    flags: &Parsed,
    operands: &[String],
) -> Result<Location> {
    let existing = Existing::find(flags, operands)?;
    let is_requested = is_requested(flags)?;

    if (is_requested || all_containers(&session.client, &existing.project.name).await?.is_empty())
        && let Some(found) =
            ClusterProject::find(session, flags, &existing, IfUnreachable::Warn).await?
    {
        if is_requested || found.listing.has_services {
            found.check_services()?;
            return Ok(Location::Cluster(found));
        }
        found.mention_other_namespaces();
    }

    let (project, services) = existing.adopt(session).await?;
    Ok(Location::Engine(project, services))
}

/// Warns if `up` is about to start on the engine a project that runs on the machine's cluster.
pub(super) async fn warn_of_second_copy(
    session: &Session,
    flags: &Parsed,
    project: &Project,
) -> Result<()> {
    if !all_containers(&session.client, &project.name).await?.is_empty() {
        return Ok(());
    }

    let existing = Existing { project: project.clone(), services: Vec::new(), is_by_name: false };
    // The engine works without the cluster, whose part has printed the cause of a failure.
    let found = ClusterProject::find(session, flags, &existing, IfUnreachable::Warn).await;
    if found.ok().flatten().is_some_and(|it| it.listing.has_services) {
        warn(format!(
            "{} runs on the cluster: add --cluster to update it there. Without that flag, `up` \
             starts a second copy on the engine, with other volumes",
            project.name
        ));
    }
    Ok(())
}

impl ClusterProject {
    /// Looks at the cluster that the flags name. Without `--cluster`, that is only one of which
    /// the engine's machine is a node: `$KUBECONFIG` may lead to somebody's production.
    pub(super) async fn find(
        session: &Session,
        flags: &Parsed,
        existing: &Existing,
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
        let Existing { project, services, .. } = existing.clone();
        Ok(listing.map(|listing| Self { project, services, listing, address }))
    }

    /// Fails if a selected service is neither in the files nor on the cluster.
    pub(super) fn check_services(&self) -> Result<()> {
        for name in &self.services {
            let runs = self.listing.containers.iter().any(|pod| pod.service() == name);
            ensure!(runs || self.project.service(name).is_some(), "no such service: {name}");
        }
        Ok(())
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
    command.arg(name).args(spell(flags, tables));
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
