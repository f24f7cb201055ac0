//! Starting the container and exec sessions.

use crate::client::Streams;
use crate::config::file;
use crate::container::{Container, Spawned};
use crate::exit::now_ns;
use crate::protocol::{Exec, Failure, FailureKind, Running};
use crate::server::{Server, log_error};
use crate::session::{Session, WatchedProcess, start_ticks};
use crate::stdio::{self, Owner};
use isopod_oci::runtime::Spec;
use isopod_runtime::Stdio;
use std::io::{self, Write};
use std::path::Path;

/// Longest error message written to a pipe that nobody reads yet; it must fit in one page.
const MESSAGE_CHARS: usize = 1000;

/// The standard streams that a process is connected to. The others are `/dev/null`.
#[derive(Clone, Copy)]
struct Connected {
    stdin: bool,
    /// Stdout and stderr, by lane.
    outputs: [bool; 2],
}

impl Server {
    /// Starts the container. After a failure, the supervisor exits.
    pub(crate) fn start(&mut self) -> Result<Running, Failure> {
        if self.running.is_some() || self.exited.is_some() {
            return Err(Failure::invalid("the container was already started".to_owned()));
        }

        let passed = std::mem::take(&mut self.passed);
        let bytes = std::fs::read(file::SPEC)
            .map_err(|error| Failure::other(format!("read {}: {error}", file::SPEC)))?;
        let spec = Spec::parse(&bytes).map_err(|error| Failure::invalid(error.to_string()))?;
        drop(bytes);

        let process = spec.process.as_ref();
        let terminal = process.is_some_and(|process| process.terminal);
        let owner = owner_of(&spec);
        let open_stdin = self.config.open_stdin;
        let stdio = self
            .stdio_for(0, terminal, owner, Connected { stdin: open_stdin, outputs: [true, true] })
            .map_err(|error| Failure::other(format!("prepare the standard streams: {error}")))?;

        let outcome = Container::start(&self.config, spec, passed, stdio);
        let running = outcome.and_then(|(container, spawned)| {
            self.container = Some(container);
            self.take_process(0, spawned, open_stdin)
        });
        match running.or_else(|failure| self.report_as_exit(failure)) {
            Ok(running) => {
                self.running = Some(running.clone());
                Ok(running)
            }
            Err(failure) => {
                self.abort_start();
                Err(failure)
            }
        }
    }

    /// Turns an `execve` failure such as "exec format error" into a container that printed it and
    /// exited, as with runc. Clients derive their exit code from a start error's text, and know
    /// only those of a missing file and of "permission denied".
    fn report_as_exit(&mut self, failure: Failure) -> Result<Running, Failure> {
        if failure.kind != FailureKind::CommandNotExecutable
            || failure.message.contains("permission denied")
        {
            return Err(failure);
        }

        let Ok((reader, mut writer)) = io::pipe() else { return Err(failure) };
        let message: String = failure.message.chars().take(MESSAGE_CHARS).collect();

        // A terminal has no FIFOs, and no stderr.
        let outputs = &mut self.sessions[0].outputs;
        let (lane, line_end) = if outputs[1].is_some() { (1, "\n") } else { (0, "\r\n") };
        if write!(writer, "{message}{line_end}").is_err() {
            return Err(failure);
        }

        outputs[lane] = Some(reader.into());
        self.exec_failed = true;
        Ok(Running { pid: 0, start_ticks: 0, started_at_ns: now_ns() })
    }

    /// Cleans up after a failed start, and lets the supervisor exit.
    pub(crate) fn abort_start(&mut self) {
        if let Some(container) = &self.container
            && let Err(failure) = container.delete()
        {
            log_error(&self.config.id, &failure.message);
        }
        self.sessions.truncate(1);
        stdio::remove_fifos();
        self.done = true;
        for client in &mut self.clients {
            client.finish();
        }
    }

    /// Creates a session's pipes, keeps the supervisor's ends and returns the process's.
    fn stdio_for(
        &mut self,
        index: usize,
        terminal: bool,
        owner: Owner,
        connected: Connected,
    ) -> io::Result<Stdio> {
        if terminal {
            return Ok(Stdio::Terminal { console_socket: None, raw_output: false });
        }

        let session = &mut self.sessions[index];
        let stdin = if connected.stdin {
            let ends = stdio::input(owner)?;
            session.set_input(ends.ours);
            ends.theirs
        } else {
            stdio::null()?
        };

        let mut theirs = Vec::with_capacity(2);
        for (lane, stream) in [file::STDOUT, file::STDERR].into_iter().enumerate() {
            if connected.outputs[lane] {
                let ends = match session.key {
                    None => stdio::output(stream, owner)?,
                    Some(_) => stdio::exec_output(owner)?,
                };
                session.outputs[lane] = Some(ends.ours);
                theirs.push(ends.theirs);
            } else {
                theirs.push(stdio::null()?);
            }
        }

        let stderr = theirs.pop().expect("two were pushed");
        let stdout = theirs.pop().expect("two were pushed");
        Ok(Stdio::Fds { stdin, stdout, stderr })
    }

    /// Starts watching a session's new process.
    pub(crate) fn take_process(
        &mut self,
        index: usize,
        spawned: Spawned,
        with_input: bool,
    ) -> Result<Running, Failure> {
        let failed =
            |error: io::Error| Failure::other(format!("watch process {}: {error}", spawned.pid));

        let session = &mut self.sessions[index];
        if let Some(master) = spawned.terminal {
            session.set_terminal(master, with_input).map_err(failed)?;
        }
        session.process = Some(WatchedProcess { pid: spawned.pid, pidfd: spawned.pidfd });

        let running = Running {
            pid: spawned.pid,
            // A process that has already exited has no start time, and needs none.
            start_ticks: start_ticks(spawned.pid).unwrap_or(0),
            started_at_ns: now_ns(),
        };
        // A successor needs this file to adopt the container.
        if index == 0 {
            let bytes = serde_json::to_vec(&running).expect("plain data");
            isopod_base::files::replace_volatile(Path::new(file::RUNNING), &bytes, 0o600)
                .map_err(|error| Failure::other(error.to_string()))?;
        }
        Ok(running)
    }

    /// Starts an exec session, and returns its PID and the streams to attach.
    pub(crate) fn exec(&mut self, exec: Exec) -> Result<(i32, Streams), Failure> {
        if self.running.is_none() || self.exited.is_some() {
            return Err(Failure {
                kind: FailureKind::NotRunning,
                message: format!("container {} is not running", self.config.id),
            });
        }
        let key = Some(exec.id.clone());
        if self.sessions.iter().any(|session| session.key == key) {
            return Err(Failure::invalid(format!("exec session {} already exists", exec.id)));
        }

        let index = self.sessions.len();
        self.sessions.push(Session::new(key.clone()));
        let connected = Connected { stdin: exec.stdin, outputs: [exec.stdout, exec.stderr] };
        let owner = Owner { uid: exec.process.user.uid, gid: exec.process.user.gid };
        let outcome = self
            .stdio_for(index, exec.process.terminal, owner, connected)
            .map_err(|error| Failure::other(format!("prepare the standard streams: {error}")))
            .and_then(|stdio| {
                let container = self
                    .container
                    .as_ref()
                    .ok_or_else(|| Failure::other("no container".to_owned()))?;
                container.exec(exec.process, stdio)
            })
            .and_then(|spawned| self.take_process(index, spawned, exec.stdin));

        match outcome {
            Ok(running) => Ok((
                running.pid,
                Streams { session: key, stdin: exec.stdin, outputs: [exec.stdout, exec.stderr] },
            )),
            Err(failure) => {
                self.sessions.truncate(index);
                Err(failure)
            }
        }
    }
}

/// Returns the host's IDs of the user that the container's process runs as.
fn owner_of(spec: &Spec) -> Owner {
    let Some(process) = &spec.process else {
        return Owner::default();
    };
    let linux = spec.linux.as_ref();
    let to_host = |id: u32, mappings: Option<&Vec<isopod_oci::runtime::IdMapping>>| {
        let Some(mappings) = mappings.filter(|mappings| !mappings.is_empty()) else {
            return id;
        };
        mappings
            .iter()
            .find(|map| id >= map.container_id && id - map.container_id < map.size)
            .map_or(id, |map| map.host_id + (id - map.container_id))
    };
    Owner {
        uid: to_host(process.user.uid, linux.map(|linux| &linux.uid_mappings)),
        gid: to_host(process.user.gid, linux.map(|linux| &linux.gid_mappings)),
    }
}
