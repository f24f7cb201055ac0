//! Process 1's event loop: it forks a runner for each unit, keeps logs and answers requests.

use std::collections::{HashMap, VecDeque};
use std::fs;
use std::io::{BufRead, BufReader, PipeReader, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixDatagram, UnixListener, UnixStream};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use isopod_init_config::{
    CONTROL_SOCKET, ENGINE_UNIT, Kind, NETWORK_UNIT, Output, Request, Response, SHUTDOWN_FLAG,
    State,
};
use isopod_sys::signal_fd::SignalFd;
use rustix::event::{PollFd, PollFlags};
use rustix::process::{Signal, WaitOptions};
use rustix::system::RebootCommand;

use crate::console::{self, report, say};
use crate::modules::Loader;
use crate::runner::{self, Event};
use crate::scheduler::{Action, Outcome, Scheduler};
use crate::unit_log::UnitLog;
use crate::units::{self, ONSHUTDOWN_UNIT};
use crate::watchdog::Keepalive;

/// The amount of recent output that the console shows with a failure.
const TAIL_BYTES: usize = 600;
/// The time that a phase of the shutdown has, beyond the stop timeouts of its units.
const SHUTDOWN_PHASE_TIMEOUT: Duration = Duration::from_secs(120);
/// The most that those stop timeouts add to a phase.
const MAX_STOP_TIME: Duration = Duration::from_secs(3600);

/// The output of one run of a unit. It stays open while any process can write to it.
struct Log {
    unit: String,
    runner: i32,
    pipe: PipeReader,
    is_open: bool,
    to_console: bool,
    file: UnitLog,
    tail: VecDeque<u8>,
}

struct Supervisor {
    scheduler: Scheduler,
    /// The unit of each runner process, and the outcome that it has sent.
    runners: HashMap<i32, (String, Option<Outcome>)>,
    logs: Vec<Log>,
    /// Clients that wait for a unit to settle.
    waiting: Vec<(String, UnixStream)>,
    signals: SignalFd,
    listener: UnixListener,
    events: (UnixDatagram, UnixDatagram),
    hotplug: Option<(std::os::fd::OwnedFd, Loader)>,
    watchdog: Keepalive,
    epoch: Instant,
    shutdown: Option<RebootCommand>,
}

/// Runs the units until a shutdown is requested, then stops them.
pub(crate) fn run(loader: Option<Loader>) -> Result<RebootCommand> {
    isopod_sys::signals::hold_signals()?;
    let listener = UnixListener::bind(CONTROL_SOCKET)?;
    fs::set_permissions(CONTROL_SOCKET, fs::Permissions::from_mode(0o600))?;
    listener.set_nonblocking(true)?;

    // All runners report on one socket. Each datagram is a whole message.
    let events = UnixDatagram::pair()?;
    events.0.set_nonblocking(true)?;

    let mut supervisor = Supervisor {
        scheduler: Scheduler::default(),
        runners: HashMap::new(),
        logs: Vec::new(),
        waiting: Vec::new(),
        signals: SignalFd::new()?,
        listener,
        events,
        hotplug: crate::links::uevent_socket().ok().zip(loader),
        watchdog: Keepalive::default(),
        epoch: Instant::now(),
        shutdown: None,
    };

    supervisor.scheduler.load(units::load());
    supervisor.run_until(&|supervisor| supervisor.shutdown.is_some(), None);

    supervisor.shut_down();
    let action = supervisor.shutdown.unwrap_or(RebootCommand::PowerOff);
    supervisor.watchdog.finish(action);
    Ok(action)
}

impl Supervisor {
    /// Stops the services, runs the onshutdown containers, then stops the network and mounts.
    fn shut_down(&mut self) {
        say("shutting down");
        report(fs::write(SHUTDOWN_FLAG, "").context(SHUTDOWN_FLAG));

        // Containers outlive a stopped or crashed engine, and only an engine stops them properly.
        if self.scheduler.entries.get(ENGINE_UNIT).is_some_and(|engine| engine.has_started) {
            self.scheduler.start(ENGINE_UNIT);
            let is_up = |supervisor: &Self| !supervisor.scheduler.entries[ENGINE_UNIT].is_busy();
            self.run_until(&is_up, Some(SHUTDOWN_PHASE_TIMEOUT));
        }

        let needed = self.scheduler.infrastructure();
        self.stop_all(&self.scheduler.names(|entry| !needed.contains(&entry.unit.name)));

        if self
            .scheduler
            .entries
            .get(ONSHUTDOWN_UNIT)
            .is_some_and(|hooks| !hooks.unit.wants.is_empty())
        {
            let services = self
                .scheduler
                .names(|entry| entry.unit.kind != Kind::Mount && entry.unit.name != NETWORK_UNIT);
            self.stop_all(&services);
            self.scheduler.start(ONSHUTDOWN_UNIT);
            self.run_until(&Self::is_settled, Some(SHUTDOWN_PHASE_TIMEOUT));
        }
        self.stop_all(&self.scheduler.names(|_| true));
    }

    /// Stops units, and waits for as long as they may take one after the other.
    fn stop_all(&mut self, names: &[String]) {
        let entries = names.iter().map(|name| &self.scheduler.entries[name]);
        let timeouts_ms =
            entries.filter(|entry| entry.is_running()).map(|entry| entry.unit.stop_timeout_ms);
        let stop_time = Duration::from_millis(timeouts_ms.fold(0, u64::saturating_add));
        let timeout = SHUTDOWN_PHASE_TIMEOUT + stop_time.min(MAX_STOP_TIME);

        names.iter().for_each(|name| self.scheduler.stop_alone(name));
        let have_stopped = |supervisor: &Self| {
            !names.iter().any(|name| supervisor.scheduler.entries[name].is_running())
        };
        self.run_until(&have_stopped, Some(timeout));
    }

    fn is_settled(&self) -> bool {
        !self.scheduler.entries.values().any(|entry| entry.is_busy())
    }

    /// Runs the event loop until `is_done` holds, or the time is over.
    fn run_until(&mut self, is_done: &dyn Fn(&Self) -> bool, timeout: Option<Duration>) {
        let deadline_ms = timeout.map(|timeout| self.now_ms() + timeout.as_millis() as u64);
        loop {
            for action in self.scheduler.step(self.now_ms()) {
                self.act(action);
            }
            self.answer_settled();
            if is_done(self) || deadline_ms.is_some_and(|deadline| deadline <= self.now_ms()) {
                return;
            }

            self.watchdog.tick(self.now_ms());
            let deadlines =
                [self.scheduler.next_deadline_ms(), self.watchdog.deadline_ms(), deadline_ms];
            let has_uevent = self.wait(deadlines.into_iter().flatten().min());

            self.take_signals();
            self.reap();
            if has_uevent && let Some((socket, loader)) = &mut self.hotplug {
                crate::links::read_modaliases(socket)
                    .iter()
                    .for_each(|alias| report(loader.load(alias)));
            }
            while let Ok((stream, _)) = self.listener.accept() {
                report(self.serve(stream));
            }
        }
    }

    fn now_ms(&self) -> u64 {
        self.epoch.elapsed().as_millis() as u64
    }

    /// Waits for any event. Returns whether a device event is pending.
    fn wait(&self, deadline_ms: Option<u64>) -> bool {
        let own = [self.signals.as_fd(), self.listener.as_fd(), self.events.0.as_fd()];
        let sources = self.hotplug.iter().map(|(socket, _)| socket.as_fd()).chain(own);
        let sources =
            sources.chain(self.logs.iter().filter(|log| log.is_open).map(|log| log.pipe.as_fd()));
        let mut sources: Vec<_> =
            sources.map(|fd| PollFd::from_borrowed_fd(fd, PollFlags::IN)).collect();
        let timeout = deadline_ms
            .map(|deadline| Duration::from_millis(deadline.saturating_sub(self.now_ms())));
        // An interrupted wait only makes the loop look again.
        rustix::event::poll(
            &mut sources,
            timeout.and_then(|timeout| timeout.try_into().ok()).as_ref(),
        )
        .ok();
        !sources[0].revents().is_empty()
    }

    fn act(&mut self, action: Action) {
        match action {
            Action::Refuse(name, reason) => {
                announce(&mut self.logs, &name, &format!("failed: {reason}"))
            }
            Action::Terminate(name) => {
                for (pid, _) in self.runners.iter().filter(|(_, (unit, _))| *unit == name) {
                    // A runner that has ended meanwhile is reaped next.
                    isopod_sys::caught::kill(*pid, Signal::TERM.as_raw()).ok();
                }
            }
            Action::Spawn(name) => {
                if let Err(error) = self.spawn(&name) {
                    self.finish(&name, Outcome::Failure(format!("cannot fork: {error}")));
                }
            }
        }
    }

    fn spawn(&mut self, name: &str) -> Result<()> {
        let unit = &self.scheduler.entries[name].unit;
        let (pipe, output) = std::io::pipe()?;
        rustix::io::ioctl_fionbio(&pipe, true)?;
        let pid = runner::fork(unit, output.into(), &self.events.1)?;
        self.runners.insert(pid, (name.into(), None));
        let to_console = unit.output == Output::Console;
        self.logs.push(Log {
            unit: name.into(),
            runner: pid,
            pipe,
            is_open: true,
            to_console,
            file: UnitLog::new(name),
            tail: VecDeque::new(),
        });
        Ok(())
    }

    /// Handles the signals that BusyBox's `reboot`, `halt` and `poweroff` send.
    fn take_signals(&mut self) {
        while let Ok(Some(signal)) = self.signals.take() {
            let action = match Signal::from_named_raw(signal.number) {
                Some(Signal::TERM | Signal::INT) => RebootCommand::Restart,
                Some(Signal::USR1 | Signal::USR2 | Signal::POWER) => RebootCommand::PowerOff,
                _ => continue,
            };
            self.shutdown.get_or_insert(action);
        }
    }

    /// Collects exits first and messages second, so that no runner's last message is missed.
    fn reap(&mut self) {
        let exited: Vec<_> =
            std::iter::from_fn(|| rustix::process::wait(WaitOptions::NOHANG).ok().flatten())
                .collect();

        let mut buffer = [0; 8192];
        while let Ok(length) = self.events.0.recv(&mut buffer) {
            let Ok((pid, event)) = serde_json::from_slice::<(i32, Event)>(&buffer[..length]) else {
                continue;
            };
            let Some((name, outcome)) = self.runners.get_mut(&pid) else { continue };
            match event {
                Event::Started(main_pid) => {
                    announce(&mut self.logs, name, "started");
                    self.scheduler.started(name, main_pid);
                }
                Event::Ended(sent) => *outcome = Some(sent),
            }
        }

        // Output comes before the exits, so that a failure is shown with its last lines.
        self.logs.iter_mut().for_each(Log::pump);
        for (pid, _) in exited {
            if let Some((name, outcome)) = self.runners.remove(&pid.as_raw_nonzero().get()) {
                self.finish(
                    &name,
                    outcome.unwrap_or(Outcome::Failure("its runner was killed".into())),
                );
            }
        }
        // A runner's pipe closes just before it can be reaped; its tail is still needed then.
        self.logs.retain(|log| log.is_open || self.runners.contains_key(&log.runner));
    }

    fn finish(&mut self, name: &str, outcome: Outcome) {
        match &outcome {
            Outcome::Success => announce(&mut self.logs, name, "finished"),
            Outcome::Skipped(reason) => {
                announce(&mut self.logs, name, &format!("skipped: {reason}"))
            }
            Outcome::Failure(reason) => {
                announce(&mut self.logs, name, &format!("failed: {reason}"));
                if let Some(log) =
                    self.logs.iter_mut().rfind(|log| log.unit == name && !log.to_console)
                {
                    for line in String::from_utf8_lossy(log.tail.make_contiguous()).lines() {
                        say(&format!("{name}: {line}"));
                    }
                }
            }
        }
        self.scheduler.exited(name, outcome, self.now_ms());
    }

    /// Reads one request. One that starts or stops a unit is answered when the unit has settled.
    fn serve(&mut self, stream: UnixStream) -> Result<()> {
        // Process 1 has one thread, so a silent client must not hold it up for long.
        stream.set_read_timeout(Some(Duration::from_secs(2)))?;
        stream.set_write_timeout(Some(Duration::from_secs(2)))?;
        let mut line = String::new();
        BufReader::new((&stream).take(4096)).read_line(&mut line)?;
        let request: Request = serde_json::from_str(&line)?;

        let response = match &request {
            Request::Status => Response::Units(
                self.scheduler.entries.values().map(|entry| entry.status.clone()).collect(),
            ),
            Request::Reboot | Request::Poweroff => {
                let is_reboot = request == Request::Reboot;
                self.shutdown.get_or_insert(if is_reboot {
                    RebootCommand::Restart
                } else {
                    RebootCommand::PowerOff
                });
                Response::Done
            }
            _ if self.shutdown.is_some() => Response::Error("the system is shutting down".into()),
            Request::Reload => {
                self.scheduler.load(units::load());
                self.watchdog.reload();
                Response::Done
            }
            Request::Start(name) | Request::Stop(name) | Request::Restart(name) => {
                match request {
                    Request::Stop(_) => self.scheduler.stop(name),
                    Request::Restart(_) => self.scheduler.stop_alone(name),
                    _ => {}
                }
                if !matches!(request, Request::Stop(_)) {
                    self.scheduler.start(name);
                }
                self.waiting.push((name.clone(), stream));
                return Ok(());
            }
        };
        respond(&stream, &response);
        Ok(())
    }

    /// Answers the clients whose units have finished starting or stopping.
    fn answer_settled(&mut self) {
        self.waiting.retain(|(name, stream)| {
            let response = match self.scheduler.entries.get(name) {
                Some(entry) if entry.is_busy() => return true,
                Some(entry) => match (entry.status.state, &entry.status.message) {
                    (State::Failed | State::Restarting, Some(reason)) => {
                        Response::Error(format!("{name} failed: {reason}"))
                    }
                    _ => Response::Done,
                },
                None => Response::Error(format!("there is no unit named {name}")),
            };
            respond(stream, &response);
            false
        });
    }
}

/// Reports a change of a unit's state on the console and in the unit's log.
fn announce(logs: &mut [Log], unit: &str, change: &str) {
    let message = format!("{unit} {change}");
    say(&message);
    match logs.iter_mut().rfind(|log| log.unit == unit) {
        Some(log) => log.file.event(&message),
        None => UnitLog::new(unit).event(&message),
    }
}

/// Answers a client, which need not wait for that: `systemctl --no-block` does not.
fn respond(mut stream: &UnixStream, response: &Response) {
    stream.write_all((serde_json::to_string(response).unwrap_or_default() + "\n").as_bytes()).ok();
}

impl Log {
    /// Copies pending output.
    fn pump(&mut self) {
        let mut bytes = Vec::new();
        // The limit exceeds a pipe's capacity, and keeps one unit from starving the loop.
        let outcome = (&self.pipe).take(128 << 10).read_to_end(&mut bytes);
        if !bytes.is_empty() {
            if self.to_console {
                console::write(&bytes);
            }
            self.file.output(&bytes);
            self.tail.extend(&bytes);
            self.tail.drain(..self.tail.len().saturating_sub(TAIL_BYTES));
        }
        self.is_open = !matches!(outcome, Ok(0));
    }
}
