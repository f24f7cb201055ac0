//! `compose logs`, and the prefixed log lines that `up` prints too.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use isopod_app_cluster::{LogRequest, print_logs};
use isopod_app_commands::flags::{CLUSTER, PROJECT};
use isopod_base::times::Timestamp;
use isopod_client::api::{LogOptions, OutputStream};
use isopod_compose::Project;
use isopod_compose_executor::{Labeled, containers, label_filter};
use isopod_docker_cli::args::{Flag, Parsed, boolean, text, typed};
use isopod_docker_cli::commands::{Command, Operands};
use isopod_docker_cli::output::{Out, stdout};
use isopod_docker_cli::session::{Session, answered};
use isopod_docker_cli::system::timestamp_query;
use isopod_docker_types::ContainerSummary;
use isopod_log_archive::Selection;
use tokio::task::JoinSet;

use super::cluster::{self, Location};
use super::console::warn;
use super::project::is_selected;

/// Longest line that is held back until it is whole.
const LINE_MAX: usize = 64 << 10;
/// The interval at which `--follow` looks for containers that have started.
const NEW_CONTAINER_POLL: Duration = Duration::from_millis(250);
/// The time after the last log's end in which a container that is restarted or recreated is back.
const RETURN_GRACE: Duration = Duration::from_secs(1);

static FLAGS: &[Flag] = &[
    boolean("follow", 'f', "Follow the log output"),
    boolean("history", ' ', "First show the lines of containers that have been removed"),
    text("since", ' ', "Show lines since a timestamp or relative time"),
    text("until", ' ', "Show lines before a timestamp or relative time"),
    text("tail", 'n', "Show only this many of the last lines of each log").default("all"),
    typed("index", ' ', "int", "Replica number of the container"),
    boolean("timestamps", 't', "Show timestamps"),
    boolean("no-log-prefix", ' ', "Do not prefix lines with the container's name"),
    boolean("no-color", ' ', "Ignored: the output has no color"),
];

pub(super) static LOGS: Command = Command {
    names: &["compose logs"],
    usage: "[OPTIONS] [SERVICE...]",
    summary: "Show the logs of services",
    details: "With --grep or --regex it searches the last 30 days: see `isopod search-logs --help`.",
    examples: &[
        ("compose logs -f --tail 10 web", "Show the last ten lines of a service and follow"),
        ("compose logs --history --since 12h", "Include the containers of earlier releases"),
    ],
    flags: &[FLAGS, PROJECT, CLUSTER],
    operands: Operands::AtLeast(0),
    run: |session, flags| Box::pin(run(session, flags)),
    ..Command::DEFAULT
};

async fn run(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let options = LogOptions {
        follow: flags.on("follow"),
        timestamps: flags.on("timestamps"),
        since: timestamp_query(flags.get("since"), "since")?,
        until: timestamp_query(flags.get("until"), "until")?,
        tail: flags.get("tail").unwrap_or("all").to_owned(),
    };
    let index = flags.int("index").filter(|index| *index > 0);
    if flags.on("history") && index.is_some() {
        bail!("--history and --index cannot be combined: a replica's number is used again");
    }

    let (project, services) = match cluster::locate(&session, &flags, &flags.operands).await? {
        Location::Engine(project, services) => (project, services),
        Location::Cluster(found) => {
            cluster::refuse(&flags, &["until"])?;
            let request = LogRequest {
                services: &found.services,
                index,
                options: &options,
                has_history: flags.on("history"),
                has_prefix: !flags.on("no-log-prefix"),
            };
            return cluster::run(print_logs(&found.deployed, &request)).await;
        }
    };

    let selected = Selected { session, flags, project, services, index };
    selected.print(&options).await?;
    Ok(0)
}

/// The containers on an engine whose logs the command line asks for.
struct Selected {
    session: Rc<Session>,
    flags: Parsed,
    project: Project,
    services: Vec<String>,
    /// The replica number of `--index`.
    index: Option<i64>,
}

impl Selected {
    async fn print(&self, options: &LogOptions) -> Result<()> {
        let Self { session, flags, project, services, index: _ } = self;
        // The events come first, so that no start falls between them and the list.
        let starts = match options.follow {
            true => Starts::watch(session, &project.name).await,
            false => Starts::default(),
        };
        let all = self.containers().await?;
        let width = all.iter().map(|container| short_name(container).len()).max().unwrap_or(0);

        if flags.on("history") {
            print_stored(session, &project.name, services, options, flags).await?;
        }
        if options.follow {
            return self.follow(all, &starts, options, width).await;
        }
        for container in all {
            let prefix = prefix(&container, width, flags);
            show(session.clone(), container, options.clone(), prefix).await?;
        }
        Ok(())
    }

    async fn containers(&self) -> Result<Vec<ContainerSummary>> {
        let Self { session, flags, project, services, index } = self;
        // Without `--file`, the name stands for services that have no container yet too.
        let is_by_name = project.files.is_empty()
            || flags.get("project-name").is_some() && flags.list("file").is_empty();
        let wants_all = is_by_name && services.is_empty();

        let mut all = containers(&session.client, &project.name).await?;
        all.retain(|container| wants_all || is_selected(project, services, container));
        all.retain(|container| index.is_none_or(|index| i64::from(container.number()) == index));
        Ok(all)
    }

    /// Follows the logs of `all`, and of the containers that start later, until none is left.
    async fn follow(
        &self,
        all: Vec<ContainerSummary>,
        starts: &Starts,
        options: &LogOptions,
        width: usize,
    ) -> Result<()> {
        let show = |container: ContainerSummary, options| {
            let prefix = prefix(&container, width, &self.flags);
            show(self.session.clone(), container, options, prefix)
        };

        // The time at which each container's log ended, or `None` while it is being followed.
        let mut ends: BTreeMap<String, Option<Timestamp>> =
            all.iter().map(|container| (container.id.clone(), None)).collect();
        let mut started: BTreeSet<String> =
            all.iter().filter(|it| it.state != "created").map(|it| it.id.clone()).collect();
        let mut tasks = JoinSet::new();
        for container in all {
            tasks.spawn_local(show(container, options.clone()));
        }

        while !tasks.is_empty() {
            if let Ok(Some(ended)) =
                tokio::time::timeout(NEW_CONTAINER_POLL, tasks.join_next()).await
            {
                ends.extend(ended.context("follow a log")??.map(|id| (id, Some(Timestamp::now()))));
            }
            if !options.until.is_empty() {
                continue;
            }
            if tasks.is_empty() {
                tokio::time::sleep(RETURN_GRACE).await;
            }

            for container in self.containers().await? {
                let is_first_run =
                    container.state != "created" && started.insert(container.id.clone());
                if ends.get(&container.id) == Some(&None) {
                    continue;
                }
                // A run may begin and end between two polls.
                let has_run = starts.take(&container.id) || is_first_run;
                if !has_run && !matches!(container.state.as_str(), "running" | "restarting") {
                    continue;
                }

                let end = ends.insert(container.id.clone(), None).flatten();
                let since = end.map(unix_time).unwrap_or_default();
                tasks.spawn_local(show(
                    container,
                    LogOptions { since, tail: String::new(), ..options.clone() },
                ));
            }
        }
        Ok(())
    }
}

/// Prints a container's log. Returns its ID, unless it is gone or its log cannot be read.
async fn show(
    session: Rc<Session>,
    container: ContainerSummary,
    options: LogOptions,
    prefix: String,
) -> Result<Option<String>> {
    // `docker compose logs` prints both streams on standard output, so that `| grep` sees all.
    match print(&session, &container.id, &options, &prefix, stdout()).await {
        // The log driver cannot be read back.
        Err(error) if answered(&error, 501) => warn(format!("{}: {error}", container.name())),
        Err(error) if answered(&error, 404) => {}
        result => return result.map(|()| Some(container.id)),
    }
    Ok(None)
}

/// The containers of a project that the engine has reported as started.
#[derive(Default)]
struct Starts(Rc<RefCell<BTreeSet<String>>>);

impl Starts {
    /// Follows the engine's events. A limited socket may refuse them, which leaves only the polls.
    async fn watch(session: &Session, project: &str) -> Self {
        let mut filters = label_filter(project);
        filters.add("type", "container");
        filters.add("event", "start");

        let starts = Self::default();
        if let Ok(mut events) = session.client.events(&filters, "", "").await {
            let ids = starts.0.clone();
            tokio::task::spawn_local(async move {
                while let Ok(Some(event)) = events.next().await {
                    ids.borrow_mut().insert(event.actor.id);
                }
            });
        }
        starts
    }

    /// Reports whether a container has started since the last call.
    fn take(&self, id: &str) -> bool {
        self.0.borrow_mut().remove(id)
    }
}

/// Prints the lines of the project's removed containers.
async fn print_stored(
    session: &Session,
    project: &str,
    services: &[String],
    options: &LogOptions,
    flags: &Parsed,
) -> Result<()> {
    let stored = session.client.apps().stored_logs(project, &options.since, &options.until).await?;
    let stored = stored.context("this engine keeps no logs of removed containers")?;
    let selection = Selection {
        services: services.to_vec(),
        since: parse_unix_time(&options.since),
        until: parse_unix_time(&options.until),
        tail: options.tail.parse().ok(),
    };
    let mut lines = isopod_log_archive::parse(&stored)?;
    selection.apply(&mut lines);

    let width = lines.iter().map(|line| line.container.len()).max();
    let width = width.filter(|_| !flags.on("no-log-prefix"));
    for line in lines {
        stdout().write_all(&line.render(width, options.timestamps)).context("write the log")?;
    }
    Ok(())
}

fn parse_unix_time(text: &str) -> Option<Timestamp> {
    if text.is_empty() {
        return None;
    }
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, ""));
    format!("{seconds}{fraction:0<9.9}").parse().ok().map(Timestamp::from_nanos)
}

/// Formats a time for [`LogOptions::since`].
pub(super) fn unix_time(time: Timestamp) -> String {
    format!("{}.{:09}", time.seconds(), time.nanos() % 1_000_000_000)
}

/// Returns `web-1`, or the container's own name if it has a custom one.
pub(super) fn short_name(container: &ContainerSummary) -> String {
    let generated = format!("{}-{}", container.service(), container.number());
    if container.name().replace('_', "-").ends_with(&generated.replace('_', "-")) {
        generated
    } else {
        container.name().to_owned()
    }
}

pub(super) fn prefix(container: &ContainerSummary, width: usize, flags: &Parsed) -> String {
    if flags.on("no-log-prefix") {
        String::new()
    } else {
        format!("{:width$}  | ", short_name(container))
    }
}

/// Prints a container's log, line by line. The lines of its standard error go to `errors`.
pub(super) async fn print(
    session: &Session,
    id: &str,
    options: &LogOptions,
    prefix: &str,
    errors: Out,
) -> Result<()> {
    let mut output = session.client.containers().logs(id, options).await?;
    let mut streams = [stdout(), errors].map(|out| Lines { out, prefix, pending: Vec::new() });
    while let Some((stream, bytes)) = output.next().await? {
        streams[usize::from(stream == OutputStream::Stderr)].push(&bytes)?;
    }
    streams.iter_mut().try_for_each(Lines::flush)
}

/// Writes whole lines, so that those of several containers do not mix.
struct Lines<'a> {
    out: Out,
    prefix: &'a str,
    pending: Vec<u8>,
}

impl Lines<'_> {
    fn push(&mut self, bytes: &[u8]) -> Result<()> {
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.pending.extend_from_slice(part);
            if part.ends_with(b"\n") || self.pending.len() > LINE_MAX {
                self.flush()?;
            }
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<()> {
        if self.pending.is_empty() {
            return Ok(());
        }
        let line = self.pending.strip_suffix(b"\n").unwrap_or(&self.pending);
        let whole = [self.prefix.as_bytes(), line, b"\n"].concat();
        self.pending.clear();
        self.out.write_all(&whole).context("write the log")
    }
}
