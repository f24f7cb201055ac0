//! The entries that are not tests of a crate. `scripts/long.sh` lists them and runs them.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::Part;
use crate::test::build::clear_crate_variables;
use crate::test::jobs::Job;
use crate::test::plan::Tier;

/// More than any machine's capacity, so that a step runs alone. Steps share one target folder and
/// use fixed paths. Running alone also makes a prerequisite end before the entries that need it start.
const WEIGHT: u32 = 1_000_000;

/// The time after which a step counts as hung. Some are whole test runs or release builds.
const LIMIT: Duration = Duration::from_secs(12 * 3600);

pub(super) struct Step {
    pub(super) id: String,
    pub(super) part: Part,
    /// The time that it is expected to take, until it has been measured.
    pub(super) estimate: Duration,
}

impl Step {
    /// Parses `PART MINUTES ID`.
    fn parse(line: &str) -> Option<Self> {
        let [part, minutes, id] = Vec::from_iter(line.split(' '))[..] else { return None };
        let estimate = Duration::from_secs(60) * minutes.parse().ok()?;
        Some(Self { id: id.into(), part: part.parse().ok()?, estimate })
    }

    pub(super) fn job(&self, root: &Path) -> Job {
        Job {
            id: self.id.clone(),
            command: script(root, &["run", &self.id]),
            group: None,
            tier: Tier::Long,
            weight: WEIGHT,
            limit: Some(LIMIT),
        }
    }
}

pub(super) fn list(root: &Path) -> Result<Vec<Step>> {
    let output = script(root, &["list"]).output().context("run scripts/long.sh")?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "scripts/long.sh cannot list its steps: {}", errors.trim());

    let step = |line| {
        let unreadable = || format!("scripts/long.sh listed {line:?}: expected PART MINUTES ID");
        Step::parse(line).with_context(unreadable)
    };
    String::from_utf8_lossy(&output.stdout).lines().map(step).collect()
}

/// Runs a step on the terminal, and records nothing.
pub(in crate::test) fn run_step(root: &Path, id: &str) -> Result<()> {
    let status = script(root, &["run", id]).status().context("run scripts/long.sh")?;
    ensure!(status.success(), "the step {id} failed");
    Ok(())
}

fn script(root: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new("sh");
    clear_crate_variables(&mut command);
    command.current_dir(root).arg("scripts/long.sh").args(arguments);
    command
}
