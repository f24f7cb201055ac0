//! Commands that run in a service's containers: `post_start`, `pre_stop` and those of `watch`.

use std::time::Duration;

use isopod_client::api::{Output, optional};
use isopod_compose::{Node, labels};
use isopod_docker_types::ExecCreateRequest;

use crate::error::{Error, Result};
use crate::event::Event;
use crate::execute::Executor;
use crate::observe::text;

/// The end of a command's output that its error repeats.
const TAIL_LINES: usize = 10;
const TAIL_BYTES: usize = 16 << 10;

/// The pause between two looks at a container that is about to start.
const START_POLL: Duration = Duration::from_millis(20);

impl Executor<'_> {
    /// Runs the `post_start` hooks of a container once somebody else has started it. A container
    /// that ends before its hooks do takes them along, which is no failure.
    pub async fn post_start_when_started(&self, container: &str) -> Result<()> {
        let state = async || {
            let inspected = optional(self.client.containers().inspect(container).await)?;
            Ok::<_, Error>(inspected.map(|it| it.state.status).unwrap_or_default())
        };
        while state().await? == "created" {
            tokio::time::sleep(START_POLL).await;
        }

        let outcome = post_start(self, container).await;
        if outcome.is_err() && state().await? != "running" {
            return Ok(());
        }
        outcome
    }
}

pub(crate) async fn post_start(executor: &Executor<'_>, container: &str) -> Result<()> {
    run_all(executor, container, "post_start").await
}

/// Runs the `pre_stop` hooks, unless the container is not running.
pub(crate) async fn pre_stop(executor: &Executor<'_>, container: &str) -> Result<()> {
    match run_all(executor, container, "pre_stop").await {
        Err(Error::Client(error)) if matches!(error.status(), Some(404 | 409)) => Ok(()),
        result => result,
    }
}

async fn run_all(executor: &Executor<'_>, container: &str, field: &str) -> Result<()> {
    let project = executor.project;
    if project.services.values().all(|service| service.at(field).is_none()) {
        return Ok(());
    }
    // The label is reliable where the name is not: after a rename, and for `run`.
    let inspected = optional(executor.client.containers().inspect(container).await)?;
    let service = inspected
        .and_then(|container| project.service(container.config.labels.get(labels::SERVICE)?));
    let Some(service) = service else { return Ok(()) };
    for hook in service.items(field) {
        run(executor, &service.name, container, &request(hook)).await?;
    }
    Ok(())
}

pub(crate) fn request(hook: &Node) -> ExecCreateRequest {
    let environment = hook.get("environment").map(Node::entries).unwrap_or_default();
    let command = hook.get("command").map(Node::items).unwrap_or_default();
    ExecCreateRequest {
        cmd: command.iter().filter_map(Node::as_str).map(str::to_owned).collect(),
        user: text(hook, "user"),
        working_dir: text(hook, "working_dir"),
        privileged: hook.get("privileged").and_then(Node::as_bool).unwrap_or(false),
        env: environment
            .iter()
            .map(|(name, value)| format!("{name}={}", value.as_str().unwrap_or_default()))
            .collect(),
        ..ExecCreateRequest::default()
    }
}

/// Runs a command to its end, and reports its output.
pub(crate) async fn run(
    executor: &Executor<'_>,
    service: &str,
    container: &str,
    request: &ExecCreateRequest,
) -> Result<()> {
    let execs = executor.client.execs();
    let request = ExecCreateRequest { attach_stdout: true, attach_stderr: true, ..request.clone() };
    let id = execs.create(container, &request).await?;
    let tail = report(executor, execs.start(&id, false).await?).await?;
    match execs.inspect(&id).await?.exit_code.unwrap_or(0) {
        0 => Ok(()),
        code => Err(Error::Failed(format!("{service} hook exited with status {code}{tail}"))),
    }
}

/// Reports a command's output, and returns its last lines as the end of an error message.
pub(crate) async fn report(executor: &Executor<'_>, mut output: Output) -> Result<String> {
    let mut tail = Vec::new();
    while let Some((_, chunk)) = output.next().await? {
        executor.reporter.report(Event::Output(&chunk));
        tail.extend_from_slice(&chunk);
        tail.drain(..tail.len().saturating_sub(TAIL_BYTES));
    }
    let tail = String::from_utf8_lossy(&tail);
    let lines: Vec<&str> = tail.lines().filter(|line| !line.trim().is_empty()).collect();
    let last = lines[lines.len().saturating_sub(TAIL_LINES)..].join("\n");
    Ok(if last.is_empty() { last } else { format!(": {last}") })
}
