//! The forked process that takes one unit through one run, with blocking code.

use std::collections::HashMap;
use std::fs::File;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixDatagram;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use isopod_block::fsck;
use isopod_init_config::extended::UnitFile;
use isopod_init_config::{Command, KillMode, Kind, Mount, Output};
use isopod_sys::signal_fd::SignalFd;
use isopod_sys::spawn::Fork;
use isopod_sys::{caught::kill, execute};
use rustix::event::{PollFd, PollFlags};
use rustix::process::{Signal, WaitOptions, WaitStatus};

use crate::activation::Sockets;
use crate::conditions::{holds, passes};
use crate::notify::NotifySocket;
use crate::scheduler::Outcome;
use crate::{bundle, health, mounts, process, sandbox};

const STARTUP_PROBE_INTERVAL: Duration = Duration::from_millis(50);

/// A message from a runner to process 1.
#[derive(serde::Serialize, serde::Deserialize)]
pub(crate) enum Event {
    Started(Option<i32>),
    Ended(Outcome),
}

/// The state of one run.
pub(crate) struct Runner<'a> {
    pub(crate) unit: &'a UnitFile,
    pub(crate) main_pid: Option<i32>,
    events: &'a UnixDatagram,
    signals: SignalFd,
    sockets: Sockets,
    notify: Option<NotifySocket>,
    exited: HashMap<i32, WaitStatus>,
    /// Set by `SIGTERM` from process 1; it ends every wait until cleanup begins.
    interrupted: bool,
    is_cleaning_up: bool,
}

/// Forks a runner whose processes write to `output`. Returns its process id.
pub(crate) fn fork(unit: &UnitFile, output: OwnedFd, events: &UnixDatagram) -> Result<i32> {
    match isopod_sys::spawn::fork()? {
        Fork::Parent(pid) => Ok(pid),
        Fork::Child(_guard) => {
            let outcome = run(unit, &output, events).unwrap_or_else(|error| {
                Outcome::Failure(format!("{error:#}").chars().take(1000).collect())
            });
            send(events, &Event::Ended(outcome));
            isopod_sys::clone::exit_now(0)
        }
    }
}

/// Sends an event to process 1, which counts a run without an outcome as failed.
fn send(events: &UnixDatagram, event: &Event) {
    events.send(&serde_json::to_vec(&(std::process::id(), event)).unwrap_or_default()).ok();
}

fn run(unit: &UnitFile, output: &OwnedFd, events: &UnixDatagram) -> Result<Outcome> {
    if unit.output != Output::Terminal {
        let null = File::options()
            .read(true)
            .write(true)
            .open("/dev/null")
            .context("cannot open /dev/null")?;
        let output = if unit.output == Output::Null { null.as_fd() } else { output.as_fd() };
        for (source, stream) in [(null.as_fd(), 0), (output, 1), (output, 2)] {
            execute::become_stdio(source, stream)?;
        }
    }
    execute::close_others(3, &[events.as_fd()])?;

    // As in systemd, a condition skips the unit, and an assertion fails it.
    if let Some(condition) = unit.conditions.iter().find(|condition| !holds(condition)) {
        return Ok(Outcome::Skipped(format!(
            "condition {} does not hold",
            serde_json::to_string(condition)?
        )));
    }
    if let Some(check) = unit.extensions.conditions.iter().find(|check| !passes(check)) {
        let check = serde_json::to_string(check)?;
        return Ok(Outcome::Skipped(format!("condition {check} does not hold")));
    }
    if let Some(check) = unit.extensions.assertions.iter().find(|check| !passes(check)) {
        bail!("assertion {} does not hold", serde_json::to_string(check)?);
    }

    let signals = SignalFd::new()?;
    let notify = unit.extensions.notify.map(|access| NotifySocket::bind(unit, access));
    let mut runner = Runner {
        unit,
        main_pid: None,
        events,
        signals,
        sockets: Sockets::fetch(&unit.name)?,
        notify: notify.transpose().context("cannot create the socket for notifications")?,
        exited: HashMap::new(),
        interrupted: false,
        is_cleaning_up: false,
    };

    let started = match runner.run_exec_conditions() {
        Ok(Some(reason)) => return runner.clean_up(false).map(|()| Outcome::Skipped(reason)),
        Ok(None) => runner.start(),
        Err(error) => Err(error),
    };
    let has_started = started.is_ok();
    let outcome = started.and_then(|()| runner.supervise());

    // A unit that was asked to stop has not failed, however its process ended.
    let outcome = if runner.interrupted { Ok(()) } else { outcome };
    let cleanup = runner.clean_up(has_started);
    outcome.and(cleanup).map(|()| Outcome::Success)
}

impl Runner<'_> {
    /// Returns the reason to skip the unit, if one of its condition commands gives one.
    fn run_exec_conditions(&mut self) -> Result<Option<String>> {
        let unit = self.unit;
        let deadline = unit.start_timeout_ms.map(after_ms);
        for command in &unit.extensions.exec_conditions {
            let status = self.run_command(command, deadline)?;
            let program = &command.args[0];
            match status.exit_status() {
                _ if command.ignore_failure => {}
                Some(code @ 1..=254) => {
                    return Ok(Some(format!("the condition {program} has exit status {code}")));
                }
                _ => check(status).with_context(|| program.clone())?,
            }
        }
        Ok(None)
    }

    /// Runs all commands up to the point at which the unit counts as started.
    fn start(&mut self) -> Result<()> {
        let unit = self.unit;
        let deadline = unit.start_timeout_ms.map(after_ms);
        self.run_commands(&unit.start_pre, deadline)?;
        match (unit.kind, &unit.mount, &unit.bundle) {
            (Kind::Simple, ..) => self.main_pid = Some(self.spawn(&unit.start[0])?),
            (Kind::Mount, Some(mount), _) => self.mount(mount)?,
            (Kind::Bundle | Kind::OneshotBundle, _, Some(path)) => {
                self.main_pid = Some(bundle::start(&unit.name, path)?)
            }
            _ => self.run_commands(&unit.start, deadline)?,
        }
        if unit.kind == Kind::OneshotBundle {
            check(self.wait(self.main_pid, deadline).context("timed out")?)?;
        }

        self.await_readiness(deadline)?;
        if let Some(check) = &unit.health {
            while let Err(error) = health::probe(self, check) {
                if let Some(status) =
                    self.wait(self.main_pid, Some(Instant::now() + STARTUP_PROBE_INTERVAL))
                {
                    self::check(status)?;
                    bail!("exited before it became healthy");
                }
                if self.interrupted || deadline.is_some_and(|deadline| deadline <= Instant::now()) {
                    return Err(error.context("did not become healthy in time"));
                }
            }
        }
        self.run_commands(&unit.start_post, deadline)
    }

    /// Waits for `READY=1`, if the unit sends it.
    fn await_readiness(&mut self, deadline: Option<Instant>) -> Result<()> {
        let is_pending =
            |runner: &Self| runner.notify.as_ref().is_some_and(|notify| !notify.is_ready);
        while is_pending(self) {
            let status = self.wait(self.main_pid, Some(Instant::now() + STARTUP_PROBE_INTERVAL));
            if !is_pending(self) {
                break;
            }
            if let Some(status) = status {
                check(status)?;
                bail!("exited before it sent READY=1");
            }
            if self.interrupted || deadline.is_some_and(|deadline| deadline <= Instant::now()) {
                bail!("did not send READY=1 in time");
            }
        }
        Ok(())
    }

    /// Waits until the main process ends, the unit turns unhealthy, or a stop is requested.
    fn supervise(&mut self) -> Result<()> {
        let unit = self.unit;
        let is_oneshot = matches!(unit.kind, Kind::Oneshot | Kind::OneshotBundle);
        if is_oneshot && !unit.remain_after_exit {
            return Ok(());
        }
        let main_pid = self.main_pid.filter(|_| !is_oneshot);
        send(self.events, &Event::Started(main_pid));
        let mut failures = 0;
        loop {
            let next_check = unit.health.as_ref().map(|check| after_ms(check.interval_ms));
            if let Some(status) = self.wait(main_pid, next_check) {
                return if unit.start.first().is_some_and(|command| command.ignore_failure) {
                    Ok(())
                } else {
                    check(status)
                };
            }
            let Some(check) = unit.health.as_ref().filter(|_| !self.interrupted) else {
                return Ok(());
            };
            match health::probe(self, check) {
                Ok(()) => failures = 0,
                Err(error) if failures + 1 >= check.retries => {
                    return Err(error.context("is unhealthy"));
                }
                Err(_) => failures += 1,
            }
        }
    }

    /// Undoes a run. Each step is tried, and the first failure is returned.
    fn clean_up(&mut self, has_started: bool) -> Result<()> {
        let unit = self.unit;
        self.is_cleaning_up = true;
        let deadline = || Some(after_ms(unit.stop_timeout_ms));

        // systemd.service(5): `ExecStop=` runs only after a successful start, `ExecStopPost=` always.
        let mut outcome =
            if has_started { self.run_commands(&unit.stop, deadline()) } else { Ok(()) };
        if let Some(pid) = self.main_pid {
            self.terminate(pid, unit.kind == Kind::Simple && unit.kill_mode == KillMode::Group);
        }
        if unit.bundle.is_some() {
            outcome = outcome.and(bundle::delete(&unit.name));
        }
        if let Some(mount) = unit.mount.as_ref().filter(|_| has_started) {
            let unmounted =
                rustix::mount::unmount(&mount.target, rustix::mount::UnmountFlags::empty());
            outcome = outcome.and(
                unmounted.with_context(|| format!("cannot unmount {}", mount.target.display())),
            );
        }
        outcome = outcome.and(self.run_commands(&unit.stop_post, deadline()));
        if unit.extensions.sandbox.private_tmp {
            sandbox::remove_private_tmp(&unit.name);
        }
        outcome
    }

    /// Sends the stop signal, and `SIGKILL` after the stop timeout.
    fn terminate(&mut self, pid: i32, whole_group: bool) {
        let was_cleaning_up = std::mem::replace(&mut self.is_cleaning_up, true);
        for signal in [self.unit.stop_signal, Signal::KILL.as_raw()] {
            if whole_group || !self.exited.contains_key(&pid) {
                // It fails if the processes have ended.
                kill(if whole_group { -pid } else { pid }, signal).ok();
            }
            self.wait(Some(pid), Some(after_ms(self.unit.stop_timeout_ms)));
        }
        self.is_cleaning_up = was_cleaning_up;
    }

    fn run_commands(&mut self, commands: &[Command], deadline: Option<Instant>) -> Result<()> {
        for command in commands {
            let outcome = self
                .run_command(command, deadline)
                .and_then(|status| check(status).with_context(|| command.args[0].clone()));
            if !command.ignore_failure || self.interrupted && !self.is_cleaning_up {
                outcome?;
            }
        }
        Ok(())
    }

    /// Starts a command. Only those of `ExecStart=` get the sockets.
    fn spawn(&self, command: &Command) -> Result<i32> {
        if self.unit.start.contains(command) {
            process::spawn_with(self.unit, command, self.main_pid, &self.sockets)
        } else {
            process::spawn(self.unit, command, self.main_pid)
        }
    }

    fn run_command(&mut self, command: &Command, deadline: Option<Instant>) -> Result<WaitStatus> {
        let pid = self.spawn(command)?;
        let status = self.wait(Some(pid), deadline);
        if status.is_none() {
            self.terminate(pid, true);
        }
        status.context("timed out")
    }

    /// Waits for a health check's process, and kills it at the deadline.
    pub(crate) fn finish_probe(&mut self, pid: i32, deadline: Instant) -> Result<()> {
        let status = self.wait(Some(pid), Some(deadline));
        if status.is_none() {
            // It fails if the probe has just ended.
            kill(pid, Signal::KILL.as_raw()).ok();
        }
        self.exited.retain(|other, _| Some(*other) == self.main_pid);
        check(status.context("timed out")?)
    }

    /// Returns a child's status, or `None` at the deadline or on a stop request.
    fn wait(&mut self, pid: Option<i32>, deadline: Option<Instant>) -> Option<WaitStatus> {
        loop {
            while let Ok(Some(signal)) = self.signals.take() {
                self.interrupted |= signal.number == Signal::TERM.as_raw();
            }
            while let Ok(Some((pid, status))) = rustix::process::wait(WaitOptions::NOHANG) {
                self.exited.insert(pid.as_raw_nonzero().get(), status);
            }
            // This follows the reaping, so that a process's last message is not missed.
            if let Some(notify) = &mut self.notify {
                notify.receive(self.main_pid);
            }
            let status = pid.and_then(|pid| self.exited.get(&pid).copied());
            let remaining =
                deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
            if status.is_some()
                || self.interrupted && !self.is_cleaning_up
                || remaining == Some(Duration::ZERO)
            {
                return status;
            }
            let timeout = remaining.and_then(|remaining| remaining.try_into().ok());
            let mut sources = vec![PollFd::new(&self.signals, PollFlags::IN)];
            sources.extend(
                self.notify.iter().map(|notify| PollFd::new(&notify.socket, PollFlags::IN)),
            );
            // An interrupted wait only makes the loop look again.
            rustix::event::poll(&mut sources, timeout.as_ref()).ok();
        }
    }

    fn mount(&mut self, mount: &Mount) -> Result<()> {
        let mut source = mount.source.clone();
        let mut kind = mount.fs_type.as_str();
        if mounts::is_device(&source) {
            let device = mounts::wait_for_device(&source, &mut || {
                self.wait(None, Some(Instant::now()));
                if self.interrupted { Err(anyhow!("interrupted")) } else { Ok(()) }
            })?;
            if matches!(kind, "" | "auto") {
                kind = mounts::detect_type(&device)?;
            }
            if !mount.options.iter().any(|option| option == "ro") {
                let cmdline = std::fs::read_to_string("/proc/cmdline").unwrap_or_default();
                fsck::check(fsck::E2FSCK.as_ref(), &cmdline, &device)?;
            }
            source = device.to_string_lossy().into_owned();
        }
        let options: Vec<_> = mount.options.iter().map(String::as_str).collect();

        // systemd.mount(5): the missing source of a bind mount is created as a directory.
        let is_bind = options.iter().any(|option| matches!(*option, "bind" | "rbind"));
        if is_bind && source.starts_with('/') && !std::fs::exists(&source)? {
            std::fs::create_dir_all(&source).with_context(|| format!("cannot create {source}"))?;
        }
        mounts::mount(&source, &mount.target, if kind.is_empty() { "none" } else { kind }, &options)
    }
}

/// Returns the time after a delay, which is capped at a year.
pub(crate) fn after_ms(delay_ms: u64) -> Instant {
    Instant::now() + Duration::from_millis(delay_ms.min(365 * 86_400_000))
}

fn check(status: WaitStatus) -> Result<()> {
    match status.exit_status() {
        Some(0) => Ok(()),
        Some(code) => bail!("exit status {code}"),
        None => bail!("killed by signal {}", status.terminating_signal().unwrap_or_default()),
    }
}
