//! `isopod kube-project move-worker DATA_ROOT PROJECT`: carries out a move on its source.
//!
//! The engine's release worker becomes this process while `move.json` exists. So the engine starts
//! another after a kill or a reboot, and is reached on `engine.sock` in the current directory.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use isopod_app_move::mirror::{self, Pass, ensure_room, used_bytes};
use isopod_app_move::mover::{self, Progress, RETRY_DELAY, Sides, Step};
use isopod_app_move::pair::Pair;
use isopod_app_move::verdict::{Verdict, judge};
use isopod_app_move::{Kind, Phase};
use isopod_base::files::remove_tree;
use isopod_client::api::apps::{Lock, Place};
use isopod_client::{Client, Endpoint};
use isopod_command::Parsed;
use serde::de::DeserializeOwned;

use super::super::driver::now_ms;
use super::super::record::Container;
use super::super::{domains, engine_side};
use super::peer::{Order, Peer};
use super::record::{Files, Move};
use super::{access, forwarder, safeguards};

/// The tries of a step on the target that the move can do without.
const OPTIONAL_ATTEMPTS: u32 = 3;
/// The time for which the old machine may take to forward a request.
const FORWARDING_TIMEOUT: Duration = Duration::from_secs(20);
const LOOPBACK: &str = "127.0.0.1";

struct Worker {
    engine: Client,
    files: Files,
    record: Move,
    peer: Option<Peer>,
    /// The lock that keeps releases away from the containers.
    lock: Option<Lock>,
}

pub(crate) async fn run(flags: &Parsed) -> Result<()> {
    let [data_root, project] = &flags.operands[..] else { bail!("expected DATA_ROOT PROJECT") };
    isopod_daemon::log::to_stderr(isopod_daemon::log::inherited_level(), false).follow_requests();
    let files = Files::new(Path::new(data_root), project)?;

    // A worker outlives its engine. The next engine's waits here, and takes over if that one dies.
    let lock = std::fs::File::create(files.lock())?;
    lock.lock()?;
    let Some(record) = files.open_move()? else { return Ok(()) };

    let engine = Client::new(Endpoint::Unix("engine.sock".into()), false, None);
    Worker { engine, files, record, peer: None, lock: None }.run().await
}

impl Sides for Worker {
    fn kind(&self) -> Kind {
        Kind::Move
    }

    fn subject(&self) -> &str {
        &self.record.side.workload.project
    }

    fn progress(&mut self) -> &mut Progress {
        &mut self.record.progress
    }

    async fn step(&mut self, phase: Phase) -> Result<Step> {
        if self.lock.is_none() {
            self.lock = self.engine.apps().lock(&self.project(), "move", |_| {}).await?;
        }

        let outcome = match phase {
            Phase::Checking => self.check().await,
            Phase::Copying => self.copy(),
            Phase::Stopping => self.stop_source().await,
            Phase::Finishing => self.finish().await,
            Phase::Starting => self.start_target().await,
            Phase::Committing => self.commit().await,
            Phase::Inspecting => {
                self.record.healthy = self.insist(&Order::Inspect)?;
                Ok(())
            }
            Phase::Withdrawing => self.insist(&Order::Withdraw),
            Phase::Comparing => self.compare(),
            Phase::CopyingBack => self.take_back(),
            Phase::Restarting => self.restart_source().await,
            Phase::Discarding => self.discard(),
            Phase::Requested | Phase::Done | Phase::Failed => Ok(()),
            Phase::Preparing | Phase::Detaching | Phase::Attaching | Phase::Returning => {
                bail!("the record is damaged: {phase:?} is no step of this move")
            }
        };
        outcome.map(|()| Step::Complete)
    }

    /// No step may begin before its phase is on the disk, which may be full for a while.
    async fn save(&mut self) -> Result<()> {
        while let Err(error) = self.files.save_move(&self.record) {
            tracing::warn!(project = self.project(), "cannot record the move: {error:#}");
            tokio::time::sleep(RETRY_DELAY).await;
        }
        Ok(())
    }
}

impl Worker {
    async fn run(mut self) -> Result<()> {
        mover::run(&mut self).await?;

        // This comes last, since no step on the target can be repeated after it.
        if self.try_call::<()>(&Order::Revoke).is_err() {
            let comment = access::comment(&self.project());
            self.record.progress.notes.insert(format!(
                "The target's ~/.ssh/authorized_keys may still have the line {comment}. Its key is \
                 deleted."
            ));
            self.save().await?;
        }
        self.files.close_move()
    }

    /// Looks for everything that would make the move fail, and changes nothing.
    async fn check(&mut self) -> Result<()> {
        self.ensure_same_containers().await?;
        let side = &self.record.side;
        engine_side::ensure_no_other_user(&self.engine, &side.workload, &side.containers).await?;

        let mut sizes_bytes = BTreeMap::new();
        for (transfer, directory) in &side.directories {
            sizes_bytes.insert(transfer.clone(), used_bytes(directory)?);
        }
        let failures = forwarder::probe(&self.engine, &side.containers_to_start()).await?;
        self.record.broken_urls = failures.into_keys().collect();
        self.record.answers = domains::answers(LOOPBACK, &self.record.domains).await;
        self.call(&Order::Check { sizes_bytes })
    }

    async fn ensure_same_containers(&self) -> Result<()> {
        let present = engine_side::describe(&self.engine, &self.project()).await?;
        let ids = |all: &[Container]| BTreeSet::from_iter(all.iter().map(|it| it.id.clone()));
        ensure!(
            ids(&present) == ids(&self.record.side.containers),
            "the project's containers were replaced meanwhile"
        );
        Ok(())
    }

    fn copy(&mut self) -> Result<()> {
        self.call::<()>(&Order::MakeRoom)?;
        self.copy_all(Pass::Live)
    }

    async fn stop_source(&mut self) -> Result<()> {
        if self.record.stopped_at_ms == 0 {
            self.record.stopped_at_ms = now_ms();
            self.save().await?;
        }
        self.ensure_same_containers().await?;

        let Move { side, target_url, .. } = &self.record;
        let place = Place::Elsewhere { host: target_url.clone() };
        self.engine.apps().set_place(&side.workload.project, place).await?;
        engine_side::disable_restarts(&self.engine, &side.containers).await?;
        engine_side::stop(&self.engine, &side.workload, &side.containers).await
    }

    /// Makes both sides equal while neither runs.
    async fn finish(&mut self) -> Result<()> {
        let workload = self.record.side.workload.clone();
        engine_side::ensure_no_other_user(&self.engine, &workload, &[]).await?;
        self.copy_all(Pass::Final)?;
        engine_side::ensure_no_other_user(&self.engine, &workload, &[]).await
    }

    async fn start_target(&mut self) -> Result<()> {
        self.call::<()>(&Order::Start { broken_urls: self.record.broken_urls.clone() })?;

        // From here, as a visitor: the target's firewall may close its ports.
        let Move { side, login, domains, answers, .. } = &self.record;
        let timeout = Duration::from_secs(side.workload.wait_timeout_s);
        domains::await_answers(&login.address.to_string(), domains, answers, timeout).await
    }

    async fn commit(&mut self) -> Result<()> {
        let Move { side, login, domains, answers, forwarders, .. } = &mut self.record;
        let project = &side.workload.project;
        *forwarders = forwarder::create_all(&self.engine, project, login.address).await?;
        // The target has taken writes by now, so the move stands whatever this check finds.
        let forwarded =
            domains::await_answers(LOOPBACK, domains, answers, FORWARDING_TIMEOUT).await;
        self.record.forwarding_failure = forwarded.err().map(|error| format!("{error:#}"));
        if self.record.started_at_ms == 0 {
            self.record.started_at_ms = now_ms();
        }

        // If the target is abandoned, `up --cluster=false` starts the project here again.
        engine_side::remove_containers(&self.engine, &self.record.side.containers).await?;
        let notes: Vec<String> = self.insist(&Order::Commit)?;
        self.record.progress.notes.extend(notes);
        // An abandoned target has not taken the pings over, and the project may start here again.
        let is_abandoned = self.is_abandoned();
        for name in self.record.heartbeats.iter().filter(|_| !is_abandoned) {
            if let Err(error) = safeguards::remove_heartbeat(name) {
                let note =
                    format!("The old machine still pings {name}, which hides an outage: {error:#}");
                self.record.progress.notes.insert(note);
            }
        }
        if is_abandoned {
            self.record.progress.failure = Some("the target was abandoned".to_owned());
        }

        // The project serves by now, so this costs no downtime.
        let (data_root, project) =
            (PathBuf::from(self.engine.info().await?.docker_root_dir), self.project());
        let sent = self.optionally(|it| it.with_peer(|peer| peer.push_past(&data_root, &project)));
        let note = sent.err().map(|it| format!("Its timeline and its logs stay behind: {it:#}"));
        self.record.progress.notes.extend(note);
        Ok(())
    }

    /// Fetches the target's version of each directory, and chooses one.
    fn compare(&mut self) -> Result<()> {
        for (transfer, pair) in self.pairs() {
            let is_healthy = self.record.healthy.contains(&transfer);
            let judged = self.optionally(|worker| {
                remove_tree(&pair.destination)?;
                let size_bytes = worker.call(&Order::Measure { transfer: transfer.clone() })?;
                std::fs::create_dir(&pair.destination)?;
                ensure_room(&pair.destination, size_bytes)?;
                worker.with_peer(|peer| peer.pull(&transfer, &pair.destination))?;
                Ok(judge(&pair.source, &pair.destination, is_healthy)?)
            });

            let verdict = judged.unwrap_or_else(|error| {
                let note = format!("The writes to {transfer} cannot be brought back: {error:#}");
                self.record.progress.notes.insert(note);
                Verdict::KeepOld
            });
            if verdict != Verdict::TakeBack {
                remove_tree(&pair.destination)?;
            }
            self.record.verdicts.insert(transfer, verdict);
        }
        Ok(())
    }

    fn take_back(&mut self) -> Result<()> {
        for (transfer, pair) in self.pairs() {
            let Some(verdict) = self.record.verdicts.get_mut(&transfer) else { continue };
            self.record.progress.notes.extend(pair.follow(&transfer, verdict)?);
        }
        Ok(())
    }

    async fn restart_source(&mut self) -> Result<()> {
        let Move { side, domains, answers, progress: Progress { notes, .. }, .. } =
            &mut self.record;
        let due = side.containers_to_start();
        let started =
            engine_side::resume(&self.engine, &side.workload, &side.containers, &due).await?;

        let timeout = Duration::from_secs(side.workload.wait_timeout_s);
        let answered = domains::await_answers(LOOPBACK, domains, answers, timeout).await;
        if let Err(error) = started.and(answered) {
            notes.insert(format!("It is started in its old place, but {error:#}"));
        }
        Ok(())
    }

    /// The project runs here again, so a target that is gone must not hold up the end.
    fn discard(&mut self) -> Result<()> {
        let kept = self.record.verdicts.iter().filter(|(_, it)| **it == Verdict::KeepOld);
        let keep = kept.map(|(transfer, _)| transfer.clone()).collect();

        let notes = match self.try_call::<BTreeMap<String, PathBuf>>(&Order::Discard { keep }) {
            Ok(kept) => Vec::from_iter(kept.iter().map(|(transfer, path)| {
                format!(
                    "{transfer} returns with its data from before the move. The target's version \
                     may be damaged, or have later writes: it is in {} there.",
                    path.display()
                )
            })),
            Err(error) => vec![format!(
                "The target keeps its copy, on which nothing starts by itself: {error:#}"
            )],
        };
        self.record.progress.notes.extend(notes);
        Ok(())
    }

    /// Returns each directory with the place beside it to which the target's version is fetched.
    fn pairs(&self) -> BTreeMap<String, Pair> {
        let time_s = self.record.requested_at_s;
        let pair = |source: &PathBuf| {
            let mut fetched = source.clone().into_os_string();
            fetched.push(format!(".fetched-{time_s}"));
            Pair::new(source.clone(), fetched.into(), time_s)
        };
        self.record.side.directories.iter().map(|(name, path)| (name.clone(), pair(path))).collect()
    }

    fn copy_all(&mut self, pass: Pass) -> Result<()> {
        for (transfer, directory) in self.record.side.directories.clone() {
            let push = || self.with_peer(|peer| peer.push(&transfer, &directory, pass));
            mirror::copy(&directory, pass, push)
                .with_context(|| format!("cannot copy {transfer}"))?;
        }
        Ok(())
    }

    fn with_peer<T>(&mut self, work: impl FnOnce(&mut Peer) -> Result<T>) -> Result<T> {
        ensure!(!self.is_abandoned(), "the target was abandoned");
        let mut peer = match self.peer.take() {
            Some(peer) => peer,
            None => Peer::connect(&self.record.login, &self.files)?,
        };
        let value = work(&mut peer)?;
        self.peer = Some(peer);
        Ok(value)
    }

    fn call<T: DeserializeOwned>(&mut self, order: &Order) -> Result<T> {
        self.with_peer(|peer| peer.call(order))
    }

    /// Gives an order that the move cannot do without, unless the user has abandoned the target.
    fn insist<T: DeserializeOwned + Default>(&mut self, order: &Order) -> Result<T> {
        if self.is_abandoned() {
            self.record.progress.notes.insert(
                "The target was abandoned. If it returns, the project does not start there by itself."
                    .to_owned(),
            );
            return Ok(T::default());
        }
        self.call(order).map_err(|error| {
            anyhow::anyhow!("{error:#}. If it is off for good, run `isopod move --abandon`")
        })
    }

    fn try_call<T: DeserializeOwned>(&mut self, order: &Order) -> Result<T> {
        self.optionally(|worker| worker.call(order))
    }

    fn optionally<T>(&mut self, mut work: impl FnMut(&mut Self) -> Result<T>) -> Result<T> {
        let mut result = work(self);
        for _ in 1..OPTIONAL_ATTEMPTS {
            if result.is_ok() || self.is_abandoned() {
                break;
            }
            std::thread::sleep(RETRY_DELAY);
            result = work(self);
        }
        result
    }

    /// A mark that cannot be read counts as missing, since the target may still run the project.
    fn is_abandoned(&self) -> bool {
        self.files.abandoned().exists()
    }

    fn project(&self) -> String {
        self.record.side.workload.project.clone()
    }
}
