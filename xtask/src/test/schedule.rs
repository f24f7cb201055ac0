//! Runs as many jobs at a time as the processors can serve, one of each exclusive group.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::jobs::Job;
use super::report::Outcome;
use crate::print;

/// Names the file to which a job appends a line `SKIP: NAME: REASON` for each skip.
pub(super) const SKIPS_VARIABLE: &str = "ISOPOD_TEST_SKIPS";

const POLL: Duration = Duration::from_millis(5);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(20);

/// The settings of one run.
pub(super) struct Scheduler<'a> {
    /// The most that the weights of running jobs may add up to: 100 for each processor.
    pub(super) capacity: u32,
    pub(super) max_jobs: usize,
    /// The time after which a job counts as hung and is killed.
    pub(super) limit: Duration,
    pub(super) logs: &'a Path,
}

/// Follows a run.
pub(super) trait Observer {
    /// Returns whether a waiting job may still start. A job that is refused once is dropped.
    fn admits(&mut self, _job: &Job) -> bool {
        true
    }

    fn finished(&mut self, outcome: &Outcome) -> Result<()>;
}

struct Running {
    id: String,
    group: Option<String>,
    weight: u32,
    limit: Duration,
    child: Child,
    log: PathBuf,
    started: Instant,
}

impl Scheduler<'_> {
    /// Starts the jobs in the given order, as the processors and the groups allow.
    pub(super) fn run(
        &self,
        mut waiting: Vec<Job>,
        observer: &mut impl Observer,
    ) -> Result<Vec<Outcome>> {
        let started = Instant::now();
        let mut running = Vec::<Running>::new();
        let mut outcomes = Vec::new();
        let mut next_progress = PROGRESS_INTERVAL;

        waiting.retain(|job| observer.admits(job));
        while !waiting.is_empty() || !running.is_empty() {
            while let Some(index) = self.next(&waiting, &running) {
                running.push(self.start(waiting.remove(index))?);
            }
            std::thread::sleep(POLL);

            for index in (0..running.len()).rev() {
                if let Some(outcome) = self.poll(&mut running[index])? {
                    if !outcome.success {
                        print(&format!("  FAILED {} ({})\n", outcome.id, outcome.log.display()));
                    }
                    observer.finished(&outcome)?;
                    // A waiting job can start only when another ends, so ask the observer again now.
                    waiting.retain(|job| observer.admits(job));
                    running.remove(index);
                    outcomes.push(outcome);
                }
            }

            if started.elapsed() >= next_progress {
                next_progress += PROGRESS_INTERVAL;
                let oldest = running.first().map_or("", |job| &job.id);
                let total = outcomes.len() + running.len() + waiting.len();
                let seconds = started.elapsed().as_secs();
                print(&format!("  {seconds:>5} s  {}/{total} done  {oldest}\n", outcomes.len()));
            }
        }
        Ok(outcomes)
    }

    /// Returns the index of the job to start now, if there is room for one.
    fn next(&self, waiting: &[Job], running: &[Running]) -> Option<usize> {
        let is_free =
            |job: &Job| job.group.is_none() || running.iter().all(|other| other.group != job.group);
        let index = waiting.iter().position(is_free)?;

        // No later job passes one that does not fit yet: light jobs would keep it waiting to the
        // end. A job that is heavier than the whole machine runs alone.
        let load: u32 = running.iter().map(|job| job.weight).sum();
        let fits = load + waiting[index].weight <= self.capacity && running.len() < self.max_jobs;
        (fits || running.is_empty()).then_some(index)
    }

    fn start(&self, mut job: Job) -> Result<Running> {
        let name: String = job.id.replace(['/', ':'], "-").chars().take(240).collect();
        let log = self.logs.join(format!("{name}.log"));
        // A file, not a pipe: a daemon that a test leaves behind cannot hold up the run.
        let output = File::create(&log).with_context(|| format!("create {}", log.display()))?;
        // Tests append to this file, so an earlier run's must go. If `exists` hides an error,
        // reading the file in `poll` reports it.
        let skips = log.with_extension("skips");
        if skips.exists() {
            fs::remove_file(&skips).with_context(|| format!("remove {}", skips.display()))?;
        }
        job.command.env(SKIPS_VARIABLE, skips);
        job.command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output);
        let child = job.command.spawn().with_context(|| format!("start {}", job.id))?;
        let Job { id, group, weight, limit, .. } = job;
        let limit = limit.unwrap_or(self.limit);
        Ok(Running { id, group, weight, limit, child, log, started: Instant::now() })
    }

    /// Returns the job's outcome if it has ended. Kills a job that has exceeded its limit.
    fn poll(&self, job: &mut Running) -> Result<Option<Outcome>> {
        if job.started.elapsed() > job.limit {
            print(&format!("  killing {} after {} s\n", job.id, job.limit.as_secs()));
            job.child.kill().and_then(|()| job.child.wait()).context("kill a test")?;
        }
        // Reaping the child adds its processor time to the total, so the difference is the job's.
        let before = children_processor_time();
        let Some(status) = job.child.try_wait().context("wait for a test")? else {
            return Ok(None);
        };
        let skips = read_if_present(&job.log.with_extension("skips"))?;
        let mut output = read_if_present(&job.log)?;
        // A killed test has no chance to say why it has ended.
        if status.signal().is_some() {
            output.push_str(&format!("\nended by {status}\n"));
        }
        Ok(Some(Outcome {
            id: job.id.clone(),
            success: status.success(),
            time: job.started.elapsed(),
            processor_time: children_processor_time().saturating_sub(before),
            output,
            skips: skips.lines().filter_map(|l| l.strip_prefix("SKIP: ")).map(Into::into).collect(),
            log: job.log.clone(),
        }))
    }
}

/// Returns a file's text, which is empty if there is no such file. Any other error fails: a skip
/// that cannot be read would count as a pass.
fn read_if_present(path: &Path) -> Result<String> {
    match fs::read(path) {
        Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(String::new()),
        Err(error) => Err(error).with_context(|| format!("read {}", path.display())),
    }
}

/// Returns the processor time of the children that have been reaped: `cutime` and `cstime`, which
/// proc_pid_stat(5) gives in hundredths of a second as fields 16 and 17. The time is only
/// informational, so it is zero if it cannot be read.
fn children_processor_time() -> Duration {
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    // The second field, the command's name, is in parentheses and may hold spaces.
    let from_third = stat.rsplit_once(") ").unwrap_or_default().1;
    let ticks = from_third.split(' ').skip(13).take(2).filter_map(|n| n.parse::<u64>().ok());
    Duration::from_millis(10 * ticks.sum::<u64>())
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
            Job {
                id: id.into(),
                command,
                group: group.map(Into::into),
                tier: Tier::Default,
                weight: 1,
                limit: None,
            }
        };
        let exclusive = "mkdir lock; sleep 0.2; rmdir lock";
        let jobs = vec![
            job("a", Some("vm"), exclusive),
            job("b", Some("vm"), exclusive),
            job("c", None, "echo 'SKIP: c: no root' >$ISOPOD_TEST_SKIPS; exit 1"),
        ];
        let scheduler = Scheduler {
            capacity: 3,
            max_jobs: 3,
            limit: Duration::from_secs(600),
            logs: logs.path(),
        };
        let mut outcomes = scheduler.run(jobs, &mut None).expect("runs");
        outcomes.sort_by(|left, right| left.id.cmp(&right.id));
        assert_eq!(outcomes.iter().map(|o| o.success).collect::<Vec<_>>(), [true, true, false]);
        assert_eq!(outcomes[2].skips, ["c: no root"]);

        let impatient = Scheduler { limit: Duration::ZERO, ..scheduler };
        let hung = impatient.run(vec![job("d", None, "exec sleep 600")], &mut None).expect("runs");
        assert!(!hung[0].success);
        assert!(hung[0].output.contains("SIGKILL"), "{}", hung[0].output);
    }

    #[test]
    fn jobs_start_in_order_while_their_weights_fit() {
        let logs = tempfile::tempdir().expect("a directory");
        let scheduler =
            Scheduler { capacity: 200, max_jobs: 3, limit: Duration::MAX, logs: logs.path() };
        let job = |&weight: &u32| Job {
            id: "a".into(),
            command: Command::new("true"),
            group: None,
            tier: Tier::Default,
            weight,
            limit: None,
        };
        let next = |running: &[u32], waiting: &[u32]| {
            let start = |weight| scheduler.start(job(weight)).expect("starts");
            let running = Vec::from_iter(running.iter().map(start));
            scheduler.next(&Vec::from_iter(waiting.iter().map(job)), &running)
        };

        assert_eq!(next(&[100], &[100, 10]), Some(0));
        assert_eq!(next(&[100, 50], &[100, 10]), None, "a light job passed a heavy one");
        assert_eq!(next(&[], &[400]), Some(0), "a job too heavy for the machine never ran");
        assert_eq!(next(&[1, 1, 1], &[1]), None, "--jobs was ignored");
    }
}
