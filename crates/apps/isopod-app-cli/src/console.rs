//! Prints an executor's progress on standard error, and asks its question.

use std::io::{BufRead, Read, Write};

use anyhow::Result;
use isopod_compose::Project;
use isopod_compose_executor::{Event, Executor, Object, Reporter, Status};
use isopod_docker_cli::args::Parsed;
use isopod_docker_cli::output::{stderr, stdout};
use isopod_docker_cli::session::Session;
use isopod_docker_cli::terminal::stdin_is_terminal;
use isopod_docker_types::ContainerCreateRequest;
use tokio::sync::mpsc::UnboundedSender;

#[derive(Default)]
pub(super) struct Console {
    /// Prints warnings only.
    pub(super) quiet: bool,
    /// Answers yes without asking.
    pub(super) yes: bool,
    /// Receives the names of the containers that start.
    pub(super) started: Option<UnboundedSender<String>>,
}

impl Console {
    pub(super) fn new(flags: &Parsed) -> Self {
        Self { quiet: progress(flags) == Some("quiet"), yes: flags.on("yes"), started: None }
    }

    /// Creates an executor that reports here, with the options that the flags set.
    pub(super) fn executor<'a>(
        &'a self,
        session: &'a Session,
        project: &'a Project,
        flags: &Parsed,
    ) -> Result<Executor<'a>> {
        let mut executor = Executor::new(&session.client, project, self);
        executor.stop_timeout_s = flags.int("timeout");
        executor.remove_volumes = flags.on("volumes");
        executor.renew_volumes = flags.on("renew-anon-volumes");
        let seconds = flags.int("wait-timeout").filter(|seconds| *seconds > 0);
        executor.wait_timeout =
            seconds.map(|seconds| std::time::Duration::from_secs(seconds.unsigned_abs()));
        executor.default_environment =
            session.with_proxies(&ContainerCreateRequest::default())?.config.env;
        Ok(executor)
    }
}

impl Reporter for Console {
    fn report(&self, event: Event<'_>) {
        if let (
            Event::Status(Object::Container, name, Status::Started | Status::Restarted),
            Some(started),
        ) = (event, &self.started)
        {
            // Only an attached `up` keeps the receiver.
            let _ = started.send(name.to_owned());
        }
        if self.quiet && !matches!(event, Event::Warning(_)) {
            return;
        }
        // A closed stream must not leave a plan half done. In the foreground, a hook's output
        // belongs with that of the containers.
        let _ = match event {
            Event::Output(bytes) if self.started.is_some() => stdout().write_all(bytes),
            _ => stderr().write_all(&event.text()),
        };
    }

    fn confirm_volume_recreation(&self, name: &str) -> bool {
        if self.yes || !stdin_is_terminal() || !stderr().is_terminal() {
            return self.yes;
        }

        ask(&format!("Volume {name} differs from its definition. Recreate it, and lose its data?"))
    }
}

/// Returns the mode of `--progress`, or else that of `COMPOSE_PROGRESS` if it is a known one.
pub(super) fn progress(flags: &Parsed) -> Option<&str> {
    flags.get("progress").or_else(|| {
        let variable = std::env::var("COMPOSE_PROGRESS").ok()?;
        ["auto", "plain", "tty", "quiet"].into_iter().find(|mode| *mode == variable)
    })
}

/// Prints a warning.
pub(super) fn warn(message: impl std::fmt::Display) {
    Console::default().report(Event::Warning(&message.to_string()));
}

/// Asks a question on the terminal. One that cannot be asked or answered is answered with no.
pub(super) fn ask(question: &str) -> bool {
    let mut answer = String::new();
    let asked = write!(stderr(), "{question} [y/N] ");
    let read = asked.and_then(|()| std::io::stdin().lock().take(1024).read_line(&mut answer));
    read.is_ok() && matches!(answer.trim().to_lowercase().as_str(), "y" | "yes")
}
