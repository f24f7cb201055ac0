//! Carries out the moves of this machine, inside its server. So no move depends on its client, and
//! one that is interrupted goes on when the server is back.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use isopod_app_move::mirror::{Mirror, Pass, used_bytes};
use isopod_app_move::mover::{self, Progress, RETRY_DELAY, Sides, Step};
use isopod_app_move::pair::{Pair, check_space};
use isopod_app_move::verdict::{Verdict, judge};
use isopod_app_move::{Kind, Phase};
use isopod_base::times::Timestamp;
use isopod_client::api::apps::{self, Lock, Operation, Place};
use isopod_command::Parsed;
use isopod_kube_client::{Client, Informer, Query, Resource};
use isopod_kube_operations::objects;
use isopod_kube_workload::label_value;
use serde_json::Value;
use tokio::sync::Notify;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::super::compose::data::notice;
use super::super::compose::{self, History, removal};
use super::super::engine::Engine;
use super::engine_proxy::ProxyFiles;
use super::maintenance::{self, Pages};
use super::record::{Container, Direction, Move, NAMESPACE, NODE_LABEL};
use super::{cluster_side, domains, engine_side};

/// The outages of the API that a start may meet before it counts as failed.
const OUTAGES_MAX: u32 = 5;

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
    outages: u32,
}

/// Carries out each move that names this server's node.
///
/// `has_ca` says that the server has an `--acme-server` of its own.
pub async fn run_moves(client: &Client, node: &str, has_ca: bool) -> Infallible {
    let labels = format!("{NODE_LABEL}={}", label_value(node));
    let query = Query { labels, ..Query::in_namespace(NAMESPACE) };
    let secrets = Informer::start(client, &Resource::SECRETS, query);
    let changed = Arc::new(Notify::new());
    let notifier = Arc::clone(&changed);
    secrets.on_change(move |_| notifier.notify_one());

    loop {
        let mut has_failed = false;
        for secret in secrets.list() {
            if let Err(error) = Box::pin(attend(client, &secret, has_ca)).await {
                tracing::warn!("cannot go on with a move: {error:#}");
                has_failed = true;
            }
        }

        if has_failed { sleep(RETRY_DELAY).await } else { changed.notified().await }
    }
}

/// Takes the move in a Secret of the informer's cache to its end.
async fn attend(client: &Client, secret: &Value, has_ca: bool) -> Result<()> {
    let cached = Move::decode(&objects::decode(secret)?)?;
    if cached.progress.phase.is_final() {
        return Ok(());
    }
    // A step must never run for a phase that is over.
    let Some(record) = Move::read(client, &cached.plan.project).await? else { return Ok(()) };

    let engine = Engine::from_flags(&Parsed::default())?.client;
    let driver =
        Driver { client, engine, has_ca, record, mirrors: Vec::new(), lock: None, outages: 0 };
    driver.run().await
}

impl Sides for Driver<'_> {
    fn kind(&self) -> Kind {
        Kind::Move
    }

    fn subject(&self) -> &str {
        &self.record.plan.project
    }

    fn progress(&mut self) -> &mut Progress {
        &mut self.record.progress
    }

    async fn step(&mut self, phase: Phase) -> Result<Step> {
        if phase == Phase::Requested {
            return Ok(Step::Complete);
        }
        if matches!(phase, Phase::Committing | Phase::Discarding) {
            self.lock = None;
        } else if self.lock.is_none() {
            self.lock = self.engine.apps().lock(&self.record.plan.project, "move", |_| {}).await?;
        }

        let outcome = match phase {
            Phase::Checking => self.check().await,
            Phase::Copying => self.copy().await,
            Phase::Stopping => self.stop_source().await,
            Phase::Finishing => self.finish().await,
            Phase::Starting => self.start_target().await,
            Phase::Committing => self.commit().await,
            Phase::Inspecting => self.inspect().await,
            Phase::Withdrawing => self.stop_target().await,
            Phase::Comparing => self.compare().await,
            Phase::CopyingBack => self.take_back().await,
            Phase::Restarting => self.restart_source().await,
            Phase::Discarding => self.discard().await,
            Phase::Requested | Phase::Done | Phase::Failed => Ok(()),
            Phase::Preparing | Phase::Detaching | Phase::Attaching | Phase::Returning => {
                bail!("the record is damaged: {phase:?} is no step of this move")
            }
        };
        outcome.map(|()| Step::Complete)
    }

    fn tries_again(&mut self, error: &anyhow::Error) -> bool {
        // The project may be serving in its new place, and a return would stop it again.
        let is_outage = self.record.progress.phase == Phase::Starting && compose::is_outage(error);
        self.outages += u32::from(is_outage);
        is_outage && self.outages <= OUTAGES_MAX
    }

    async fn save(&mut self) -> Result<()> {
        if self.record.progress.phase.is_final() {
            self.record.plan.services.clear();
        }
        self.record.save(self.client).await
    }
}

impl Driver<'_> {
    async fn run(mut self) -> Result<()> {
        // After a reboot, the engine and the node may need a moment. That must fail no step.
        if self.record.progress.phase != Phase::Requested {
            self.engine.version().await.context("the engine does not answer")?;
        }
        mover::run(&mut self).await
    }

    fn is_to_cluster(&self) -> bool {
        self.record.plan.direction == Direction::ToCluster
    }

    /// Looks for everything that would make the move fail, and changes nothing of the project.
    async fn check(&mut self) -> Result<()> {
        let plan = &self.record.plan;
        notice::post(self.client, &plan.project, &plan.namespace).await?;

        let containers = engine_side::describe(&self.engine, &plan.project).await?;
        // The client does not hold the engine's lock, so a release may have followed its plan.
        if let Some(planned) = &plan.container_ids {
            let present = BTreeSet::from_iter(containers.iter().map(|it| it.id.clone()));
            ensure!(present == *planned, "its containers have changed since the plan");
        }
        for service in &plan.running {
            let mut own = containers.iter().filter(|it| it.service == service.name);
            let exists =
                own.any(|it| service.is_scheduled || it.was_running == self.is_to_cluster());
            ensure!(exists, "the node's engine does not have {} as the plan expects", service.name);
        }
        engine_side::ensure_no_other_user(&self.engine, &plan.workload(), &containers).await?;
        cluster_side::ensure_no_other_user(self.client, plan).await?;
        domains::check(self.client, &self.engine, plan, self.has_ca).await?;

        let pairs = self.pairs().await?;
        let pairs = spawn_blocking(move || check_pairs(&pairs).map(|()| pairs)).await??;
        self.record.answers = domains::answers(&plan.address, &plan.domains).await;
        self.record.containers = containers;
        self.record.pairs = pairs;
        Ok(())
    }

    async fn copy(&mut self) -> Result<()> {
        if !self.is_to_cluster() {
            engine_side::disable_restarts(&self.engine, &self.record.containers).await?;
        }
        let copied = domains::copy_certificates(self.client, &self.engine, &self.record.plan).await;
        self.record.progress.notes.extend(copied.context("the certificates cannot be copied")?);
        domains::compare(self.client, &self.engine, &self.record.plan).await?;

        self.pairs().await?.values().try_for_each(Pair::set_aside)?;
        self.mirrors = self.new_mirrors().await?;
        self.copy_all(Pass::Live).await
    }

    async fn stop_source(&mut self) -> Result<()> {
        if self.record.stopped_at_ms == 0 {
            // The copy may have taken hours, and a stopped source no longer has its pages.
            self.take_maintenance().await?;
            self.record.stopped_at_ms = now_ms();
            self.record.save(self.client).await?;
        }
        let Move { plan, containers, .. } = &self.record;
        let present = engine_side::describe(&self.engine, &plan.project).await?;
        let is_known = |new: &Container| containers.iter().any(|old| old.id == new.id);
        ensure!(present.iter().all(is_known), "the project's containers were replaced meanwhile");
        if !self.is_to_cluster() {
            return cluster_side::stop(self.client, plan).await;
        }

        // From here on, commands ask the cluster, and so learn of the move.
        let place = Place::Cluster { namespace: plan.namespace.clone() };
        self.engine.apps().set_place(&plan.project, place).await?;
        engine_side::disable_restarts(&self.engine, containers).await?;
        engine_side::stop(&self.engine, &plan.workload(), containers).await
    }

    /// Records the maintenance pages. The engine gets them now, and the cluster with its Ingresses.
    async fn take_maintenance(&mut self) -> Result<()> {
        let Move { plan, maintenance, answers, .. } = &mut self.record;
        if plan.direction == Direction::ToCluster {
            let files = ProxyFiles::of(&self.engine).await?;
            *maintenance = Pages::on_engine(&files, &plan.project, &plan.services)?;
        } else {
            let services = History::read(self.client, &plan.query()).await?.present();
            *maintenance = Pages::on_cluster(self.client, &services).await?;
            maintenance.show_on_engine(&self.engine, &plan.project, &services).await?;
        }
        if !maintenance.is_empty() {
            answers.extend(domains::answers(&plan.address, &plan.domains).await);
        }
        Ok(())
    }

    /// Puts the engine's proxy back on its ports, if an earlier version has begun the move.
    async fn return_ports(&self) -> Result<()> {
        let Some(ports) = self.record.proxy_ports else { return Ok(()) };
        domains::set_proxy_ports(&self.engine, ports).await
    }

    /// Makes both sides equal while neither runs.
    async fn finish(&mut self) -> Result<()> {
        if self.mirrors.is_empty() {
            self.mirrors = self.new_mirrors().await?;
        }

        self.await_rest().await?;
        self.copy_all(Pass::Final).await?;
        engine_side::ensure_no_other_user(&self.engine, &self.record.plan.workload(), &[]).await
    }

    /// Fails unless nothing uses the volumes, on either side.
    async fn await_rest(&self) -> Result<()> {
        cluster_side::await_rest(self.client, &self.record.plan).await?;
        engine_side::ensure_no_other_user(&self.engine, &self.record.plan.workload(), &[]).await
    }

    async fn start_target(&mut self) -> Result<()> {
        let plan = &self.record.plan;
        let mut first_answer_ms = None;
        if self.is_to_cluster() {
            self.record.maintenance.show_on_cluster(self.client, &plan.services).await?;
            // The release also copies its images to a second node, which is no downtime.
            let watch = async {
                let shows_start =
                    !self.record.answers.is_empty() && self.record.maintenance.is_empty();
                if shows_start && self.await_answers().await.is_ok() {
                    first_answer_ms = Some(now_ms());
                }
                std::future::pending().await
            };
            tokio::select! {
                deployed = cluster_side::deploy(self.client, plan) => deployed?,
                () = watch => {}
            }
        } else {
            engine_side::start(&self.engine, &plan.workload(), &self.containers_to_start()).await?;
        }
        self.await_answers().await?;
        self.record.started_at_ms = first_answer_ms.unwrap_or_else(now_ms);

        // The project serves by now, and a return would be worse than a certificate that is ordered again.
        if let Err(error) = domains::compare(self.client, &self.engine, plan).await {
            self.record.progress.notes.insert(format!("Check its certificates: {error:#}."));
        }
        Ok(())
    }

    async fn await_answers(&self) -> Result<()> {
        let Move { plan, answers, .. } = &self.record;
        let timeout = Duration::from_secs(plan.wait_timeout_s);
        domains::await_answers(&plan.address, &plan.domains, answers, timeout).await
    }

    async fn commit(&mut self) -> Result<()> {
        let pairs = self.pairs().await?;
        let due = self.containers_to_start();
        let Move {
            plan,
            containers,
            progress: Progress { notes, .. },
            maintenance: pages,
            start_failures,
            ..
        } = &mut self.record;
        let is_to_cluster = plan.direction == Direction::ToCluster;
        cluster_side::mark_claims(self.client, plan, !is_to_cluster).await?;
        if is_to_cluster {
            cluster_side::record_data_node(self.client, plan).await?;
            cluster_side::restore_authorship(self.client, plan).await?;
            engine_side::remove(&self.engine, &plan.project).await?;
            if !pages.is_empty() {
                maintenance::clear_on_engine(&self.engine, plan).await?;
            }
        } else {
            engine_side::restore_restarts(&self.engine, containers).await?;
            // A reboot since the start has left them stopped. One that fails must not block the commit.
            start_failures.clear();
            for container in &due {
                if let Err(error) = engine_side::start_one(&self.engine, container).await {
                    start_failures.push(format!("{error:#}"));
                }
            }
            // The record has them, and goes now.
            let values = crate::PastValues::read(self.client, &plan.project, &plan.query()).await;
            removal::remove_objects(self.client, &plan.query()).await?;
            self.engine.apps().set_place(&plan.project, Place::Engine).await?;
            let record = apps::request("move", Operation::Record(None));
            self.engine.apps().run(&plan.project, &record).await?;
            let (namespace, name) = (&plan.namespace, &plan.project);
            notes.extend(
                compose::timeline::copy_to_engine(
                    self.client,
                    &self.engine,
                    namespace,
                    name,
                    values,
                )
                .await,
            );
        }

        if !pages.is_empty() {
            let command = if is_to_cluster { "cluster proxy" } else { "proxy" };
            notes.insert(format!(
                "Its maintenance page stays until `isopod {command} maintenance off {}`.",
                plan.project
            ));
        }
        notes.extend(pairs.values().filter_map(Pair::drop_empty_aside));
        self.return_ports().await
    }

    async fn inspect(&mut self) -> Result<()> {
        let plan = &self.record.plan;
        self.record.healthy_claims = if self.is_to_cluster() {
            cluster_side::healthy_claims(self.client, plan).await?
        } else {
            engine_side::healthy_claims(&self.engine, &plan.workload(), &self.containers_to_start())
                .await?
        };
        Ok(())
    }

    async fn stop_target(&mut self) -> Result<()> {
        let Move { plan, containers, .. } = &self.record;
        if !self.is_to_cluster() {
            return engine_side::stop(&self.engine, &plan.workload(), containers).await;
        }
        removal::remove_objects(self.client, &plan.query()).await?;
        removal::await_absence(self.client, &Resource::PODS, &plan.query()).await
    }

    async fn compare(&mut self) -> Result<()> {
        self.await_rest().await?;
        for (claim, Pair { source, destination, .. }) in self.pairs().await? {
            let is_healthy = self.record.healthy_claims.contains(&claim);
            let judged = spawn_blocking(move || judge(&source, &destination, is_healthy)).await?;
            let verdict = judged.unwrap_or_else(|error| {
                tracing::warn!(claim, "cannot compare both versions of a volume: {error}");
                Verdict::KeepOld
            });
            tracing::debug!(claim, is_healthy, ?verdict, "compared both versions of a volume");
            self.record.verdicts.insert(claim, verdict);
        }
        Ok(())
    }

    async fn take_back(&mut self) -> Result<()> {
        self.await_rest().await?;
        for (claim, pair) in self.pairs().await? {
            // A record of version 1 has no verdicts, and its source may be half overwritten.
            let verdict = self.record.verdicts.entry(claim.clone()).or_insert(Verdict::TakeBack);
            let mut followed = *verdict;
            let work = move || pair.follow(&claim, &mut followed).map(|note| (note, followed));
            let (note, followed) = spawn_blocking(work).await??;
            *verdict = followed;
            self.record.progress.notes.extend(note);
        }
        Ok(())
    }

    async fn restart_source(&mut self) -> Result<()> {
        let Move { plan, containers, .. } = &self.record;
        let waited = if self.is_to_cluster() {
            // Whatever keeps the ports must not keep the containers down too.
            let has_ports = self.return_ports().await;
            let due = self.containers_to_start();
            let waited =
                engine_side::resume(&self.engine, &plan.workload(), containers, &due).await?;
            has_ports?;
            waited
        } else {
            cluster_side::restart(self.client, plan, &self.record.maintenance).await?
        };

        if let Err(error) = waited.and(self.await_answers().await) {
            self.record
                .progress
                .notes
                .insert(format!("It is started in its old place, but {error:#}"));
        }
        Ok(())
    }

    async fn discard(&mut self) -> Result<()> {
        let mut doomed_claims = self.record.plan.new_claims.clone();
        for claim in Vec::from_iter(self.record.plan.transfers.keys().cloned()) {
            if self.record.verdicts.get(&claim) == Some(&Verdict::KeepOld) {
                let kept = self.pair(&claim).await?.keep_copy()?;
                doomed_claims.remove(&claim);
                self.record.progress.notes.insert(format!(
                    "{claim} returns with its data from before the move. The version from the new \
                     place may be damaged, or have later writes: it is in {}.",
                    kept.display()
                ));
            }

            // Nothing was set aside unless the checks have passed, and those need every directory.
            if doomed_claims.contains(&claim) {
                continue;
            }
            match self.pair(&claim).await {
                Ok(pair) => spawn_blocking(move || pair.put_back()).await??,
                // The checks record the pairs, so this is a directory that has failed them.
                Err(error) => tracing::warn!(claim, "nothing is put back: {error:#}"),
            }
        }

        let plan = &self.record.plan;
        if self.is_to_cluster() {
            cluster_side::discard(self.client, plan, &doomed_claims).await
        } else {
            engine_side::remove(&self.engine, &plan.project).await?;
            if !self.record.maintenance.is_empty() {
                maintenance::clear_on_engine(&self.engine, plan).await?;
            }
            self.return_ports().await
        }
    }

    /// Returns the engine's containers that run if the application is there.
    fn containers_to_start(&self) -> Vec<Container> {
        let Move { plan, containers, .. } = &self.record;
        let is_due = |container: &&Container| match plan.direction {
            Direction::ToCluster => container.was_running,
            Direction::ToEngine => plan.running.iter().any(|it| it.name == container.service),
        };
        let is_scheduled = |container: &&Container| {
            plan.running.iter().any(|it| it.is_scheduled && it.name == container.service)
        };
        containers.iter().filter(is_due).filter(|it| !is_scheduled(it)).cloned().collect()
    }

    async fn pairs(&self) -> Result<BTreeMap<String, Pair>> {
        let mut pairs = BTreeMap::new();
        for claim in self.record.plan.transfers.keys() {
            pairs.insert(claim.clone(), self.pair(claim).await?);
        }
        Ok(pairs)
    }

    async fn pair(&self, claim: &str) -> Result<Pair> {
        // Between two renamings a directory is missing, and its path cannot be resolved again.
        if let Some(pair) = self.record.pairs.get(claim) {
            return Ok(pair.clone());
        }

        let plan = &self.record.plan;
        let on_engine = engine_side::directory(&self.engine, &plan.transfers[claim]).await?;
        let on_cluster = cluster_side::directory(self.client, plan, claim).await?;
        let (source, destination) =
            if self.is_to_cluster() { (on_engine, on_cluster) } else { (on_cluster, on_engine) };
        Ok(Pair::new(source, destination, plan.requested_at_s))
    }

    async fn new_mirrors(&self) -> Result<Vec<Mirror>> {
        let pairs = self.pairs().await?.into_values();
        Ok(pairs.map(|pair| Mirror::new(pair.source, pair.destination)).collect())
    }

    async fn copy_all(&mut self, pass: Pass) -> Result<()> {
        let mut mirrors = std::mem::take(&mut self.mirrors);
        let work = move || mirrors.iter_mut().try_for_each(|it| it.copy(pass)).map(|()| mirrors);
        self.mirrors = spawn_blocking(work).await?.context("the volumes cannot be copied")?;
        Ok(())
    }
}

/// Fails if a disk cannot take the copies that go to it.
fn check_pairs(pairs: &BTreeMap<String, Pair>) -> Result<()> {
    let mut copies = Vec::new();
    for Pair { source, destination, .. } in pairs.values() {
        copies.push((destination.as_path(), used_bytes(source)?));
    }
    check_space(copies)
}

pub(super) fn now_ms() -> i64 {
    i64::try_from(Timestamp::now().nanos() / 1_000_000).unwrap_or_default()
}
