//! The state of scheduled services, as both targets report it.
//! docs/reference/apps/jobs.md has the JSON.

use isopod_base::times::Timestamp;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::Schedule;

/// A scheduled service with its runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JobHistory {
    /// Its present state.
    pub job: Job,
    /// Its runs, the newest first.
    pub runs: Vec<Run>,
}

/// A scheduled service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Job {
    /// The project's name.
    pub project: String,
    /// The service's name.
    pub service: String,
    /// The cron expression.
    pub schedule: String,
    /// The IANA name of its time zone.
    pub time_zone: String,
    /// Whether the schedule starts no run, as after `compose stop`.
    pub is_suspended: bool,
    /// The next scheduled time.
    pub next_run_at: Option<String>,
    /// The newest run.
    pub last_run: Option<Run>,
    /// The fault that stands until a run succeeds.
    pub problem: Option<String>,
}

/// One run, or one that did not happen. Times are RFC 3339.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Run {
    /// The service's name.
    pub service: String,
    /// Its cause.
    pub trigger: Trigger,
    /// Its result so far.
    pub outcome: Outcome,
    /// The time in the schedule.
    pub scheduled_at: Option<String>,
    /// The time of its start.
    pub started_at: Option<String>,
    /// The time of its end.
    pub finished_at: Option<String>,
    /// The container's exit code.
    pub exit_code: Option<i64>,
    /// The reason why it has failed or was missed.
    pub message: String,
}

/// The cause of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Trigger {
    /// Its time has come.
    Schedule,
    /// Somebody has started it.
    Manual,
}

/// The result of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = RunOutcome)]
pub enum Outcome {
    /// It has not ended.
    Running,
    /// It has exited with 0.
    Succeeded,
    /// It has ended in any other way, or could not start.
    Failed,
    /// Its time has passed without a start.
    Missed,
}

impl JobHistory {
    /// Describes a service whose `runs` begin with the newest. A suspended one has no `next_s`.
    #[must_use]
    pub fn new(
        project: &str,
        service: &str,
        schedule: &Schedule,
        next_s: Option<i64>,
        runs: Vec<Run>,
    ) -> Self {
        let last_result = runs.iter().find(|run| run.outcome != Outcome::Running);
        let job = Job {
            project: project.to_owned(),
            service: service.to_owned(),
            schedule: schedule.expression.clone(),
            time_zone: schedule.time_zone.clone(),
            is_suspended: next_s.is_none(),
            next_run_at: next_s.map(format_time),
            last_run: runs.first().cloned(),
            problem: last_result.and_then(Run::problem),
        };
        Self { job, runs }
    }
}

impl Run {
    /// Returns a run that has started. One without a scheduled time is manual.
    #[must_use]
    pub fn started(service: &str, scheduled_s: Option<i64>, started_s: i64) -> Self {
        Self {
            service: service.to_owned(),
            trigger: if scheduled_s.is_some() { Trigger::Schedule } else { Trigger::Manual },
            outcome: Outcome::Running,
            scheduled_at: scheduled_s.map(format_time),
            started_at: Some(format_time(started_s)),
            finished_at: None,
            exit_code: None,
            message: String::new(),
        }
    }

    /// Returns a run that did not happen.
    #[must_use]
    pub fn missed(service: &str, scheduled_s: i64, reason: &str) -> Self {
        Self {
            outcome: Outcome::Missed,
            started_at: None,
            message: reason.to_owned(),
            ..Self::started(service, Some(scheduled_s), scheduled_s)
        }
    }

    /// Ends it with its container's exit code.
    pub fn exit(&mut self, finished_s: i64, code: i64, is_oom_killed: bool) {
        self.finished_at = Some(format_time(finished_s));
        self.exit_code = Some(code);
        (self.outcome, self.message) = match code {
            0 => (Outcome::Succeeded, String::new()),
            _ if is_oom_killed => (Outcome::Failed, "it was killed for memory".to_owned()),
            _ => (Outcome::Failed, format!("it exited with {code}")),
        };
    }

    /// Ends it without an exit code.
    pub fn fail(&mut self, finished_s: i64, reason: String) {
        self.finished_at = Some(format_time(finished_s));
        (self.outcome, self.message) = (Outcome::Failed, reason);
    }

    /// Returns its scheduled time, or that of its start if it is manual.
    #[must_use]
    pub fn time(&self) -> &str {
        self.scheduled_at.as_deref().or(self.started_at.as_deref()).unwrap_or_default()
    }

    /// Describes it if it has failed or was missed.
    #[must_use]
    pub fn problem(&self) -> Option<String> {
        let verb = match self.outcome {
            Outcome::Running | Outcome::Succeeded => return None,
            Outcome::Failed => "failed",
            Outcome::Missed => "was missed",
        };
        Some(format!("its run of {} {verb}: {}", self.time(), self.message))
    }
}

/// Formats seconds since the Unix epoch as RFC 3339.
#[must_use]
pub fn format_time(time_s: i64) -> String {
    Timestamp::from_nanos(i128::from(time_s) * 1_000_000_000).rfc3339()
}
