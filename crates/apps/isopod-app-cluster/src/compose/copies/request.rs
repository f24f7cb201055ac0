//! The client's part of a migration: `up` plans one, hands it to the servers, and waits.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use isopod_app_move::mover::Progress;
use isopod_app_move::transfer::plan::HOSTNAME_LABEL;
use isopod_app_move::{Kind, Phase};
use isopod_client::api::apps::DataPaths;
use isopod_command::output::sanitize;
use isopod_compose::Project;
use isopod_compose_executor::data::has_data;
use isopod_kube_client::{Client, Query};
use isopod_kube_compose::{Application, COPIES, Target, claim_of_path};
use isopod_kube_operations::objects;
use isopod_kube_operations::relocation::is_open;
use isopod_kube_operations::status::Members;
use isopod_kube_replicas::{CLASS, lack};
use isopod_kube_types::core::{Node, PersistentVolumeClaim};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Json, Meta, Quantity};
use serde_json::Value;

use super::record::{Migration, Source, Volume};
use super::{check_cluster, claims, is_replicated};
use crate::compose::volumes::Deployed;
use crate::compose::{namespace_object, rollout, warn};
use crate::console::stdout;
use crate::lifecycle::{Controller, host_path, view};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The time for which the client goes on asking servers that do not answer, or do not begin.
const PATIENCE: Duration = Duration::from_secs(120);

/// The directories whose files are to go into replicated volumes, each with its node's host name.
pub(crate) type Directories = BTreeMap<PathBuf, String>;

/// Tells the conversion of a project with two copies which claims will take over its directories.
pub(crate) fn claim_directories(
    project: &Project,
    paths: &DataPaths,
    target: &mut Target,
) -> Result<Directories> {
    let mut directories = Directories::new();
    if !project.is_replicated()? {
        return Ok(directories);
    }

    let first_machine = target.data_node.take();
    let is_outermost = |path: &Path| !path.ancestors().skip(1).any(|it| paths.contains_key(it));
    for (relative, path) in paths.iter().filter(|(relative, _)| is_outermost(relative)) {
        let claim = claim_of_path(relative);
        // The conversion refuses a file, and a directory that is in use beside its claim. A path
        // that cannot be examined here passes for a directory, and the server checks it before it copies.
        if target.claims.contains_key(&claim) || path.is_file() {
            continue;
        }

        let recorded = target.data_locations.iter().find(|it| it.path.starts_with(path));
        let local = if has_data(path) { target.local_node.as_ref() } else { None };
        if let Some(node) = recorded.map(|it| &it.node).or(first_machine.as_ref()).or(local) {
            directories.insert(path.clone(), node.clone());
            target.data_locations.retain(|it| !it.path.starts_with(path));
            target.replaced_paths.insert(path.clone(), claim);
        }
    }
    Ok(directories)
}

impl Migration {
    /// Returns the migration that gives a project's data the number of copies that its file names.
    ///
    /// A claim keeps its size, unless the user has passed `--volume-size`, which is `chosen_size`.
    pub(crate) async fn plan(
        client: &Client,
        project: &Project,
        deployed: &Deployed,
        target: &Target,
        application: &Application,
        directories: &Directories,
        chosen_size: Option<&str>,
    ) -> Result<Option<Self>> {
        // An old checkout, whose file merely lacks `copies`, must not take the second copy away.
        if !names_copies(project) {
            return Ok(None);
        }
        if !project.is_replicated()? {
            return Self::to_one_copy(client, project, deployed, target, chosen_size).await;
        }

        let controllers = deployed.typed_controllers();
        let changes =
            |old: &PersistentVolumeClaim| needs_second_copy(old, application, &controllers);
        let mut volumes = Vec::new();
        let mut holders = BTreeSet::new();
        let old_claims = Vec::from_iter(deployed.claims.iter().map(view));
        for old in old_claims.iter().filter(|it| changes(it)) {
            let claim = successor(old, target, chosen_size, true)?;
            volumes.push(Volume { claim, source: Source::Claim { uid: old.uid().into() } });
        }
        for (path, hostname) in directories {
            let Some(claim) = application.claims.get(&target.replaced_paths[path]) else {
                ensure_unmounted(path, &controllers)?;
                continue;
            };
            volumes.push(Volume { claim: view(claim), source: Source::Directory(path.clone()) });
            holders.insert(hostname.clone());
        }
        if volumes.is_empty() {
            return Ok(None);
        }

        // New volumes join the project's group, so its primary counts too.
        for old in old_claims.iter().filter(|it| changes(it) || is_replicated(it)) {
            holders.extend(claims::locate(client, old).await?.map(|place| place.node));
        }
        let node = choose_driver(client, &holders).await?;
        Ok(Some(Self::new(project, target, &node, volumes)))
    }

    /// Returns the migration that takes the second copy from the claims which `copies` has given one.
    pub(crate) async fn to_one_copy(
        client: &Client,
        project: &Project,
        deployed: &Deployed,
        target: &Target,
        chosen_size: Option<&str>,
    ) -> Result<Option<Self>> {
        let mut volumes = Vec::new();
        let mut holders = BTreeSet::new();
        let old_claims = deployed.claims.iter().map(view::<PersistentVolumeClaim>);
        for old in old_claims.filter(|it| it.annotation(COPIES).is_some()) {
            holders.extend(claims::locate(client, &old).await?.map(|place| place.node));
            let claim = successor(&old, target, chosen_size, false)?;
            volumes.push(Volume { claim, source: Source::Claim { uid: old.uid().into() } });
        }
        if volumes.is_empty() {
            return Ok(None);
        }
        let node = choose_server(client, &holders).await?;
        Ok(Some(Self::new(project, target, &node, volumes)))
    }

    fn new(project: &Project, target: &Target, node: &Node, volumes: Vec<Volume>) -> Self {
        Self {
            id: isopod_base::id::full()[..12].to_owned(),
            project: project.name.clone(),
            namespace: target.namespace.clone(),
            node: node.name().to_owned(),
            hostname: node.label(HOSTNAME_LABEL).unwrap_or(node.name()).to_owned(),
            volumes,
            running: BTreeSet::new(),
            obsolete: BTreeSet::new(),
            progress: Progress::new(Kind::Move),
            revision: String::new(),
        }
    }

    /// Returns the claims that take over directories.
    pub(crate) fn new_claims(&self) -> impl Iterator<Item = Value> {
        let new = self.volumes.iter().filter(|it| matches!(it.source, Source::Directory(_)));
        new.map(|volume| volume.claim.to_json())
    }

    /// Hands the migration to the servers, and waits for its end.
    pub(crate) async fn submit(mut self, client: &Client) -> Result<()> {
        let last = Self::read(client).await.context("cannot change the number of copies")?;
        if let Some(last) = last {
            ensure!(
                last.progress.phase.is_final(),
                "{} is changing its number of copies; try again when that has ended",
                last.project
            );
            self.revision = last.revision;
        }
        rollout::create_missing(client, &namespace_object(&self.namespace, &self.project)).await?;
        self.save(client).await.context("cannot change the number of copies; try again")?;

        for Volume { claim, source } in &self.volumes {
            let copies = if is_replicated(claim) { "two copies" } else { "one copy" };
            match source {
                Source::Claim { .. } => {
                    writeln!(stdout(), "The volume {} gets {copies}", claim.name())
                }
                Source::Directory(path) => writeln!(stdout(), "{} gets {copies}", path.display()),
            }?;
        }

        let Progress { failure, notes, .. } = self.follow(client).await?;
        notes.iter().try_for_each(|note| writeln!(stdout(), "{}", sanitize(note)))?;
        match failure {
            Some(cause) => bail!("the data stays where it was, and nothing is deployed: {cause}"),
            None => Ok(()),
        }
    }

    /// Prints the migration's phases and obstacles until it ends, and returns its last progress.
    async fn follow(&self, client: &Client) -> Result<Progress> {
        let mut shown = self.progress.clone();
        let submitted_at = Instant::now();
        let mut answered_at = submitted_at;
        while !shown.phase.is_final() {
            tokio::time::sleep(POLL_INTERVAL).await;
            let now = match Self::read(client).await {
                // A short outage is waited out. The error is reported if it lasts.
                Err(_) if answered_at.elapsed() < PATIENCE => continue,
                read => read.context("the servers go on copying; run `isopod up` again later")?,
            };
            answered_at = Instant::now();
            let now = now.filter(|it| it.id == self.id);
            let mut now =
                now.context("the outcome of the copy is unknown; run `isopod up` again")?;

            // No server has taken the request, so the client withdraws it.
            if now.progress.phase == Phase::Requested && submitted_at.elapsed() > PATIENCE {
                let cause = "it is busy with the project, or needs `isopod cluster upgrade`";
                now.progress.failure = Some(format!("{} has not begun: {cause}", self.node));
                now.progress.phase = Phase::Failed;
                now.save(client).await?;
            }

            let progress = now.progress;
            if progress.phase != shown.phase
                && let Some(line) = describe(progress.phase)
            {
                writeln!(stdout(), "{line}")?;
            }
            if let Some(obstacle) = &progress.obstacle
                && progress.obstacle != shown.obstacle
            {
                warn(obstacle);
            }
            shown = progress;
        }
        Ok(shown)
    }
}

/// Reports whether a claim has one copy, is in use, and is the project's own.
fn needs_second_copy(
    old: &PersistentVolumeClaim,
    application: &Application,
    controllers: &[Controller],
) -> bool {
    let name = old.name();
    let is_used = application.claims.contains_key(name)
        || controllers.iter().any(|it| it.claims().any(|claim| claim == name));
    let is_external = application.external.iter().any(|(_, it)| it == name);
    !is_replicated(old) && is_used && !is_external
}

/// Returns the server that is to make the second copy. Fails if it or the cluster cannot keep two.
pub(crate) async fn choose_driver(client: &Client, holders: &BTreeSet<String>) -> Result<Node> {
    check_cluster(client).await?;
    let node = choose_server(client, holders).await?;
    if let Some(lacking) = lack(&node) {
        bail!("{} has the data, and lacks {lacking} to keep one of two copies", node.name());
    }
    Ok(node)
}

/// Fails if a service mounts a directory for which this `up` makes no claim.
fn ensure_unmounted(path: &Path, controllers: &[Controller]) -> Result<()> {
    let mut mounted = controllers.iter().flat_map(|it| &it.pod().volumes).filter_map(host_path);
    ensure!(
        !mounted.any(|it| Path::new(it).starts_with(path)),
        "{} would keep one copy: deploy the service that mounts it too, or remove that first",
        path.display()
    );
    Ok(())
}

/// Returns the line that the user sees.
fn describe(phase: Phase) -> Option<&'static str> {
    match phase {
        Phase::Starting => Some("Switching to the new volumes"),
        Phase::Committing => Some("Starting the application"),
        other => other.description(Kind::Move),
    }
}

fn names_copies(project: &Project) -> bool {
    project.extensions.iter().any(|(name, node)| name == "x-isopod" && node.get("copies").is_some())
}

/// Returns the claim that takes an old one's place.
fn successor(
    old: &PersistentVolumeClaim,
    target: &Target,
    chosen_size: Option<&str>,
    wants_two: bool,
) -> Result<PersistentVolumeClaim> {
    let mut metadata = ObjectMeta::named(old.namespace(), old.name());
    metadata.labels = old.metadata.labels.clone();
    // The annotations of Kubernetes describe the old binding.
    let annotations = old.metadata.annotations.iter();
    let kept = annotations.filter(|(key, _)| !key.contains("kubernetes.io/") && *key != COPIES);
    metadata.annotations.extend(kept);

    let mut claim = PersistentVolumeClaim { metadata, ..PersistentVolumeClaim::default() };
    claim.spec.resources.requests = old.spec.resources.requests.clone();
    // The target's size may be only the default, which must not replace the old size.
    if let Some(text) = chosen_size {
        let size: Quantity = text.trim().parse().ok().context("--volume-size is invalid")?;
        claim.spec.resources.requests.insert(claims::STORAGE, size);
    }
    claim.spec.access_modes.clone_from(&old.spec.access_modes);
    claim.spec.storage_class_name.clone_from(&target.storage_class);
    if wants_two {
        claim.spec.storage_class_name = Some(CLASS.into());
        claim.metadata.annotations.insert(COPIES, "2");
    }
    Ok(claim)
}

/// Returns the server that has all the data. `holders` are the names or host names of nodes.
async fn choose_server(client: &Client, holders: &BTreeSet<String>) -> Result<Node> {
    let members = Members::fetch(client).await.context("cannot list the servers")?;
    let is_server =
        |node: &Node| members.servers.iter().any(|it| it.name == node.name() && it.healthy);
    let has_all = |node: &Node| {
        holders.iter().all(|it| it == node.name() || node.label(HOSTNAME_LABEL) == Some(it))
    };

    let nodes: Vec<Node> = objects::list(client, &Query::default()).await?;
    let fitting = nodes.into_iter().filter(|it| has_all(it) && is_server(it) && is_open(it));
    // A server that can keep one of two copies is preferred.
    fitting.min_by_key(|node| lack(node).is_some()).with_context(|| {
        format!(
            "to change its number of copies, all data must be on one server that takes pods, and \
             it is on {}; `isopod cluster drain` moves it",
            Vec::from_iter(holders.iter().map(String::as_str)).join(" and ")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_chosen_size_replaces_the_old_size() {
        let quantity = |text: &str| text.parse::<Quantity>().unwrap();
        let mut old = PersistentVolumeClaim::default();
        old.spec.resources.requests.insert(claims::STORAGE, quantity("1Gi"));

        for (chosen, expected) in [(None, "1Gi"), (Some("2Gi"), "2Gi"), (Some("10Gi"), "10Gi")] {
            let claim = successor(&old, &Target::new("shop"), chosen, true).unwrap();
            let size = claim.spec.resources.requests.get(claims::STORAGE).unwrap();
            assert!(*size == quantity(expected), "{chosen:?}");
        }
    }
}
