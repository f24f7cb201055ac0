//! Commands that change the state of existing containers: `start`, `stop`, `restart`, `rm`,
//! `down` and `wait`.

use std::collections::BTreeSet;
use std::io::Write;
use std::rc::Rc;

use anyhow::{Context, Result, bail};
use isopod_app_api::{self as api, Change, Down, Request};
use isopod_app_commands::flags::{ACCEPT, CLUSTER, DRY_RUN, PROJECT, is_cluster_requested};
use isopod_app_commands::lifecycle;
use isopod_client::api::apps::Place;
use isopod_compose::{Plan, Step};
use isopod_compose_executor::{Labeled, WholeModel, containers, observe};
use isopod_docker_cli::args::{Flag, Parsed, boolean};
use isopod_docker_cli::commands::{Command, Operands};
use isopod_docker_cli::output::stdout;
use isopod_docker_cli::prompt::confirm;
use isopod_docker_cli::session::Session;
use isopod_docker_cli::terminal::stdin_is_terminal;
use isopod_docker_types::ContainerCreateRequest;
use isopod_release::is_anonymous;
use isopod_transaction::review::{self, Removal};

use super::console::Console;
use super::git::Checkout;
use super::project::{Existing, is_selected, removes_orphans};
use super::{application, cluster, site};

pub(super) static START: Command = lifecycle::START
    .with_action(|session, flags| Box::pin(change_state(session, flags, lifecycle::start)));

pub(super) static STOP: Command = lifecycle::STOP
    .with_action(|session, flags| Box::pin(change_state(session, flags, lifecycle::stop)));

pub(super) static RESTART: Command = lifecycle::RESTART
    .with_action(|session, flags| Box::pin(change_state(session, flags, lifecycle::restart)));

pub(super) static DOWN: Command = Command {
    names: &["down"],
    details: "As `compose down`. A folder of Kubernetes manifests is deleted from the cluster, apart from \
              persistent volumes, their claims and the namespaces that hold claims.",
    ..lifecycle::DOWN.with_action(|session, flags| {
        Box::pin(async move {
            let flags = cluster::follow_manifests(&session, flags, DOWN.flags)?;
            down(session, flags).await
        })
    })
};

pub(super) static COMPOSE_DOWN: Command = Command {
    names: &["compose down"],
    examples: &[("compose down -v", "Remove the project's containers, networks and volumes")],
    ..lifecycle::DOWN.with_action(|session, flags| Box::pin(down(session, flags)))
};

static REMOVE_FLAGS: &[Flag] = &[
    boolean("all", 'a', "Ignored: deprecated in docker compose"),
    boolean("force", 'f', "Do not ask on a terminal"),
    boolean("stop", 's', "Stop running containers first"),
    boolean("volumes", 'v', "Remove anonymous volumes too"),
];

pub(super) static REMOVE: Command = Command {
    names: &["compose rm"],
    usage: "[OPTIONS] [SERVICE...]",
    summary: "Remove the stopped containers of services",
    examples: &[("compose rm -s web", "Stop and remove one service's containers")],
    flags: &[REMOVE_FLAGS, ACCEPT, PROJECT, DRY_RUN, CLUSTER],
    operands: Operands::AtLeast(0),
    run: |session, flags| Box::pin(remove(session, flags)),
    ..Command::DEFAULT
};

pub(super) static WAIT: Command = Command {
    names: &["compose wait"],
    usage: "[OPTIONS] [SERVICE...]",
    summary: "Wait until services exit, and return their exit code",
    examples: &[("compose wait tests", "Wait for a service and return its exit code")],
    flags: &[
        &[boolean("down-project", ' ', "Take the project down afterwards")],
        ACCEPT,
        PROJECT,
        CLUSTER,
    ],
    operands: Operands::AtLeast(0),
    run: |session, flags| Box::pin(wait(session, flags)),
    ..Command::DEFAULT
};

/// Submits a change, with the project as its files define it. Returns the project's place.
async fn submit(
    session: &Session,
    flags: &Parsed,
    existing: &Existing,
    change: Change,
) -> Result<Option<Place>> {
    let mut whole = WholeModel::of(&existing.project);
    whole.model.default_environment =
        session.with_proxies(&ContainerCreateRequest::default())?.config.env;
    let model = serde_json::to_value(whole).context("encode the project")?;
    let checkout = Some(api::Checkout { model, is_by_name: existing.is_by_name });

    let site = site::open(session, flags, &existing.project.name)?;
    Ok(site.change(Request { checkout, ..site.request(change) }).await?.place)
}

/// Runs `start`, `stop` or `restart`. `change` gets the selected services.
async fn change_state(
    session: Rc<Session>,
    flags: Parsed,
    change: fn(&Parsed, Vec<String>) -> Change,
) -> Result<i32> {
    let existing = cluster::read_project(&session, &flags, &flags.operands).await?;
    let place =
        submit(&session, &flags, &existing, change(&flags, existing.services.clone())).await;
    if !matches!(place, Ok(Some(Place::Cluster { .. }))) && !flags.on("cluster") {
        cluster::mention_servers(&session, &existing.project).await;
    }
    place.map(|_| 0)
}

async fn remove(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let (project, services) =
        cluster::on_engine(&session, &flags, "rm", "use `down SERVICE`").await?;
    let mut plan = Plan::default();
    if flags.on("stop") {
        plan =
            isopod_compose::stop(&project, &observe(&session.client, &project).await?, &services);
    }
    let stops: Vec<usize> = (0..plan.steps.len()).collect();
    let mut names = Vec::new();
    let mut anonymous = BTreeSet::new();
    for container in containers(&session.client, &project.name).await? {
        let stopped = matches!(container.state.as_str(), "created" | "exited" | "dead");
        if is_selected(&project, &services, &container) && (stopped || flags.on("stop")) {
            plan.steps
                .push((Step::Remove { name: container.name().to_owned(), why: "" }, stops.clone()));
            names.push(container.name().to_owned());
            let volumes = container.mounts.iter().filter(|it| it.rw && is_anonymous(&it.name));
            anonymous.extend(volumes.map(|mount| mount.name.clone()));
        }
    }

    if !anonymous.is_empty() && !flags.on("dry-run") {
        let removal = match flags.on("volumes") {
            true => Removal { deleted: anonymous, ..Removal::default() },
            false => Removal { detached: anonymous, ..Removal::default() },
        };
        application::review(&session, &flags, &project.name, |it| review::removal(it, &removal))
            .await?;
    }

    // Compose asks everywhere. Scripts written for isopod have no --force, and must not wait.
    if !names.is_empty() && !flags.on("force") && !flags.on("dry-run") && stdin_is_terminal() {
        let data = if flags.on("volumes") { ", with their anonymous volumes" } else { "" };
        confirm(&format!("Going to remove {}{data}.", names.join(", ")))?;
    }
    if flags.on("dry-run") {
        write!(stdout(), "{plan}").context("write to standard output")?;
    } else {
        Console::new(&flags).executor(&session, &project, &flags)?.execute(&plan).await?;
    }
    Ok(0)
}

async fn down(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let flags = match Checkout::of(&session, &flags)? {
        Some(checkout) => checkout.last_deployed(DOWN.flags, &flags)?,
        None => flags,
    };
    if is_cluster_requested(&flags)? {
        cluster::refuse_others(&flags, DOWN.flags)?;
        let address = cluster::address(&session, &flags)?;
        return cluster::run(isopod_app_cluster::down(&address, &flags)).await;
    }

    let mut down = lifecycle::down_terms(&flags)?;
    let existing = Existing::find_on(&session, &flags, &flags.operands).await?;
    down.services.clone_from(&existing.services);
    down.remove_orphans = removes_orphans(&existing.project, &flags);
    submit(&session, &flags, &existing, Change::Down(down)).await.map(|_| 0)
}

async fn wait(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let advice = "`up` waits for the jobs that other services depend on";
    let (project, services) = cluster::on_engine(&session, &flags, "wait", advice).await?;
    let mut all = containers(&session.client, &project.name).await?;
    all.retain(|container| is_selected(&project, &services, container));
    if all.is_empty() {
        bail!("no containers for project {:?}", project.name);
    }

    let mut failure = None;
    for container in all {
        let code = session.client.containers().wait(&container.id).await?.status_code;
        writeln!(stdout(), "{code}").context("write to standard output")?;
        failure = failure.or((code != 0).then(|| i32::try_from(code).unwrap_or(1)));
    }

    if flags.on("down-project") {
        let existing = Existing { project, services: Vec::new(), is_by_name: false };
        let down = Down { remove_orphans: true, ..Down::default() };
        submit(&session, &flags, &existing, Change::Down(down)).await?;
    }
    Ok(failure.unwrap_or(0))
}
