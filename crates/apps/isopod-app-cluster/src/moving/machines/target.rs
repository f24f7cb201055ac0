//! `isopod kube-project move-target PROJECT`: the target's side of a move, which sshd runs for the
//! source's key. It acts only on the containers and directories that the client has recorded here.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, TryLockError};
use std::io::{BufWriter, Read, Seek, Write};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use isopod_app_move::mirror::stream::{self, Baseline};
use isopod_app_move::mirror::{Pass, used_bytes};
use isopod_app_move::pair::{Pair, check_space};
use isopod_client::Client;
use isopod_client::api::apps::{self, Operation, Place};
use isopod_command::Parsed;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use super::super::engine_side;
use super::agent::own_engine;
use super::peer::{GREETING, Order, read_line, write_answer};
use super::record::{Files, Incoming};
use super::safeguards::Safeguards;
use super::{access, forwarder};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The time that a predecessor gets to die. It may be waiting for a disk.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(120);

struct Target {
    engine: Client,
    files: Files,
    project: String,
}

pub(crate) async fn serve(flags: &Parsed) -> Result<()> {
    let [project] = &flags.operands[..] else { bail!("expected a project's name") };
    let (engine, data_root) = own_engine(None).await?;
    let files = Files::new(&data_root, project)?;
    let _lock = take_over(&files)?;
    let target = Target { engine, files, project: project.clone() };

    let mut input = std::io::stdin().lock();
    let mut output = BufWriter::new(std::io::stdout().lock());
    output.write_all(GREETING.as_bytes())?;
    output.flush()?;
    while let Some(line) = read_line(&mut input)? {
        let order: Order = serde_json::from_slice(&line)?;
        let result = target.carry_out(order, &mut input, &mut output).await;

        // The rest of a stream would be taken for orders.
        let has_failed = result.is_err();
        write_answer(&mut output, result)?;
        if has_failed {
            break;
        }
    }
    Ok(())
}

/// Ends the process of an earlier login, whose source has given up on it. It could otherwise start
/// a container after this one has removed the others. The source sends no order before the greeting,
/// so a login that was delayed gets none.
fn take_over(files: &Files) -> Result<File> {
    let mut file =
        File::options().create(true).truncate(false).read(true).write(true).open(files.lock())?;
    let began = Instant::now();
    while let Err(error) = file.try_lock() {
        ensure!(matches!(error, TryLockError::WouldBlock), "cannot lock the move: {error}");
        ensure!(began.elapsed() < TAKEOVER_TIMEOUT, "an earlier login does not end");

        let mut text = String::new();
        file.rewind()?;
        file.read_to_string(&mut text)?;
        // The number may be from before a reboot, if the holder has not written its own yet.
        let command_line = std::fs::read(format!("/proc/{text}/cmdline")).unwrap_or_default();
        let holder = text.parse().ok().and_then(Pid::from_raw);
        if let Some(holder) = holder.filter(|_| command_line == own_command_line()) {
            kill_process(holder, Signal::KILL).ok();
        }
        std::thread::sleep(POLL_INTERVAL);
    }

    file.set_len(0)?;
    file.rewind()?;
    write!(file, "{}", std::process::id())?;
    Ok(file)
}

fn own_command_line() -> Vec<u8> {
    std::fs::read("/proc/self/cmdline").unwrap_or_default()
}

impl Target {
    async fn carry_out(
        &self,
        order: Order,
        input: &mut impl Read,
        output: &mut impl Write,
    ) -> Result<Value> {
        let incoming = &self.files.incoming()?.context("it expects no such project")?;
        let Incoming { side, authorized_keys, .. } = incoming;
        let engine = &self.engine;

        Ok(match order {
            Order::Check { sizes_bytes } => json!(self.check(incoming, &sizes_bytes).await?),
            Order::MakeRoom => json!(pairs(incoming).values().try_for_each(Pair::set_aside)?),
            Order::Receive { transfer } => {
                engine_side::ensure_no_other_user(engine, &side.workload, &[]).await?;
                let pair = pair(incoming, &transfer)?;
                ensure!(pair.aside().exists(), "nothing was set aside for {transfer}");
                json!(stream::receive(&pair.destination, input)?)
            }
            Order::Start { broken_urls } => json!(self.start(incoming, &broken_urls).await?),
            Order::Commit => json!(self.commit(incoming).await?),
            Order::ReceivePast => {
                let data_root = PathBuf::from(engine.info().await?.docker_root_dir);
                json!(isopod_timeline::transfer::receive(&data_root, &self.project, input)?)
            }
            Order::Inspect => {
                let due = side.containers_to_start();
                json!(engine_side::healthy_claims(engine, &side.workload, &due).await?)
            }
            Order::Withdraw => json!(self.withdraw(incoming).await?),
            Order::Measure { transfer } => {
                json!(used_bytes(&pair(incoming, &transfer)?.destination)?)
            }
            Order::Send { transfer } => {
                let directory = pair(incoming, &transfer)?.destination;
                let sent = stream::send(&directory, Pass::Final, Baseline::default(), output);
                let failure = sent.err().map(|error| isopod_base::chain(&error).to_string());
                json!(stream::send_end(failure, output)?)
            }
            Order::Discard { keep } => json!(self.discard(incoming, &keep).await?),
            Order::Revoke => {
                access::revoke(authorized_keys, &self.project)?;
                json!(self.files.remove_incoming()?)
            }
        })
    }

    async fn check(&self, incoming: &Incoming, sizes_bytes: &BTreeMap<String, u64>) -> Result<()> {
        let side = &incoming.side;
        let present = engine_side::describe(&self.engine, &self.project).await?;
        let is_ready = |id: &String| present.iter().any(|it| it.id == *id && !it.was_running);
        ensure!(
            present.len() == side.containers.len()
                && side.containers.iter().all(|it| is_ready(&it.id)),
            "the project's containers have changed since the plan"
        );
        engine_side::ensure_no_other_user(&self.engine, &side.workload, &[]).await?;

        let size = |transfer: &String| sizes_bytes.get(transfer).copied().unwrap_or_default();
        check_space(
            side.directories.iter().map(|(transfer, path)| (path.as_path(), size(transfer))),
        )
    }

    async fn start(&self, incoming: &Incoming, broken_urls: &BTreeSet<String>) -> Result<()> {
        let side = &incoming.side;
        let due = side.containers_to_start();
        engine_side::start(&self.engine, &side.workload, &due).await?;

        let deadline = Instant::now() + Duration::from_secs(side.workload.wait_timeout_s);
        loop {
            let mut failures = forwarder::probe(&self.engine, &due).await?;
            failures.retain(|url, _| !broken_urls.contains(url));
            let Some((url, cause)) = failures.pop_first() else { return Ok(()) };
            ensure!(Instant::now() < deadline, "{url} does not work: {cause}");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn commit(&self, incoming: &Incoming) -> Result<Vec<String>> {
        let Incoming { side, heartbeats, .. } = incoming;
        engine_side::restore_restarts(&self.engine, &side.containers).await?;
        // A reboot since the start has left them stopped.
        for container in side.containers_to_start() {
            engine_side::start_one(&self.engine, &container).await?;
        }
        forwarder::remove_all(&self.engine, &self.project).await?;

        let apps = self.engine.apps();
        apps.set_place(&self.project, Place::Engine).await?;
        apps.run(&self.project, &apps::request("move", Operation::Record(None))).await?;

        // A receiver that gets no pings raises its own alarm, so a failure is only a note.
        let pings = Safeguards { heartbeats: heartbeats.clone(), ..Safeguards::default() };
        let mut notes = pings.add_here()?;
        notes.extend(pairs(incoming).values().filter_map(Pair::drop_empty_aside));
        Ok(notes)
    }

    /// A container that is gone cannot be started by a request that is still on its way.
    async fn withdraw(&self, incoming: &Incoming) -> Result<()> {
        let side = &incoming.side;
        engine_side::stop(&self.engine, &side.workload, &side.containers).await?;
        engine_side::remove_containers(&self.engine, &side.containers).await
    }

    async fn discard(
        &self,
        incoming: &Incoming,
        keep: &BTreeSet<String>,
    ) -> Result<BTreeMap<String, PathBuf>> {
        self.withdraw(incoming).await?;
        let mut kept = BTreeMap::new();
        for (transfer, pair) in pairs(incoming) {
            if keep.contains(&transfer) {
                kept.insert(transfer, pair.keep_copy()?);
            }
            pair.put_back()?;
        }
        Ok(kept)
    }
}

fn pair(incoming: &Incoming, transfer: &str) -> Result<Pair> {
    pairs(incoming).remove(transfer).with_context(|| format!("it expects no {transfer}"))
}

/// The source is on another machine, so each pair has only a destination.
fn pairs(incoming: &Incoming) -> BTreeMap<String, Pair> {
    let pair = |path: &PathBuf| Pair::new(path.clone(), path.clone(), incoming.requested_at_s);
    incoming.side.directories.iter().map(|(name, path)| (name.clone(), pair(path))).collect()
}
