//! Carries out the moves of this machine, inside its server. So no move depends on its client, and
//! one that is interrupted goes on when the server is back.

use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use isopod_base::times::Timestamp;
use isopod_base::units::human_size;
use isopod_client::api::apps::{self, Lock, Operation, Place};
use isopod_command::Parsed;
use isopod_kube_client::{Client, Informer, Query, Resource};
use isopod_kube_workload::label_value;
use tokio::sync::Notify;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::super::compose::removal;
use super::super::engine::Engine;
use super::mirror::{Mirror, used_bytes};
use super::phase::Phase;
use super::record::{Container, Direction, Move, NAMESPACE, NODE_LABEL};
use super::{cluster_side, domains, engine_side};
use crate::component;

const RETRY_DELAY: Duration = Duration::from_secs(3);
/// The second pass finds what changed during the first, which may have taken hours.
const LIVE_PASSES: u32 = 2;
/// The space that the copy must leave free, since the application may be writing to the same disk.
const RESERVE_BYTES: u64 = 256 << 20;

/// One move that is being carried out.
struct Driver<'a> {
    client: &'a Client,
    engine: isopod_client::Client,
    has_ca: bool,
    record: Move,
    /// They remember which files are equal, which shortens the downtime.
    mirrors: Vec<Mirror>,
    /// The lock that keeps releases away from the engine's containers.
    lock: Option<Lock>,
}

/// The two directories of a volume.
struct Pair {
    source: PathBuf,
    destination: PathBuf,
    /// The place of the destination's earlier content.
    aside: PathBuf,
}

/// Carries out each move that names this server's node. `flags` are the server's.
pub(crate) async fn run_moves(client: &Client, flags: &Parsed) -> Infallible {
    let Ok(node) = component::node_name(flags) else { return std::future::pending().await };
    let labels = format!("{NODE_LABEL}={}", label_value(&node));
    let query = Query { labels, ..Query::in_namespace(NAMESPACE) };
    let secrets = Informer::start(client, &Resource::SECRETS, query);
    let changed = Arc::new(Notify::new());
    let notifier = Arc::clone(&changed);
    secrets.on_change(move |_| notifier.notify_one());

    loop {
        let mut has_failed = false;
        for secret in secrets.list() {
            let work = async {
                let cached = Move::decode(&secret)?;
                if cached.phase.is_final() {
                    return Ok(());
                }
                // A step must never run for a phase that is over.
                let Some(record) = Move::read(client, &cached.plan.project).await? else {
                    return Ok(());
                };
                let engine = Engine::from_flags(&Parsed::default())?.client;
                let has_ca = flags.given("acme-server");
                Driver { client, engine, has_ca, record, mirrors: Vec::new(), lock: None }
                    .run()
                    .await
            };
            if let Err(error) = Box::pin(work).await {
                tracing::warn!("cannot go on with a move: {error:#}");
                has_failed = true;
            }
        }

        if has_failed { sleep(RETRY_DELAY).await } else { changed.notified().await }
    }
}

impl Driver<'_> {
    async fn run(mut self) -> Result<()> {
        // After a reboot, the engine and the node may need a moment. That must fail no step.
        if self.record.phase != Phase::Requested {
            self.engine.version().await.context("the engine does not answer")?;
        }

        while !self.record.phase.is_final() {
            let phase = self.record.phase;
            let project = self.record.plan.project.clone();
            tracing::info!(project, ?phase, "moving");

            let outcome = Box::pin(self.step(phase)).await;
            let record = &mut self.record;
            record.obstacle = None;
            record.phase =
                if outcome.is_ok() { phase.after_success() } else { phase.after_failure() };
            if let Err(error) = outcome {
                tracing::warn!(project, ?phase, "a step of the move has failed: {error:#}");
                let field =
                    if record.phase == phase { &mut record.obstacle } else { &mut record.failure };
                *field = Some(format!("{error:#}"));
            }

            if record.phase.is_final() {
                record.plan.services.clear();
            }
            record.save(self.client).await?;
            if record.phase == phase {
                sleep(RETRY_DELAY).await;
            }
        }
        Ok(())
    }

    async fn step(&mut self, phase: Phase) -> Result<()> {
        if phase == Phase::Requested {
            return Ok(());
        }
        if matches!(phase, Phase::Committing | Phase::Discarding) {
            self.lock = None;
        } else if self.lock.is_none() {
            self.lock = self.engine.apps().lock(&self.record.plan.project, "move", |_| {}).await?;
        }

        match phase {
            Phase::Checking => self.check().await,
            Phase::Copying => self.copy().await,
            Phase::Stopping => self.stop_source().await,
            Phase::Finishing => self.finish(false).await,
            Phase::Starting => self.start_target().await,
            Phase::Committing => self.commit().await,
            Phase::Withdrawing => self.stop_target().await,
            Phase::CopyingBack => self.finish(true).await,
            Phase::Restarting => self.restart_source().await,
            Phase::Discarding => self.discard().await,
            Phase::Requested | Phase::Done | Phase::Failed => Ok(()),
        }
    }

    fn is_to_cluster(&self) -> bool {
        self.record.plan.direction == Direction::ToCluster
    }

    /// Looks for everything that would make the move fail, and changes nothing.
    async fn check(&mut self) -> Result<()> {
        let plan = &self.record.plan;
        let containers = engine_side::describe(&self.engine, plan).await?;
        for service in &plan.running {
            let mut own = containers.iter().filter(|it| it.service == service.name);
            let exists = own.any(|it| it.was_running == self.is_to_cluster());
            ensure!(exists, "the node's engine does not have {} as the plan expects", service.name);
        }
        engine_side::ensure_no_other_user(&self.engine, plan, &containers).await?;
        cluster_side::ensure_no_other_user(self.client, plan).await?;
        domains::check(self.client, &self.engine, plan, self.has_ca).await?;

        let pairs = self.pairs().await?;
        spawn_blocking(move || check_space(&pairs)).await??;
        self.record.answers = domains::answers(plan).await;
        self.record.proxy_ports = domains::proxy_ports(&self.engine, plan).await?;
        self.record.containers = containers;
        Ok(())
    }

    async fn copy(&mut self) -> Result<()> {
        if !self.is_to_cluster() {
            engine_side::disable_restarts(&self.engine, &self.record.containers).await?;
        } else if let Err(error) =
            domains::copy_certificates(self.client, &self.engine, &self.record.plan).await
        {
            self.record.notes.insert(format!("The cluster orders new certificates: {error:#}"));
        }

        let pairs = self.pairs().await?;
        pairs.iter().try_for_each(Pair::set_aside)?;
        self.mirrors = pairs.into_iter().map(|it| Mirror::new(it.source, it.destination)).collect();
        for _ in 0..LIVE_PASSES {
            self.each_mirror(Mirror::copy_live).await?;
        }
        Ok(())
    }

    async fn stop_source(&mut self) -> Result<()> {
        if self.record.stopped_at_ms == 0 {
            self.record.stopped_at_ms = now_ms();
        }
        let Move { plan, containers, .. } = &self.record;
        let present = engine_side::describe(&self.engine, plan).await?;
        let is_known = |new: &Container| containers.iter().any(|old| old.id == new.id);
        ensure!(present.iter().all(is_known), "the project's containers were replaced meanwhile");
        if !self.is_to_cluster() {
            return cluster_side::stop(self.client, plan).await;
        }

        // From here on, commands ask the cluster, and so learn of the move.
        let place = Place::Cluster { namespace: plan.namespace.clone() };
        self.engine.apps().set_place(&plan.project, place).await?;
        engine_side::disable_restarts(&self.engine, containers).await?;
        engine_side::stop(&self.engine, plan, containers).await?;
        self.lend_ports(true).await
    }

    /// Takes the engine's proxy off its ports, or puts it back.
    async fn lend_ports(&self, is_lent: bool) -> Result<()> {
        let Some(ports) = self.record.proxy_ports else { return Ok(()) };
        domains::set_proxy_ports(
            &self.engine,
            if is_lent { domains::spare_ports()? } else { ports },
        )
        .await
    }

    /// Makes both sides equal while neither runs.
    async fn finish(&mut self, is_backwards: bool) -> Result<()> {
        if is_backwards || self.mirrors.is_empty() {
            let mirror = |Pair { source, destination, .. }| match is_backwards {
                true => Mirror::new(destination, source),
                false => Mirror::new(source, destination),
            };
            self.mirrors = self.pairs().await?.into_iter().map(mirror).collect();
        }

        cluster_side::await_rest(self.client, &self.record.plan).await?;
        engine_side::ensure_no_other_user(&self.engine, &self.record.plan, &[]).await?;
        self.each_mirror(Mirror::finish).await?;
        engine_side::ensure_no_other_user(&self.engine, &self.record.plan, &[]).await
    }

    async fn start_target(&mut self) -> Result<()> {
        let Move { plan, answers, .. } = &self.record;
        if self.is_to_cluster() {
            cluster_side::deploy(self.client, plan).await?;
        } else {
            engine_side::start(&self.engine, plan, &self.containers_to_start()).await?;
        }
        domains::await_answers(plan, answers).await?;
        self.record.started_at_ms = now_ms();
        Ok(())
    }

    async fn commit(&mut self) -> Result<()> {
        let pairs = self.pairs().await?;
        let Move { plan, containers, notes, .. } = &mut self.record;
        let is_to_cluster = plan.direction == Direction::ToCluster;
        cluster_side::mark_claims(self.client, plan, !is_to_cluster).await?;
        if is_to_cluster {
            cluster_side::record_data_node(self.client, plan).await?;
            engine_side::remove(&self.engine, plan).await?;
        } else {
            engine_side::restore_restarts(&self.engine, containers).await?;
            removal::remove_objects(self.client, &plan.query()).await?;
            self.engine.apps().set_place(&plan.project, Place::Engine).await?;
            let record = apps::request("move", Operation::Record(None));
            self.engine.apps().run(&plan.project, &record).await?;
        }

        // Only an empty directory can be removed this way.
        for Pair { aside, .. } in pairs {
            if std::fs::remove_dir(&aside).is_err() && aside.exists() {
                notes.insert(format!("The data that was in its place is in {}.", aside.display()));
            }
        }
        self.lend_ports(false).await
    }

    async fn stop_target(&mut self) -> Result<()> {
        let Move { plan, containers, .. } = &self.record;
        if !self.is_to_cluster() {
            engine_side::stop(&self.engine, plan, containers).await?;
            return self.lend_ports(true).await;
        }
        removal::remove_objects(self.client, &plan.query()).await?;
        removal::await_absence(self.client, &Resource::PODS, &plan.query()).await
    }

    async fn restart_source(&mut self) -> Result<()> {
        let Move { plan, containers, .. } = &self.record;
        let waited = if self.is_to_cluster() {
            let to_start = self.containers_to_start();
            // Whatever keeps the ports must not keep the containers down too.
            let has_ports = self.lend_ports(false).await;
            let waited = engine_side::start(&self.engine, plan, &to_start).await;
            // A service that does not get healthy must not keep the others down.
            for container in to_start.iter().filter(|_| waited.is_err()) {
                engine_side::start_one(&self.engine, container).await?;
            }
            engine_side::restore_restarts(&self.engine, containers).await?;
            self.engine.apps().set_place(&plan.project, Place::Engine).await?;
            has_ports?;
            waited
        } else {
            cluster_side::restart(self.client, plan).await?
        };

        if let Err(error) = waited.and(domains::await_answers(plan, &self.record.answers).await) {
            self.record.notes.insert(format!("It is started in its old place, but {error:#}"));
        }
        Ok(())
    }

    async fn discard(&mut self) -> Result<()> {
        let plan = &self.record.plan;
        // Nothing was set aside unless the checks have passed, and those need every directory.
        for claim in plan.transfers.keys().filter(|claim| !plan.new_claims.contains(*claim)) {
            if let Ok(pair) = self.pair(claim).await {
                spawn_blocking(move || pair.put_back()).await??;
            }
        }

        if self.is_to_cluster() {
            cluster_side::discard(self.client, plan).await
        } else {
            engine_side::remove(&self.engine, plan).await?;
            self.lend_ports(false).await
        }
    }

    /// Returns the engine's containers that run if the application is there.
    fn containers_to_start(&self) -> Vec<Container> {
        let Move { plan, containers, .. } = &self.record;
        let is_due = |container: &&Container| match plan.direction {
            Direction::ToCluster => container.was_running,
            Direction::ToEngine => plan.running.iter().any(|it| it.name == container.service),
        };
        containers.iter().filter(is_due).cloned().collect()
    }

    async fn pairs(&self) -> Result<Vec<Pair>> {
        let mut pairs = Vec::new();
        for claim in self.record.plan.transfers.keys() {
            pairs.push(self.pair(claim).await?);
        }
        Ok(pairs)
    }

    async fn pair(&self, claim: &str) -> Result<Pair> {
        let plan = &self.record.plan;
        let on_engine = engine_side::directory(&self.engine, &plan.transfers[claim]).await?;
        let on_cluster = cluster_side::directory(self.client, plan, claim).await?;
        let (source, destination) =
            if self.is_to_cluster() { (on_engine, on_cluster) } else { (on_cluster, on_engine) };

        // A link must go on leading to the data.
        let destination = destination.canonicalize().unwrap_or(destination);
        let mut aside = destination.clone().into_os_string();
        aside.push(format!(".before-move-{}", plan.requested_at_s));
        Ok(Pair { source, destination, aside: aside.into() })
    }

    async fn each_mirror(&mut self, action: fn(&mut Mirror) -> Result<()>) -> Result<()> {
        let mut mirrors = std::mem::take(&mut self.mirrors);
        let work = move || mirrors.iter_mut().try_for_each(action).map(|()| mirrors);
        self.mirrors = spawn_blocking(work).await??;
        Ok(())
    }
}

impl Pair {
    /// Makes room for the copy without deleting anything.
    fn set_aside(&self) -> Result<()> {
        let Self { destination, aside, .. } = self;
        let work = || {
            if !aside.exists() {
                std::fs::create_dir_all(destination)?;
                std::fs::rename(destination, aside)?;
            }
            std::fs::create_dir_all(destination)?;
            std::fs::File::open(destination.join(".."))?.sync_all()
        };
        work().with_context(|| format!("cannot set {} aside", destination.display()))
    }

    /// Undoes [`Self::set_aside`], and deletes the copy.
    fn put_back(&self) -> Result<()> {
        let Self { destination, aside, .. } = self;
        if !aside.exists() {
            return Ok(());
        }
        if destination.exists() {
            let removed = std::fs::remove_dir_all(destination);
            removed.with_context(|| format!("cannot delete the copy {}", destination.display()))?;
        }
        std::fs::rename(aside, destination)
            .with_context(|| format!("cannot put back {}", aside.display()))
    }
}

/// Fails if a disk cannot take the copies that go to it.
fn check_space(pairs: &[Pair]) -> Result<()> {
    let mut needed = std::collections::HashMap::<u64, u64>::new();
    for Pair { source, destination, .. } in pairs {
        let place = destination.ancestors().find(|path| path.exists()).unwrap_or(Path::new("/"));
        let total = needed.entry(rustix::fs::stat(place)?.st_dev).or_default();
        *total += used_bytes(source)?;

        let disk = rustix::fs::statvfs(place)?;
        let free = disk.f_bavail * disk.f_frsize;
        let reserve = RESERVE_BYTES.min(disk.f_blocks * disk.f_frsize / 20);
        ensure!(
            *total + reserve <= free,
            "the copy needs {} in {}, which has {} free",
            human_size(*total + reserve),
            place.display(),
            human_size(free)
        );
    }
    Ok(())
}

fn now_ms() -> i64 {
    i64::try_from(Timestamp::now().nanos() / 1_000_000).unwrap_or_default()
}
