//! Prints an executor's progress on standard error, and asks its question.

use std::io::Write;

use anyhow::Result;
pub(super) use isopod_app_commands::console::{ask, progress, warn};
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
