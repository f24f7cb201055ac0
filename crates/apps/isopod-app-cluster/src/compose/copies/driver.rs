//! The servers' part of a migration: the phases of a move, between two directories of one node.
//!
//! The server with the data drives it under the project's lock. If that server stays away,
//! another undoes the migration, or completes it if the new volumes have their second copy.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use isopod_app_move::mirror::{self, Mirror, Pass};
use isopod_app_move::mover::{self, Progress, RETRY_DELAY, Sides, Step};
use isopod_app_move::transfer::Transfer;
use isopod_app_move::{Kind, Phase};
use isopod_kube_client::{Client, Informer, Query, Resource};
use isopod_kube_operations::objects;
use isopod_kube_replicas::Group;
use isopod_kube_types::Meta;
use isopod_kube_types::core::{PersistentVolumeClaim, Pod, PodPhase, ReclaimPolicy};
use isopod_kube_workload::WORKLOAD_LABEL;
use tokio::sync::Notify;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::record::{Migration, Source, Volume};
use super::{claims, mounts};
use crate::compose::volumes::Deployed;
use crate::compose::{History, data, lock, rollout};
use crate::lifecycle::{Controller, ControllerKind, Controllers, claim_name};

/// The time that the server with the data gets to restart, after its lock has expired.
const TAKEOVER_DELAY: Duration = Duration::from_secs(30);
/// The time for which requests to the API may fail before the migration is undone.
const API_PATIENCE: Duration = Duration::from_secs(60);

/// The mirrors by their destinations. The mutex also makes a pass wait for an earlier pass whose
/// future was dropped, but whose thread still copies.
type Mirrors = Arc<Mutex<BTreeMap<PathBuf, Mirror>>>;

struct Server<'a> {
    client: &'a Client,
    name: &'a str,
    data_dir: &'a Path,
    mirrors: Mirrors,
}

struct Driver<'a> {
    server: &'a Server<'a>,
    migration: Migration,
    failing_since: Option<Instant>,
}

/// Takes a server's part whenever a project changes its number of copies.
pub async fn run_migrations(client: &Client, name: &str, data_dir: &Path) -> Infallible {
    let records = Informer::start(client, &Resource::SECRETS, Query::named(&Migration::key()));
    let changed = Arc::new(Notify::new());
    let notifier = Arc::clone(&changed);
    records.on_change(move |_| notifier.notify_one());

    loop {
        changed.notified().await;
        let server = Server { client, name, data_dir, mirrors: Mirrors::default() };
        while let Err(error) = Box::pin(server.attend()).await {
            tracing::warn!("cannot go on changing a project's number of copies: {error:#}");
            sleep(RETRY_DELAY).await;
        }
    }
}

impl Server<'_> {
    /// Returns once no migration is under way.
    async fn attend(&self) -> Result<()> {
        let client = self.client;
        while let Some(seen) = Migration::under_way(client).await? {
            if !self.await_turn(&seen).await? {
                continue;
            }

            let work = async {
                let migration =
                    Migration::read(client).await?.filter(|it| it.revision == seen.revision);
                let Some(migration) = migration else { return Ok(()) };
                mover::run(&mut Driver { server: self, migration, failing_since: None }).await
            };
            lock::hold_if_free(client, &seen.project, &seen.query(), "up", work).await?;
        }
        Ok(())
    }

    /// Waits for the project's lock to be free, and reports whether this server may then drive the
    /// migration: it has the data, or it may take over from the server that has.
    async fn await_turn(&self, seen: &Migration) -> Result<bool> {
        if seen.node == self.name {
            lock::await_free(self.client, &seen.project, &seen.namespace).await?;
            return Ok(true);
        }

        lock::await_abandoned(self.client, &seen.project, &seen.namespace).await?;
        let is_stalled = self.stays_unchanged(seen).await?;
        // New volumes with one copy may be lost with their node. So no other server completes a
        // switch to them, which would delete the old volumes.
        let is_switching = matches!(seen.progress.phase, Phase::Starting | Phase::Committing);
        let needs_its_server = is_switching && !seen.adds_copy();
        Ok(is_stalled && !needs_its_server)
    }

    /// Reports whether nobody writes the migration's record for [`TAKEOVER_DELAY`].
    async fn stays_unchanged(&self, seen: &Migration) -> Result<bool> {
        let began = Instant::now();
        while Migration::read(self.client).await?.is_some_and(|it| it.revision == seen.revision) {
            if began.elapsed() > TAKEOVER_DELAY {
                return Ok(true);
            }
            sleep(RETRY_DELAY).await;
        }
        Ok(false)
    }
}

impl Sides for Driver<'_> {
    fn kind(&self) -> Kind {
        Kind::Move
    }

    fn subject(&self) -> &str {
        &self.migration.project
    }

    fn progress(&mut self) -> &mut Progress {
        &mut self.migration.progress
    }

    async fn step(&mut self, phase: Phase) -> Result<Step> {
        let node = &self.migration.node;
        match phase {
            // Any server can take these steps.
            Phase::Starting => Box::pin(self.switch()).await?,
            Phase::Committing => Box::pin(self.commit()).await?,
            Phase::Restarting => Box::pin(self.start()).await?,
            Phase::Discarding => Box::pin(self.discard()).await?,
            // All others need the server with the data.
            _ if node != self.server.name => bail!("{node} is down, or has an older isopod"),
            Phase::Checking => Box::pin(self.check()).await?,
            Phase::Copying => Box::pin(self.prepare()).await?,
            Phase::Stopping => Box::pin(self.stop()).await?,
            Phase::Finishing => Box::pin(self.finish()).await?,
            _ => {}
        }
        self.failing_since = None;
        Ok(Step::Complete)
    }

    fn tries_again(&mut self, error: &anyhow::Error) -> bool {
        let is_of_api = error.is::<isopod_kube_client::Error>()
            || matches!(error.downcast_ref(), Some(isopod_kube_replicas::Error::Api(_)));
        let since = self.failing_since.get_or_insert_with(Instant::now);
        // The switch deletes the old claims, so it has no way back.
        let is_switching = self.migration.progress.phase == Phase::Starting;
        let is_brief_outage = is_of_api && since.elapsed() < API_PATIENCE;
        is_switching || is_brief_outage
    }

    async fn save(&mut self) -> Result<()> {
        self.migration.save(self.server.client).await
    }
}

impl Driver<'_> {
    /// Fails for anything that would stop the migration later, and notes the services that run.
    async fn check(&mut self) -> Result<()> {
        let client = self.server.client;
        // Stopping the services would not end such a pod.
        let is_unmanaged =
            |pod: &Pod| pod.label(WORKLOAD_LABEL).is_none() && pod.controller().is_none();
        self.ensure_no_user(is_unmanaged).await?;

        let query = self.migration.query();
        let history = History::read(client, &query).await?;
        let is_at_rest = history.application.transaction.is_none();
        ensure!(
            is_at_rest,
            "a release has not ended; try again when `isopod releases` shows its outcome"
        );
        let services = history.present();
        services.values().try_for_each(|service| service.check_confined_to(&query.namespace))?;

        for controller in Deployed::read(client, &query).await?.typed_controllers() {
            let name = controller.workload();
            let service = services.get(name);
            let is_job = controller.kind() == ControllerKind::Job;
            let is_orphan = service.is_none() && !is_job;
            let mounts_directory = mounts::has_directory(&self.migration, controller.pod());
            ensure!(
                !(is_orphan && mounts_directory),
                "{name} belongs to no release; run `isopod down --cluster {name}` first"
            );

            let is_task = service.is_some_and(|it| it.is_job());
            ensure!(!(is_task && controller.status.active > 0), "the job {name} still runs");
            if !is_task && is_running(&controller) {
                self.migration.running.insert(name.to_owned());
            }
        }
        Ok(())
    }

    /// Creates the new volumes, and makes a first copy while the services run.
    async fn prepare(&self) -> Result<()> {
        for volume in &self.migration.volumes {
            let used_bytes = match self.source(volume).await? {
                Some(path) => spawn_blocking(move || claims::needed_bytes(&path)).await??,
                None => 0,
            };
            claims::stage(self.server.client, &self.migration, volume, used_bytes).await?;
        }
        self.copy(Pass::Live).await?;
        self.ensure_two_copies().await
    }

    async fn stop(&self) -> Result<()> {
        let controllers = Controllers::read(self.server.client, &self.migration.query()).await?;
        controllers.stop(self.server.client, &controllers.names()).await
    }

    /// Makes the last copy, checks that it is still valid, and notes each claim's new volume.
    async fn finish(&mut self) -> Result<()> {
        let client = self.server.client;
        self.ensure_no_user(|_| true).await?;
        self.copy(Pass::Final).await?;

        self.ensure_no_user(|_| true).await?;
        let transfer = Transfer::read(client).await?.filter(|it| !it.progress.phase.is_final());
        ensure!(transfer.is_none(), "a node is being drained or replaced");
        let mut volumes = self.migration.volumes.clone();
        for volume in &mut volumes {
            // `source` and `directory` fail if a volume has left this node, as in a failover during
            // the copy. This node's files are then stale.
            self.source(volume).await?;
            let staging = objects::get(client, &self.migration.staging_key(volume)).await?;
            self.directory(&staging).await?;
            claims::adopt(&mut volume.claim, &staging);
            self.migration.obsolete.extend(claims::deletable_volume(client, volume).await?);
        }
        self.ensure_two_copies().await?;
        self.migration.volumes = volumes;
        Ok(())
    }

    /// Gives the claims their new volumes, and the services their new claims. The old volumes stay.
    async fn switch(&mut self) -> Result<()> {
        let client = self.server.client;
        isopod_base::files::replace(&self.switch_mark(), b"", 0o600)?;
        claims::set_policy(client, &self.migration.obsolete, ReclaimPolicy::Retain).await?;
        for volume in &self.migration.volumes {
            claims::switch(client, &self.migration, volume).await?;
        }
        mounts::switch(client, &self.migration).await?;

        let node = &self.migration.node;
        let notes = Vec::from_iter(self.migration.directories().map(|(path, claim)| {
            format!(
                "{} on {node} is no longer used: its files are in the volume {claim}.",
                path.display()
            )
        }));
        self.migration.progress.notes.extend(notes);
        Ok(())
    }

    /// Starts the services, and then lets Kubernetes delete the old volumes.
    async fn commit(&mut self) -> Result<()> {
        self.start().await?;
        claims::set_policy(self.server.client, &self.migration.obsolete, ReclaimPolicy::Delete)
            .await
    }

    /// Starts the services that ran. They may have been broken before, so none has to become ready.
    async fn start(&mut self) -> Result<()> {
        let client = self.server.client;
        let query = self.migration.query();
        let running = &self.migration.running;
        let controllers = Controllers::read(client, &query).await?;
        let existing = controllers.names();

        if let Err(error) = controllers.start(client, running, &rollout::Options::default()).await {
            self.migration.progress.notes.insert(format!("Not all services are ready: {error:#}"));
            let all = Deployed::read(client, &query).await?.typed_controllers();
            for controller in all.iter().filter(|it| running.contains(it.workload())) {
                controller.resume_now(client).await?;
            }
        }
        for (name, service) in History::read(client, &query).await?.present() {
            if running.contains(&name) && !existing.contains(&name) {
                service.check_confined_to(&query.namespace)?;
                rollout::apply_object(client, service.controller()).await?;
            }
        }
        Ok(())
    }

    /// Deletes the staging claims of a failed migration, unless pods may have written to them.
    async fn discard(&mut self) -> Result<()> {
        // Only the server with the data knows whether pods have used the new volumes.
        let is_unused =
            self.migration.node == self.server.name && !self.switch_mark().try_exists()?;
        let client = self.server.client;
        for volume in &self.migration.volumes {
            let key = self.migration.staging_key(volume);
            if is_unused {
                claims::delete_staging(client, &key).await?;
            } else if objects::find::<PersistentVolumeClaim>(client, &key).await?.is_some() {
                self.migration.progress.notes.insert(format!("The claim {key} is left over."));
            }
        }
        Ok(())
    }

    /// Fails if new volumes have lost their standby.
    async fn ensure_two_copies(&self) -> Result<()> {
        let client = self.server.client;
        let groups = Group::list(client).await?;
        for volume in &self.migration.volumes {
            let staging: PersistentVolumeClaim =
                objects::get(client, &self.migration.staging_key(volume)).await?;
            if let Some(group) = groups.iter().find(|it| it.has_volume(&staging.spec.volume_name)) {
                ensure!(group.copies() == 2, "{}", group.problems().join("; "));
            }
        }
        Ok(())
    }

    /// Returns the file which says that pods may have written to the new volumes. A restored
    /// snapshot can bring an earlier phase back, which must then neither overwrite nor delete them.
    fn switch_mark(&self) -> PathBuf {
        let id = isopod_base::Digest::sha256(self.migration.id.as_bytes());
        self.server.data_dir.join(format!("migrated-{}", id.short()))
    }

    async fn copy(&self, pass: Pass) -> Result<()> {
        for volume in &self.migration.volumes {
            let key = self.migration.staging_key(volume);
            let staging = claims::await_bound(self.server.client, &key).await?;
            let to = self.directory(&staging).await?.context("a bound claim has no volume")?;
            let Some(from) = self.source(volume).await? else { continue };

            let mirrors = Arc::clone(&self.server.mirrors);
            let copy = move || -> Result<()> {
                let mut mirrors = isopod_base::lock(&mirrors);
                let missing_bytes = match pass {
                    Pass::Live => {
                        mirror::used_bytes(&from)?.saturating_sub(mirror::used_bytes(&to)?)
                    }
                    Pass::Final => 0,
                };
                mirror::ensure_room(&to, missing_bytes)?;
                Ok(mirrors.entry(to.clone()).or_insert_with(|| Mirror::new(from, to)).copy(pass)?)
            };
            spawn_blocking(copy).await??;
        }
        Ok(())
    }

    /// Returns the directory that is to be copied, if any. Fails unless it is still as planned.
    async fn source(&self, volume: &Volume) -> Result<Option<PathBuf>> {
        if self.switch_mark().try_exists()? {
            return Ok(None);
        }
        let old: Option<PersistentVolumeClaim> =
            objects::find(self.server.client, &volume.claim.key()).await?;
        match (&volume.source, old) {
            (Source::Claim { uid }, Some(old)) if old.uid() == uid => self.directory(&old).await,
            (Source::Directory(path), None) => {
                data::ensure_own_directory(path)?;
                Ok(Some(path.clone()))
            }
            _ => bail!("the volume {} has changed meanwhile", volume.claim.name()),
        }
    }

    /// Returns the directory of a claim that has a volume, which must be on this node.
    async fn directory(&self, claim: &PersistentVolumeClaim) -> Result<Option<PathBuf>> {
        let Some(place) = claims::locate(self.server.client, claim).await? else { return Ok(None) };
        ensure!(
            place.node == self.server.name,
            "the volume {} has gone to {}",
            claim.name(),
            place.node
        );
        Ok(Some(place.path))
    }

    /// Fails if a pod that `counts` has not ended, and mounts data that moves.
    async fn ensure_no_user(&self, counts: impl Fn(&Pod) -> bool) -> Result<()> {
        let migration = &self.migration;
        let moves = |name: &str| migration.volumes.iter().any(|it| it.claim.name() == name);
        let uses = |pod: &Pod| {
            let has_claim = pod.spec.volumes.iter().filter_map(claim_name).any(moves);
            has_claim && pod.namespace() == migration.namespace
                || mounts::has_directory(migration, &pod.spec)
        };
        let has_ended =
            |pod: &Pod| matches!(pod.status.phase, Some(PodPhase::Succeeded | PodPhase::Failed));

        let on_node = Query::with_fields(format!("spec.nodeName={}", migration.node));
        let pods: Vec<Pod> = objects::list(self.server.client, &on_node).await?;
        match pods.iter().find(|pod| uses(pod) && !has_ended(pod) && counts(pod)) {
            Some(pod) => bail!("the pod {} uses the data; end it first", pod.key()),
            None => Ok(()),
        }
    }
}

fn is_running(controller: &Controller) -> bool {
    match controller.kind() {
        ControllerKind::Job => controller.status.active > 0,
        _ => !controller.is_stopped(),
    }
}
