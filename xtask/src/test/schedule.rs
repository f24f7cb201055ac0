//! Runs jobs concurrently, one of each exclusive group at a time, and shows progress.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::jobs::Job;
use super::report::Outcome;
use crate::print;

const POLL: Duration = Duration::from_millis(5);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(20);

/// The settings of one run.
pub(super) struct Scheduler<'a> {
    pub(super) slots: usize,
    /// The time after which a job counts as hung and is killed.
    pub(super) limit: Duration,
    pub(super) logs: &'a Path,
}

struct Running {
    id: String,
    group: Option<String>,
    child: Child,
    log: PathBuf,
    started: Instant,
}

impl Scheduler<'_> {
    /// Starts the jobs in the given order, as slots and groups allow.
    pub(super) fn run(&self, mut waiting: Vec<Job>) -> Result<Vec<Outcome>> {
        let (total, started) = (waiting.len(), Instant::now());
        let (mut running, mut outcomes) = (Vec::<Running>::new(), Vec::new());
        let mut next_progress = PROGRESS_INTERVAL;
        while outcomes.len() < total {
            while running.len() < self.slots {
                let is_free = |job: &Job| {
                    job.group.is_none() || running.iter().all(|other| other.group != job.group)
                };
                let Some(index) = waiting.iter().position(is_free) else { break };
                running.push(self.start(waiting.remove(index))?);
            }
            std::thread::sleep(POLL);
            for index in (0..running.len()).rev() {
                if let Some(outcome) = self.poll(&mut running[index])? {
                    if !outcome.success {
                        print(&format!("  FAILED {} ({})\n", outcome.id, outcome.log.display()));
                    }
                    running.remove(index);
                    outcomes.push(outcome);
                }
            }
            if started.elapsed() >= next_progress {
                next_progress += PROGRESS_INTERVAL;
                let oldest = running.first().map_or("", |job| &job.id);
                let seconds = started.elapsed().as_secs();
                print(&format!("  {seconds:>5} s  {}/{total} done  {oldest}\n", outcomes.len()));
            }
        }
        Ok(outcomes)
    }

    fn start(&self, mut job: Job) -> Result<Running> {
        let name: String = job.id.replace(['/', ':'], "-").chars().take(240).collect();
        let log = self.logs.join(format!("{name}.log"));
        // A file, not a pipe: a daemon that a test leaves behind cannot hold up the run.
        let output = File::create(&log).with_context(|| format!("create {}", log.display()))?;
        job.command.env("ISOPOD_TEST_SKIPS", log.with_extension("skips"));
        job.command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output);
        let child = job.command.spawn().with_context(|| format!("start {}", job.id))?;
        Ok(Running { id: job.id, group: job.group, child, log, started: Instant::now() })
    }

    fn poll(&self, job: &mut Running) -> Result<Option<Outcome>> {
        if job.started.elapsed() > self.limit {
            print(&format!("  killing {} after {} s\n", job.id, self.limit.as_secs()));
            job.child.kill().and_then(|()| job.child.wait()).context("kill a test")?;
        }
        let Some(status) = job.child.try_wait().context("wait for a test")? else {
            return Ok(None);
        };
        let read =
            |path: &Path| String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into();
        let skips: String = read(&job.log.with_extension("skips"));
        Ok(Some(Outcome {
            id: job.id.clone(),
            success: status.success(),
            time: job.started.elapsed(),
            output: read(&job.log),
            skips: skips.lines().filter_map(|l| l.strip_prefix("SKIP: ")).map(Into::into).collect(),
            log: job.log.clone(),
        }))
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::super::plan::Tier;
    use super::*;

    #[test]
    fn a_group_is_exclusive_and_failures_skips_and_hangs_are_reported() {
        let logs = tempfile::tempdir().expect("a directory");
        let job = |id: &str, group: Option<&str>, script: &str| {
            let mut command = Command::new("sh");
            command.args(["-ec", script]).current_dir(logs.path());
            Job { id: id.into(), command, group: group.map(Into::into), tier: Tier::Default }
        };
        let exclusive = "mkdir lock; sleep 0.2; rmdir lock";
        let jobs = vec![
            job("a", Some("vm"), exclusive),
            job("b", Some("vm"), exclusive),
            job("c", None, "echo 'SKIP: c: no root' >$ISOPOD_TEST_SKIPS; exit 1"),
        ];
        let scheduler = Scheduler { slots: 3, limit: Duration::from_secs(600), logs: logs.path() };
        let mut outcomes = scheduler.run(jobs).expect("runs");
        outcomes.sort_by(|left, right| left.id.cmp(&right.id));
        assert_eq!(outcomes.iter().map(|o| o.success).collect::<Vec<_>>(), [true, true, false]);
        assert_eq!(outcomes[2].skips, ["c: no root"]);

        let impatient = Scheduler { limit: Duration::ZERO, ..scheduler };
        assert!(!impatient.run(vec![job("d", None, "exec sleep 600")]).expect("runs")[0].success);
    }
}
