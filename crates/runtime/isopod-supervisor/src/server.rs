//! The supervisor's event loop: one thread, and one `poll(2)` for everything.

use crate::client::Client;
use crate::config::{Config, file};
use crate::container::{Container, PassedMounts};
use crate::logfile::Log;
use crate::outlet::Outlet;
use crate::protocol::{Exited, Running};
use crate::session::{Input, Session, WatchedProcess, start_ticks};
use crate::spool::Spool;
use crate::stdio;
use isopod_base::times::Timestamp;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::net::SocketFlags;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;
use std::time::{Duration, Instant};

/// The timeout for the engine to start the supervisor's container.
const START_LIMIT: Duration = Duration::from_secs(60);

/// The age at which a supervisor frees memory. Short-lived containers do not pay for that.
const RELEASE_DELAY: Duration = Duration::from_secs(2);

/// Most connections at once.
const CLIENT_LIMIT: usize = 1024;

/// A supervisor's state. Its working directory is the container's runtime directory.
#[derive(Debug)]
pub(crate) struct Server {
    pub(crate) config: Config,
    pub(crate) listener: OwnedFd,
    /// The mounts from the engine, until the container is started.
    pub(crate) passed: PassedMounts,
    pub(crate) container: Option<Container>,
    pub(crate) running: Option<Running>,
    pub(crate) exited: Option<Exited>,
    /// The container's own process first, then exec sessions.
    pub(crate) sessions: Vec<Session>,
    /// The ID and exit code of the latest exec sessions that have exited.
    pub(crate) ended_execs: Vec<(String, i32)>,
    pub(crate) clients: Vec<Client>,
    pub(crate) log: Log,
    pub(crate) spool: Spool,
    /// Set when there is nothing left to do but to flush.
    pub(crate) done: bool,
    /// The time at which this supervisor started.
    pub(crate) started_at: Instant,
    /// Whether a log error has been reported. Only the first one is.
    pub(crate) log_failed: bool,
    /// Whether the start was confirmed although `execve` failed; the container ends at once.
    pub(crate) exec_failed: bool,
    /// The time at which the memory that the start needed goes back to the system.
    release_at: Option<Instant>,
}

/// The source of a polled event. The numbers are indices of clients or sessions.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Source {
    Listener,
    Client(usize),
    Process(usize),
    /// A session and a lane: 0 for stdout or the terminal, 1 for stderr.
    Output(usize, usize),
    Input(usize),
}

impl Server {
    pub(crate) fn new(config: Config, listener: OwnedFd, passed: PassedMounts) -> io::Result<Self> {
        let mut log = Log::open(config.log.as_ref())?;
        let spool = Spool::open(Path::new(file::SPOOL), &mut log)?;

        let mut main = Session::new(None);
        main.input = config.open_stdin.then(Input::before_start);

        Ok(Self {
            config,
            listener,
            passed,
            container: None,
            running: None,
            exited: None,
            sessions: vec![main],
            ended_execs: Vec::new(),
            clients: Vec::new(),
            log,
            spool,
            done: false,
            started_at: Instant::now(),
            log_failed: false,
            exec_failed: false,
            release_at: Some(Instant::now() + RELEASE_DELAY),
        })
    }

    /// Takes over a container whose supervisor died.
    pub(crate) fn adopt(&mut self, input: Option<OwnedFd>) -> io::Result<()> {
        let running: Running = read_json(file::RUNNING)?;
        self.container = Some(Container::existing(&self.config));

        // Open the pidfd before the start time is compared, so that it cannot be a later process's.
        // Opening fails if the process has been reaped, and `alive` is then false.
        let watched = WatchedProcess::open(running.pid).ok();
        let alive = start_ticks(running.pid) == Some(running.start_ticks);
        self.running = Some(running);

        // Take the streams over: the terminal, or else the FIFOs and stdin's pipe.
        let main = &mut self.sessions[0];
        match input {
            Some(master) if !crate::protocol::is_pipe(&master) => {
                main.set_terminal(master, self.config.open_stdin)?
            }
            pipe => {
                for (lane, name) in [file::STDOUT, file::STDERR].into_iter().enumerate() {
                    // A container with a terminal has no FIFOs.
                    main.outputs[lane] = stdio::reopen_output(name).ok();
                }
                main.input = None;
                if let Some(fd) = pipe {
                    main.set_input(fd);
                }
            }
        }

        main.process = watched;
        if !alive {
            self.end_container();
        }
        Ok(())
    }

    /// Serves until the container has exited and the clients have been notified.
    pub(crate) fn run(&mut self) -> io::Result<()> {
        while !self.is_over() {
            let ready = self.wait()?;
            // Process events come last, so that output is read before the exit is handled.
            for (source, flags) in ready {
                self.handle(source, flags);
            }

            if self.exec_failed && !self.done {
                self.end_container();
            }
            self.close_drained_execs();
            self.flush_outlet(false);
            self.disconnect_stalled();
            if self.running.is_some()
                && self.release_at.take_if(|at| *at <= Instant::now()).is_some()
            {
                isopod_sys::allocator::release_unused();
            }

            self.clients.retain(|client| !client.is_finished());
            self.sessions.retain(|session| session.key.is_none() || !session.is_over());
        }
        Ok(())
    }

    /// Returns whether the supervisor can exit.
    pub(crate) fn is_over(&self) -> bool {
        if self.done {
            return self.clients.iter().all(|client| !client.has_output());
        }

        // The engine never asked for the start.
        self.running.is_none() && self.clients.is_empty() && self.started_at.elapsed() > START_LIMIT
    }

    /// Polls until an event or the next deadline, and returns the sources that are ready.
    pub(crate) fn wait(&self) -> io::Result<Vec<(Source, PollFlags)>> {
        let sources = self.sources();
        let mut fds: Vec<PollFd<'_>> = sources
            .iter()
            .map(|&(source, flags)| PollFd::from_borrowed_fd(self.fd(source), flags))
            .collect();

        match poll(&mut fds, self.timeout().as_ref()) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }

        Ok(sources
            .iter()
            .zip(&fds)
            .filter(|(_, fd)| !fd.revents().is_empty())
            .map(|(&(source, _), fd)| (source, fd.revents()))
            .collect())
    }

    /// Lists the sources to poll, in the order in which their events are handled.
    pub(crate) fn sources(&self) -> Vec<(Source, PollFlags)> {
        let mut sources = Vec::with_capacity(8 + self.clients.len());
        if self.clients.len() < CLIENT_LIMIT && !self.done {
            sources.push((Source::Listener, PollFlags::IN));
        }

        for (index, client) in self.clients.iter().enumerate() {
            let mut flags = PollFlags::empty();
            flags.set(PollFlags::IN, client.wants_to_read(self.room_for(client)));
            flags.set(PollFlags::OUT, client.has_output());
            sources.push((Source::Client(index), flags));
        }

        for (index, session) in self.sessions.iter().enumerate() {
            for (lane, output) in session.outputs.iter().enumerate() {
                // Leaving the output unread makes the process block, as it would on a pipe.
                if output.is_some() && !self.is_backpressured(&session.key, lane) {
                    sources.push((Source::Output(index, lane), PollFlags::IN));
                }
            }
            if session.input.as_ref().is_some_and(Input::wants_to_write) {
                sources.push((Source::Input(index), PollFlags::OUT));
            }
        }

        for (index, session) in self.sessions.iter().enumerate() {
            if session.process.is_some() {
                sources.push((Source::Process(index), PollFlags::IN));
            }
        }
        sources
    }

    pub(crate) fn fd(&self, source: Source) -> std::os::fd::BorrowedFd<'_> {
        const LISTED: &str = "only what is there is polled";
        match source {
            Source::Listener => self.listener.as_fd(),
            Source::Client(index) => self.clients[index].socket().as_fd(),
            Source::Process(index) => {
                self.sessions[index].process.as_ref().expect(LISTED).pidfd.as_fd()
            }
            Source::Output(index, lane) => {
                self.sessions[index].outputs[lane].as_ref().expect(LISTED).as_fd()
            }
            Source::Input(index) => {
                let input = self.sessions[index].input.as_ref().expect(LISTED);
                input.fd().expect(LISTED).as_fd()
            }
        }
    }

    /// Returns the time until the nearest deadline, if there is one.
    pub(crate) fn timeout(&self) -> Option<Timespec> {
        let start = (self.running.is_none() && !self.done).then(|| self.started_at + START_LIMIT);
        let stall = self.clients.iter().filter_map(Client::deadline).min();
        let drain = self.sessions.iter().filter_map(|session| session.drain_deadline).min();
        let retry = self.log.outlet.as_ref().and_then(Outlet::retry_at);
        let release = self.release_at.filter(|_| self.running.is_some());

        let until = [start, stall, drain, retry, release].into_iter().flatten().min()?;
        let wait = until.saturating_duration_since(Instant::now()) + Duration::from_millis(1);
        Timespec::try_from(wait).ok()
    }

    pub(crate) fn handle(&mut self, source: Source, flags: PollFlags) {
        match source {
            Source::Listener => self.accept(),
            Source::Client(index) => self.handle_client(index, flags),
            Source::Output(index, lane) => {
                self.read_output(index, lane);
            }
            Source::Input(index) => {
                self.write_input(index);
                self.resume_input(index);
            }
            Source::Process(index) => self.end_session(index),
        }
    }

    pub(crate) fn accept(&mut self) {
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        // After an error, a connection that is still waiting is reported by the next poll.
        if let Ok(socket) = rustix::net::accept_with(&self.listener, flags) {
            self.clients.push(Client::new(socket));
        }
    }

    /// Disconnects the clients that have read nothing for too long.
    pub(crate) fn disconnect_stalled(&mut self) {
        let now = Instant::now();
        self.clients.retain(|client| client.deadline().is_none_or(|deadline| deadline > now));
    }
}

fn read_json<T: serde::de::DeserializeOwned>(name: &str) -> io::Result<T> {
    let bytes = std::fs::read(name)?;
    serde_json::from_slice(&bytes)
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, format!("{name}: {error}")))
}

/// Appends a message to `supervisor.log`, which the engine quotes in its own errors.
pub(crate) fn log_error(id: &str, message: &str) {
    use std::io::Write as _;
    let time = Timestamp::now().rfc3339();

    // A failure is dropped, because the supervisor has nowhere else to report to.
    if let Ok(mut file) = std::fs::File::options().append(true).create(true).open("supervisor.log")
    {
        let _ = writeln!(file, "{time} {id}: {message}");
    }
}
