//! `isopod move`: an application and its data, between a machine's engine and its cluster.
//!
//! The client plans and asks ([`planning`]), records the request in the cluster ([`record`]), and
//! then only watches. The machine's server does the work ([`driver`]), in the order of [`Phase`].
//! A move to another machine's engine needs no cluster, and is in [`machines`]. The plans of
//! `cluster drain` and `replace` are in [`nodes`]. All of them run on the mover of `isopod-app-move`.

mod cluster_side;
mod console;
mod copies;
mod domains;
mod driver;
mod engine_proxy;
mod engine_side;
mod losses;
pub(super) mod machines;
mod maintenance;
pub mod nodes;
mod planning;
mod record;
mod releases;
mod translation;

use std::collections::BTreeMap;
use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use isopod_app_move::verdict::Verdict;
use isopod_app_move::{Kind, Phase};
use isopod_client::api::apps::{Lookup, Place};
use isopod_command::output::{sanitize, stderr, stdout};
use isopod_command::{Flag, Operands, Parsed, boolean, text, typed};
use isopod_compose_executor::data::{self, Checkout};
use isopod_kube_client::Client;

use super::compose::data::notice;
use super::compose::{self, Loaded, lock};
use super::engine::Engine;
use super::server::{self, Connection, Policy};
use super::{block_on, confirm};
use crate::Action;
use crate::Address;
pub use console::ask;
use console::print_plan;
pub use driver::run_moves;
use machines::LastMove;
use planning::Planner;
use record::{Direction, Move};

/// The annotation of a claim that does not hold its project's present data.
pub(super) const MOVED_TO_ENGINE: &str = "isopod.io/data-is-on-engine";

const QUESTION: &str = "It is down for a moment. Move it?";
/// The time that a server gets to take a request.
const PICKUP_TIMEOUT: Duration = Duration::from_secs(60);
const NOTICE_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The flags that describe the claims which a move to the cluster creates.
const CLAIM_FLAGS: [&str; 2] = ["storage-class", "volume-size"];

const FLAGS: &[Flag] = &[
    text("to", ' ', "The new place: cluster, engine, or the engine of ssh://USER@HOST"),
    boolean("abandon", ' ', "End a move to another machine that is off for good"),
    boolean("dry-run", ' ', "Print the plan, and change nothing"),
    boolean(
        "force",
        ' ',
        "Accept the loss of what the plan marks LOSE, and of releases that fail to copy",
    ),
    boolean("status", ' ', "Wait for the last move, and print its outcome"),
    boolean("yes", 'y', "Do not ask"),
    text("host", 'H', "Move on the server ssh://USER@HOST"),
    text("kubeconfig", ' ', "Path of the kubeconfig on that machine (default: its server's)"),
    text("namespace", 'n', "Namespace on the cluster (default: the project's name)"),
    text("storage-class", ' ', "Local storage class of the new claims"),
    text("volume-size", ' ', "Size of the new claims").default("10Gi"),
    typed("wait-timeout", ' ', "uint16", "Seconds that the services get to become ready")
        .default("300"),
];

/// `isopod move`.
pub static MOVE: Action = Action {
    names: &["move"],
    usage: "[OPTIONS] --to cluster|engine|ssh://USER@HOST [DIR]\n--status|--abandon [DIR]",
    summary: "Move an application and its data to the cluster, the engine or another machine",
    details: "The volumes are copied while it runs. It is then stopped, the rest is copied and \
        compared, and it starts in its new place. If that fails, it returns, and no data is deleted. The \
        server does the work, and goes on without this command. The old data is kept.",
    examples: &[
        (
            "move --to cluster",
            "Move the project in the current directory to this machine's cluster",
        ),
        ("move --host ssh://root@server --to cluster", "Do so on a server"),
        ("move --to engine --dry-run", "Print the plan for the way back"),
        ("move --host ssh://root@old --to ssh://root@new", "Move it to another server"),
    ],
    flags: &[FLAGS, compose::FILE_FLAGS],
    operands: Operands::AtLeast(0),
    run: |(), flags| block_on(run(&flags)),
    ..Action::DEFAULT
};

/// Reports whether a move of the project, or of its directories, has been requested and has not ended.
pub(super) async fn is_under_way(client: &Client, project: &str, namespace: &str) -> Result<bool> {
    let last = match Move::read(client, project).await {
        Err(error) if is_forbidden(&error) => {
            return notice::is_posted(client, project, namespace).await;
        }
        read => read?,
    };
    let is_moving = last.is_some_and(|record| !record.progress.phase.is_final());
    Ok(is_moving || nodes::is_transferring(client, project, namespace).await?)
}

/// Returns the name and the namespace of each project that `isopod move` has not finished with.
pub(super) async fn projects_under_way(client: &Client) -> Result<Vec<(String, String)>> {
    let moves = Move::list(client).await?.into_iter();
    let unfinished = moves.filter(|record| !record.progress.phase.is_final());
    Ok(unfinished.map(|record| (record.plan.project, record.plan.namespace)).collect())
}

/// Reports whether the user may not read the records, as one who is confined to a namespace.
fn is_forbidden(error: &anyhow::Error) -> bool {
    compose::status_of(error) == Some(403)
}

async fn run(flags: &Parsed) -> Result<()> {
    let is_about_last = flags.on("status") || flags.on("abandon");
    let direction = match flags.get("to") {
        None if is_about_last => return follow_last(flags).await,
        Some("cluster") if !is_about_last => Direction::ToCluster,
        Some("engine") if !is_about_last => Direction::ToEngine,
        Some(url) if !is_about_last && url.starts_with("ssh://") => {
            return machines::run(flags, &load(flags, false).await?.project, url).await;
        }
        _ => {
            bail!("expected --to cluster, --to engine, --to ssh://USER@HOST, --status or --abandon")
        }
    };
    if direction == Direction::ToEngine {
        for flag in CLAIM_FLAGS.iter().filter(|flag| flags.given(flag)) {
            writeln!(stderr(), "warning: --{flag} has no effect, since an engine has no claims")?;
        }
    }
    let mut loaded = load(flags, false).await?;
    let replicated = copies::set_aside(&mut loaded.project)?;
    ensure!(
        replicated.is_none() || direction == Direction::ToCluster,
        "x-isopod.copies is 2, and an engine keeps one copy: write `copies: 1`, and move it again"
    );
    let project = &loaded.project;

    let starts = direction == Direction::ToCluster && !flags.on("dry-run");
    let connection = server::connect(
        &Address::from_flags(flags)?,
        if starts { Policy::StartNode } else { Policy::Running },
    )
    .await?;
    let client = &connection.client;
    let name = &project.name;
    let mut query = Address::from_flags(flags)?.query(name);
    lock::ensure_not_moving(client, name, &query.namespace).await?;

    match Engine::from_flags(flags)?.place_of(name).await? {
        Place::Cluster { namespace } if !flags.given("namespace") => query.namespace = namespace,
        Place::Elsewhere { host } => bail!("{name} has moved to {host}: use that --host"),
        Place::Cluster { .. } | Place::Engine => {}
    }

    let mut planner = Planner::new(flags, &loaded, &connection, query.clone()).await?;
    let mut proposal = planner.propose(direction).await?;
    if let Some(whole) = &replicated {
        planner.check_second_copy(whole, &proposal).await?;
        proposal.rows.insert(copies::GAINS_COPY.to_owned());
    }
    let migration = match direction {
        Direction::ToEngine => planner.plan_one_copy().await?,
        Direction::ToCluster => None,
    };
    proposal.rows.extend(migration.as_ref().map(|_| copies::LOSES_COPY.to_owned()));
    print_plan(&format!("Move {name} to {}:", place(&proposal.plan)), &proposal.rows)?;
    if flags.on("dry-run") {
        return Ok(());
    }
    proposal.losses.check(flags)?;
    ask(QUESTION, flags.on("yes"))?;

    if let Some(migration) = migration {
        Box::pin(migration.submit(client)).await?;
        compose::warn(format!("{name} has one copy from now on, even if the move fails"));
        planner = Planner::new(flags, &loaded, &connection, query.clone()).await?;
        proposal = planner.propose(direction).await?;
        proposal.losses.check(flags)?;
    }
    let images = copies::RunningImages::read(flags, name).await?;

    // Without the namespace there is no Lease, and two first moves would both go ahead.
    let namespace = compose::namespace_object(&query.namespace, name);
    compose::rollout::create_missing(client, &namespace).await?;

    // No release on the cluster may be under way when the move begins.
    let request = async {
        planner.ensure_unchanged().await?;
        if let Some(last) = Move::read(client, name).await? {
            last.delete(client).await?;
        }
        Move::new(planner.prepare(proposal).await?).save(client).await?;
        // The server posts it again, and fails the move if it cannot. This one is only earlier.
        notice::post(client, name, &query.namespace).await.ok();
        Ok(())
    };
    lock::hold(client, name, &query, "move", request).await?;
    follow(client, name).await?;
    if replicated.is_some() {
        copies::add_second(flags, name, images).await?;
    }
    Ok(())
}

async fn load(flags: &Parsed, is_existing: bool) -> Result<Loaded> {
    let mut loaded = compose::load(&Address::from_flags(flags)?, flags, is_existing).await?;
    ensure!(loaded.named.is_empty(), "a project moves as a whole, so no service can be named");

    // The data is where the application has it, whichever checkout asks for the move.
    if !is_existing && data::has_relative_data(&loaded.project) {
        let engine = Engine::from_flags(flags)?;
        if let Lookup::Known(record) = engine.client.apps().find(&loaded.project.name).await? {
            let recorded = record.inventory.data_paths();
            loaded.source.data =
                data::place_data(&mut loaded.project, &recorded, Checkout::Remote)?;
        }
    }
    Ok(loaded)
}

/// Follows a project's latest move, which the machine's engine or its cluster has recorded.
async fn follow_last(flags: &Parsed) -> Result<()> {
    ensure!(!flags.on("dry-run"), "--dry-run requires --to");
    let name = load(flags, true).await?.project.name;
    let between_machines = LastMove::find(flags, &name).await;
    if flags.on("abandon") {
        let none = || format!("{name} is not being moved to another machine");
        let mut last = between_machines?.filter(LastMove::is_under_way).with_context(none)?;
        if !flags.on("yes") {
            ensure!(std::io::stdin().is_terminal(), "add --yes if the new machine is off");
            let question = "If the new machine is on, both may run the project. Is it off?";
            ensure!(confirm(question)?, "the move goes on");
        }
        last.abandon().await?;
        return last.follow().await;
    }

    let connection = server::connect(&Address::from_flags(flags)?, Policy::Running).await;
    // A move between machines needs no cluster, so a missing connection is no error yet.
    if let Ok(Connection { client, .. }) = &connection {
        match nodes::transfer_of(client, &name).await {
            Ok(Some(transfer)) => return nodes::report(client, &transfer).await,
            Ok(None) => {}
            Err(error) => compose::warn(format!("a drain may be moving {name}: {error:#}")),
        }
    }

    let last = match between_machines {
        Ok(Some(last)) => last,
        // An account without root can still follow a move of the cluster.
        unknown => {
            let connection = connection.map_err(|error| match unknown {
                Err(cause) => cause,
                Ok(_) => error.context(format!(
                    "{name} has never been moved to another machine, and no cluster answers"
                )),
            });
            let client = &connection?.client;
            await_end_if_confined(client, flags, &name).await?;
            return follow(client, &name).await;
        }
    };
    if !last.is_under_way()
        && let Ok(connection) = connection
    {
        match Move::read(&connection.client, &name).await {
            Ok(Some(record)) if record.plan.requested_at_s > last.requested_at_s() => {
                return follow(&connection.client, &name).await;
            }
            Err(error) if is_forbidden(&error) => {
                compose::warn(format!("the cluster may have a later move: {error:#}"));
            }
            read => drop(read?),
        }
    }
    last.follow().await
}

/// Waits until a project's notice is gone, if the user cannot read the record of its move.
async fn await_end_if_confined(client: &Client, flags: &Parsed, project: &str) -> Result<()> {
    let is_confined = Move::read(client, project).await.is_err_and(|error| is_forbidden(&error));
    let namespace = Address::from_flags(flags)?.query(project).namespace;
    if !is_confined || !notice::is_posted(client, project, &namespace).await? {
        return Ok(());
    }

    writeln!(stderr(), "Waiting for the move of {project}")?;
    while notice::is_posted(client, project, &namespace).await? {
        tokio::time::sleep(NOTICE_POLL_INTERVAL).await;
    }
    bail!(
        "the move of {project} has ended, but this user may not read its outcome; `isopod compose ps` \
         shows what runs"
    )
}

fn place(plan: &record::Plan) -> String {
    match plan.direction {
        Direction::ToCluster => format!("the namespace {} of the cluster", plan.namespace),
        Direction::ToEngine => format!("the engine of {}", plan.node),
    }
}

/// Prints the progress of a project's move, until it has ended.
async fn follow(client: &Client, project: &str) -> Result<()> {
    let began = Instant::now();
    let read = async || {
        let record = match Move::read(client, project).await {
            // Unlike an outage, this does not pass.
            Err(error) if is_forbidden(&error) => {
                return Ok(Err(error.context(format!("cannot read the moves of {project}"))));
            }
            read => read?,
        };
        Ok(match record {
            None => Err(anyhow!("{project} has never been moved")),
            Some(record) if began.elapsed() > PICKUP_TIMEOUT => {
                withdraw_if_ignored(client, record).await
            }
            Some(record) => Ok(record),
        })
    };
    report(&console::follow(Kind::Move, read, |it| &it.progress).await?)
}

/// Fails after withdrawing a request that no server has taken.
async fn withdraw_if_ignored(client: &Client, record: Move) -> Result<Move> {
    // The deletion fails if a server has taken it just now.
    if record.progress.phase != Phase::Requested || record.delete(client).await.is_err() {
        return Ok(record);
    }
    if record.plan.direction == Direction::ToCluster {
        cluster_side::discard(client, &record.plan, &record.plan.new_claims).await?;
    }
    bail!(
        "node {} has not begun, and nothing was moved: it must run `isopod server` of this \
         version on isopod's engine, and have no other move under way",
        record.plan.node
    )
}

fn describe_failure(project: &str, verdicts: &BTreeMap<String, Verdict>, cause: &str) -> String {
    let lines = Vec::from_iter(cause.lines().map(sanitize)).join("\n");
    let data = match verdicts.values().any(|it| *it == Verdict::KeepOld) {
        true => "is back on its data from before the move",
        false => "has all its data where it was",
    };
    format!("{project} has not moved, and {data}: {lines}")
}

fn report(record: &Move) -> Result<()> {
    let plan = &record.plan;
    if let Some(cause) = &record.progress.failure {
        bail!(describe_failure(&plan.project, &record.verdicts, cause));
    }

    ensure!(
        record.start_failures.is_empty(),
        "{} has moved to {}, but {}. Fix that, and run `isopod up`",
        plan.project,
        place(plan),
        sanitize(&record.start_failures.join("; "))
    );

    if plan.running.is_empty() {
        writeln!(
            stdout(),
            "{} is now in {}, where `isopod up` starts it.",
            plan.project,
            place(plan)
        )?;
    } else {
        let seconds = (record.started_at_ms - record.stopped_at_ms + 999) / 1000;
        writeln!(
            stdout(),
            "{} runs in {}, and was down for at most {seconds} s.",
            plan.project,
            place(plan)
        )?;
    }
    for answer in record.answers.keys() {
        writeln!(stdout(), "https://{} answers.", sanitize(answer))?;
    }
    if !plan.transfers.is_empty() {
        let flag = match plan.direction {
            Direction::ToCluster => "--cluster=false",
            Direction::ToEngine => "--cluster",
        };
        writeln!(
            stdout(),
            "Its old volumes stay until `isopod down {flag} --volumes` deletes them."
        )?;
    }
    Ok(())
}
