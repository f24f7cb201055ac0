//! One node's share of an application's restore, which the server sends it over the relay.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use isopod_command::Parsed;
use isopod_restic::Repository;
use serde::{Deserialize, Serialize};

use super::grace::{self, NodeEntry};
use super::saved::InBackup;
use crate::cluster::Cluster;
use crate::engine::{Engine, resolved};
use crate::manifest::{Data, Dump, Image, Manifest, Outcome, Owner};
use crate::output::warn;
use crate::remote::Starter;
use crate::rendezvous::{Party, Tally, Vote};
use crate::restore::cluster::ClaimStep;
use crate::restore::grace::start_site_server;
use crate::restore::hold::Hold;
use crate::restore::space::Needs;
use crate::restore::transfer::{Staged, Transfer};
use crate::restore::{Options, Session, dumps, images};
use crate::settings::Settings;
use crate::state::State;
use crate::{catalog, places};

/// The word after `backup`. It includes a version, so that a node refuses an order in a format that
/// it does not know.
pub(crate) const COMMAND: &str = "restore-share-1";

/// The time that a node gets to end the containers of pods that are gone from the API.
const KILL_TIME: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Order {
    pub(super) project: String,
    /// The node that must carry it out. This is checked, since an SSH destination may lead to another
    /// machine by now.
    pub(super) node_uid: String,
    pub(super) task: Task,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Task {
    Restore(Share),
    Load(Load),
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Share {
    pub(super) items: Vec<Item>,
    pub(super) images: Vec<InBackup<Image>>,
    pub(super) options: Options,
    /// The paths that the node must have already.
    #[serde(default)]
    pub(super) required: Vec<PathBuf>,
    /// The targets that the plan took for missing, and so did not mark as replaced.
    #[serde(default)]
    pub(super) vacant: Vec<PathBuf>,
    /// The entry of the trash that gets the replaced data.
    #[serde(default)]
    pub(super) trash: Option<NodeEntry>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Item {
    pub(super) data: InBackup<Data>,
    pub(super) target: PathBuf,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Load {
    pub(super) dump: InBackup<Dump>,
    pub(super) container_id: String,
    pub(super) command: Vec<String>,
}

/// The machine that carries out a task.
#[derive(Clone, Copy)]
pub(super) struct Worker<'a> {
    pub(super) settings: &'a Settings,
    pub(super) repository: &'a Repository,
    pub(super) engine: &'a Engine,
}

/// Carries out the order of a server.
pub(crate) fn main(starter: Option<Starter>) -> Result<()> {
    let internal = || format!("{COMMAND} is internal to `isopod restore`");
    let mut starter = starter.with_context(internal)?;
    let Order { project, node_uid, task } = starter.order.take().with_context(internal)?;
    let party = Party::over(starter.relay.clone());
    let settings = Settings::load(&Parsed::default())?.with_starter(Some(starter));

    let state = State::wait_for_turn(settings.retry_lock)?;
    let engine = Engine::connect(&settings)?;
    let data_dir = places::cluster_directory(&settings, &engine)?;
    let node = Cluster::connect(&data_dir, None, engine.runtime.clone())?.own_node()?;
    ensure!(
        node.is_some_and(|node| node.metadata.uid == node_uid),
        "this machine is not the node that has the data; correct its name in the server's ~/.ssh/config"
    );

    let worker = Worker { settings: &settings, repository: &settings.open()?, engine: &engine };
    match task {
        Task::Load(load) => worker.load(&load),
        Task::Restore(share) => {
            let parts = super::transfers::parts(&project);
            worker.restore(&share, Some(&party), || state.begin_restore(&parts))?;
            state.end_restore(&parts);
            Ok(())
        }
    }
}

/// Waits for all machines, and fails if one has failed. An objection stops nothing: it reports
/// damage that the user has accepted.
pub(super) fn meet(party: &Party, vote: Vote) -> Result<Tally> {
    let tally = party.meet(vote)?;
    ensure!(!tally.has_absence, Canceled);
    Ok(tally)
}

/// The end of a task because of another's failure.
#[derive(Debug)]
pub(super) struct Canceled;

impl std::fmt::Display for Canceled {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the restore has failed on another machine")
    }
}

impl Share {
    /// Returns whether the plan took a target for missing. Both paths are resolved here, since a
    /// target that did not exist at its staging could not be resolved then.
    fn expects_vacant(&self, target: &Path) -> bool {
        let target = resolved(target);
        self.vacant.iter().any(|path| resolved(path) == target)
    }
}

impl<'a> Worker<'a> {
    pub(super) fn of(session: &Session<'a>) -> Self {
        Self { settings: session.settings, repository: session.repository, engine: session.engine }
    }

    /// Writes the data beside its targets, and exchanges the two once the application has stopped.
    pub(super) fn restore(
        &self,
        share: &Share,
        party: Option<&Party>,
        on_exchange: impl FnOnce(),
    ) -> Result<()> {
        let meet_others = |vote| party.map_or(Ok(()), |party| meet(party, vote).map(drop));
        let mut staged = Staged::default();
        let mut kept = None;
        let mut prepare = || {
            self.stage(share, &mut staged)?;
            if let Some(entry) = &share.trash {
                kept = entry.open(self.engine)?;
            }
            // All machines have staged their data. The server now stops the application.
            meet_others(Vote::object_if(staged.damaged_count > 0))?;
            // The application has stopped.
            meet_others(Vote::Proceed)?;

            let hold = Hold::take(&self.engine.data_root()?, &staged.transfers())?;
            await_unused(&staged)?;
            staged.spare_new_files(|_, target| !share.expects_vacant(target))?;
            // No machine exchanges its data until the targets are unused on all of them.
            meet_others(Vote::Proceed).map(|()| hold)
        };

        // `prepared` keeps the hold until the exchange is over.
        let prepared = prepare();
        if prepared.is_ok() {
            on_exchange();
            let targets = staged.transfers().into_iter().map(|it| it.target.clone());
            let occupied = BTreeSet::from_iter(targets.filter(|target| may_exist(target)));
            staged.install(&occupied, |old| {
                kept.as_mut().map_or(Ok(()), |it| grace::keep(it, old))
            })?;
        }
        match share.trash.as_ref().zip(kept) {
            Some((entry, kept)) if prepared.is_ok() => {
                entry.announce(&kept);
                start_site_server(self.engine);
            }
            Some((_, kept)) => kept.erase()?,
            None => {}
        }
        let result = prepared.map(drop);
        if let Err(error) = staged.remove_previous() {
            warn(format!("{error:#}"));
        }
        result
    }

    pub(super) fn load(&self, load: &Load) -> Result<()> {
        let Load { dump, container_id, command } = load;
        self.open(&dump.backup, Options::default(), |session| {
            dumps::check(session, &dump.item)?;
            dumps::feed(session, &dump.item, container_id, command.clone())
        })
    }

    fn stage<'s>(&self, share: &'s Share, staged: &mut Staged<'s>) -> Result<()> {
        let accepts_damage = share.options.accepts_damage;
        // A required path that cannot be inspected stops the restore too.
        if !accepts_damage && let Some(path) = share.required.iter().find(|path| !path.exists()) {
            anyhow::bail!(
                "{} is mounted, and this machine lacks it; put it there, with `isopod backup extract` if \
                 it is saved, or pass --accept-damage",
                path.display()
            );
        }

        for item in in_staging_order(&share.items) {
            self.open(&item.data.backup, share.options, |session| {
                stage_item(session, item, staged)
            })?;
        }
        if !accepts_damage && let Some(flawed) = staged.flawed.first() {
            anyhow::bail!(
                "{} lacks files; `restore --accept-damage` takes the rest",
                flawed.data.name()
            );
        }

        for InBackup { backup, item: image, .. } in &share.images {
            if self.lacks(image, share.options)? {
                self.open(backup, share.options, |session| images::load(session, image))?;
            }
        }
        Ok(())
    }

    /// Returns whether an image must be loaded. A pod finds its image by name, so that is also the
    /// case if a name is missing, or has moved to another image and may be moved back.
    fn lacks(&self, image: &Image, options: Options) -> Result<bool> {
        for name in &image.names {
            let current = self.engine.find_image(name)?;
            let must_move = |id: String| id != image.id && !options.keeps_image_names();
            if current.is_none_or(must_move) {
                return Ok(true);
            }
        }
        Ok(self.engine.find_image(&image.id)?.is_none())
    }

    fn open(
        &self,
        id: &str,
        options: Options,
        work: impl FnOnce(&Session<'_>) -> Result<()>,
    ) -> Result<()> {
        let Self { settings, repository, engine } = *self;
        let backups = catalog::list(repository)?;
        let reader = &repository.reader(&catalog::find(&backups, id)?.snapshot)?;
        let manifest = &Manifest::read(reader)?;
        let engine_root = engine.data_root()?;
        work(&Session { settings, repository, reader, engine, manifest, engine_root, options })
    }
}

/// Waits until nothing has a target mounted. A pod without a grace period leaves the API at once,
/// before its node has killed its containers.
fn await_unused(staged: &Staged<'_>) -> Result<()> {
    let began = Instant::now();
    loop {
        match staged.check_unused() {
            Err(_) if began.elapsed() < KILL_TIME => std::thread::sleep(POLL_INTERVAL),
            outcome => return outcome,
        }
    }
}

/// Returns whether a target may hold data. One that cannot be inspected does.
fn may_exist(target: &Path) -> bool {
    target.try_exists().unwrap_or(true)
}

fn stage_item<'s>(session: &Session<'_>, item: &'s Item, staged: &mut Staged<'s>) -> Result<()> {
    let data = &item.data.item;
    let target = resolved(&item.target);
    let is_saved = data.outcome == Outcome::Saved;
    // An excluded claim keeps what it has, or comes back empty.
    if let Owner::Claim(claim) = &data.owner
        && (is_saved || !may_exist(&target))
    {
        ClaimStep::new(data, claim, &target).prepare()?;
    }
    if !is_saved {
        return Ok(());
    }

    if let Some(other) = session.collateral(&target) {
        anyhow::bail!(
            "replacing {} would also delete {}; move that away",
            target.display(),
            other.display()
        );
    }
    isopod_restic::remove_stage(&target)?;
    let mut needs = Needs::default();
    // Damage is named when the files are written.
    needs.add(&target, session.reader.disk_bytes(&data.saved_path()).unwrap_or(0));
    let shortages = needs.shortages(session.options.is_copy);
    ensure!(shortages.is_empty() || session.options.ignores_space, "{}", shortages.join("; "));

    staged.add(session, Transfer { data, target })
}

/// Orders items as [`Staged::new`] does: a target inside another goes first. A directory with two
/// names is taken once, since a second exchange would bring the present data back.
fn in_staging_order(items: &[Item]) -> Vec<&Item> {
    let mut items = Vec::from_iter(items);
    items.sort_by_cached_key(|item| Reverse(resolved(&item.target)));
    items.dedup_by_key(|item| (resolved(&item.target), item.data.item.outcome));
    items
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_with_two_names_is_exchanged_once() {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir(root.path().join("data")).unwrap();
        std::os::unix::fs::symlink("data", root.path().join("current")).unwrap();

        let items = ["data", "current"].map(|name| {
            let target = root.path().join(name);
            let item = Data::new(Owner::Host { projects: vec![] }, target.clone(), Outcome::Saved);
            Item { data: InBackup { backup: String::new(), node: None, item }, target }
        });
        assert_eq!(in_staging_order(&items).len(), 1);
    }

    #[test]
    fn a_vacant_target_is_known_by_either_name() {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir(root.path().join("data")).unwrap();
        std::os::unix::fs::symlink("data", root.path().join("current")).unwrap();

        let share = Share { vacant: vec![root.path().join("current")], ..Share::default() };
        for (name, expected) in [("current", true), ("data", true), ("other", false)] {
            assert_eq!(share.expects_vacant(&root.path().join(name)), expected, "{name}");
        }
    }
}
