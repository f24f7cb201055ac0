//! A service's `x-isopod.schedule`, as a CronJob.

use isopod_compose::jobs::{DEADLINE_S, Schedule};
use isopod_kube_types::batch::Job;
use isopod_kube_types::decode_lossy;
use isopod_kube_workload::Workload;
use serde_json::{Value, json};

use crate::Converter;

/// The label of the Job of one run, with the name of its CronJob. Such a Job lacks the project's
/// label, since no release owns it.
pub const RUN_LABEL: &str = "isopod.io/run-of";
/// The annotation of a CronJob with its service's name.
pub const SERVICE_NAME: &str = "isopod.io/scheduled-service";

/// The number of successful Jobs that are kept, and of failed ones. Each keeps a pod with its log.
const HISTORY_LIMIT: u32 = 10;

impl Converter<'_> {
    /// Returns the CronJob that runs the manifest of the workload's Job.
    pub(crate) fn cron_job(&self, workload: &Workload, schedule: &Schedule, job: &Value) -> Value {
        // Only the metadata is used, and it was encoded from the same type, so it has no faults.
        let (Job { mut metadata, .. }, _) = decode_lossy(job);
        metadata.name.clone_from(&workload.object_name);
        metadata.annotations.insert(SERVICE_NAME, workload.name.as_str());

        json!({"apiVersion": "batch/v1", "kind": "CronJob", "metadata": metadata, "spec": {
            "schedule": isopod_kube_cron::with_sunday_as_zero(&schedule.expression),
            "timeZone": schedule.time_zone,
            "concurrencyPolicy": "Forbid",
            "startingDeadlineSeconds": DEADLINE_S,
            "suspend": self.service.scale() == 0,
            "successfulJobsHistoryLimit": HISTORY_LIMIT,
            "failedJobsHistoryLimit": HISTORY_LIMIT,
            "jobTemplate": {
                "metadata": {"labels": {RUN_LABEL: workload.object_name}},
                // The spec is copied as JSON, since decoding would respell its quantities.
                "spec": job.get("spec"),
            },
        }})
    }
}
