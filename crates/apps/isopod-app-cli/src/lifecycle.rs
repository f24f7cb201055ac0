//! Commands that change the state of existing containers: `start`, `stop`, `restart`, `rm`,
//! `down` and `wait`.

use std::collections::BTreeSet;
use std::io::Write;
use std::rc::Rc;

use anyhow::{Context, Result, bail};
use isopod_client::api::apps::Place;
use isopod_client::api::optional;
use isopod_compose::{Observed, Plan, Project, Step, ordered};
use isopod_compose_executor::{
    Event, Executor, Labeled, Object, Reporter, Status, containers, observe, plan_down,
};
use isopod_docker_cli::args::{Flag, Parsed, boolean, text, typed};
use isopod_docker_cli::commands::{Command, Operands};
use isopod_docker_cli::output::stdout;
use isopod_docker_cli::prompt::confirm;
use isopod_docker_cli::session::Session;
use isopod_docker_cli::terminal::stdin_is_terminal;

use super::application;
use super::cluster::place::{self, Effect};
use super::cluster::{self, CLUSTER, CLUSTER_WITH_SHORT_FORMS, Location};
use super::console::{Console, warn};
use super::git::Checkout;
use super::project::{
    DRY_RUN, Existing, PROJECT, PROJECT_WITH_SHORT_FORMS, is_selected, removes_orphans,
};

pub(super) static TIMEOUT: &[Flag] =
    &[typed("timeout", 't', "int", "Seconds to wait for a container to stop before killing it")];
pub(super) static WAITING: &[Flag] = &[
    boolean("wait", ' ', "Wait until the services are running or healthy; implies detached mode"),
    typed("wait-timeout", ' ', "int", "Maximum seconds to wait"),
];
pub(super) static ORPHANS: &[Flag] = &[boolean(
    "remove-orphans",
    ' ',
    "Remove containers of services that are not in the compose file",
)];

pub(super) static START: Command = Command {
    names: &["compose start"],
    usage: "[OPTIONS] [SERVICE...]",
    summary: "Start existing containers in dependency order",
    examples: &[("compose start", "Start a stopped project")],
    flags: &[WAITING, PROJECT, DRY_RUN, CLUSTER],
    operands: Operands::AtLeast(0),
    run: |session, flags| Box::pin(start(session, flags)),
    ..Command::DEFAULT
};

pub(super) static STOP: Command = Command {
    names: &["compose stop"],
    usage: "[OPTIONS] [SERVICE...]",
    summary: "Stop services without removing their containers",
    examples: &[("compose stop web", "Stop one service")],
    flags: &[TIMEOUT, PROJECT, DRY_RUN, CLUSTER],
    operands: Operands::AtLeast(0),
    run: |session, flags| Box::pin(stop(session, flags)),
    ..Command::DEFAULT
};

pub(super) static RESTART: Command = Command {
    names: &["compose restart"],
    usage: "[OPTIONS] [SERVICE...]",
    summary: "Restart services",
    details: "Changes to the compose file are not applied: use `up` for that.",
    examples: &[("compose restart web", "Restart one service")],
    flags: &[
        &[boolean(
            "no-deps",
            ' ',
            "Do not restart services that depend on these with restart: true",
        )],
        TIMEOUT,
        PROJECT,
        DRY_RUN,
        CLUSTER,
    ],
    operands: Operands::AtLeast(0),
    run: |session, flags| Box::pin(restart(session, flags)),
    ..Command::DEFAULT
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
    flags: &[REMOVE_FLAGS, PROJECT, DRY_RUN, CLUSTER],
    operands: Operands::AtLeast(0),
    run: |session, flags| Box::pin(remove(session, flags)),
    ..Command::DEFAULT
};

static DOWN_FLAGS: &[Flag] = &[
    boolean("volumes", 'v', "Remove named and anonymous volumes too"),
    text("rmi", ' ', "Remove images too: all, or local (built images without a custom name)"),
];

pub(super) static DOWN: Command = Command {
    names: &["compose down", "down"],
    usage: "[OPTIONS] [DIR|GIT-URL] [SERVICE...]",
    summary: "Stop and remove a project's containers and networks",
    details: "With services named, removes only their containers, and the networks that no other service uses. \
              A project that runs on the machine's cluster is removed there.",
    examples: &[
        ("down", "Remove the project's containers and networks"),
        ("down -v --rmi local", "Also remove its volumes and built images"),
        ("down --project-name shop", "Remove a project whose files are gone"),
    ],
    flags: &[
        DOWN_FLAGS,
        ORPHANS,
        TIMEOUT,
        PROJECT_WITH_SHORT_FORMS,
        DRY_RUN,
        CLUSTER_WITH_SHORT_FORMS,
    ],
    operands: Operands::AtLeast(0),
    run: |session, flags| Box::pin(down(session, flags)),
    ..Command::DEFAULT
};

pub(super) static WAIT: Command = Command {
    names: &["compose wait"],
    usage: "[OPTIONS] [SERVICE...]",
    summary: "Wait until services exit, and return their exit code",
    examples: &[("compose wait tests", "Wait for a service and return its exit code")],
    flags: &[&[boolean("down-project", ' ', "Take the project down afterwards")], PROJECT, CLUSTER],
    operands: Operands::AtLeast(0),
    run: |session, flags| Box::pin(wait(session, flags)),
    ..Command::DEFAULT
};

/// Executes a plan, or prints it under `--dry-run`.
async fn apply(session: &Session, project: &Project, flags: &Parsed, plan: &Plan) -> Result<i32> {
    if flags.on("dry-run") {
        write!(stdout(), "{plan}").context("write to standard output")?;
    } else {
        Console::new(flags).executor(session, project, flags)?.execute(plan).await?;
    }
    Ok(0)
}

async fn start(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let (project, services) = match cluster::locate(&session, &flags, &flags.operands).await? {
        Location::Engine(project, services) => (project, services),
        Location::Cluster(found) => {
            return cluster::run(found.deployed.start(&found.selection(&flags))).await;
        }
    };
    let observed = observe(&session.client, &project).await?;
    let selected = ordered(&project, &services, true);
    if let Some(service) = selected.iter().find(|service| service.scale() > 0)
        && selected.iter().all(|service| observed.of(service).next().is_none())
    {
        bail!("service {:?} has no container to start: create it with `up`", service.name);
    }
    apply(
        &session,
        &project,
        &flags,
        &isopod_compose::start(&project, &observed, &services, flags.on("wait")),
    )
    .await
}

async fn stop(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let (project, services) = match cluster::locate(&session, &flags, &flags.operands).await? {
        Location::Engine(project, services) => (project, services),
        Location::Cluster(found) => {
            cluster::refuse(&flags, &["timeout"])?;
            return cluster::run(found.deployed.stop(&found.selection(&flags))).await;
        }
    };
    let observed = observe(&session.client, &project).await?;
    if !flags.on("dry-run") {
        report_stopped(&project, &observed, &services, &flags);
    }
    let plan = isopod_compose::stop(&project, &observed, &services);
    apply(&session, &project, &flags, &plan).await?;

    // A server that exits with 0 when it is stopped looks like a job that has ended.
    let running = observed.containers.iter().filter(|it| {
        it.running && plan.steps.iter().any(|(step, _)| *step == Step::Stop(it.name.clone()))
    });
    let stopped = BTreeSet::from_iter(running.map(|container| container.service.clone()));
    if !flags.on("dry-run") && !stopped.is_empty() {
        application::record_stop(&session, &project.name, stopped).await;
    }
    Ok(0)
}

/// Reports the containers that a plan to stop services leaves out, since they have stopped already.
pub(super) fn report_stopped(
    project: &Project,
    observed: &Observed,
    named: &[String],
    flags: &Parsed,
) {
    let console = Console::new(flags);
    for service in ordered(project, named, true) {
        for container in observed.of(service).filter(|container| !container.running) {
            console.report(Event::Status(Object::Container, &container.name, Status::Stopped));
        }
    }
}

async fn restart(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let (project, services) = match cluster::locate(&session, &flags, &flags.operands).await? {
        Location::Engine(project, services) => (project, services),
        Location::Cluster(found) => {
            cluster::refuse(&flags, &["timeout"])?;
            return cluster::run(found.deployed.restart(&found.selection(&flags))).await;
        }
    };
    let observed = observe(&session.client, &project).await?;
    apply(
        &session,
        &project,
        &flags,
        &isopod_compose::restart(&project, &observed, &services, flags.on("no-deps")),
    )
    .await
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
    for container in containers(&session.client, &project.name).await? {
        let stopped = matches!(container.state.as_str(), "created" | "exited" | "dead");
        if is_selected(&project, &services, &container) && (stopped || flags.on("stop")) {
            plan.steps
                .push((Step::Remove { name: container.name().to_owned(), why: "" }, stops.clone()));
            names.push(container.name().to_owned());
        }
    }

    // Compose asks everywhere. Scripts written for isopod have no --force, and must not wait.
    if !names.is_empty() && !flags.on("force") && !flags.on("dry-run") && stdin_is_terminal() {
        let data = if flags.on("volumes") { ", with their anonymous volumes" } else { "" };
        confirm(&format!("Going to remove {}{data}.", names.join(", ")))?;
    }
    apply(&session, &project, &flags, &plan).await
}

async fn down(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let flags = match Checkout::of(&session, &flags)? {
        Some(checkout) => checkout.last_deployed(DOWN.flags, &flags)?,
        None => flags,
    };
    if cluster::is_requested(&flags)? {
        cluster::refuse_others(&flags, DOWN.flags, isopod_app_cluster::DOWN.flags)?;
        let address = cluster::address(&session, &flags)?;
        return cluster::run(isopod_app_cluster::down(&address, &flags)).await;
    }

    if let Some(other) = flags.get("rmi").filter(|rmi| !matches!(*rmi, "all" | "local")) {
        bail!("invalid --rmi {other:?}: expected all or local");
    }

    let existing = Existing::find_on(&session, &flags, &flags.operands).await?;
    if let Some(found) = place::find(&session, &flags, &existing, Effect::Removes).await? {
        found.check_services()?;
        cluster::refuse(&flags, &["rmi", "timeout"])?;
        // Data on the cluster is deleted only by a command that names the cluster.
        if flags.on("volumes") && found.listing.has_volumes {
            warn(
                "the project's volumes on the cluster stay: `down --cluster --volumes` deletes them",
            );
        }
        return cluster::run(found.deployed.remove(&found.services, flags.on("dry-run"))).await;
    }

    down_on_engine(&session, &flags, &existing).await?;
    Ok(0)
}

/// Fails if a move has brought an application back while `down` waited for the lock. The volumes
/// that were its old ones are then its only data.
async fn check_not_back(session: &Session, name: &str) -> Result<()> {
    // A move that succeeds frees the lock before it records the place.
    let is_running =
        containers(&session.client, name).await?.iter().any(|it| it.state == "running");
    if is_running || application::place(session, name).await? == Some(Place::Engine) {
        bail!(
            "{name} may have moved back here: see `isopod move --status`. To delete its volumes all \
             the same, run `down` without --volumes first"
        );
    }
    Ok(())
}

async fn down_on_engine(session: &Session, flags: &Parsed, existing: &Existing) -> Result<()> {
    let is_dry_run = flags.on("dry-run");
    let name = &existing.project.name;
    // `down` must work with a damaged record, which no move can have used either.
    let place = application::place(session, name).await.unwrap_or(None);
    let lock = if is_dry_run { None } else { application::lock(session, name, "down").await? };
    application::check_not_moved(session, name, &place).await?;
    let was_away = place.is_some_and(|place| place != Place::Engine);
    if was_away && flags.on("volumes") {
        check_not_back(session, name).await?;
    }

    let console = Console::new(flags);
    let (project, services) = existing.adopt(session).await?;
    let executor = Executor::new(&session.client, &project, &console);
    let plan =
        plan_down(&executor, &services, flags.on("volumes"), removes_orphans(&project, flags))
            .await?;
    let rmi = flags.get("rmi");
    if plan.is_empty() && rmi.is_none() {
        warn(format!(
            "project {:?} has nothing to remove here; for another machine's cluster, use `down --cluster`",
            project.name
        ));
    }

    apply(session, &project, flags, &plan).await?;
    drop(lock);
    if is_dry_run {
        return Ok(());
    }
    application::record_down(session, name, flags.on("volumes") && services.is_empty()).await;

    for service in ordered(&project, &services, true) {
        if rmi == Some("all") || (rmi == Some("local") && service.text("image").is_none()) {
            remove_image(session, &console, &project.image_of(service)).await;
        }
    }
    Ok(())
}

/// Removes an image for `--rmi`. Another project may still use it, so a failure is a warning.
async fn remove_image(session: &Session, console: &Console, image: &str) {
    match optional(session.client.images().remove(image, false).await) {
        Ok(None) => {}
        Ok(Some(_)) => console.report(Event::Status(Object::Image, image, Status::Removed)),
        Err(error) => warn(format!("image {image}: {}", isopod_base::chain(&error))),
    }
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
        let console = Console::new(&flags);
        let executor = console.executor(&session, &project, &flags)?;
        let lock = application::lock(&session, &project.name, "compose wait").await?;
        executor.execute(&plan_down(&executor, &[], false, true).await?).await?;
        drop(lock);
        application::record_down(&session, &project.name, false).await;
    }
    Ok(failure.unwrap_or(0))
}
