//! Commands that apply one of the engine's commands to the containers of services.

use std::io::Write;
use std::rc::Rc;

use anyhow::{Context, Result, bail};
use isopod_app_commands::flags::{CLUSTER, PROJECT};
use isopod_compose::{Node, container_name, labels};
use isopod_compose_executor::{Labeled, all_containers, containers};
use isopod_docker_cli::args::{self, Flag, Parsed, boolean, text};
use isopod_docker_cli::commands::{self, Command, Operands};
use isopod_docker_cli::output::{format_flags, stdout};
use isopod_docker_cli::session::Session;

use super::cluster::{self, Location};
use super::project::{is_selected, removes_orphans};

static NONE: &[Flag] = &[];
static KILL_FLAGS: &[Flag] = &[
    text("signal", 's', "Signal to send").default("KILL"),
    boolean(
        "remove-orphans",
        ' ',
        "Include containers of services that are not in the compose file",
    ),
];
static STATS_FLAGS: &[Flag] = &[
    boolean("all", 'a', "Show stopped containers too"),
    text("format", ' ', "Output format: table, json, or a Go template"),
    boolean("no-stream", ' ', "Print once and exit"),
    boolean("no-trunc", ' ', "Do not truncate output"),
];
static EVENTS_FLAGS: &[Flag] = &[
    boolean("json", ' ', "Print one JSON object per line"),
    text("since", ' ', "Show events since a timestamp or relative time"),
    text("until", ' ', "Stop at a timestamp or relative time"),
];

macro_rules! each {
    ($name:ident, $names:literal, $flags:ident, $summary:literal, $example:literal, $run:expr) => {
        pub(super) static $name: Command = Command {
            names: &[$names],
            usage: "[OPTIONS] [SERVICE...]",
            summary: $summary,
            examples: &[($example, $summary)],
            flags: &[$flags, PROJECT, CLUSTER],
            operands: Operands::AtLeast(0),
            run: |session, flags| Box::pin($run(session, flags)),
            ..Command::DEFAULT
        };
    };
}

each!(
    KILL,
    "compose kill",
    KILL_FLAGS,
    "Send a signal to services",
    "compose kill -s HUP web",
    kill
);
each!(PAUSE, "compose pause", NONE, "Pause services", "compose pause web", pause);
each!(UNPAUSE, "compose unpause", NONE, "Unpause services", "compose unpause", unpause);
each!(TOP, "compose top", NONE, "Show the processes of services", "compose top web", top);
each!(
    STATS,
    "compose stats",
    STATS_FLAGS,
    "Show the resource usage of services",
    "compose stats --no-stream",
    stats
);
each!(
    EVENTS,
    "compose events",
    EVENTS_FLAGS,
    "Stream the events of a project's containers",
    "compose events --json",
    events
);

static VOLUMES_FLAGS: &[Flag] =
    &[format_flags()[0], format_flags()[1], boolean("quiet", 'q', "Print names only")];
each!(
    VOLUMES,
    "compose volumes",
    VOLUMES_FLAGS,
    "List the volumes of a project",
    "compose volumes",
    volumes
);

/// Flags that only compose passes to the engine's commands.
static INTERNAL_FLAGS: &[Flag] = &[
    boolean("no-image-id", ' ', "Do not print the ID of a quiet build"),
    boolean("progress-on-stdout", ' ', "Print a build's progress as Compose does"),
    text("purpose", ' ', "The application that a build is for: server or confined"),
];

/// Runs one of the engine's own commands.
pub(super) async fn run(session: &Rc<Session>, name: &str, words: Vec<String>) -> Result<i32> {
    let command = commands::find(name).with_context(|| format!("no such command: {name}"))?;
    match args::parse(
        &[command.flags, &[INTERNAL_FLAGS]].concat(),
        &words,
        !command.operand_ends_flags,
    ) {
        Ok(parsed) => (command.run)(session.clone(), parsed).await,
        Err(args::Problem::Wrong(reason)) => bail!("{reason}"),
        Err(args::Problem::Help) => bail!("unexpected --help"),
    }
}

/// Returns the names of the selected containers whose state `fits`.
///
/// `refusal` has the command and the advice for a project on the cluster, unless pods will do.
async fn names(
    session: &Session,
    flags: &Parsed,
    refusal: Option<(&str, &str)>,
    fits: fn(&str) -> bool,
) -> Result<Vec<String>> {
    let (project, services) = match cluster::locate(session, flags, &flags.operands).await? {
        Location::Engine(project, services) => (project, services),
        Location::Cluster(found) => {
            if let Some((command, advice)) = refusal {
                return Err(found.refusal(command, advice));
            }
            let pods = found.engine_containers(session, flags).await?;
            return Ok(pods.iter().map(|pod| pod.name().to_owned()).collect());
        }
    };

    let orphans =
        flags.given("remove-orphans") && removes_orphans(&project, flags) && services.is_empty();
    let mut all = all_containers(&session.client, &project.name).await?;
    all.retain(|container| {
        fits(&container.state)
            && (orphans || (is_selected(&project, &services, container) && !container.is_one_off()))
    });
    Ok(all.iter().map(|container| container.name().to_owned()).collect())
}

async fn act(
    session: &Rc<Session>,
    action: &str,
    options: Vec<String>,
    names: Vec<String>,
) -> Result<i32> {
    if names.is_empty() {
        return Ok(0);
    }
    run(session, action, [options, names].concat()).await
}

async fn kill(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    // A node starts a killed container again, so only a signal that it may survive makes sense.
    let signal = flags.get("signal").unwrap_or("KILL");
    let is_fatal = matches!(signal.to_ascii_uppercase().trim_start_matches("SIG"), "KILL" | "9");
    let refusal = is_fatal.then_some(("kill", "use `compose stop`, or another --signal"));

    let fits = |state: &str| matches!(state, "running" | "paused" | "restarting");
    let names = names(&session, &flags, refusal, fits).await?;
    act(&session, "kill", vec![format!("--signal={signal}")], names).await
}

async fn pause(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let refusal = Some(("pause", "use `compose stop`"));
    // As in Compose, the engine's refusal to pause a paused container is the answer.
    let fits = |state: &str| matches!(state, "running" | "paused");
    let names = names(&session, &flags, refusal, fits).await?;
    act(&session, "pause", Vec::new(), names).await
}

async fn unpause(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let refusal = Some(("unpause", "use `compose start`"));
    let names = names(&session, &flags, refusal, |state| state == "paused").await?;
    act(&session, "unpause", Vec::new(), names).await
}

async fn top(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    for name in names(&session, &flags, None, |state| state == "running").await? {
        writeln!(stdout(), "{name}").context("write to standard output")?;
        run(&session, "top", vec![name]).await?;
        writeln!(stdout()).context("write to standard output")?;
    }
    Ok(0)
}

async fn stats(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let mut options: Vec<String> =
        flags.get("format").map(|format| format!("--format={format}")).into_iter().collect();
    for flag in ["no-stream", "no-trunc"] {
        options.extend(flags.on(flag).then(|| format!("--{flag}")));
    }
    let all = flags.on("all");
    options.extend(all.then(|| "--all".to_owned()));
    let fits: fn(&str) -> bool = if all { |_| true } else { |state| state == "running" };
    let names =
        names(&session, &flags, Some(("stats", "use `isopod kubectl top pods`")), fits).await?;
    act(&session, "stats", options, names).await
}

async fn volumes(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let (project, services) =
        cluster::on_engine(&session, &flags, "volumes", "use `isopod kubectl get pvc`").await?;
    let mut words = vec![format!("--filter=label={}={}", labels::PROJECT, project.name)];
    if !services.is_empty() {
        // Nothing, unless one of the volumes is theirs: filters by name are alternatives.
        words.push("--filter=name=^$".to_owned());
        for service in services.iter().filter_map(|name| project.services.get(name)) {
            for mount in service.at("volumes").map(Node::items).unwrap_or_default() {
                let key = mount.get("source").and_then(Node::as_str).unwrap_or_default();
                let volume = project.volumes.get(key).and_then(|volume| volume.get("name"));
                words.extend(volume.and_then(Node::as_str).map(|n| format!("--filter=name=^{n}$")));
            }
        }
    }
    words.extend(
        flags.get("format").or(flags.get("output")).map(|format| format!("--format={format}")),
    );
    words.extend(flags.on("quiet").then(|| "--quiet".to_owned()));
    run(&session, "volume ls", words).await
}

async fn events(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let (project, services) =
        cluster::on_engine(&session, &flags, "events", "use `isopod kubectl get events`").await?;
    let mut words = vec![
        "--filter=type=container".to_owned(),
        format!("--filter=label={}={}", labels::PROJECT, project.name),
    ];
    // Label filters must all match, so several services are selected by their containers' names.
    if let [service] = &services[..] {
        words.push(format!("--filter=label={}={service}", labels::SERVICE));
    } else if !services.is_empty() {
        let existing = containers(&session.client, &project.name).await?;
        let existing =
            existing.iter().filter(|container| is_selected(&project, &services, container));
        let declared =
            services.iter().filter_map(|name| project.service(name)).flat_map(|service| {
                (1..=service.scale().max(1)).map(|number| container_name(&project, service, number))
            });
        let names = existing.map(|container| container.name().to_owned()).chain(declared);
        words.extend(names.map(|name| format!("--filter=container={name}")));
    }
    words.extend(flags.on("json").then(|| "--format=json".to_owned()));
    for name in ["since", "until"] {
        words.extend(flags.get(name).map(|time| format!("--{name}={time}")));
    }
    run(&session, "events", words).await
}
