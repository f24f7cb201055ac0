//! A service's Deployment, DaemonSet, Job or CronJob, as far as they are alike.

use isopod_kube_client::Resource;
use isopod_kube_types::batch::JobTemplateSpec;
use isopod_kube_types::core::{Container, PodSpec, PodTemplateSpec, Volume};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{ConditionType, Conditions, Json, Meta, decode_lossy, message};
use isopod_kube_workload::WORKLOAD_LABEL;
use serde_json::Value;

message! {
    pub(crate) struct Controller {
        api_version: String = omit_empty("apiVersion"),
        kind: String = omit_empty("kind"),
        metadata: ObjectMeta = always("metadata"),
        spec: ControllerSpec = always("spec"),
        status: ControllerStatus = always("status"),
    }
}

message! {
    pub(crate) struct ControllerSpec {
        job_template: Option<Box<JobTemplateSpec>> = omit_empty("jobTemplate"),
        replicas: Option<i64> = omit_empty("replicas"),
        suspend: Option<bool> = omit_empty("suspend"),
        template: PodTemplateSpec = always("template"),
    }
}

message! {
    pub(crate) struct ControllerStatus {
        active: i64 = omit_empty("active"),
        conditions: Conditions = omit_empty("conditions"),
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ControllerKind {
    Deployment,
    DaemonSet,
    Job,
    CronJob,
}

/// Reads an object that the API server has validated, or that the conversion has written.
pub(crate) fn view<T: Json + Default>(object: &Value) -> T {
    let (decoded, errors) = decode_lossy(object);
    // A CronJob's `status.active` is a list, where a Job's is a number.
    let is_list = object["status"]["active"].is_array();
    for error in errors.iter().filter(|error| !(is_list && error.to_string().contains("active"))) {
        tracing::warn!("a field of an object is not understood: {error}");
    }
    decoded
}

/// Returns the name of the claim that a pod's volume is.
pub(crate) fn claim_name(volume: &Volume) -> Option<&str> {
    volume.persistent_volume_claim.as_ref().map(|source| source.claim_name.as_str())
}

/// Returns the path of the host that a pod's volume is.
pub(crate) fn host_path(volume: &Volume) -> Option<&str> {
    volume.host_path.as_ref().map(|source| source.path.as_str())
}

impl Meta for Controller {
    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }
}

impl Controller {
    pub(crate) fn kind(&self) -> ControllerKind {
        match self.kind.as_str() {
            "DaemonSet" => ControllerKind::DaemonSet,
            "Job" => ControllerKind::Job,
            "CronJob" => ControllerKind::CronJob,
            _ => ControllerKind::Deployment,
        }
    }

    pub(crate) fn resource(&self) -> Resource {
        match self.kind() {
            ControllerKind::Deployment => Resource::DEPLOYMENTS,
            ControllerKind::DaemonSet => Resource::DAEMON_SETS,
            ControllerKind::Job => Resource::JOBS,
            ControllerKind::CronJob => Resource::CRON_JOBS,
        }
    }

    /// Returns the name of its service's objects.
    pub(crate) fn workload(&self) -> &str {
        self.label(WORKLOAD_LABEL).unwrap_or_default()
    }

    pub(crate) fn replicas(&self) -> i64 {
        self.spec.replicas.unwrap_or(0)
    }

    /// Reports whether it is a Job that has completed or failed.
    pub(crate) fn has_ended(&self) -> bool {
        let conditions = &self.status.conditions;
        conditions.is_true(ConditionType::Complete) || conditions.is_true(ConditionType::Failed)
    }

    pub(crate) fn template(&self) -> &PodTemplateSpec {
        self.spec.job_template.as_ref().map_or(&self.spec.template, |job| &job.spec.template)
    }

    pub(crate) fn pod(&self) -> &PodSpec {
        &self.template().spec
    }

    /// Returns the service's own container.
    pub(crate) fn container(&self) -> Option<&Container> {
        self.pod().containers.first()
    }

    pub(crate) fn image(&self) -> &str {
        self.container().map_or("", |container| &container.image)
    }

    pub(crate) fn claims(&self) -> impl Iterator<Item = &str> {
        self.pod().volumes.iter().filter_map(claim_name)
    }

    /// Returns the volumes that its pods can write to.
    pub(crate) fn written_volumes(&self) -> impl Iterator<Item = &Volume> {
        self.pod().volumes.iter().filter(|volume| {
            let mut mounts = self.pod().containers.iter().flat_map(|it| &it.volume_mounts);
            mounts.any(|mount| mount.name == volume.name && !mount.read_only)
        })
    }
}
