//! `isopod cluster upgrade`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use isopod_command::output::{align, print_json, wants_json};
use isopod_command::{Parsed, boolean, list, text, typed};
use isopod_kube_operations::upgrade::{
    Action as StepAction, Cluster, Driver, Error, Plan, PlanOptions, Target, Timing,
    describe_binary, plan, plan_rollback,
};

use super::{CONNECTION_FLAGS, OUTPUT_FLAGS, block_on, connect, say};
use crate::Action;

const TIMEOUT: Duration = Duration::from_secs(120);
/// An OS release is downloaded, booted, and on trial for up to ten minutes.
const OS_TIMEOUT: Duration = Duration::from_secs(20 * 60);
const SETTLE: Duration = Duration::from_secs(10);

pub(super) static COMMAND: Action = Action {
    names: &["upgrade"],
    summary: "Upgrade the cluster's machines, one at a time",
    details: "It saves a snapshot, sends a binary through the cluster, and restarts the servers and then the agents on it. Pods keep running. If a machine fails its health checks, all are rolled back. To resume after an interruption, run the same command again.",
    examples: &[
        ("upgrade --binary ./isopod --dry-run", "Show the plan"),
        ("upgrade --binary ./isopod", "Upgrade to that binary"),
        ("upgrade --os-image registry.example.com/os:1.1", "Drain, update and reboot isopod hosts"),
        ("upgrade --rollback", "Undo the latest upgrade"),
    ],
    flags: &[
        CONNECTION_FLAGS,
        OUTPUT_FLAGS,
        &[
            boolean("allow-downgrade", ' ', "Install the binary also where a newer one runs"),
            text("binary", ' ', "The new isopod binary (default: this one)").named("file"),
            boolean("dry-run", ' ', "Show the plan, and change nothing"),
            text("host", 'H', "Use the cluster of ssh://USER@HOST; paths are then that server's"),
            boolean("no-snapshot", ' ', "Do not save a snapshot first"),
            text(
                "os-image",
                ' ',
                "Release of the container host OS to install in place of a binary",
            ),
            boolean("rollback", ' ', "Undo the latest upgrade, whether it is finished or not"),
            typed("settle", ' ', "duration", "Time for which each machine must stay healthy")
                .default("10s"),
            list("skip", ' ', "Machine to leave as it is"),
            typed(
                "timeout",
                ' ',
                "duration",
                "Limit for each drain, start and health check (default: 2m, or 20m for the OS)",
            ),
        ],
    ],
    run: |(), flags| block_on(run(&flags)),
    ..Action::DEFAULT
};

async fn run(flags: &Parsed) -> Result<()> {
    check_flags(flags)?;
    let file =
        flags.get("binary").map_or_else(std::env::current_exe, |file| Ok(PathBuf::from(file)))?;
    let target = target(flags, &file)?;
    let options = PlanOptions {
        skip: crate::process::split(flags, "skip"),
        allows_downgrade: flags.on("allow-downgrade"),
    };

    let client = match flags.given("host") {
        true => isopod_app_cluster::connect_by_host(flags).await?,
        false => connect(flags)?,
    };
    ensure!(super::members(&client).await?.has_quorum, "the store has no quorum");
    let progress = |line: &str| drop(say(line));
    let mut driver = Driver::new(&client, &options, &progress);
    let cluster = driver.observe().await?;
    let plan = target
        .as_ref()
        .map_or_else(|| plan_rollback(&cluster, &options), |it| plan(&cluster, it, &options));
    let latest = cluster.upgrade.as_ref();
    let timing = timing(flags, target.as_ref().or(latest.map(|upgrade| &upgrade.target)))?;

    if wants_json(flags)? {
        print_json(&plan)?
    } else {
        print_plan(&plan)?
    }
    ensure!(plan.blockers.is_empty(), "{}", plan.blockers.join("\nisopod: "));
    if !flags.given("host") {
        warn_of_own_reboot(&cluster, &plan)?;
    }
    if flags.on("dry-run") {
        return Ok(());
    }

    let may_reboot = matches!(target, None | Some(Target::OsImage(_)));
    if may_reboot {
        let pods = isopod_kube_operations::objects::list(&client, &Default::default()).await?;
        driver.set_stop_order(isopod_app_cluster::nodes::stop_order(&client, &pods).await?);
    }

    let is_resumed = latest.is_some_and(|upgrade| upgrade.phase.is_active());
    let (result, summary) = match (&target, latest) {
        (None, Some(latest)) => {
            (driver.roll_back(latest.clone(), &plan, timing).await, "Rolled back.".into())
        }
        (Some(target), _) if is_resumed || !plan.steps.is_empty() => {
            if !is_resumed && !flags.on("no-snapshot") {
                let saved = super::snapshot::save(&client, "pre-upgrade").await?;
                say(&format!("Saved the snapshot {}", saved.name))?;
            }
            (
                driver.upgrade(&cluster, &plan, (target, &file), timing).await,
                format!("Upgraded to {target}."),
            )
        }
        _ => (Ok(()), "Nothing to upgrade.".into()),
    };
    match result {
        Err(error @ Error::Request(_)) => {
            bail!("{}; run the command again to resume", isopod_base::chain(&error))
        }
        result => result.map_err(Into::into).and_then(|()| say(&summary)),
    }
}

fn check_flags(flags: &Parsed) -> Result<()> {
    let choices = [flags.given("binary"), flags.given("os-image"), flags.on("rollback")];
    ensure!(
        choices.iter().filter(|given| **given).count() <= 1,
        "give only one of --binary, --os-image and --rollback"
    );
    ensure!(!wants_json(flags)? || flags.on("dry-run"), "--output json needs --dry-run");
    Ok(())
}

/// Returns the release to install, or `None` for a rollback.
fn target(flags: &Parsed, binary: &Path) -> Result<Option<Target>> {
    if flags.on("rollback") {
        return Ok(None);
    }
    Ok(Some(match flags.get("os-image") {
        Some(image) => Target::OsImage(image.to_owned()),
        None => Target::Binary(describe_binary(binary)?),
    }))
}

fn warn_of_own_reboot(cluster: &Cluster, plan: &Plan) -> Result<()> {
    let own = crate::host::hostname();
    let os = cluster.machines.get(&own).and_then(|machine| machine.report.os.as_ref());
    let os_version = os.map(|os| os.version.as_str());
    if plan.steps.iter().any(|step| step.machine == own && reboots(&step.action, os_version)) {
        say(&format!(
            "Warning: this command ends when {own} reboots, and {own} takes no pods until you repeat it. Run it on another machine, with --host."
        ))?;
    }
    Ok(())
}

/// Returns whether an action reboots a machine that runs `os_version`.
fn reboots(action: &StepAction, os_version: Option<&str>) -> bool {
    match action {
        StepAction::Install(_) => false,
        StepAction::UpdateOs(_) => true,
        // A rollback to the running version only discards a staged release.
        StepAction::RollBackOs(version) => os_version != Some(version.as_str()),
    }
}

fn timing(flags: &Parsed, target: Option<&Target>) -> Result<Timing> {
    let duration = |name: &str, default| match flags.given(name) {
        true => Duration::from_nanos(flags.duration_ns(name).max(0).unsigned_abs()),
        false => default,
    };
    let default = if matches!(target, Some(Target::OsImage(_))) { OS_TIMEOUT } else { TIMEOUT };
    let timing =
        Timing { timeout: duration("timeout", default), settle: duration("settle", SETTLE) };
    ensure!(timing.timeout >= Duration::from_secs(5), "--timeout must be at least 5s");
    Ok(timing)
}

fn print_plan(plan: &Plan) -> Result<()> {
    let mut table = String::from("STEP\tMACHINE\tROLE\tCHANGE\n");
    for (index, step) in plan.steps.iter().enumerate() {
        let role = if step.is_server { "server" } else { "agent" };
        let from = step.undo.as_ref().map(|from| format!("{from} -> ")).unwrap_or_default();
        table += &format!("{}\t{}\t{role}\t{from}{}\n", index + 1, step.machine, step.action);
    }
    if !plan.steps.is_empty() {
        align(&table).lines().try_for_each(say)?;
    }
    for skipped in &plan.skipped {
        say(&format!("Skipping {}: {}", skipped.machine, skipped.reason))?;
    }
    plan.warnings.iter().try_for_each(|warning| say(&format!("Warning: {warning}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_os_rollback_reboots_unless_its_version_runs() {
        let rollback = StepAction::RollBackOs("1.0".into());
        assert!(reboots(&rollback, Some("1.1")));
        assert!(!reboots(&rollback, Some("1.0")));
    }
}
