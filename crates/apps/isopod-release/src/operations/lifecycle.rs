//! `start`, `stop`, `restart` and `down` under the application's lock, and their traces in the record.

use std::collections::BTreeSet;

use isopod_app::{Application, Author, Bind, Message, Place, fork_name};
use isopod_app_service::consent;
use isopod_compose::{Plan, Step};
use isopod_compose_executor::data::has_data;
use isopod_compose_executor::{Labeled, containers};
use isopod_docker_types::ContainerSummary;
use isopod_transaction::history;
use isopod_transaction::review::{self, Removal};

use super::Worker;
use super::review::is_anonymous;
use crate::client::Progress;
use crate::error::{Error, Result};
use crate::lifecycle::{Lifecycle, Outcome, Verb};

impl Worker<'_> {
    /// Changes the state of containers. That works with a damaged record, and on a full disk.
    pub(super) async fn change_state(
        &self,
        author: &Author,
        change: &Lifecycle,
        accepted: &BTreeSet<String>,
    ) -> Result<()> {
        let place_before = self.place();
        let _lock = if change.is_dry_run { None } else { Some(self.lock(author).await?) };
        let was_here = place_before.as_ref().is_none_or(|place| *place == Place::Engine);
        if place_before == Some(Place::Engine) && self.place() != place_before {
            return Err(self.just_moved());
        }
        if matches!(change.verb, Verb::Start { .. } | Verb::Restart { .. }) {
            self.store.check_complete()?;
        }
        if let Verb::Down { volumes, .. } = change.verb {
            if volumes && !was_here {
                self.check_not_back().await?;
            }
            if !change.is_dry_run
                && let Err(error) = self.assess_for_client().await
            {
                tracing::warn!(error = error.summary(), "cannot update the record");
            }
        }

        let progress = Progress { peer: Some(self.peer), recreate_volumes: &BTreeSet::new() };
        let review = async |plan: &Plan| self.review_removal(author, change, plan, accepted).await;
        let stopped =
            match change.run(self.engine.client, self.engine.name, &progress, review).await? {
                Outcome::Executed(stopped) => stopped,
                Outcome::Planned(plan) => {
                    self.peer.send(&Message::Output(plan));
                    return Ok(());
                }
            };

        let recorded = match change.verb {
            Verb::Down { volumes, .. } => self.down(volumes && change.services.is_empty()).await,
            // A server that exits with 0 when it is stopped looks like a job that has ended.
            Verb::Stop if !stopped.is_empty() && place_before.is_some() => {
                self.note_stop(&stopped).await
            }
            Verb::Stop | Verb::Start { .. } | Verb::Restart { .. } => Ok(()),
        };
        if let Err(error) = recorded {
            let cause = isopod_base::chain(&error);
            self.peer.warn(format!("the record of {} is out of date: {cause}", self.engine.name));
        }

        // A log is copied until its server is gone, so it cannot be erased with the checkpoints.
        if matches!(change.verb, Verb::Down { now: true, .. }) {
            for log in self.checkpoints().logs(self.engine.name)? {
                log.erase_runs_without_data()?;
            }
        }
        Ok(())
    }

    /// Fails unless the losses of `down` are accepted, and moves what it deletes to the trash. A dry
    /// run only names them.
    async fn review_removal(
        &self,
        author: &Author,
        change: &Lifecycle,
        plan: &Plan,
        accepted: &BTreeSet<String>,
    ) -> Result<()> {
        let Verb::Down { volumes, now, .. } = change.verb else { return Ok(()) };
        let application = match self.store.find() {
            // What a move has left behind is no longer the application's data.
            Ok(Some(application)) if application.place == Place::Engine => application,
            Ok(_) => return Ok(()),
            // A damaged record may be that of a server's application.
            Err(_) if volumes => {
                Application { was_sent: true, ..Application::new(self.engine.name) }
            }
            Err(_) => return Ok(()),
        };
        if !application.is_guarded() {
            return Ok(());
        }

        let steps = || plan.steps.iter().map(|(step, _)| step);
        let removed = BTreeSet::from_iter(steps().filter_map(|step| match step {
            Step::Remove { name, .. } => Some(name.as_str()),
            _ => None,
        }));
        let is_removed = |container: &ContainerSummary| removed.contains(container.name());
        let all = containers(self.engine.client, self.engine.name).await?;
        let is_whole = !all.is_empty() && all.iter().all(is_removed);

        let deleted = steps().filter_map(|step| match step {
            Step::RemoveVolume(name) => Some(name.clone()),
            _ => None,
        });
        let mut removal = Removal { is_whole, deleted: deleted.collect(), ..Removal::default() };
        let mounts = all.iter().filter(|it| is_removed(it)).flat_map(|it| &it.mounts);
        for mount in mounts.filter(|it| it.kind == "volume" && is_anonymous(&it.name)) {
            if volumes {
                removal.deleted.insert(mount.name.clone());
            } else if mount.rw && has_data(mount.source.as_ref()) {
                removal.detached.insert(mount.name.clone());
            }
        }

        let mut losses = review::removal(&application, &removal);
        for container in all.iter().filter(|it| is_removed(it)) {
            let data = isopod_app_service::data_in_layer(self.engine.client, container).await?;
            if !data.is_empty() {
                losses.insert(review::unmounted_data((&container.name().to_owned(), &data)));
            }
        }
        if change.is_dry_run {
            losses.iter().for_each(|loss| self.peer.warn(format!("{} ({})", loss.text, loss.id)));
            return Ok(());
        }
        consent(losses, accepted)?;

        // The return of an entry restarts the whole application, so it is not for a service without data.
        let is_harmless = !is_whole && removal.deleted.is_empty() && removal.detached.is_empty();
        if now {
            let prefix = fork_name(self.engine.name, "");
            let all = self.directories.applications()?;
            // Somebody may have made one to keep just this data.
            for fork in all.iter().filter(|it| volumes && it.starts_with(&prefix)) {
                let command = format!("isopod down --volumes -p {fork}");
                self.peer.warn(format!("a fork keeps a copy of the data: `{command}` deletes it"));
            }
            return self.erase_checkpoints_of(|volume| removal.deleted.contains(volume));
        }
        if is_harmless {
            return Ok(());
        }
        // The end of the application expires its releases, and with them their copies of files.
        let releases = application.releases.iter().filter(|_| is_whole);
        removal.deleted.extend(releases.flat_map(|release| release.copies.iter().cloned()));
        self.keep_removed(author, &removal, &removed).await
    }

    /// Returns the place in the record. No move can have used a record that is missing or damaged.
    fn place(&self) -> Option<Place> {
        self.store.find().unwrap_or_default().map(|application| application.place)
    }

    /// Fails if a move has brought the application back while `down` waited for the lock. The volumes
    /// that were its old ones are then its only data.
    async fn check_not_back(&self) -> Result<()> {
        let name = self.engine.name;
        // A move that succeeds frees the lock before it records the place.
        let all = containers(self.engine.client, name).await?;
        if all.iter().any(|it| it.state == "running") || self.place() == Some(Place::Engine) {
            return Err(Error::Failed(format!(
                "{name} may have moved back here: see `isopod move --status`. To delete its volumes \
                 all the same, run `down` without --volumes first"
            )));
        }
        Ok(())
    }

    /// Remembers the present runs of services that have just been stopped.
    async fn note_stop(&self, services: &BTreeSet<String>) -> Result<()> {
        let earlier = self.store.stops();
        let mut stops = BTreeSet::new();
        for (service, instances) in self.engine.observe(&earlier).await? {
            // Earlier stops are kept only for runs that still exist.
            let runs = instances.into_iter().map(|instance| instance.run);
            stops.extend(runs.filter(|run| services.contains(&service) || earlier.contains(run)));
        }
        self.store.save_stops(&stops)
    }

    /// Records that the application is down, unless containers are left.
    async fn down(&self, has_deleted_volumes: bool) -> Result<()> {
        let Some(mut application) = self.store.find()? else { return Ok(()) };
        if !self.engine.survey().await?.is_empty() {
            return Ok(());
        }

        let unused = history::expire_all(&mut application);
        let has_data = application.inventory.binds.iter().any(may_hold_data);
        // The record is needed for as long as it locates data, or an application that has moved.
        let is_gone = has_deleted_volumes && !has_data && application.place == Place::Engine;
        if is_gone {
            self.store.forget()?;
        } else {
            self.store.save(&application)?;
        }
        self.remove_copies(unused).await;
        Ok(())
    }
}

/// Reports whether a bind mount may have data, whose location only the record knows. A path that
/// cannot be examined, as by a rootless engine, counts as having data.
fn may_hold_data(bind: &Bind) -> bool {
    bind.is_writable && !matches!(bind.source.try_exists(), Ok(false))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_missing_path_is_known_to_have_no_data() {
        let root = tempfile::tempdir().expect("a directory");
        // Even root cannot examine a link to itself.
        std::os::unix::fs::symlink("closed", root.path().join("closed")).expect("a link");

        for (name, expected) in [(".", true), ("closed", true), ("missing", false)] {
            let source = root.path().join(name);
            let bind = Bind { source, service: "db".to_owned(), is_writable: true };
            assert_eq!(may_hold_data(&bind), expected, "{name}");
        }
    }
}
