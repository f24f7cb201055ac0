//! `isopod move --to ssh://OTHER`: an application and its data, from one machine's engine to another's.
//!
//! ```text
//! client ── its own logins ──▶ agent on the source ──▶ move.json ──▶ worker
//!    └───────────────────────▶ agent on the target                     │ a key that lasts for the move
//!                                  └─ incoming.json ──▶ target ◀───────┘
//! ```
//!
//! The client plans and creates the target's containers ([`planning`]), through an [`agent`] on each
//! machine. It then only watches. The source's [`worker`] does the work, in the order of
//! [`Phase`], and logs in to the [`target`] itself ([`access`], [`peer`]).

mod access;
pub(super) mod agent;
mod forwarder;
mod peer;
mod planning;
mod record;
pub(crate) mod safeguards;
mod target;
mod worker;

use std::io::Write;

use anyhow::{Context, Result, bail};
use isopod_app_move::{Kind, Phase};
use isopod_client::{Endpoint, PLAIN_PORT};
use isopod_command::Parsed;
use isopod_command::output::{sanitize, stdout};
use isopod_compose::Project;

use super::super::engine::Engine;
use super::{QUESTION, ask, console, describe_failure, print_plan};
pub(crate) use agent::serve as serve_client;
use agent::{Agent, Request};
use planning::Planner;
use record::Move;
pub(crate) use target::serve as serve_source;
pub(crate) use worker::run as run_worker;

/// The flags of `move` that concern a cluster.
const CLUSTER_FLAGS: [&str; 4] = ["kubeconfig", "namespace", "storage-class", "volume-size"];

/// Moves a project to the engine of `url`.
pub(super) async fn run(flags: &Parsed, project: &Project, url: &str) -> Result<()> {
    if let Some(flag) = CLUSTER_FLAGS.iter().find(|flag| flags.given(flag)) {
        bail!("--{flag} concerns a cluster, and --to names an engine");
    }
    let endpoint = Endpoint::parse(url, PLAIN_PORT)?;
    let mut planner = Planner::new(flags, project, endpoint).await?;
    let proposal = planner.propose().await?;
    print_plan(&format!("Move {} to {url}:", project.name), &proposal.rows)?;
    if flags.on("dry-run") {
        return Ok(());
    }
    proposal.losses.check(flags)?;
    ask(QUESTION, flags.on("yes"))?;

    let agent = planner.submit(proposal).await?;
    follow(agent, &project.name).await
}

/// The last move of a project that has left a machine's engine, or has tried to.
pub(super) struct LastMove {
    agent: Agent,
    record: Move,
}

impl LastMove {
    /// Returns `None` if there is none.
    pub(super) async fn find(flags: &Parsed, project: &str) -> Result<Option<Self>> {
        let engine = Engine::from_flags(flags)?;
        let mut agent = Agent::connect(&engine.client.endpoint, project).await?;
        let record: Option<Move> = agent.call(&Request::Resume).await?;
        Ok(record.map(|record| Self { agent, record }))
    }

    pub(super) fn is_under_way(&self) -> bool {
        !self.record.progress.phase.is_final()
    }

    pub(super) fn requested_at_s(&self) -> i64 {
        self.record.requested_at_s
    }

    /// Lets the source go on without the target.
    pub(super) async fn abandon(&mut self) -> Result<()> {
        self.agent.call(&Request::Abandon).await
    }

    pub(super) async fn follow(self) -> Result<()> {
        follow(self.agent, &self.record.side.workload.project).await
    }
}

/// Prints the progress of a move, until it has ended.
async fn follow(mut agent: Agent, project: &str) -> Result<()> {
    let read = async || {
        let answer = agent.call::<Option<Move>>(&Request::Status).await;
        if answer.is_err() {
            // If this fails, so does the next call.
            agent.reconnect().await.ok();
        }
        Ok(answer?.with_context(|| format!("{project} has never been moved")))
    };
    report(&console::follow(Kind::Move, read, |it| &it.progress).await?)
}

fn report(record: &Move) -> Result<()> {
    let (project, url) = (&record.side.workload.project, sanitize(&record.target_url));
    if record.progress.phase == Phase::Failed {
        let cause = record.progress.failure.as_deref().unwrap_or_default();
        bail!(describe_failure(project, &record.verdicts, cause));
    }

    if let Some(cause) = &record.progress.failure {
        bail!(
            "{project} has started on {url}, but {}. `isopod up --cluster=false` starts it on either \
             machine, and the old one has its data from before the move",
            sanitize(cause)
        );
    }

    if let Some(cause) = &record.forwarding_failure {
        bail!(
            "{project} runs on {url}, but the old machine does not forward its visitors: {}. Point \
             its domains to the new machine now, and use --host {url} from now on",
            sanitize(cause)
        );
    }

    let seconds = (record.started_at_ms - record.stopped_at_ms + 999) / 1000;
    writeln!(stdout(), "{project} runs on {url}, and was down for at most {seconds} s.")?;
    writeln!(stdout(), "Use --host {url} from now on.")?;
    for answer in record.answers.keys() {
        writeln!(stdout(), "https://{} answers there.", sanitize(answer))?;
    }
    if !record.forwarders.is_empty() {
        writeln!(
            stdout(),
            "Point its domains to the new machine. The old one forwards their requests until you \
             run `isopod rm {}` there.",
            sanitize(&record.forwarders.join(" "))
        )?;
    }
    if !record.side.directories.is_empty() {
        writeln!(
            stdout(),
            "Its old data stays. `isopod down --cluster=false --volumes` on the old machine deletes \
             the volumes."
        )?;
    }
    Ok(())
}
