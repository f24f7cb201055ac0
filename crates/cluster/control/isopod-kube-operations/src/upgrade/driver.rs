//! Carries out a plan: assigns each step, waits for its outcome and checks the machine's health.
//!
//! All progress is in the cluster's records, so another run can continue where this one stopped.

use std::path::{Path, PathBuf};
use std::time::Duration;

use isopod_base::chain;
use isopod_base::files::FileError;
use isopod_kube_client::Client;
use tokio::time::{Instant, sleep};

use super::api::{Api, patiently};
use super::health::{self, Checks};
use super::workloads::Workloads;
use super::{
    Action, CURRENT, Cluster, Machine, Phase, Plan, PlanOptions, PlannedStep, Step, Target,
    Upgrade, binary, drain, replicas,
};
use crate::relocation::{ImageCheck, StopOrder};
use crate::status::{Members, Node};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The pause while the server that the command talks to reboots. Each attempt may be an SSH login.
const REBOOT_PAUSE: Duration = Duration::from_secs(10);
/// The wait for replicated volumes to leave a drained node, after which a rollback goes on.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(60);
/// The phases of an installation, each of which may take the whole timeout: the download, the trial,
/// and the restart of the node and its engine.
const INSTALL_PHASES: u32 = 3;
/// The time that a step may take besides its phases, as for stopping a binary that hangs.
const STEP_MARGIN: Duration = Duration::from_secs(60);

/// A failure of an upgrade.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A request failed. The upgrade can be resumed.
    #[error(transparent)]
    Request(#[from] isopod_kube_client::Error),
    /// The binary cannot be read.
    #[error(transparent)]
    File(#[from] FileError),
    /// The file is another program.
    #[error("{} is not an isopod binary", .0.display())]
    NotIsopod(PathBuf),
    /// Another command has written the upgrade's record since this one read it.
    #[error("another command has taken over the upgrade")]
    Superseded,
    /// A machine failed, and every machine runs its earlier release again.
    #[error("the upgrade was rolled back: {0}")]
    RolledBack(String),
    /// A machine failed to return to its earlier release.
    #[error(
        "the rollback is unfinished: {0}; repeat it with --rollback, and leave a lost machine out with --skip"
    )]
    RollbackFailed(String),
}

/// The limits of each step.
#[derive(Debug, Clone, Copy)]
pub struct Timing {
    /// The time for each of: a drain, the start of the new release, and the health checks.
    pub timeout: Duration,
    /// The time for which a machine must stay healthy before the next one begins.
    pub settle: Duration,
}

/// The command's side of an upgrade.
pub struct Driver<'a> {
    client: &'a Client,
    options: &'a PlanOptions,
    /// Receives a line for each event.
    say: &'a dyn Fn(&str),
    /// The revision of the upgrade's record, which guards against a second command.
    revision: i64,
    stop_order: StopOrder,
}

impl<'a> Driver<'a> {
    /// Creates a driver without contacting the cluster.
    pub fn new(client: &'a Client, options: &'a PlanOptions, say: &'a dyn Fn(&str)) -> Self {
        Self { client, options, say, revision: 0, stop_order: StopOrder::default() }
    }

    /// Reads the facts for a plan.
    pub async fn observe(&mut self) -> Result<Cluster, Error> {
        let members = Members::fetch(self.client).await?;
        let nodes = Node::list(self.client).await?;
        let overview = self.api().overview().await?;
        self.revision = overview.revision;
        let machines = overview.machines.into_iter().map(|it| (it.name.clone(), it)).collect();
        Ok(Cluster { members, nodes, machines, upgrade: overview.upgrade })
    }

    /// Begins or resumes an upgrade with a plan for `cluster`, and rolls it back if a step fails.
    /// `file` is the target's binary.
    pub async fn upgrade(
        &mut self,
        cluster: &Cluster,
        plan: &Plan,
        (target, file): (&Target, &Path),
        timing: Timing,
    ) -> Result<(), Error> {
        let resumed = cluster.upgrade.clone().filter(|upgrade| upgrade.phase.is_active());
        let mut upgrade = resumed.unwrap_or_else(|| Upgrade {
            id: isopod_base::id::full(),
            target: target.clone(),
            phase: Phase::Upgrading,
            total: plan.steps.len(),
            error: None,
        });
        self.record(&upgrade).await?;
        if let Target::Binary(new) = target {
            (self.say)("Uploading the binary");
            binary::upload(self.api(), file, &new.digest).await?;
        }

        let failure = match self.stage_all(&upgrade, plan, timing).await {
            Ok(()) => self.run_steps(&upgrade, plan, timing).await?,
            Err(Stop::Failed(cause)) => Some(cause),
            Err(Stop::Error(error)) => return Err(error),
        };
        let Some(failure) = failure else {
            return self.end(upgrade, Phase::Complete).await;
        };

        (self.say)(&format!("{failure}; rolling back"));
        upgrade.phase = Phase::RollingBack;
        upgrade.error = Some(failure.clone());
        self.record(&upgrade).await?;
        // Only the machines' records are read again. The members and nodes stay those of the
        // upgrade's plan, since the cluster may be unhealthy by now.
        let machines = patiently(|| self.api().overview()).await?.machines;
        let machines = machines.into_iter().map(|it| (it.name.clone(), it)).collect();
        let cluster = Cluster { machines, upgrade: Some(upgrade.clone()), ..cluster.clone() };
        self.roll_back(upgrade, &super::plan_rollback(&cluster, self.options), timing).await?;
        Err(Error::RolledBack(failure))
    }

    /// Undoes an upgrade with a plan from [`super::plan_rollback`].
    pub async fn roll_back(
        &mut self,
        mut upgrade: Upgrade,
        plan: &Plan,
        timing: Timing,
    ) -> Result<(), Error> {
        upgrade.phase = Phase::RollingBack;
        self.record(&upgrade).await?;
        match self.run_steps(&upgrade, plan, timing).await? {
            Some(failure) => Err(Error::RollbackFailed(failure)),
            None => self.end(upgrade, Phase::RolledBack).await,
        }
    }

    fn api(&self) -> Api<'a> {
        Api(self.client)
    }

    /// Writes the upgrade's record, unless another command has written it since this one read it.
    async fn record(&mut self, upgrade: &Upgrade) -> Result<(), Error> {
        self.revision = match patiently(|| self.api().set_upgrade(upgrade, self.revision)).await {
            Err(error) if error.is_conflict() => {
                // An earlier attempt may have been written although its response was lost.
                let overview = patiently(|| self.api().overview()).await?;
                if overview.upgrade.as_ref() != Some(upgrade) {
                    return Err(Error::Superseded);
                }
                overview.revision
            }
            written => written?,
        };
        Ok(())
    }

    async fn end(&mut self, upgrade: Upgrade, phase: Phase) -> Result<(), Error> {
        patiently(|| self.api().delete_chunks()).await?;
        self.record(&Upgrade { phase, ..upgrade }).await
    }

    /// Has all machines write an OS release at once, so that none is drained for a release that any
    /// of them cannot fetch, verify or hold.
    async fn stage_all(&self, upgrade: &Upgrade, plan: &Plan, timing: Timing) -> Result<(), Stop> {
        let Target::OsImage(image) = &upgrade.target else { return Ok(()) };

        let mut assigned = Vec::new();
        for PlannedStep { machine: name, .. } in &plan.steps {
            let machine = patiently(|| self.api().machine(name)).await?;
            // An interrupted run has assigned the update itself, which staging must not replace.
            let has_begun = machine
                .step
                .is_some_and(|step| step.upgrade == upgrade.id && step.staged_image().is_none());
            if has_begun {
                continue;
            }
            let Some(os) = machine.report.os else { continue };

            (self.say)(&format!("{name}: staging {image}"));
            let step = Step::staging(&upgrade.id, image, &os.version, timing.timeout.as_secs());
            self.assign(name, &step).await?;
            assigned.push((name, step));
        }

        for (name, step) in assigned {
            match self.await_outcome(name, &step, timing.timeout).await {
                Err(Stop::Failed(cause)) => return Err(Stop::Failed(format!("{name}: {cause}"))),
                outcome => outcome?,
            }
        }
        Ok(())
    }

    /// Takes the pods off a node, once they can start elsewhere and its scheduled runs have ended.
    async fn drain(&self, name: &str, action: &Action, timeout: Duration) -> Result<(), Stop> {
        let client = self.client;
        // Only an update has these preconditions, because they must not hold up a rollback.
        let is_update = matches!(action, Action::UpdateOs(_));
        if is_update {
            let mut images = ImageCheck::new(client, timeout);
            if let Some(obstacle) = drain::obstacle(client, name, &mut images).await? {
                return Err(Stop::Failed(obstacle));
            }
            images.warnings.iter().for_each(|warning| (self.say)(warning));
            wait_for(timeout, async || replicas::missing_standby(client, name).await).await?;
        }

        wait_for(timeout, async || health::cordon(client, name).await.map(|()| None)).await?;
        match wait_for(timeout, async || drain::scheduled_run(client, name).await).await {
            Err(Stop::Failed(run)) => (self.say)(&format!("{name}: {run}; evicting it")),
            waited => waited?,
        }
        wait_for(timeout, async || drain::evict_next(client, name, &self.stop_order).await).await?;

        let pending = async || replicas::pending_handover(client, name).await;
        if is_update {
            return wait_for(timeout, pending).await;
        }
        // A reboot before the handover loses no data, and the system that it leaves may be the cause.
        match wait_for(timeout.min(HANDOVER_TIMEOUT), pending).await {
            Err(Stop::Failed(volumes)) => (self.say)(&format!("{name}: {volumes}; going on")),
            waited => waited?,
        }
        Ok(())
    }

    /// Sets the order in which a node's pods stop before its reboot.
    pub fn set_stop_order(&mut self, order: StopOrder) {
        self.stop_order = order;
    }

    /// Runs steps until one fails, and returns that failure.
    async fn run_steps(
        &self,
        upgrade: &Upgrade,
        plan: &Plan,
        timing: Timing,
    ) -> Result<Option<String>, Error> {
        for (index, step) in plan.steps.iter().enumerate() {
            let name = &step.machine;
            (self.say)(&format!(
                "[{}/{}] {name}: changing to {}",
                index + 1,
                plan.steps.len(),
                step.action
            ));
            let result = self.run_step(upgrade, step, timing).await;
            patiently(|| health::uncordon(self.client, name)).await?;
            if !matches!(result, Err(Stop::Error(_))) {
                patiently(|| Workloads::forget(self.client, name)).await?;
            }
            match result {
                Ok(()) => {
                    (self.say)(&format!("[{}/{}] {name}: healthy", index + 1, plan.steps.len()))
                }
                Err(Stop::Failed(cause)) => return Ok(Some(format!("{name}: {cause}"))),
                Err(Stop::Error(error)) => return Err(error),
            }
        }
        Ok(None)
    }

    async fn run_step(
        &self,
        upgrade: &Upgrade,
        planned: &PlannedStep,
        timing: Timing,
    ) -> Result<(), Stop> {
        let client = self.client;
        let api = self.api();
        let name = planned.machine.as_str();
        let Timing { timeout, settle } = timing;
        let machine = patiently(|| api.machine(name)).await?;
        let begun = resumable_step(&machine, &upgrade.id, &planned.action);
        // A step that changes nothing, such as the rollback of a failed one, needs no precautions.
        let is_noop = changes_nothing(&planned.action, &machine);

        let mut workloads = match planned.action {
            Action::UpdateOs(_) if !is_noop => {
                patiently(|| Workloads::record(client, name, &upgrade.id)).await?
            }
            _ => Workloads::default(),
        };
        if begun.is_none() && !is_noop {
            self.prepare(planned, timeout).await?;
        }

        let mut checks = patiently(|| Checks::begin(client, name, planned.is_server)).await?;
        let step = begun.unwrap_or_else(|| Step {
            id: isopod_base::id::full(),
            upgrade: upgrade.id.clone(),
            action: planned.action.clone(),
            undo: planned.undo.clone(),
            timeout_s: timeout.as_secs(),
            is_verified: false,
        });
        self.assign(name, &step).await?;
        self.await_outcome(name, &step, timeout).await?;

        // The node is uncordoned before the checks: a pod that is tied to it, as by a volume, could
        // not become ready otherwise.
        patiently(|| health::uncordon(client, name)).await?;
        let settle = if is_noop { Duration::ZERO } else { settle };
        wait_until_settled(timeout, settle, async || match checks.problem().await? {
            None => workloads.problem(client, name).await,
            problem => Ok(problem),
        })
        .await?;
        self.assign(name, &Step { is_verified: true, ..step }).await
    }

    /// Waits until the cluster can do without a machine, and drains it if the step reboots it.
    async fn prepare(&self, planned: &PlannedStep, timeout: Duration) -> Result<(), Stop> {
        let client = self.client;
        let name = planned.machine.as_str();
        // Only the steps of a rollback have no `undo`.
        let is_rollback = planned.undo.is_none();
        if planned.is_server && !is_rollback {
            wait_for(timeout, async || health::control_plane_problem(client, name).await).await?;
        }
        if may_reboot(&planned.action) {
            self.drain(name, &planned.action, timeout).await?;
        }
        Ok(())
    }

    /// Waits until a machine reports the end of its step.
    async fn await_outcome(&self, name: &str, step: &Step, timeout: Duration) -> Result<(), Stop> {
        let mut error = None;
        let phases = if may_reboot(&step.action) { 1 } else { INSTALL_PHASES };
        let limit = timeout.saturating_mul(phases).saturating_add(STEP_MARGIN);
        wait_for(limit, async || {
            let machine = self.api().machine(name).await;
            // The machine that reboots may be the server that this command talks to.
            if machine.is_err() && may_reboot(&step.action) {
                sleep(REBOOT_PAUSE).await;
            }
            let report = machine?.report;
            let outcome = report.outcome.filter(|it| it.step == step.id);
            let waiting = outcome.is_none().then(|| {
                format!("it did not report the end of its step within {} s", limit.as_secs())
            });
            error = outcome.and_then(|outcome| outcome.error);
            Ok(waiting)
        })
        .await?;
        error.map_or(Ok(()), |cause| Err(Stop::Failed(cause)))
    }

    async fn assign(&self, name: &str, step: &Step) -> Result<(), Stop> {
        match patiently(|| self.api().set_step(name, step, self.revision)).await {
            Err(error) if error.is_conflict() => Err(Stop::Error(Error::Superseded)),
            assigned => Ok(assigned?),
        }
    }
}

/// The end of a step before its success.
enum Stop {
    /// The machine failed, which calls for a rollback.
    Failed(String),
    /// The command cannot go on.
    Error(Error),
}

impl From<isopod_kube_client::Error> for Stop {
    fn from(error: isopod_kube_client::Error) -> Self {
        Self::Error(error.into())
    }
}

/// Returns the step that an interrupted run has assigned for the same action, unless it has failed.
fn resumable_step(machine: &Machine, upgrade_id: &str, action: &Action) -> Option<Step> {
    let step = machine.step.as_ref()?;
    let is_same =
        step.upgrade == upgrade_id && step.action == *action && step.staged_image().is_none();
    let outcome = machine.report.outcome.as_ref();
    let has_failed = outcome.is_some_and(|it| it.step == step.id && it.error.is_some());
    (is_same && !has_failed).then(|| step.clone())
}

/// Reports whether an action concerns the OS. A new binary is installed without a reboot.
fn may_reboot(action: &Action) -> bool {
    !matches!(action, Action::Install(_))
}

/// Reports whether a machine already runs the release that an action would give it.
fn changes_nothing(action: &Action, machine: &Machine) -> bool {
    let report = &machine.report;
    match action {
        // The report of a machine that is still installing will soon be out of date.
        Action::Install(new) => new.digest == report.binary.digest && !has_open_step(machine),
        Action::RollBackOs(version) => report.os.as_ref().is_some_and(|os| os.version == *version),
        Action::UpdateOs(_) => report.os.as_ref().is_some_and(|os| os.state == CURRENT),
    }
}

/// Reports whether a machine has yet to report the end of its step.
fn has_open_step(machine: &Machine) -> bool {
    let finished = machine.report.outcome.as_ref().map(|outcome| &outcome.step);
    machine.step.as_ref().is_some_and(|step| Some(&step.id) != finished)
}

/// Waits until a check finds no problem. Fails with a problem found after `timeout`.
async fn wait_for(
    timeout: Duration,
    check: impl AsyncFnMut() -> Result<Option<String>, isopod_kube_client::Error>,
) -> Result<(), Stop> {
    wait_until_settled(timeout, Duration::ZERO, check).await
}

/// Waits until a check has found no problem for `settle`. Fails with a problem found after `timeout`.
///
/// A failed request counts as a problem, since the API may be down while a server restarts.
async fn wait_until_settled(
    timeout: Duration,
    settle: Duration,
    mut check: impl AsyncFnMut() -> Result<Option<String>, isopod_kube_client::Error>,
) -> Result<(), Stop> {
    let deadline = Instant::now() + timeout;
    let mut healthy_since = None;
    loop {
        match check().await.unwrap_or_else(|error| Some(chain(&error).to_string())) {
            None if healthy_since.get_or_insert_with(Instant::now).elapsed() >= settle => {
                return Ok(());
            }
            None => {}
            Some(problem) if Instant::now() > deadline => return Err(Stop::Failed(problem)),
            Some(_) => healthy_since = None,
        }
        sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use isopod_base::Digest;

    use super::*;
    use crate::upgrade::{Binary, Outcome, Report};

    #[test]
    fn the_rollback_of_an_unfinished_installation_is_a_change() {
        let binary = |version: &str| Binary {
            digest: Digest::sha256(version.as_bytes()),
            version: version.into(),
            architecture: 0,
        };
        let undo = Action::Install(binary("old"));
        let step = Step {
            id: "this".into(),
            upgrade: "upgrade".into(),
            action: Action::Install(binary("new")),
            undo: Some(undo.clone()),
            timeout_s: 1,
            is_verified: false,
        };

        for (failed_step, expected) in
            [(None, false), (Some("earlier"), false), (Some("this"), true)]
        {
            let outcome =
                failed_step.map(|id| Outcome { step: id.into(), error: Some("failed".into()) });
            let report = Report { binary: binary("old"), obstacle: None, os: None, outcome };
            let machine = Machine { name: "a".into(), report, step: Some(step.clone()) };
            assert_eq!(changes_nothing(&undo, &machine), expected, "{failed_step:?}");
        }
    }
}
