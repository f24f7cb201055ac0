//! A machine's side of an upgrade: it reports its binary, waits for a step and carries it out.

use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use isopod_base::files::FileError;
use isopod_base::{Backoff, Digest, chain};
use isopod_client::{Endpoint, PLAIN_PORT, Payload};
use isopod_kube_client::Client;
use isopod_store::Store;
use rustix::process::Signal;
use tokio::time::{sleep, timeout};

use super::api::Api;
use super::failure::StepError;
use super::trial::{self, Progress, State};
use super::{Action, Binary, CURRENT, Outcome, Report, Step, binary, os};

const OWN_BINARY: &str = "/proc/self/exe";
/// The binary in the read-only root of the host OS.
const HOST_OS_BINARY: &str = "/usr/bin/isopod";
/// The file in which the build of the host OS records that binary's digest.
const HOST_OS_DIGEST: &str = "/usr/lib/isopod/binary-digest";
/// The first report waits this long, so that hashing the binary does not slow the start.
const START_DELAY: Duration = Duration::from_secs(2);
/// A new binary must stay up for this long after it has reached the cluster.
const TRIAL_TIME: Duration = Duration::from_secs(2);
/// The engine gets this long to restart, even under a shorter `--timeout`.
const ENGINE_RESTART_MIN_S: u64 = 120;
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(200);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(3);
/// The copy of the binary from before the last upgrade, in the state's directory.
const PREVIOUS: &str = "previous";

/// The machine that a supervisor runs on.
#[derive(Debug)]
pub struct MachineOptions {
    /// Its node name.
    pub name: String,
    /// The directory for the state of upgrades.
    pub directory: PathBuf,
    /// Whether its pods run on isopod's engine, which must then restart on a new binary.
    pub has_engine: bool,
    /// Its member of the store, which hands over its leadership before a restart.
    pub store: Option<Store>,
}

/// Carries out the machine's steps for ever. A step may replace or end this process.
pub async fn follow(client: Client, options: MachineOptions) {
    // The path is read first, because the file may be replaced later.
    let installed = installed_path();
    let state = State::load(&options.directory);
    if state.as_ref().is_none_or(|state| matches!(state.progress, Progress::Finished(_))) {
        sleep(START_DELAY).await;
    }

    let binary = match identify_own_binary(&installed).await {
        Ok(binary) => binary,
        Err(error) => {
            return tracing::warn!("this machine takes no upgrades: {}", chain(&error));
        }
    };

    let report =
        Report { binary, obstacle: obstacle(&installed), os: os::release().await, outcome: None };
    let mut machine = Follower { api: Api(&client), options: &options, installed, report };
    if let Some(state) = state {
        let result = machine.resume(&state).await;
        machine.finish(state.step, result).await;
    }

    let mut backoff = Backoff::new(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX, 0);
    loop {
        machine.report.obstacle = obstacle(&machine.installed);
        match machine.api.poll(&options.name, &machine.report).await {
            Ok(None) => backoff.reset(),
            Ok(Some(step)) if step.staged_image().is_some() => machine.stage(step).await,
            Ok(Some(step)) => {
                tracing::info!("upgrade: changing to {}", step.action);
                let result = machine.carry_out(&step).await;
                machine.finish(step, result).await;
            }
            Err(error) => {
                tracing::debug!("cannot ask for an upgrade step: {error}");
                sleep(backoff.next_wait()).await;
            }
        }
    }
}

/// Describes the running binary, which is hashed only if its digest is not known.
async fn identify_own_binary(installed: &Path) -> Result<Binary, StepError> {
    let recorded = recorded_digest(installed).or_else(digest_from_test_runner);
    let identify = move || match recorded {
        Some(digest) => {
            binary::with_digest(Path::new(OWN_BINARY), isopod_base::version::current(), digest)
        }
        None => binary::identify(Path::new(OWN_BINARY), isopod_base::version::current()),
    };
    Ok(tokio::task::spawn_blocking(identify).await??)
}

/// The state of [`follow`].
struct Follower<'a> {
    api: Api<'a>,
    options: &'a MachineOptions,
    installed: PathBuf,
    report: Report,
}

impl Follower<'_> {
    /// Continues the step that an earlier process began.
    async fn resume(&self, state: &State) -> Result<(), StepError> {
        let own = &self.report.binary;
        let runs_target =
            matches!(&state.step.action, Action::Install(target) if target.digest == own.digest);
        match &state.progress {
            Progress::Finished(None) => Ok(()),
            Progress::Finished(Some(error)) => Err(StepError::Recorded(error.clone())),
            Progress::Trial if runs_target => self.pass_trial(&state.step).await,
            Progress::Confirmed if runs_target => {
                // A machine that waited for ever would never take the step that rolls it back.
                let limit_s = state.step.timeout_s.max(ENGINE_RESTART_MIN_S);
                let restarted = timeout(Duration::from_secs(limit_s), self.restart_engine()).await;
                restarted.unwrap_or(Err(StepError::EngineTimeout { limit_s }))
            }
            Progress::Trial | Progress::Confirmed => {
                // The staged binary may be gone already. The interruption is the error to report.
                fs::remove_file(trial::staged_path(&self.installed)).ok();
                Err(StepError::TrialInterrupted)
            }
            // Only the process has restarted, and the reboot is still to come.
            Progress::Rebooting { boot, .. } if *boot == os::boot_id() => {
                self.carry_out(&state.step).await
            }
            Progress::Rebooting { version, .. } => os::await_verdict(version).await,
        }
    }

    /// Carries out a staging step. An interrupted one is simply repeated.
    async fn stage(&mut self, step: Step) {
        let image = step.staged_image().unwrap_or_default();
        tracing::info!("upgrade: staging {image}");
        let staged = os::stage(image).await;
        let is_current = matches!(staged, Ok(os::Staged::AlreadyRunning));

        self.finish(step, staged.map(drop)).await;
        if is_current && let Some(os) = &mut self.report.os {
            os.state = CURRENT.into();
        }
    }

    /// Puts a step's outcome into the next report, and saves it for a later process.
    async fn finish(&mut self, step: Step, result: Result<(), StepError>) {
        let error = result.err().map(|error| chain(&error).to_string());
        self.report.outcome = Some(Outcome { step: step.id.clone(), error: error.clone() });
        if self.report.os.is_some() {
            self.report.os = os::release().await.or(self.report.os.take());
        }
        if let Err(error) = self.save(&step, Progress::Finished(error)) {
            tracing::warn!("upgrade: {}", chain(&error));
        }
    }

    /// Carries out a step. It does not return if the step replaces this process or reboots.
    async fn carry_out(&self, step: &Step) -> Result<(), StepError> {
        match &step.action {
            Action::Install(new) if new.digest == self.report.binary.digest => Ok(()),
            Action::Install(new) => self.install(step, new).await,
            Action::RollBackOs(version) => {
                let running = self.report.os.as_ref().ok_or(StepError::NotHostOs)?;
                if running.version == *version {
                    return os::unstage().await;
                }
                self.change_os(step, &running.version, &["rollback"]).await
            }
            Action::UpdateOs(image) => {
                let running = self.report.os.as_ref().ok_or(StepError::NotHostOs)?;
                // Staging found the release running, so the node has not been drained. It must not
                // reboot, even if the image's tag has moved since.
                if running.state == CURRENT && self.has_staged_for(step) {
                    return Ok(());
                }
                self.change_os(step, &running.version, &["apply", "--", image.as_str()]).await
            }
        }
    }

    /// Saves the step for the process that follows the reboot, and runs the host's command.
    async fn change_os(
        &self,
        step: &Step,
        running_version: &str,
        arguments: &[&str],
    ) -> Result<(), StepError> {
        let version = running_version.to_owned();
        self.save(step, Progress::Rebooting { boot: os::boot_id(), version })?;
        self.step_aside().await;
        os::change(arguments).await
    }

    /// Tells whether the last step has staged the release of this step's upgrade.
    fn has_staged_for(&self, step: &Step) -> bool {
        let last = State::load(&self.options.directory).map(|state| state.step);
        last.is_some_and(|last| last.upgrade == step.upgrade && last.staged_image().is_some())
    }

    /// Begins the trial of a binary. It returns only on failure.
    async fn install(&self, step: &Step, new: &Binary) -> Result<(), StepError> {
        let compressed = binary::download(self.api, &new.digest).await?;
        let staging = Staging {
            installed: self.installed.clone(),
            directory: self.options.directory.clone(),
            own: self.report.binary.clone(),
            new: new.clone(),
        };
        tokio::task::spawn_blocking(move || staging.write(&compressed)).await??;

        self.save(step, Progress::Trial)?;
        self.step_aside().await;
        Err(StepError::TrialNotBegun(trial::begin(&self.options.directory, &self.installed)))
    }

    /// Proves that this new binary works, and exits so that the trial's supervisor installs it.
    /// The children keep running, and the next process adopts them.
    async fn pass_trial(&self, step: &Step) -> Result<(), StepError> {
        // If the parent is killed, this process must end too, or it would keep the ports from the
        // parent's successor.
        if let Err(error) = rustix::process::set_parent_process_death_signal(Some(Signal::KILL)) {
            tracing::warn!("upgrade: cannot set the parent-death signal: {error}");
        }

        // The new binary must reach the cluster both before and after the trial time.
        for pause in [TRIAL_TIME, Duration::ZERO] {
            while let Err(error) = self.api.report(&self.options.name, &self.report).await {
                tracing::debug!("upgrade: the new binary cannot report yet: {error}");
                sleep(RETRY_PAUSE_MIN).await;
            }
            sleep(pause).await;
        }
        self.step_aside().await;

        if let Err(error) = self.save(step, Progress::Confirmed) {
            tracing::error!("upgrade: cannot confirm the new binary: {}", chain(&error));
            std::process::exit(1);
        }
        std::process::exit(0)
    }

    /// Restarts the engine on the installed binary. Its containers keep running.
    async fn restart_engine(&self) -> Result<(), StepError> {
        if !self.options.has_engine {
            return Ok(());
        }

        // The node uses this engine, whatever Docker's settings select.
        let endpoint = match std::env::var("ISOPOD_HOST").ok().filter(|host| !host.is_empty()) {
            Some(host) => Endpoint::parse(&host, PLAIN_PORT).map_err(StepError::engine)?,
            None => Endpoint::default_socket(),
        };
        let mut command = tokio::process::Command::new(OWN_BINARY);
        command.arg0("isopod").args(["--host", &endpoint.to_string(), "system", "shutdown"]);
        command.kill_on_drop(true);
        let stopped = command.stdin(Stdio::null()).output().await.map_err(StepError::engine)?;

        // The request starts the engine again, so it is sent even after a failed shutdown.
        let engine = isopod_client::Client::new(endpoint, true, None);
        let started = engine.call(http::Method::GET, "/_ping", Payload::Empty).await;
        started.map_err(StepError::engine)?;
        match stopped.status.success() {
            true => Ok(()),
            false => Err(StepError::EngineShutdown {
                stderr: String::from_utf8_lossy(&stopped.stderr).trim().to_owned(),
            }),
        }
    }

    async fn step_aside(&self) {
        // If the handover fails, the others hold an election.
        if let Some(store) = &self.options.store
            && let Err(error) = store.step_aside().await
        {
            tracing::warn!(%error, "cannot hand over leadership before the restart");
        }
    }

    fn save(&self, step: &Step, progress: Progress) -> Result<(), FileError> {
        State::new(step.clone(), progress).save(&self.options.directory)
    }
}

/// The files of one change of binary.
struct Staging {
    installed: PathBuf,
    directory: PathBuf,
    own: Binary,
    new: Binary,
}

impl Staging {
    /// Puts the new binary beside the installed one, and keeps a copy of the running one.
    ///
    /// If `compressed` is empty, there was nothing to download, and the new binary is the copy that
    /// the last upgrade kept.
    fn write(&self, compressed: &[u8]) -> Result<(), FileError> {
        let staged = trial::staged_path(&self.installed);
        let previous = self.directory.join(PREVIOUS);
        let open = |path: &Path| File::open(path).map_err(FileError::at("open", path));
        let own = open(Path::new(OWN_BINARY))?;
        let mode = own.metadata().map_err(FileError::at("read", &self.installed))?.permissions();
        let mut content: Box<dyn Read> = match compressed {
            [] => Box::new(open(&previous)?),
            _ => {
                Box::new(zstd::Decoder::new(compressed).map_err(FileError::at("unpack", &staged))?)
            }
        };
        binary::write_verified(&mut content, &staged, &self.new.digest)?;
        fs::set_permissions(&staged, mode).map_err(FileError::at("set the mode of", &staged))?;

        // A rollback leaves the kept copy alone, so that it can be repeated if it fails.
        if !compressed.is_empty() {
            crate::snapshot::create_private_directory(&self.directory)?;
            binary::write_verified(&mut &own, &previous, &self.own.digest)?;
            isopod_base::files::sync_directory(&self.directory)?;
        }
        Ok(())
    }
}

/// Returns the path that this process was started from, or an empty one if that is unknown.
fn installed_path() -> PathBuf {
    let path = std::env::current_exe().unwrap_or_else(|error| {
        tracing::warn!("upgrade: cannot find the path of this binary: {error}");
        PathBuf::new()
    });
    // The kernel appends this to the name of a file that has been replaced.
    path.to_str()
        .and_then(|text| text.strip_suffix(" (deleted)"))
        .map_or(path.clone(), PathBuf::from)
}

/// Returns the digest of the host OS's binary. Hashing it would read and unpack most of the root.
///
/// An error only costs time: without a digest from here, the binary is hashed.
fn recorded_digest(installed: &Path) -> Option<Digest> {
    let is_read_only = rustix::fs::statvfs(OWN_BINARY)
        .is_ok_and(|it| it.f_flag.contains(rustix::fs::StatVfsMountFlags::RDONLY));
    if !is_read_only || installed != Path::new(HOST_OS_BINARY) {
        return None;
    }
    fs::read_to_string(HOST_OS_DIGEST).ok()?.parse().ok()
}

/// Returns the digest that `cargo xtask test` has computed, if it is of this very file. Hashing an
/// unoptimised binary would be most of each server's start.
fn digest_from_test_runner() -> Option<Digest> {
    if !cfg!(debug_assertions) {
        return None;
    }
    let own = fs::metadata(OWN_BINARY).ok()?;
    let identity = format!("{} {} {} ", own.ino(), own.len(), own.mtime());
    std::env::var("ISOPOD_TEST_DIGEST").ok()?.strip_prefix(&identity)?.parse().ok()
}

/// Returns the reason why the installed binary cannot be replaced, if there is one.
fn obstacle(installed: &Path) -> Option<String> {
    let error = rustix::fs::access(installed.parent()?, rustix::fs::Access::WRITE_OK).err()?;
    Some(format!("cannot replace {}: {}", installed.display(), std::io::Error::from(error)))
}
