//! `up` without `-d`: follows the logs from the moment each container starts, and stops the
//! services on a signal or when one exits.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::ops::ControlFlow;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, Result};
use isopod_base::times::Timestamp;
use isopod_client::api::{LogOptions, optional};
use isopod_compose::{Node, Observed, Plan, Project, ordered};
use isopod_compose_executor::{Error, Executor, Labeled, Watcher, containers, observe};
use isopod_docker_cli::args::Parsed;
use isopod_docker_cli::output::{stderr, stdout};
use isopod_docker_cli::session::Session;
use isopod_docker_types::{ContainerInspect, ContainerState, ContainerSummary, Filters};
use isopod_release::lifecycle::report_stopped;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::task::JoinSet;

use super::build::Images;
use super::console::{Console, warn};
use super::{logs, ps};

/// The pause before a restarting container is checked again.
const RESTART_POLL: Duration = Duration::from_millis(200);
/// The timeout for the last lines of stopped containers to arrive.
const DRAIN_MAX: Duration = Duration::from_secs(10);
/// The exit codes after SIGINT and SIGTERM, as a shell reports them.
const INTERRUPTED: i32 = 130;
const TERMINATED: i32 = 143;

/// SIGINT and SIGTERM.
pub(super) struct Interrupts(Signal, Signal);

impl Interrupts {
    pub(super) fn new() -> Result<Self> {
        let listen = |kind| signal(kind).context("listen for signals");
        Ok(Self(listen(SignalKind::interrupt())?, listen(SignalKind::terminate())?))
    }

    /// Waits for a signal, and returns the exit code that stands for it.
    pub(super) async fn next(&mut self) -> i32 {
        tokio::select! {
            _ = self.0.recv() => INTERRUPTED,
            _ = self.1.recv() => TERMINATED,
        }
    }
}

/// The containers that `up` is attached to.
pub(super) struct Foreground<'a> {
    session: &'a Rc<Session>,
    project: &'a Project,
    named: &'a [String],
    flags: &'a Parsed,
    /// The services whose exit is awaited.
    monitored: Vec<String>,
    /// The time from which to read each container's log, or `None` while it is being followed.
    cursors: BTreeMap<String, Option<Timestamp>>,
    /// The followed containers of the services that the command line names.
    awaited: BTreeSet<String>,
    start: Timestamp,
    followers: JoinSet<(ContainerSummary, Result<Option<i32>>)>,
}

impl<'a> Foreground<'a> {
    pub(super) fn new(
        session: &'a Rc<Session>,
        project: &'a Project,
        named: &'a [String],
        flags: &'a Parsed,
    ) -> Self {
        let mut services = ordered(project, named, !flags.on("attach-dependencies"));
        services.retain(|service| !isopod_compose::jobs::is_scheduled(service));
        let mut monitored: Vec<String> =
            services.iter().map(|service| service.name.clone()).collect();
        monitored.extend(
            flags
                .list("attach")
                .iter()
                .cloned()
                .chain(flags.get("exit-code-from").map(str::to_owned)),
        );
        let (cursors, awaited, followers) = Default::default();
        Self {
            session,
            project,
            named,
            flags,
            monitored,
            cursors,
            awaited,
            start: Timestamp::now(),
            followers,
        }
    }

    /// Executes the plan, and stays until the containers exit or the user interrupts.
    pub(super) async fn run(
        mut self,
        executor: &Executor<'_>,
        plan: &Plan,
        mut started: UnboundedReceiver<String>,
        watch: Option<(Watcher<'_>, &Images<'_>)>,
    ) -> Result<i32> {
        let mut interrupts = Interrupts::new()?;
        let executed = self.execute(executor, plan, &mut started, &mut interrupts).await?;
        if let ControlFlow::Break(code) = executed {
            return Ok(code);
        }

        let table = ps::table(self.session, &self.project.name, self.named).await?;
        stderr().write_all(table.as_bytes()).context("write to standard error")?;
        self.follow(None).await?;
        self.announce().await?;

        let watching = watch.is_some();
        let mut watch = std::pin::pin!(async {
            match watch {
                Some((watcher, images)) => watcher.run(executor, images).await,
                None => std::future::pending().await,
            }
        });
        let code = loop {
            if self.has_ended() && !watching {
                return self.exit_code(0).await;
            }
            tokio::select! {
                Some(ended) = self.followers.join_next() => {
                    let (container, code) = ended.context("follow a log")?;
                    self.cursors.insert(container.id.clone(), Some(Timestamp::now()));
                    self.awaited.remove(&container.id);
                    if let Some(code) = code?.filter(|code| self.aborts(container.service(), *code)) {
                        break code;
                    }
                }
                Some(name) = started.recv(), if watching => self.follow(Some(&name)).await?,
                Err(error) = &mut watch => return Err(error.into()),
                _ = interrupts.next() => break INTERRUPTED,
            }
        };
        self.stop(executor, &mut interrupts).await?;
        self.exit_code(code).await
    }

    /// Executes the plan, and follows each container from its start. Breaks with the exit code
    /// if the user interrupts: the first signal stops the services, and the second leaves them.
    async fn execute(
        &mut self,
        executor: &Executor<'_>,
        plan: &Plan,
        started: &mut UnboundedReceiver<String>,
        interrupts: &mut Interrupts,
    ) -> Result<ControlFlow<i32>> {
        let mut interrupted = false;
        let mut execution = std::pin::pin!(executor.execute(plan));
        let result = loop {
            tokio::select! {
                result = &mut execution => break result,
                Some(name) = started.recv() => self.follow(Some(&name)).await?,
                _ = interrupts.next() => {
                    if std::mem::replace(&mut interrupted, true) {
                        return Ok(ControlFlow::Break(INTERRUPTED));
                    }
                    executor.cancel();
                }
            }
        };

        match result {
            Ok(()) | Err(Error::Canceled) if interrupted => {
                self.stop(executor, interrupts).await?;
                Ok(ControlFlow::Break(INTERRUPTED))
            }
            Ok(()) => Ok(ControlFlow::Continue(())),
            Err(error) => {
                // The last lines of a failed job explain the error. The logs of others never end.
                let _ = tokio::time::timeout(RESTART_POLL, self.drain()).await;
                Err(error.into())
            }
        }
    }

    /// Prints the line by which programs that run `up` know that the containers have started.
    async fn announce(&self) -> Result<()> {
        let all = containers(&self.session.client, &self.project.name).await?;
        let is_shown = |container: &&ContainerSummary| {
            self.cursors.contains_key(&container.id) && self.shows(container.service())
        };
        let mut names = Vec::from_iter(all.iter().filter(is_shown).map(logs::short_name));
        names.sort_unstable();
        writeln!(stdout(), "Attaching to {}", names.join(", ")).context("write to standard output")
    }

    /// Starts following the named container, or all, unless they are followed already.
    async fn follow(&mut self, name: Option<&str>) -> Result<()> {
        let width = self.monitored.iter().map(|service| service.len() + 2).max().unwrap_or(0);
        for container in containers(&self.session.client, &self.project.name).await? {
            let service = container.service().to_owned();
            if name.is_some_and(|name| name != container.name())
                || !self.monitored.contains(&service)
            {
                continue;
            }
            let Some(since) =
                self.cursors.insert(container.id.clone(), None).unwrap_or(Some(self.start))
            else {
                continue;
            };
            if self.named.contains(&service) {
                self.awaited.insert(container.id.clone());
            }
            let prefix = self.shows(&service).then(|| logs::prefix(&container, width, self.flags));
            let (session, timestamps) = (self.session.clone(), self.flags.on("timestamps"));
            self.followers.spawn_local(async move {
                let code = follow(&session, &container, prefix.as_deref(), since, timestamps).await;
                (container, code)
            });
        }
        Ok(())
    }

    /// Reports whether nothing is left to wait for. Dependencies are only listened to.
    fn has_ended(&self) -> bool {
        let awaits_named_only = self.flags.on("attach-dependencies")
            && !self.named.is_empty()
            && self.flags.get("exit-code-from").is_none();
        self.followers.is_empty() || awaits_named_only && self.awaited.is_empty()
    }

    fn shows(&self, service: &str) -> bool {
        let listed = |flag| self.flags.list(flag).iter().any(|name| name == service);
        let attach = self
            .project
            .service(service)
            .and_then(|service| service.at("attach"))
            .and_then(Node::as_bool);
        !listed("no-attach")
            && (listed("attach") || (self.flags.list("attach").is_empty() && attach != Some(false)))
    }

    /// Reports whether a container's exit stops everything. A job's success does not.
    fn aborts(&self, service: &str, code: i32) -> bool {
        let from = self.flags.get("exit-code-from");
        let on_exit = from.is_some() || self.flags.on("abort-on-container-exit");
        match code {
            0 => on_exit && (from == Some(service) || !self.project.is_job(service)),
            _ => on_exit || self.flags.on("abort-on-container-failure"),
        }
    }

    async fn drain(&mut self) {
        while self.followers.join_next().await.is_some() {}
    }

    /// Stops the services, dependents first. A second signal kills them.
    async fn stop(&mut self, executor: &Executor<'_>, interrupts: &mut Interrupts) -> Result<()> {
        writeln!(stderr(), "Gracefully stopping... (press Ctrl+C again to force)")
            .context("write to standard error")?;
        let observed = observe(&self.session.client, self.project).await?;
        let named = if self.named.is_empty() { self.named } else { &self.monitored };
        report_stopped(self.project, &observed, named, &Console::new(self.flags));

        let plan = isopod_compose::stop(self.project, &observed, named);
        tokio::select! {
            result = executor.execute(&plan) => result?,
            _ = interrupts.next() => self.kill(&observed).await,
        }

        // A container that does not stop must not keep this command from ending.
        let _ = tokio::time::timeout(DRAIN_MAX, self.drain()).await;
        Ok(())
    }

    async fn kill(&self, observed: &Observed) {
        let is_monitored = |service| self.monitored.contains(service);
        for container in observed.containers.iter().filter(|one| is_monitored(&one.service)) {
            // 404 and 409 say that it is gone, or has stopped by now.
            if let Err(error) = self.session.client.containers().kill(&container.id, "KILL").await
                && !matches!(error.status(), Some(404 | 409))
            {
                warn(format!("cannot kill {}: {}", container.name, isopod_base::chain(&error)));
            }
        }
    }

    /// Returns the code of the service that `--exit-code-from` names, or else `default`.
    async fn exit_code(&self, default: i32) -> Result<i32> {
        let Some(service) = self.flags.get("exit-code-from") else { return Ok(default) };
        let all = containers(&self.session.client, &self.project.name).await?;
        let container = all.iter().find(|container| container.service() == service);
        let container = container
            .with_context(|| format!("--exit-code-from: service {service:?} has no container"))?;
        let state = self.session.client.containers().inspect(&container.id).await?.state;
        Ok(i32::try_from(state.exit_code).unwrap_or(1))
    }
}

/// The exits of a container that was restarted before its state could be read.
struct Exits<'a> {
    session: &'a Session,
    id: &'a str,
    /// The start of the last run that has been seen.
    since: Timestamp,
    /// Whether the exit of that run has been printed.
    has_announced_first: bool,
}

impl Exits<'_> {
    /// Returns the times and codes of the unprinted exits before the run that `state` describes.
    async fn missed(&mut self, state: &ContainerState) -> Vec<(Timestamp, i64)> {
        let started = Timestamp::parse(&state.started_at).ok();
        let Some(started) = started.filter(|started| *started > self.since) else {
            return Vec::new();
        };
        let since = logs::unix_time(std::mem::replace(&mut self.since, started));
        let announced = usize::from(std::mem::take(&mut self.has_announced_first));

        let mut filters = Filters::default();
        filters.add("container", self.id);
        filters.add("event", "die");
        let until = logs::unix_time(started);
        // A limited socket may refuse events. Only lines about the past are lost then.
        let Ok(mut events) = self.session.client.events(&filters, &since, &until).await else {
            return Vec::new();
        };

        let mut exits = Vec::new();
        while let Ok(Some(event)) = events.next().await {
            let code = event.actor.attributes.get("exitCode").and_then(|code| code.parse().ok());
            exits.extend(
                code.map(|code: i64| (Timestamp::from_nanos(event.time_nano.into()), code)),
            );
        }
        exits.into_iter().skip(announced).collect()
    }
}

/// Prints a container's log across its restarts. Returns its exit code, or `None` if it was removed.
async fn follow(
    session: &Session,
    container: &ContainerSummary,
    prefix: Option<&str>,
    mut since: Timestamp,
    timestamps: bool,
) -> Result<Option<i32>> {
    let containers = session.client.containers();
    let name = logs::short_name(container);
    let announce = |code: i64, next: &str| match prefix {
        Some(_) => writeln!(stdout(), "{name} exited with code {code}{next}")
            .context("write to standard output"),
        None => Ok(()),
    };

    let mut exits = Exits { session, id: &container.id, since, has_announced_first: false };
    loop {
        let requested = Timestamp::now();
        let options = LogOptions {
            follow: true,
            timestamps,
            since: logs::unix_time(since),
            ..LogOptions::default()
        };
        // Some log drivers cannot be read back.
        let printed = match prefix {
            Some(prefix) => {
                logs::print(session, &container.id, &options, prefix, stderr()).await.is_ok()
            }
            None => false,
        };
        let log_end = Timestamp::now();
        if !printed {
            optional(containers.wait(&container.id).await)?;
        }
        let Some(ContainerInspect { state, restart_count, .. }) =
            optional(containers.inspect(&container.id).await)?
        else {
            return Ok(None);
        };

        let missed = if restart_count > 0 { exits.missed(&state).await } else { Vec::new() };
        for (_, code) in &missed {
            announce(*code, " (restarting)")?;
        }
        // The log has ended with the first exit after its request, so the runs since are unread.
        if let Some((time, _)) = missed.iter().find(|(time, _)| printed && *time > requested) {
            since = *time;
            continue;
        }

        if !state.running || state.restarting {
            announce(state.exit_code, if state.restarting { " (restarting)" } else { "" })?;
            exits.has_announced_first = true;
        }
        if !state.running && !state.restarting {
            return Ok(Some(i32::try_from(state.exit_code).unwrap_or(1)));
        }

        // The next run may have written already, so its log is read from the end of the last run.
        let finished = Timestamp::parse(&state.finished_at).ok();
        since = finished.filter(|finished| printed && *finished > since).unwrap_or(log_end);
        // The log of a container that is still restarting would end at once.
        loop {
            tokio::time::sleep(RESTART_POLL).await;
            let current = optional(containers.inspect(&container.id).await)?;
            if !current.is_some_and(|current| current.state.restarting) {
                break;
            }
        }
    }
}
