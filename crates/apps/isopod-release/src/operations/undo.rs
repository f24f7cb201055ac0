//! `rollback --data` to a checkpoint: its plan, its release, and the restore of its data.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::path::{Path, PathBuf};

use isopod_app::{Application, Loss, LossClass, Message, Options, Place};
use isopod_app_service::checkpoint::State;
use isopod_app_service::{Proposal, Requester, consent};
use isopod_base::files::FileError;
use isopod_base::times::Timestamp;
use isopod_base::units::human_duration;
use isopod_checkpoint::{Changes, Item, OpenCheckpoint};
use isopod_compose::labels;
use isopod_compose_executor::data::has_data;
use isopod_compose_executor::{Labeled, Model, is_copy};
use isopod_transaction::checkpoints::time_of;
use isopod_transaction::history;
use isopod_trash::Origin;

use super::Worker;
use super::plan::{Situation, return_goal};
use super::scrub::Marked;
use super::trash::mount_of;
use crate::action::Rollback;
use crate::engine::{Data, resolve};
use crate::error::{Error, Result};
use crate::site::EngineSite;
use crate::store::Task;

/// The number of paths that the plan names for each volume.
const PATHS_SHOWN: usize = 10;

/// The fate of an item of a checkpoint.
enum Fate {
    /// It is restored to this place, or to a volume that does not exist yet.
    Restore(Option<PathBuf>),
    /// It is left as it is, since it is also the data of this other application.
    Keep(String),
}

/// Whether a return runs the release's jobs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Jobs {
    /// They had run on this data.
    Skip,
    /// The data is another application's, and may lack their migrations.
    Run,
}

impl Worker<'_> {
    /// Returns the data and the services to a checkpoint. A dry run only reports the plan.
    pub(super) async fn return_to_checkpoint(
        &self,
        requester: Requester,
        id: &str,
        rollback: Rollback,
        jobs: Jobs,
        accepted: &BTreeSet<String>,
    ) -> Result<()> {
        let name = self.engine.name;
        let checkpoint = self.checkpoints().open(name, id)?;
        let state: State<Model> = checkpoint.state()?;
        let record = self.store.load()?;
        if record.place != Place::Engine {
            return Err(Error::Failed(format!("{name} has moved away: move it back first")));
        }

        // This also finds damage and a lack of space, while the application still runs.
        let plan = self.plan_return(&record, &checkpoint, accepted).await?;
        if rollback.is_dry_run {
            self.peer.send(&Message::Output(plan));
            return Ok(());
        }

        self.engine.client.apps().make_room().await?;
        let hints = &Model { variables: rollback.variables, ..Model::default() };
        let (mut application, survey, findings) = self.assess(&requester.author, hints).await?;
        // `down --volumes` may have deleted the record, and only a server's application has checkpoints.
        application.was_sent = true;
        self.restore_copies(&checkpoint).await?;

        let situation = Situation { application: &application, survey: &survey };
        let mut proposal =
            self.propose_return(&situation, &state, rollback.options, jobs, hints).await?;
        state
            .complete(&mut EngineSite::new(self), &application, id, accepted, &mut proposal)
            .await?;
        consent(self.discarded_data(&application, &proposal.work.goal).await?, accepted)?;
        if record.releases.is_empty() {
            proposal.work.inventory = Some(state.inventory.clone());
        }
        self.transact(application, &findings, proposal, requester).await?;

        if state.release.is_none() {
            self.peer.note("The application was down at that time: `isopod up` starts it");
        }
        Ok(())
    }

    /// Stops the application, and makes its data equal to a checkpoint's.
    pub(crate) async fn restore_checkpoint(&self, id: &str) -> Result<()> {
        let checkpoint = self.checkpoints().open(self.engine.name, id)?;
        let Marked::<State<Model>> { state, copied_from } = checkpoint.state()?;
        self.stop_writers().await?;
        // The mark comes before a copy of another's data, and goes after it.
        if let Some(source) = &copied_from {
            self.store.mark_copy(source)?;
        }
        // A restore must work on a full disk too.
        if let Err(error) = self.store.mark_incomplete(id) {
            tracing::warn!("a failed restore will not prevent a start: {}", error.summary());
        }

        // An anonymous volume needs a container, and that needs the other volumes.
        let (anonymous, named): (Vec<_>, Vec<_>) =
            data_items(&checkpoint).partition(|it| mount_of(&it.origin).is_some());
        let mut restored = BTreeSet::new();
        for item in named {
            restored.extend(self.restore_item(&checkpoint, item).await?);
        }
        if let Some((release, model)) = state.release {
            let mut unmounted = Vec::new();
            for item in &anonymous {
                if self.anonymous_volume(&item.origin).await?.is_none() {
                    unmounted.push(&item.origin);
                }
            }
            self.create_users(&release, model, &unmounted).await?;
        }
        for item in anonymous {
            restored.extend(self.restore_item(&checkpoint, item).await?);
        }

        let present = self.engine.data_of(&self.store.load()?).await?;
        let mut data = present.items.iter().filter(|item| !is_copy(&item.origin.name()));
        if copied_from.is_none() && data.all(|item| restored.contains(&label(&item.origin))) {
            self.store.unmark_copy()?;
        }
        self.store.mark_complete()
    }

    /// Adds the places that a return to a checkpoint would write to. Returns the space that it needs.
    pub(super) async fn add_targets(&self, id: &str, data: &mut Data) -> Result<u64> {
        let checkpoint = self.checkpoints().open(self.engine.name, id)?;
        let mut needed_bytes = 0;
        for item in data_items(&checkpoint) {
            let Fate::Restore(target) = self.fate(item).await? else { continue };
            needed_bytes +=
                checkpoint.compare(item, target.as_ref().unwrap_or(&item.path))?.needed_bytes;
            if let Some(path) = target
                && resolve(&path)?.is_some()
            {
                data.add(Item { origin: item.origin.clone(), path });
            }
        }
        Ok(needed_bytes)
    }

    /// Returns the plan for people. Fails if it cannot be carried out, or has a loss that is not accepted.
    async fn plan_return(
        &self,
        application: &Application,
        checkpoint: &OpenCheckpoint,
        accepted: &BTreeSet<String>,
    ) -> Result<String> {
        let time = time_of(checkpoint);
        let age = human_duration(time.elapsed_at(Timestamp::now())).to_lowercase();
        let instant = Timestamp::from_nanos(i128::from(time.seconds()) * 1_000_000_000).rfc3339();
        let mut text = format!("Checkpoint {}, taken {instant}, {age} ago\n", checkpoint.id);

        let present = self.engine.data_of(application).await?;
        let mut later = BTreeMap::from_iter(
            present.items.iter().map(|it| (it.path.clone(), label(&it.origin))),
        );
        let mut losses = BTreeSet::new();
        for item in data_items(checkpoint) {
            let name = item.origin.name();
            let target = match self.fate(item).await? {
                Fate::Restore(target) => target.unwrap_or_else(|| item.path.clone()),
                Fate::Keep(other) => {
                    later.remove(&item.path);
                    text += &format!("keep     {name}: {other} writes to it too\n");
                    continue;
                }
            };
            later.retain(|path, _| !path.starts_with(&target));
            losses.extend(self.other_projects(&target).await?.into_iter().map(|other| {
                let text =
                    format!("{other} writes to {name} too, and its writes are set aside as well");
                Loss::new(LossClass::Share, &name, text)
            }));
            text += &describe(&label(&item.origin), &checkpoint.compare(item, &target)?);
        }
        consent(losses, accepted)?;

        let lacking = later.into_values().filter(|name| !is_copy(name));
        text.extend(lacking.map(|name| format!("keep     {name}: the checkpoint lacks it\n")));
        text.extend(checkpoint.gaps.iter().map(|gap| format!("note     {gap}\n")));
        text += "save     the present data, as a checkpoint for a week\n";
        Ok(match checkpoint.release {
            Some(number) => text + &format!("start    release {number}\n"),
            None => text + "stop     all services: the application was down\n",
        })
    }

    /// Returns the proposal for a checkpoint's release, or without one for stopping the present release.
    async fn propose_return(
        &self,
        situation: &Situation<'_>,
        state: &State<Model>,
        options: Options,
        jobs: Jobs,
        hints: &Model,
    ) -> Result<Proposal<Model, Task>> {
        let current = situation.application.current_release();
        let Some((release, model)) = &state.release else {
            let text = "neither now nor at that checkpoint a release runs: deploy one first";
            let current = current.ok_or_else(|| Error::Failed(text.to_owned()))?;
            let goal = return_goal(
                current,
                self.store.model(current.number)?,
                |_| false,
                Options::default(),
            );
            return self.propose(situation, goal, &BTreeMap::new(), isopod_app::Origin::Up).await;
        };

        let mut goal = return_goal(release, model.clone(), |_| true, options);
        if jobs == Jobs::Run {
            let all = release.services.iter().map(|(name, it)| (name.clone(), it.replicas));
            goal.options.scale = all.collect();
            goal.options.services = release.services.keys().cloned().collect();
            goal.is_return = false;
        }
        situation.keep_replicas(&mut goal);
        goal.removed = current.map(|it| history::added_since(it, release)).unwrap_or_default();
        super::add_missing_variables(&mut goal.model, hints);
        let replicas = goal.options.scale.clone();
        let mut proposal = self.propose(situation, goal, &replicas, isopod_app::Origin::Up).await?;

        // The release also gets the definitions of its jobs back, without running them.
        for (name, job) in release.services.iter().filter(|(name, _)| !replicas.contains_key(*name))
        {
            let Some(definition) = model.services.get(name) else { continue };
            proposal.release.services.insert(name.clone(), job.clone());
            proposal.model.services.insert(name.clone(), definition.clone());
        }
        super::add_missing_variables(&mut proposal.model, model);
        proposal.release.copies = proposal.model.copies();
        Ok(proposal)
    }

    /// Decides where an item goes. Fails if a container of somebody else runs on that place.
    async fn fate(&self, item: &Item) -> Result<Fate> {
        let Some(target) = self.find_target(&item.origin).await? else {
            return Ok(Fate::Restore(None));
        };
        let is_own = match &item.origin {
            Origin::Path(path) => check_unmoved(path).map(|()| true)?,
            Origin::Volume { anonymous: Some(_), .. } => true,
            Origin::Volume { labels, .. } => match labels.get(labels::PROJECT) {
                Some(owner) if owner != self.engine.name => return Ok(Fate::Keep(owner.clone())),
                owner => owner.is_some(),
            },
        };
        if !is_own && let Some(other) = self.other_projects(&target).await?.pop_first() {
            return Ok(Fate::Keep(other));
        }

        let writers = self.engine.other_writers(&target).await?;
        match writers.iter().find(|it| !matches!(it.state.as_str(), "created" | "exited" | "dead"))
        {
            Some(user) => Err(Error::Failed(format!(
                "{} uses {} too: stop it first",
                user.name(),
                item.origin.name()
            ))),
            None => Ok(Fate::Restore(Some(target))),
        }
    }

    /// Returns the other applications that write to a path.
    async fn other_projects(&self, path: &Path) -> Result<BTreeSet<String>> {
        let writers = self.engine.other_writers(path).await?;
        let projects =
            writers.iter().map(|it| it.label(labels::PROJECT)).filter(|it| !it.is_empty());
        Ok(projects.map(str::to_owned).collect())
    }

    /// Returns the item's label, unless it is kept as it is.
    async fn restore_item(
        &self,
        checkpoint: &OpenCheckpoint,
        item: &Item,
    ) -> Result<Option<String>> {
        let name = label(&item.origin);
        let target = match self.fate(item).await? {
            Fate::Restore(Some(target)) => target,
            Fate::Restore(None) => self.create_target(&item.origin).await?,
            Fate::Keep(other) => {
                self.peer
                    .warn(format!("{name} is not rolled back, since {other} writes to it too"));
                return Ok(None);
            }
        };
        checkpoint.restore(item, &target)?;
        self.peer.note(format_args!("Data {name}  Restored"));
        Ok(Some(name))
    }

    /// Brings back the copies of files that have expired with the checkpoint's release.
    async fn restore_copies(&self, checkpoint: &OpenCheckpoint) -> Result<()> {
        for item in checkpoint.items().filter(|item| is_copy(&item.origin.name())) {
            let target = self.create_target(&item.origin).await?;
            if !has_data(&target) {
                // A part of a copy must not pass for the whole.
                let stage = target.with_file_name("restoring");
                checkpoint.restore(item, &stage)?;
                std::fs::rename(&stage, &target).map_err(FileError::at("restore", &target))?;
                isopod_base::files::sync_directory(target.parent().unwrap_or(&target))?;
            }
        }
        Ok(())
    }
}

fn data_items(checkpoint: &OpenCheckpoint) -> impl Iterator<Item = &Item> {
    checkpoint.items().filter(|item| !is_copy(&item.origin.name()))
}

/// Returns the name of data for people, to whom that of an anonymous volume says nothing.
fn label(origin: &Origin) -> String {
    mount_of(origin).map_or_else(|| origin.name(), |it| format!("{}:{}", it.container, it.target))
}

/// Fails if a path has come to lead elsewhere. A container may have put a link in its place, through
/// which the restore would replace the host's files.
fn check_unmoved(path: &Path) -> Result<()> {
    match path.ancestors().find(|part| part.is_symlink()) {
        None => Ok(()),
        Some(link) => Err(Error::Failed(format!(
            "{} has become a symbolic link since the checkpoint: put the directory back",
            link.display()
        ))),
    }
}

/// Returns the plan's lines for one volume or path, with the writes that are set aside.
fn describe(name: &str, changes: &Changes) -> String {
    if changes.is_empty() {
        return format!("keep     {name}: nothing has changed\n");
    }
    let Changes { added, changed, removed, needed_bytes: _ } = changes;
    let kinds = [("changed", changed), ("new", added), ("deleted", removed)];
    let counts = kinds.iter().filter(|(_, paths)| !paths.is_empty());
    let counts = Vec::from_iter(counts.map(|(kind, paths)| format!("{} {kind}", paths.len())));
    let mut text = format!("REPLACE  {name}: {} since\n", counts.join(", "));

    let paths = kinds.iter().flat_map(|(kind, paths)| paths.iter().map(move |path| (kind, path)));
    let mut paths = paths.filter(|(_, path)| !path.as_os_str().is_empty());
    for (kind, path) in paths.by_ref().take(PATHS_SHOWN) {
        // A container has chosen the name, which may hold a terminal's control codes.
        writeln!(text, "           {kind:<8} {}", path.to_string_lossy().escape_debug())
            .expect("it is a string");
    }
    match paths.count() {
        0 => text,
        count => text + &format!("           and {count} more\n"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_plan_counts_all_writes_and_names_the_first() {
        let added = (0..PATHS_SHOWN + 1).map(|number| format!("uploads/{number}").into()).collect();
        let changes = Changes { added, changed: vec!["rows\x1b[2J".into()], ..Changes::default() };

        let text = describe("shop_data", &changes);
        let lines = Vec::from_iter(text.lines().map(str::trim));
        assert_eq!(
            lines[..2],
            ["REPLACE  shop_data: 1 changed, 11 new since", "changed  rows\\u{1b}[2J"]
        );
        assert_eq!(lines[PATHS_SHOWN..], ["new      uploads/8", "and 2 more"]);
    }
}
