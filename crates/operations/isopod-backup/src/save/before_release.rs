//! The backup of one project that `up --backup` takes. Retention waits for the machine's next
//! backup, so that no release waits for a prune.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use isopod_kube_client::{Query, Resource};
use isopod_restic::{Access, Repository};

use super::inventory::Inventory;
use super::remotes::{self, Join, Joint, JointBackup, Remotes};
use super::{nodes, previous_backup, store};
use crate::catalog::{self, Backup, Machine};
use crate::cluster::Pod;
use crate::engine::Engine;
use crate::manifest::Scope;
use crate::restore::application::workloads::is_runtime_path;
use crate::settings::{SAVE_FLAGS, Settings, config_directory};
use crate::state::State;
use crate::{Action, pause};

/// The internal `backup` subcommand with which another node saves its share of the project. An
/// earlier isopod does not know the name, and so refuses it.
pub(crate) const SHARE_COMMAND: &str = "save-share-1";

pub(crate) static SHARE: Action = Action {
    names: &[SHARE_COMMAND],
    flags: &[SAVE_FLAGS],
    run: |starter, flags| share(&Settings::load(&flags)?.with_starter(starter)),
    ..Action::DEFAULT
};

struct ProjectJob<'a> {
    settings: &'a Settings,
    state: &'a State,
    engine: &'a Engine,
    scope: &'a Scope,
    repository: Repository,
    machine: Machine,
}

/// Saves a project on all machines that have its data, and returns the ID of the backup.
pub(crate) fn run(
    settings: &Settings,
    state: &State,
    engine: &Engine,
    scope: &Scope,
) -> Result<String> {
    let job = ProjectJob::open(settings, state, engine, scope)?;
    let Some(namespace) = &scope.namespace else {
        return job.save(None, Box::new(Remotes::default));
    };

    let backup = JointBackup {
        id: isopod_base::id::full(),
        namespaces: [namespace.clone()].into(),
        scope: Some(scope.clone()),
    };
    let invocation = remotes::invocation(settings, engine, SHARE_COMMAND, &[])?;
    remotes::together(
        backup,
        invocation,
        &job.destinations(namespace)?,
        &job.repository,
        |joint, join| job.save(joint, join),
    )
}

fn share(settings: &Settings) -> Result<()> {
    let scope =
        settings.starter.as_ref().and_then(|starter| starter.joint.as_ref()?.scope.as_ref());
    let scope =
        scope.with_context(|| format!("{SHARE_COMMAND} is internal to `isopod up --backup`"))?;
    let state = State::wait_for_turn(settings.retry_lock)?;
    let engine = Engine::connect(settings)?;

    let job = ProjectJob::open(settings, &state, &engine, scope)?;
    remotes::back_up(settings, &engine, &job.repository, |joint, join| job.save(joint, join))
        .map(drop)
}

impl<'a> ProjectJob<'a> {
    fn open(
        settings: &'a Settings,
        state: &'a State,
        engine: &'a Engine,
        scope: &'a Scope,
    ) -> Result<Self> {
        let machine = Machine { host: catalog::host_name(), engine_id: engine.info()?.id };
        pause::resume(&state.pause_journal())?;
        let mut repository = settings.open()?;
        repository.use_cache(&state.cache_directory());
        Ok(Self { settings, state, engine, scope, repository, machine })
    }

    /// Returns the other nodes that have data of a namespace.
    fn other_nodes(&self, namespace: &str) -> Result<BTreeSet<String>> {
        let inventory = self.inventory()?;
        let mut nodes =
            BTreeSet::from_iter(inventory.elsewhere.iter().filter_map(|it| it.node.clone()));

        let cluster = inventory.server().context("this machine is no server")?;
        let pods: Vec<Pod> = cluster.list(&Resource::PODS, &Query::in_namespace(namespace))?;
        let has_data = |pod: &Pod| pod.spec.written_host_paths().any(|path| !is_runtime_path(path));
        nodes.extend(pods.into_iter().filter(has_data).map(|pod| pod.spec.node_name));

        let own = inventory.manifest.cluster.and_then(|cluster| cluster.node);
        nodes.retain(|node| !node.is_empty() && Some(node) != own.as_ref());
        Ok(nodes)
    }

    /// Returns the SSH destinations of the other nodes that have data of a namespace. Only the last
    /// backup tells which configured `remote` leads to which node.
    fn destinations(&self, namespace: &str) -> Result<Vec<String>> {
        let nodes = self.other_nodes(namespace)?;
        let backups = catalog::list(&self.repository)?;
        let mut companions = Vec::new();
        if !nodes.is_empty()
            && let Some(newest) = backups.last()
        {
            let previous = previous_backup(
                &mut self.repository.reader(&newest.snapshot)?,
                &backups,
                &self.machine,
            )?;
            companions.extend(previous.into_iter().flat_map(|it| it.manifest.companions));
        }

        let remotes = &self.settings.remotes;
        let mut destinations = Vec::new();
        for node in nodes {
            let known = companions
                .iter()
                .filter(|it| it.node == node)
                .find_map(|it| it.destination.clone());
            match known {
                Some(known) if remotes.is_empty() || remotes.contains(&known) => {
                    destinations.push(known)
                }
                _ if remotes.is_empty() => destinations.push(format!("root@{node}")),
                // Any of the configured ones may lead to this node.
                _ => return Ok(remotes.clone()),
            }
        }
        Ok(destinations)
    }

    fn inventory(&self) -> Result<Inventory> {
        let mut inventory = Inventory::of_project(self.settings, self.engine, self.scope)?;
        inventory.manifest.gaps.extend(self.state.unfinished_restore());
        refuse(&inventory.manifest.gaps).map(|()| inventory)
    }

    fn save(&self, joint: Option<Joint<'_>>, join: Join<'_>) -> Result<String> {
        let Self { settings, state, engine, scope, repository, machine } = self;
        let lock = settings.lock(repository, Access::Shared)?;
        let backups = catalog::list(repository)?;
        let has_project = |it: &&Backup| {
            it.machine == *machine && it.project.as_ref().is_none_or(|it| *it == scope.project)
        };
        let parent = backups.iter().rfind(has_project).map(|backup| &backup.snapshot);
        let mut writer = repository.writer(&lock, parent)?;

        let job = store::Job {
            settings,
            engine,
            repository,
            state,
            previous: None,
            joint,
            backups: &backups,
        };
        let mut inventory = job.store_inventory(&mut writer, || self.inventory())?;
        inventory.manifest.joint_id = joint.map(|joint| joint.backup.id.clone());
        nodes::account_for(&mut inventory, settings, repository, &join(), machine)?;
        refuse(&inventory.manifest.gaps)?;

        let (snapshot, gaps) = job.commit(writer, inventory, machine)?;
        refuse(&gaps).map(|()| snapshot.id())
    }
}

/// Fails if the backup has any gap.
fn refuse(gaps: &[String]) -> Result<()> {
    let file = config_directory().join("backup.yaml");
    let advice =
        format!("Fix that, or set `path` or `exclude` in the server's {}.", file.display());
    ensure!(gaps.is_empty(), "the backup is incomplete:\n  {}\n{advice}", gaps.join("\n  "));
    Ok(())
}
