//! Exec sessions.

use crate::background::blocking;
use crate::container_store::{ContainerStore, Record, running_root};
use crate::error::{Error, ErrorKind, Result};
use crate::spec::SpecService;
use crate::streams::Attached;
use crate::trace::log_failure;
use crate::{CreateExec, ExecDetails, StartExec, Status, spec};
use isopod_base::lock;
use isopod_supervisor::protocol::{Exec as ExecRequest, Reply, Request};
use std::collections::HashMap;
use std::os::fd::AsFd;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;
use tokio::sync::watch;
use tracing::Instrument;

/// The number of ended sessions retained for each container.
const REMEMBERED: usize = 256;

/// Runs exec sessions. They end with their container and are not durable.
#[derive(Debug)]
pub struct ExecService {
    containers: Arc<ContainerStore>,
    specs: Arc<SpecService>,

    by_id: Mutex<HashMap<String, Arc<Session>>>,
}

/// An exec session.
#[derive(Debug)]
struct Session {
    id: String,
    container_id: String,
    request: CreateExec,
    state: Mutex<SessionState>,
    ended: watch::Sender<bool>,
}

#[derive(Clone, Copy, Debug, Default)]
struct SessionState {
    started: bool,
    running: bool,
    pid: i32,
    exit_code: Option<i32>,
    ended_at: Option<Instant>,
}

impl Session {
    fn state(&self) -> MutexGuard<'_, SessionState> {
        lock(&self.state)
    }

    fn end(&self, exit_code: i32) {
        {
            let mut state = self.state();
            if state.exit_code.is_some() {
                return;
            }
            state.running = false;
            state.exit_code = Some(exit_code);
            state.ended_at = Some(Instant::now());
        }
        self.ended.send_replace(true);
    }
}

impl ExecService {
    pub(crate) fn new(containers: &Arc<ContainerStore>, specs: &Arc<SpecService>) -> Arc<Self> {
        Arc::new(Self {
            containers: Arc::clone(containers),
            specs: Arc::clone(specs),
            by_id: Mutex::default(),
        })
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, Arc<Session>>> {
        lock(&self.by_id)
    }

    fn find(&self, id: &str) -> Result<Arc<Session>> {
        self.lock()
            .get(id)
            .cloned()
            .ok_or_else(|| Error::not_found(format_args!("No such exec instance: {id}")))
    }

    fn of(&self, container_id: &str) -> Vec<Arc<Session>> {
        let sessions = self.lock();
        sessions.values().filter(|session| session.container_id == container_id).cloned().collect()
    }

    /// Ids of the sessions of a container that run.
    pub(crate) fn running_in(&self, container_id: &str) -> Vec<String> {
        let mut ids: Vec<_> = self
            .of(container_id)
            .iter()
            .filter(|session| session.state().running)
            .map(|session| session.id.clone())
            .collect();
        ids.sort_unstable();
        ids
    }

    pub(crate) fn pids_of(&self, container_id: &str) -> Vec<i32> {
        self.of(container_id)
            .iter()
            .map(|session| session.state().pid)
            .filter(|&pid| pid != 0)
            .collect()
    }

    /// Ends the running sessions of a container that has exited, and forgets those that never
    /// started.
    pub(crate) fn end_all(&self, container_id: &str) {
        for session in self.of(container_id) {
            let state = *session.state();
            if state.running {
                session.end(137);
            } else if !state.started {
                self.lock().remove(&session.id);
            }
        }
    }

    pub(crate) fn forget(&self, container_id: &str) {
        self.lock().retain(|_, session| session.container_id != container_id);
    }

    /// Forgets the sessions of a container that ended first, when there are very many. The client
    /// of one that has just ended is about to ask for its exit code.
    fn trim(&self, container_id: &str) {
        let sessions = self.of(container_id);
        let mut ended: Vec<_> =
            sessions.iter().filter_map(|one| Some((one.state().ended_at?, &one.id))).collect();
        ended.sort_unstable();
        for (_, id) in ended.into_iter().rev().skip(REMEMBERED) {
            self.lock().remove(id);
        }
    }
}

impl ExecService {
    /// Creates an exec session in a running container, and returns its ID.
    pub async fn create_exec(&self, container: &str, request: CreateExec) -> Result<String> {
        let name = container;
        let container = self.containers.find(name)?;
        match container.status() {
            Status::Running => {}
            Status::Paused => {
                return Err(Error::conflict(format_args!(
                    "Container {name} is paused, unpause the container before exec"
                )));
            }
            Status::Restarting => {
                return Err(Error::conflict(format_args!(
                    "container {} is restarting, wait until the container is running",
                    container.id
                )));
            }
            _ => return Err(Error::not_running(&container.id)),
        }

        if request.cmd.is_empty() {
            return Err(Error::invalid("No exec command specified"));
        }
        if !request.user.is_empty() {
            // Resolve the user now, while a failure can still be more than an exit code.
            let record = container.record();
            let request = request.clone();
            blocking(move || {
                let root = running_root(&record)?;
                spec::exec_user(&record, root.as_fd(), &request)
            })
            .await?;
        }

        self.trim(&container.id);
        let id = isopod_base::id::full();
        let words = request.cmd.join(" ");
        let session = Arc::new(Session {
            id: id.clone(),
            container_id: container.id.clone(),
            request,
            state: Mutex::default(),
            ended: watch::channel(false).0,
        });
        self.lock().insert(id.clone(), session);
        self.containers.emit(
            &container,
            format!("exec_create: {words}"),
            &[("execID", id.clone())],
        );
        Ok(id)
    }

    /// Starts the process of a session. Returns its streams, unless it is detached.
    pub async fn start_exec(
        self: &Arc<Self>,
        id: &str,
        options: StartExec,
    ) -> Result<Option<Attached>> {
        let session = self.find(id)?;
        let container = self.containers.find(&session.container_id)?;
        if container.status() == Status::Paused {
            return Err(Error::conflict(format_args!(
                "container {} is paused, unpause the container before exec",
                container.id
            )));
        }
        {
            let mut state = session.state();
            if state.exit_code.is_some() {
                return Err(Error::conflict(format_args!("exec session {id} has ended")));
            }
            if state.started {
                return Err(Error::conflict(format_args!("exec session {id} has already run")));
            }
            state.started = true;
        }

        let request = &session.request;
        let words = request.cmd.join(" ");
        // Before the process exists: a short one ends before its start is confirmed.
        let attributes = [("execID", id.to_owned())];
        self.containers.emit(&container, format!("exec_start: {words}"), &attributes);

        let span = tracing::info_span!("exec", container = %container.id, exec = %id);
        let outcome = match container.running_link() {
            Ok(link) => {
                self.run_exec(&session, &container.record(), &link, options)
                    .instrument(span.clone())
                    .await
            }
            // It ended since the session was made.
            Err(error) => Err(error),
        };
        outcome.inspect_err(|error| {
            span.in_scope(|| log_failure("start the exec session", error));
            let exit_code = if error.kind() == ErrorKind::CommandNotFound { 127 } else { 126 };
            self.exec_ended(id, exit_code);
        })
    }

    async fn run_exec(
        self: &Arc<Self>,
        session: &Arc<Session>,
        record: &Record,
        link: &crate::supervision::Link,
        options: StartExec,
    ) -> Result<Option<Attached>> {
        let service = Arc::clone(self);
        let record = record.clone();
        let create = session.request.clone();
        let console = options.console_size;
        let process = blocking(move || {
            let root = running_root(&record)?;
            service.specs.exec_process(&record, root.as_fd(), &create, console)
        })
        .await?;

        let request = &session.request;
        let attach = !options.detach;
        let exec = ExecRequest {
            id: session.id.clone(),
            process,
            stdin: attach && request.attach_stdin,
            stdout: attach && (request.attach_stdout || request.tty),
            stderr: attach && request.attach_stderr && !request.tty,
            detach: options.detach,
        };

        let with_input = exec.stdin;
        let (control, reply) =
            link.request(&Request::Exec(Box::new(exec))).await.map_err(|error| {
                Error::new(
                    error.kind(),
                    format_args!("OCI runtime exec failed: {}", error.full_message()),
                )
            })?;
        let Reply::ExecStarted { pid } = reply else {
            return Err(Error::internal("unexpected reply from the supervisor"));
        };
        {
            let mut state = session.state();
            state.pid = pid;
            // A very short one may have been reported as ended already.
            state.running = state.exit_code.is_none();
        }

        tracing::debug!(pid, "the exec session's process runs");
        if options.detach {
            return Ok(None);
        }
        let mut attached = Attached::over(control, request.tty, with_input, true);
        attached.output = attached.output.until(session.ended.subscribe());
        Ok(Some(attached))
    }

    /// Returns the details of an exec session.
    pub async fn inspect(&self, id: &str) -> Result<ExecDetails> {
        let session = self.find(id)?;
        let state = *session.state();
        Ok(ExecDetails {
            id: session.id.clone(),
            container_id: session.container_id.clone(),
            request: session.request.clone(),
            running: state.running,
            exit_code: state.exit_code,
            pid: state.pid,
        })
    }

    /// Sets the size of a session's terminal.
    pub async fn resize_exec(&self, id: &str, height: u16, width: u16) -> Result<()> {
        let session = self.find(id)?;
        let container = self.containers.find(&session.container_id)?;
        if !session.state().running {
            return Err(Error::conflict(format_args!("exec process {id} is not running")));
        }
        let link = container.running_link()?;
        let exec = Some(id.to_owned());
        link.request(&Request::Resize { exec, height, width }).await.map(|_| ())
    }

    /// Kills the process of a session, if it runs.
    pub fn kill_exec(&self, id: &str) {
        let Ok(session) = self.find(id) else {
            return;
        };
        let state = *session.state();
        if let Some(pid) = rustix::process::Pid::from_raw(state.pid).filter(|_| state.running) {
            // This fails only if the process has just exited.
            let _ = rustix::process::kill_process(pid, rustix::process::Signal::KILL);
        }
    }

    /// Records and reports the end of a session.
    pub(crate) fn exec_ended(&self, id: &str, exit_code: i32) {
        let Ok(session) = self.find(id) else {
            return;
        };
        tracing::debug!(exec = %id, exit_code, "the exec session has ended");
        session.end(exit_code);
        if let Ok(container) = self.containers.find(&session.container_id) {
            let attributes = [("execID", id.to_owned()), ("exitCode", exit_code.to_string())];
            self.containers.emit(&container, "exec_die", &attributes);
        }
    }
}
