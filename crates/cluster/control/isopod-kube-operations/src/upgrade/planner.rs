//! The order of an upgrade's steps. It does no IO.

use std::collections::BTreeMap;

use serde::Serialize;

use super::{Action, Machine, Phase, Step, Target, Upgrade};
use crate::status::{Members, Node, Role};

/// The [`super::Binary::architecture`] of a file that is not in ELF format.
const NO_ARCHITECTURE: u16 = 0;

/// The facts that a plan depends on.
#[derive(Debug, Clone, Default)]
pub struct Cluster {
    /// The servers.
    pub members: Members,
    /// The nodes.
    pub nodes: Vec<Node>,
    /// The machines that have reported, by name. Some may have left the cluster since.
    pub machines: BTreeMap<String, Machine>,
    /// The latest upgrade.
    pub upgrade: Option<Upgrade>,
}

/// The user's choices.
#[derive(Debug, Clone, Default)]
pub struct PlanOptions {
    /// The machines to leave as they are.
    pub skip: Vec<String>,
    /// Whether a machine may get an older version.
    pub allows_downgrade: bool,
}

/// The steps of an upgrade or rollback.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Plan {
    /// The steps, in order.
    pub steps: Vec<PlannedStep>,
    /// The machines without a step.
    pub skipped: Vec<Skipped>,
    /// Consequences that the user should know.
    pub warnings: Vec<String>,
    /// Reasons not to begin.
    pub blockers: Vec<String>,
}

/// The change to one machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct PlannedStep {
    /// The machine's name.
    pub machine: String,
    /// Whether it is a server or witness.
    #[serde(rename = "server")]
    pub is_server: bool,
    /// The change.
    pub action: Action,
    /// The change that undoes it; `None` in a rollback.
    pub undo: Option<Action>,
}

/// A machine without a step.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Skipped {
    /// Its name.
    pub machine: String,
    /// The reason.
    pub reason: String,
}

/// The reason why an upgrade leaves a machine alone.
#[derive(Debug, thiserror::Error)]
enum SkipReason {
    #[error("--skip")]
    Requested,
    #[error("already upgraded")]
    Upgraded,
    #[error("a witness; replace its binary by hand")]
    Witness,
    #[error("has not reported; it did not join by a token, or has just started")]
    NoReport,
    #[error("does not run the container host OS")]
    NotHostOs,
    #[error("up to date")]
    UpToDate,
    #[error("runs the container host OS; use --os-image")]
    HostOs,
    #[error("has another CPU architecture; upgrade it with a binary for that")]
    OtherArchitecture,
}

/// Plans an upgrade, or the rest of an interrupted one to the same target.
///
/// Servers come before agents, which must never be newer than they. The leader is the last server,
/// so that leadership moves only once.
pub fn plan(cluster: &Cluster, target: &Target, options: &PlanOptions) -> Plan {
    let mut plan = Plan::default();
    let resumed = cluster.upgrade.as_ref().filter(|upgrade| upgrade.phase.is_active());
    match resumed {
        Some(upgrade) if upgrade.phase == Phase::RollingBack => {
            plan.blockers.push("a rollback is unfinished; finish it with --rollback".into());
        }
        Some(upgrade) if upgrade.target != *target => plan.blockers.push(format!(
            "the upgrade to {} is unfinished; run it again, or undo it with --rollback",
            upgrade.target
        )),
        _ => {}
    }
    let candidates = candidates(cluster);
    block_unknown_skips(&mut plan, &candidates, options);

    for candidate in &candidates {
        add_machine(&mut plan, candidate, cluster, target, options);
    }

    check_versions(cluster, options, &mut plan);
    if plan.steps.iter().any(|step| step.is_server) {
        plan.warnings.extend(outage(&cluster.members));
    }
    plan
}

/// Adds a machine's step or the reason to skip it, and a blocker if it is needed but unhealthy.
fn add_machine(
    plan: &mut Plan,
    candidate: &Candidate<'_>,
    cluster: &Cluster,
    target: &Target,
    options: &PlanOptions,
) {
    let machine = cluster.machines.get(candidate.name);
    let earlier = match (machine, &cluster.upgrade) {
        (Some(machine), Some(upgrade)) if upgrade.phase.is_active() => step_of(machine, upgrade),
        _ => None,
    };
    // A staged release has changed nothing yet.
    let earlier = earlier.filter(|step| step.staged_image().is_none());
    let change = match (machine, earlier) {
        _ if options.skip.iter().any(|name| name == candidate.name) => Err(SkipReason::Requested),
        (_, Some(step)) if step.is_verified => Err(SkipReason::Upgraded),
        (_, Some(step)) => Ok((step.action.clone(), step.undo.clone())),
        (None, _) if candidate.is_witness => Err(SkipReason::Witness),
        (None, _) => Err(SkipReason::NoReport),
        (Some(machine), None) => change(machine, target),
    };

    // The machine that was being upgraded may be down because of its step.
    let is_in_progress = earlier.is_some_and(|step| !step.is_verified);
    let is_required = candidate.is_server || change.is_ok();
    if !candidate.is_healthy && is_required && !is_in_progress {
        plan.blockers.push(match candidate.is_server {
            true => format!("server {} is not healthy; repair or remove it", candidate.name),
            false => {
                format!("node {0} is not Ready; repair it, or pass --skip {0}", candidate.name)
            }
        });
    }

    let machine = candidate.name.to_owned();
    let is_server = candidate.is_server;
    match change {
        Ok((action, undo)) => plan.steps.push(PlannedStep { machine, is_server, action, undo }),
        Err(reason) => plan.skipped.push(Skipped { machine, reason: reason.to_string() }),
    }
}

fn block_unknown_skips(plan: &mut Plan, candidates: &[Candidate<'_>], options: &PlanOptions) {
    for name in options.skip.iter().filter(|name| candidates.iter().all(|it| it.name != *name)) {
        plan.blockers.push(format!("--skip: the cluster has no machine {name}"));
    }
}

/// Plans to undo the latest upgrade, in the opposite order.
pub fn plan_rollback(cluster: &Cluster, options: &PlanOptions) -> Plan {
    let mut plan = Plan::default();
    let Some(upgrade) = cluster.upgrade.as_ref().filter(|it| it.phase != Phase::RolledBack) else {
        plan.blockers.push("there is no upgrade to roll back".into());
        return plan;
    };
    let candidates = candidates(cluster);
    block_unknown_skips(&mut plan, &candidates, options);

    for candidate in candidates.into_iter().rev() {
        let step = cluster.machines.get(candidate.name).and_then(|it| step_of(it, upgrade));
        let action = match step {
            Some(Step { undo: Some(undo), .. }) => undo,
            // A step without `undo` is an unfinished rollback, which is repeated, or a staging step,
            // whose action discards the staged release.
            Some(Step { action, is_verified: false, .. }) => action,
            _ => continue,
        };
        let machine = candidate.name.to_owned();
        let is_server = candidate.is_server;
        if options.skip.contains(&machine) {
            plan.skipped.push(Skipped { machine, reason: "--skip".into() });
        } else {
            plan.steps.push(PlannedStep { machine, is_server, action: action.clone(), undo: None });
        }
    }
    plan
}

struct Candidate<'a> {
    name: &'a str,
    is_server: bool,
    is_witness: bool,
    is_healthy: bool,
}

/// Returns the cluster's real machines, in the order of an upgrade.
fn candidates(cluster: &Cluster) -> Vec<Candidate<'_>> {
    let mut nodes: BTreeMap<&str, bool> = cluster
        .nodes
        .iter()
        .filter(|node| !node.simulated)
        .map(|node| (&*node.name, node.ready))
        .collect();
    let mut servers = Vec::from_iter(&cluster.members.servers);
    servers.sort_by_key(|server| (server.role == Role::Leader, &server.name));
    let mut candidates = Vec::new();
    for server in servers {
        // A server or witness need not be a node too.
        let is_healthy = nodes.remove(&*server.name).unwrap_or(true) && server.healthy;
        let is_witness = server.role == Role::Witness;
        candidates.push(Candidate { name: &server.name, is_server: true, is_witness, is_healthy });
    }
    let agent =
        |(name, is_healthy)| Candidate { name, is_server: false, is_witness: false, is_healthy };
    candidates.extend(nodes.into_iter().map(agent));
    candidates
}

fn step_of<'a>(machine: &'a Machine, upgrade: &Upgrade) -> Option<&'a Step> {
    machine.step.as_ref().filter(|step| step.upgrade == upgrade.id)
}

/// Returns the change that brings a machine to the target and the one that undoes it, or the reason
/// to skip the machine.
fn change(machine: &Machine, target: &Target) -> Result<(Action, Option<Action>), SkipReason> {
    let report = &machine.report;
    let current = &report.binary;
    let is_foreign =
        |architecture: u16| architecture != NO_ARCHITECTURE && architecture != current.architecture;
    match (target, &report.os) {
        (Target::OsImage(image), Some(os)) => {
            Ok((Action::UpdateOs(image.clone()), Some(Action::RollBackOs(os.version.clone()))))
        }
        (Target::OsImage(_), None) => Err(SkipReason::NotHostOs),
        (Target::Binary(new), _) if new.digest == current.digest => Err(SkipReason::UpToDate),
        (Target::Binary(_), Some(_)) => Err(SkipReason::HostOs),
        (Target::Binary(new), None) if is_foreign(new.architecture) => {
            Err(SkipReason::OtherArchitecture)
        }
        (Target::Binary(new), None) => {
            Ok((Action::Install(new.clone()), Some(Action::Install(current.clone()))))
        }
    }
}

/// Blocks steps that would fail, downgrade a machine, or make an agent newer than a server.
fn check_versions(cluster: &Cluster, options: &PlanOptions, plan: &mut Plan) {
    for step in &plan.steps {
        let (Action::Install(new), Some(machine)) =
            (&step.action, cluster.machines.get(&step.machine))
        else {
            continue;
        };
        let name = &step.machine;
        let report = &machine.report;
        plan.blockers.extend(report.obstacle.iter().map(|obstacle| format!("{name}: {obstacle}")));
        if is_older(&new.version, &report.binary.version) && !options.allows_downgrade {
            plan.blockers.push(format!(
                "{name} runs {}, which is newer than {}; pass --allow-downgrade",
                report.binary.version, new.version
            ));
        }
    }

    let Some(Action::Install(new)) =
        plan.steps.iter().find(|it| !it.is_server).map(|it| &it.action)
    else {
        return;
    };
    for server in &cluster.members.servers {
        let stays = plan.skipped.iter().any(|skipped| skipped.machine == server.name);
        let current = cluster
            .machines
            .get(&server.name)
            .map_or(&server.version, |it| &it.report.binary.version);
        if stays && is_older(current, &new.version) {
            plan.blockers.push(format!(
                "agents would be newer than server {}, which stays at {current}",
                server.name
            ));
        }
    }
}

/// Compares two versions by release and commit time. An unknown one is not older than any.
fn is_older(version: &str, other: &str) -> bool {
    let parse = isopod_base::version::Version::parse;
    parse(version).zip(parse(other)).is_some_and(|(version, other)| version < other)
}

/// Returns a warning if the API does not survive the restart of one server.
fn outage(members: &Members) -> Option<String> {
    // On an external datastore, no server votes.
    let survives =
        if members.voters() == 0 { members.servers.len() > 1 } else { members.voters() > 2 };
    (!survives).then(|| "the API is unavailable while a server restarts; pods keep running".into())
}
