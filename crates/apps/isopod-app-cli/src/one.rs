//! Commands about one container of a service, by the engine's own commands.

use std::io::Write;
use std::rc::Rc;

use anyhow::{Context, Result, bail};
use isopod_app_cluster::Exec;
use isopod_app_commands::flags::{CLUSTER, PROJECT};
use isopod_client::api::apps::Place;
use isopod_compose_executor::{Labeled, all_containers};
use isopod_docker_cli::args::{Flag, Parsed, boolean, list, switch_on, text, typed};
use isopod_docker_cli::commands::{Command, Operands};
use isopod_docker_cli::output::stdout;
use isopod_docker_cli::session::Session;
use isopod_docker_cli::terminal::stdin_is_terminal;
use isopod_docker_types::ContainerSummary;

use super::cluster::{self, Location};
use super::each::run;
use super::site::note_action;

static EXEC_FLAGS: &[Flag] = &[
    boolean("detach", 'd', "Run in the background"),
    switch_on("interactive", 'i', "Keep standard input open"),
    boolean("tty", 't', "Ignored: a TTY is allocated when run from a terminal"),
    list("env", 'e', "Environment variable: NAME=VALUE"),
    boolean("no-tty", 'T', "Do not allocate a TTY"),
    boolean("privileged", ' ', "Run the command in privileged mode"),
    text("user", 'u', "User: NAME|UID[:GROUP|GID]"),
    text("workdir", 'w', "Working directory"),
];

/// The flags of `exec` that Kubernetes' API lacks.
const ENGINE_ONLY: [&str; 5] = ["detach", "env", "privileged", "user", "workdir"];

pub(super) static EXEC: Command = Command {
    names: &["compose exec"],
    usage: "[OPTIONS] SERVICE COMMAND [ARG...]",
    summary: "Run a command in a container of a service",
    examples: &[("compose exec web sh", "Open a shell in a service's container")],
    flags: &[EXEC_FLAGS, INDEX, PROJECT, CLUSTER],
    operands: Operands::AtLeast(2),
    operand_ends_flags: true,
    run: |session, flags| Box::pin(exec(session, flags)),
    ..Command::DEFAULT
};

static INDEX: &[Flag] =
    &[typed("index", ' ', "int", "Replica number of the container (default: the first)")];

static ATTACH_FLAGS: &[Flag] = &[
    text("detach-keys", ' ', "Key sequence for detaching"),
    boolean("no-stdin", ' ', "Do not attach standard input"),
    switch_on("sig-proxy", ' ', "Forward signals to the process"),
];

pub(super) static ATTACH: Command = Command {
    names: &["compose attach"],
    usage: "[OPTIONS] SERVICE",
    summary: "Attach standard input, output and error to a service's container",
    examples: &[("compose attach web", "Attach to a service's output")],
    flags: &[ATTACH_FLAGS, INDEX, PROJECT, CLUSTER],
    operands: Operands::Exactly(1),
    run: |session, flags| Box::pin(attach(session, flags)),
    ..Command::DEFAULT
};

static EXPORT_FLAGS: &[Flag] = &[text("output", 'o', "Write to a file instead of standard output")];

pub(super) static EXPORT: Command = Command {
    names: &["compose export"],
    usage: "[OPTIONS] SERVICE",
    summary: "Write a service's file system as a tar archive",
    examples: &[("compose export -o web.tar web", "Save a container's file system")],
    flags: &[EXPORT_FLAGS, INDEX, PROJECT, CLUSTER],
    operands: Operands::Exactly(1),
    run: |session, flags| Box::pin(export(session, flags)),
    ..Command::DEFAULT
};

static COMMIT_FLAGS: &[Flag] = &[
    text("author", 'a', "Author"),
    list("change", 'c', "Dockerfile instruction to apply"),
    text("message", 'm', "Commit message"),
    switch_on("pause", 'p', "Pause the container during the commit"),
];

pub(super) static COMMIT: Command = Command {
    names: &["compose commit"],
    usage: "[OPTIONS] SERVICE [REPOSITORY[:TAG]]",
    summary: "Create an image from a service's container",
    examples: &[("compose commit web web:patched", "Save a container's changes as an image")],
    flags: &[COMMIT_FLAGS, INDEX, PROJECT, CLUSTER],
    operands: Operands::AtLeast(1),
    run: |session, flags| Box::pin(commit(session, flags)),
    ..Command::DEFAULT
};

static PORT_FLAGS: &[Flag] = &[text("protocol", ' ', "Protocol: tcp, udp or sctp").default("tcp")];

pub(super) static PORT: Command = Command {
    names: &["compose port"],
    usage: "[OPTIONS] SERVICE PRIVATE_PORT",
    summary: "Print the host address of a published port",
    examples: &[("compose port web 80", "Print the address of port 80")],
    flags: &[PORT_FLAGS, INDEX, PROJECT, CLUSTER],
    operands: Operands::Exactly(2),
    run: |session, flags| Box::pin(port(session, flags)),
    ..Command::DEFAULT
};

static COPY_FLAGS: &[Flag] = &[
    boolean("all", ' ', "Include one-off containers when copying to a service"),
    boolean("archive", 'a', "Preserve file ownership"),
    boolean("follow-link", 'L', "Follow a symbolic link in SRC_PATH"),
];

pub(super) static COPY: Command = Command {
    names: &["compose cp"],
    usage: "[OPTIONS] SERVICE:SRC_PATH DEST_PATH|-\n[OPTIONS] SRC_PATH|- SERVICE:DEST_PATH",
    summary: "Copy files between a service's containers and the local file system",
    examples: &[("compose cp web:/etc/nginx/nginx.conf .", "Copy a file from a container")],
    flags: &[COPY_FLAGS, INDEX, PROJECT, CLUSTER],
    operands: Operands::Exactly(2),
    run: |session, flags| Box::pin(copy(session, flags)),
    ..Command::DEFAULT
};

async fn exec(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let (service, command) = flags.operands.split_first().expect("two operands or more");
    let detach = flags.on("detach");
    let terminal = !flags.on("no-tty") && !detach && stdin_is_terminal() && stdout().is_terminal();

    let location = cluster::locate(&session, &flags, &flags.operands[..1]).await?;
    let (name, place) = match &location {
        Location::Engine(project, _) => (&project.name, Place::Engine),
        Location::Cluster(found) => (&found.project.name, found.deployed.place()),
    };
    note_action(&session, &flags, "exec", name, place).await;

    let container = match location {
        Location::Engine(project, _) => {
            let all = all_containers(&session.client, &project.name).await?;
            select(all, &flags, service)?[0].name().to_owned()
        }
        Location::Cluster(found) if ENGINE_ONLY.iter().any(|flag| flags.given(flag)) => {
            let all = found.engine_containers(&session, &flags).await?;
            select(all, &flags, service)?[0].name().to_owned()
        }
        Location::Cluster(found) => {
            let has_input = !flags.off("interactive");
            let exec = Exec { service, command, has_input, has_terminal: terminal };
            let index = flags.int("index").filter(|index| *index > 0);
            return cluster::run(found.deployed.exec(exec, index)).await;
        }
    };

    let mut words = Vec::new();
    for (flag, on) in [
        ("--detach", detach),
        ("--privileged", flags.on("privileged")),
        ("--interactive", !detach && !flags.off("interactive")),
        ("--tty", terminal),
    ] {
        words.extend(on.then(|| flag.to_owned()));
    }
    words.extend(flags.list("env").iter().map(|env| format!("--env={env}")));
    words.extend(flags.get("user").map(|user| format!("--user={user}")));
    words.extend(flags.get("workdir").map(|dir| format!("--workdir={dir}")));
    words.push(container);
    words.extend(command.iter().cloned());
    run(&session, "exec", words).await
}

async fn attach(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let container = container(&session, &flags, &flags.operands[0]).await?;
    let mut words = Vec::new();
    words.extend(flags.get("detach-keys").map(|keys| format!("--detach-keys={keys}")));
    words.extend(flags.on("no-stdin").then(|| "--no-stdin".to_owned()));
    words.extend(flags.off("sig-proxy").then(|| "--sig-proxy=false".to_owned()));
    words.push(container);
    run(&session, "attach", words).await
}

async fn export(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let container = container(&session, &flags, &flags.operands[0]).await?;
    let mut words: Vec<String> =
        flags.get("output").map(|file| format!("--output={file}")).into_iter().collect();
    words.push(container);
    run(&session, "export", words).await
}

async fn commit(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let (service, names) = flags.operands.split_first().expect("one operand or more");
    let mut words = Vec::new();
    for flag in ["author", "message"] {
        words.extend(flags.get(flag).map(|text| format!("--{flag}={text}")));
    }
    words.extend(flags.list("change").iter().map(|change| format!("--change={change}")));
    words.extend(flags.off("pause").then(|| "--pause=false".to_owned()));
    words.push(container(&session, &flags, service).await?);
    words.extend(names.iter().cloned());
    run(&session, "commit", words).await
}

async fn port(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let [service, port] = flags.operands.as_slice() else { bail!("expected a service and a port") };
    let all = match cluster::locate(&session, &flags, &flags.operands[..1]).await? {
        Location::Engine(project, _) => all_containers(&session.client, &project.name).await?,
        Location::Cluster(found) => found.listing.containers,
    };
    let container = select(all, &flags, service)?.remove(0);

    let (port, protocol) =
        port.split_once('/').unwrap_or((port, flags.get("protocol").unwrap_or("tcp")));
    let bindings = container.ports.iter().filter(|known| {
        known.private_port.to_string() == port && known.kind == protocol && known.public_port != 0
    });
    let Some(binding) = bindings.min_by_key(|binding| binding.ip.contains(':')) else {
        bail!("no published port {port}/{protocol} for container {}", container.name());
    };
    let host = match binding.ip.as_str() {
        "" => "0.0.0.0".to_owned(),
        ip if ip.contains(':') => format!("[{ip}]"),
        ip => ip.to_owned(),
    };
    writeln!(stdout(), "{host}:{}", binding.public_port).context("write to standard output")?;
    Ok(0)
}

async fn copy(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let mut words = Vec::new();
    for flag in ["archive", "follow-link"] {
        words.extend(flags.on(flag).then(|| format!("--{flag}")));
    }
    let (source, destination) = (&flags.operands[0], &flags.operands[1]);
    let split = |operand: &'_ str| {
        let (service, path) = operand
            .split_once(':')
            .filter(|(service, _)| !service.contains('/') && !service.starts_with('.'))?;
        Some((service.to_owned(), path.to_owned()))
    };
    match (split(source), split(destination)) {
        (Some((service, path)), None) => {
            words.extend([
                format!("{}:{path}", container(&session, &flags, &service).await?),
                destination.clone(),
            ]);
            run(&session, "cp", words).await
        }
        (None, Some((service, path))) => {
            let replicas = replicas(&session, &flags, &service).await?;
            if source == "-" && replicas.len() > 1 {
                bail!("standard input can be copied to one container only: choose it with --index");
            }
            let mut code = 0;
            for container in replicas {
                let operands = [source.clone(), format!("{}:{path}", container.name())];
                code = code.max(run(&session, "cp", [&words[..], &operands].concat()).await?);
            }
            Ok(code)
        }
        _ => bail!("exactly one of the two paths must be SERVICE:PATH"),
    }
}

/// Returns the name of the container that `--index` selects, or of the first running one.
async fn container(session: &Session, flags: &Parsed, service: &str) -> Result<String> {
    Ok(replicas(session, flags, service).await?[0].name().to_owned())
}

/// Returns a service's containers, running ones first. There is at least one.
async fn replicas(
    session: &Session,
    flags: &Parsed,
    service: &str,
) -> Result<Vec<ContainerSummary>> {
    let all = cluster::engine_containers(session, flags, &[service.to_owned()]).await?;
    select(all, flags, service)
}

fn select(
    mut all: Vec<ContainerSummary>,
    flags: &Parsed,
    service: &str,
) -> Result<Vec<ContainerSummary>> {
    let index = flags.int("index").filter(|index| *index > 0);
    all.retain(|container| {
        container.service() == service
            && index.is_none_or(|index| {
                i64::from(container.number()) == index && !container.is_one_off()
            })
    });
    if !flags.on("all") && all.iter().any(|container| !container.is_one_off()) {
        all.retain(|container| !container.is_one_off());
    }
    all.sort_by_key(|container| container.state != "running");
    match (all.is_empty(), index) {
        (true, Some(index)) => bail!("service {service:?} is not running container #{index}"),
        (true, None) => bail!("service {service:?} is not running"),
        (false, _) => Ok(all),
    }
}
