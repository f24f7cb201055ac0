//! The server's side of moving an application's data and dumps into place on its nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use anyhow::{Context, Result, anyhow, ensure};
use isopod_kube_client::{Key, Object, Query, Resource};

use super::grace::Grace;
use super::order::{self, Canceled, Item, Load, Order, Share, Task, Worker};
use super::saved::{InBackup, SavedApplication};
use super::stopped::LockLost;
use super::workloads::{self, Deployed};
use crate::cluster::{Cluster, Node, PersistentVolume, PersistentVolumeClaim, REPLICAS_DIRECTORY};
use crate::hooks::{LOAD_KEY, parse_command};
use crate::manifest::{Dump, Image, Outcome};
use crate::remote::{self, Invocation};
use crate::rendezvous::{Barrier, Party, Vote};
use crate::restore::{Options, Outline, Session, objects};
use crate::state::State;

/// The machine on which a task runs.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Host {
    Local,
    Remote { node: String, uid: String, destination: String },
}

pub(super) struct Nodes<'a> {
    session: &'a Session<'a>,
    cluster: &'a Cluster,
    all: Vec<Node>,
    pub(super) own: Option<Node>,
}

/// The data that each machine gets.
#[derive(Default)]
pub(super) struct Transfers {
    items: BTreeMap<Host, Vec<Item>>,
    /// The paths that must already exist on each machine.
    required: BTreeMap<Host, Vec<PathBuf>>,
    /// The targets on each machine that the plan takes for missing.
    vacant: BTreeMap<Host, Vec<PathBuf>>,
    /// The images to load where they are missing: on this machine, and on each that gets data.
    pub(super) images: Vec<InBackup<Image>>,
    grace: Option<Grace>,
}

/// The step that a restore has reached, which decides what its failure leaves behind.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The application still runs.
    Staging,
    /// The application may be stopped, but no data has been replaced.
    Stopping,
    /// Some machines may have replaced their data.
    Exchanging,
}

/// Whether any machine has restored less than was saved, which only `--accept-damage` allows.
#[must_use = "the restore must end with `report`"]
pub(super) struct Damage {
    is_found: bool,
}

impl Damage {
    /// Fails if files were lost. Each machine has named its own.
    pub(super) fn report(self) -> Result<()> {
        ensure!(!self.is_found, "the repository has lost the files that are named above");
        Ok(())
    }
}

/// Returns the names under which [`State`] records a project's unfinished restore.
pub(super) fn parts(project: &str) -> BTreeSet<String> {
    crate::restore::selection::Selection::of_project(project).parts()
}

impl<'a> Nodes<'a> {
    pub(super) fn list(session: &'a Session<'a>, cluster: &'a Cluster) -> Result<Self> {
        let all = cluster.list(&Resource::NODES, &Query::default());
        let all = all.context("a project on the cluster needs its server running")?;
        Ok(Self { session, cluster, all, own: cluster.own_node()? })
    }

    pub(super) fn named(&self, name: Option<&str>) -> Option<&Node> {
        self.all.iter().find(|node| Some(node.metadata.name.as_str()) == name)
    }

    /// Returns the volume of a claim with its node, if both exist.
    pub(super) fn holder(&self, claim: &Key) -> Result<Option<(&Node, PersistentVolume)>> {
        let claim: Option<PersistentVolumeClaim> =
            self.cluster.find(&Resource::PERSISTENT_VOLUME_CLAIMS, claim)?;
        let Some(name) = claim.map(|it| it.spec.volume_name).filter(|name| !name.is_empty()) else {
            return Ok(None);
        };
        let volume: Option<PersistentVolume> =
            self.cluster.find(&Resource::PERSISTENT_VOLUMES, &Key::new("", &name))?;
        let Some(volume) = volume else { return Ok(None) };

        let nodes = Vec::from_iter(self.all.iter().filter(|node| volume.spec.is_on(node)));
        ensure!(
            nodes.len() < 2,
            "its volume {name} is not tied to one node; restore it with --claim"
        );
        Ok(nodes.first().map(|node| (*node, volume)))
    }

    /// Returns the way to reach a node. A remote node gets the SSH destination that the backup used,
    /// or else `root@NAME`.
    pub(super) fn host(&self, node: &Node) -> Host {
        let name = &node.metadata.name;
        if self.own.as_ref().is_some_and(|own| own.metadata.name == *name) {
            return Host::Local;
        }
        let mut companions = self.session.manifest.companions.iter().filter(|it| it.node == *name);
        let destination = companions.find_map(|it| it.destination.clone());
        let destination = destination.unwrap_or_else(|| format!("root@{name}"));
        Host::Remote { node: name.clone(), uid: node.metadata.uid.clone(), destination }
    }

    /// Waits for a service that has been started, and gives its load command the dump.
    pub(super) fn load(
        &self,
        project: &str,
        namespace: &str,
        service: &str,
        dump: InBackup<Dump>,
    ) -> Result<()> {
        let limit = self.session.settings.verify_timeout;
        let pods =
            workloads::await_ready(self.cluster, namespace, &[service.to_owned()].into(), limit)?;
        let pod = pods.first().context("it has no pod")?;

        let command = pod.metadata.annotations.get(LOAD_KEY).context("it has no load command")?;
        let command = parse_command(LOAD_KEY, command)?;
        let load = Load { dump, container_id: crate::save::command_container(pod)?, command };
        let node = self.named(Some(&pod.spec.node_name)).context("its node has just joined")?;
        self.host(node).run(Worker::of(self.session), project, Task::Load(load), None)
    }
}

/// Returns the dumps to load, by service. As on the engine, a service needs no dump if all its data
/// is saved.
pub(super) fn loads(saved: &SavedApplication) -> Result<BTreeMap<String, InBackup<Dump>>> {
    let (data, _) = saved.data()?;
    let mut loads = BTreeMap::new();
    for controller in saved.controllers() {
        let mut mounts = workloads::mounts([controller].into_iter())?;
        mounts.retain(|mount| mount.is_writable && mount.holds_data());
        let is_saved = |storage| data.get(storage).is_some_and(|it| it.item.replaces_dump());
        let has_all_data = !mounts.is_empty() && mounts.iter().all(|it| is_saved(&it.storage));

        let can_load =
            workloads::template(controller).is_some_and(|it| it.annotation(LOAD_KEY).is_some());
        // A schedule has no pod to load a dump into.
        let is_scheduled = objects::kind(controller) == "CronJob";
        if can_load
            && !is_scheduled
            && !has_all_data
            && let Some(dump) = saved.dump_of(controller.name())
        {
            loads.insert(controller.name().to_owned(), dump);
        }
    }
    Ok(loads)
}

impl Host {
    fn run(
        &self,
        worker: Worker<'_>,
        project: &str,
        task: Task,
        party: Option<&Party>,
    ) -> Result<()> {
        match (self, task) {
            (Self::Local, Task::Load(load)) => worker.load(&load),
            (Self::Local, Task::Restore(share)) => worker.restore(&share, party, || {}),
            (Self::Remote { uid, destination, .. }, task) => {
                let invocation = Invocation {
                    words: vec!["backup".to_owned(), order::COMMAND.to_owned()],
                    order: Some(Order { project: project.to_owned(), node_uid: uid.clone(), task }),
                    ..Invocation::default()
                };
                remote::run(destination, &invocation, worker.repository, party).result
            }
        }
    }
}

impl Transfers {
    /// Plans the restore of one item. The outline calls its target `name`, and `exists` tells whether
    /// that target may hold data already.
    pub(super) fn add(
        &mut self,
        host: Host,
        item: Item,
        name: &str,
        exists: bool,
        outline: &mut Outline,
    ) {
        let place = match &host {
            Host::Local => name.to_owned(),
            Host::Remote { node, destination, .. } => {
                format!("{name} on node {node} (ssh {destination})")
            }
        };
        match (item.data.item.outcome, exists) {
            (Outcome::Saved, true) => outline.replace(place),
            (Outcome::Saved, false) => outline.step("restore", place),
            _ => outline.step("skip", format!("{name}: its data was excluded")),
        }
        if !exists {
            self.vacant.entry(host.clone()).or_default().push(item.target.clone());
        }
        self.items.entry(host).or_default().push(item);
    }

    /// Requires a path to exist on a machine. Only this machine and those that get data check that.
    pub(super) fn require(&mut self, host: Host, path: PathBuf) {
        self.required.entry(host).or_default().push(path);
    }

    /// Returns the items that replace data, with their machines.
    fn replacing(&self) -> impl Iterator<Item = (&Host, &Item)> {
        let all =
            self.items.iter().flat_map(|(host, items)| items.iter().map(move |it| (host, it)));
        all.filter(|(host, item)| {
            let is_vacant = self.vacant.get(*host).is_some_and(|all| all.contains(&item.target));
            item.data.item.outcome == Outcome::Saved && !is_vacant
        })
    }

    /// Returns a sentence for each replicated volume whose data is replaced.
    pub(super) fn beyond_the_trash(&self) -> impl Iterator<Item = String> {
        let items = self.replacing().map(|(_, item)| item);
        items.filter(|item| item.target.starts_with(REPLICAS_DIRECTORY)).map(|item| {
            format!(
                "{} is replicated, so the trash cannot keep its present data",
                item.data.item.name()
            )
        })
    }

    /// Makes [`Transfers::run`] move the data that it replaces to the trash.
    pub(super) fn keep_replaced(&mut self, nodes: &Nodes<'_>, deployed: &Deployed) {
        if self.replacing().next().is_none() || nodes.session.options.erases_now {
            return;
        }

        let name = |(host, _): (&Host, &Item)| match host {
            Host::Local => nodes.own.as_ref().map(|it| it.metadata.name.clone()),
            Host::Remote { node, .. } => Some(node.clone()),
        };
        let names: Option<BTreeSet<String>> = self.replacing().map(name).collect();
        let names = names.filter(|_| self.beyond_the_trash().next().is_none());
        self.grace = Some(Grace::new(deployed, names.into_iter().flatten().collect()));
    }

    /// Replaces the data on all machines, or on none. `stop` stops the application, and `resume`
    /// undoes that if nothing is replaced after all.
    pub(super) fn run(
        mut self,
        session: &Session<'_>,
        state: &State,
        project: &str,
        stop: impl FnOnce() -> Result<()>,
        resume: impl FnOnce() -> Result<()>,
    ) -> Result<Damage> {
        let grace = self.grace.take();
        let replacing = BTreeSet::from_iter(self.replacing().map(|(host, _)| host.clone()));
        let mut shares = self.into_shares(session.options);
        for (_, share) in shares.iter_mut().filter(|(host, _)| replacing.contains(host)) {
            share.trash = grace.as_ref().map(|grace| grace.entry.clone());
        }
        let worker = Worker::of(session);
        // An unfinished earlier restore may have left a mix of old and restored data, on which the
        // application must not start.
        let may_resume = state.unfinished_parts().is_disjoint(&parts(project));
        let mut phase = Phase::Staging;
        let mut damage = Damage { is_found: false };

        let results = std::thread::scope(|scope| {
            let (party, others) = Barrier::parties(shares.len());
            let mut threads = Vec::new();
            for ((host, share), other) in shares.into_iter().zip(others) {
                let run = move || host.run(worker, project, Task::Restore(share), Some(&other));
                threads.push(scope.spawn(run));
            }

            // `Worker::restore` waits at the same three barriers. At the first, all data is staged.
            let directed = order::meet(&party, Vote::Proceed).and_then(|staged| {
                damage.is_found = staged.has_objection;
                grace.iter().try_for_each(Grace::begin)?;
                let stopped = stop();
                // The command that has the lock now may have removed what `resume` would create.
                if !stopped.as_ref().is_err_and(anyhow::Error::is::<LockLost>) {
                    phase = Phase::Stopping;
                }
                stopped?;
                // The application has stopped.
                order::meet(&party, Vote::Proceed)?;
                // The exchange begins at the next barrier, and a crash must find the mark by then.
                state.begin_restore(&parts(project));
                // Each machine has checked that nothing uses its targets.
                order::meet(&party, Vote::Proceed)?;
                phase = Phase::Exchanging;
                Ok(())
            });
            drop(party);
            let others = threads.into_iter().map(|it| it.join().expect("a restore does not panic"));
            Vec::from_iter(others.chain([directed]))
        });
        if results.iter().all(Result::is_ok) {
            return Ok(damage);
        }

        let causes = results.into_iter().filter_map(Result::err).filter(|it| !it.is::<Canceled>());
        let causes = Vec::from_iter(causes.map(|error| format!("{error:#}"))).join("\n  ");
        ensure!(
            phase != Phase::Exchanging,
            "{project} is half restored, and stays stopped; run this again:\n  {causes}"
        );
        grace.iter().for_each(Grace::cancel);
        if phase == Phase::Stopping && may_resume {
            state.end_restore(&parts(project));
            resume().with_context(|| {
                format!("{causes}\nNo data was replaced, but {project} is stopped")
            })?;
        }
        Err(anyhow!("no data was replaced:\n  {causes}"))
    }

    /// Returns each machine's share. This machine always has one, if only for the images.
    fn into_shares(mut self, options: Options) -> Vec<(Host, Share)> {
        self.items.entry(Host::Local).or_default();
        let mut shares = Vec::new();
        for (host, items) in self.items {
            let required = self.required.remove(&host).unwrap_or_default();
            let vacant = self.vacant.remove(&host).unwrap_or_default();
            let images = self.images.clone();
            shares.push((host, Share { items, images, options, required, vacant, trash: None }));
        }
        shares
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::{Data, Owner};

    #[test]
    fn an_order_names_the_targets_that_the_plan_found_missing() {
        let mut transfers = Transfers::default();
        for (path, exists) in [("/present", true), ("/missing", false)] {
            let target = PathBuf::from(path);
            let item = Data::new(Owner::Host { projects: vec![] }, target.clone(), Outcome::Saved);
            let data = InBackup { backup: String::new(), node: None, item };
            transfers.add(
                Host::Local,
                Item { data, target },
                path,
                exists,
                &mut Outline::default(),
            );
        }

        let (_, share) = transfers.into_shares(Options::default()).remove(0);
        let sent = serde_json::to_value(share).unwrap();
        assert_eq!(sent["vacant"], serde_json::json!(["/missing"]));
    }
}
