//! Makes the container of a swarm task a Docker container.
//!
//! A task's pod has an annotation with the settings that Kubernetes has no field for. These bypass
//! admission, so they count only in the namespace `swarm`, on an engine that has joined a swarm.

use std::collections::BTreeMap;
use std::io::Write;
use std::sync::Arc;

use isopod_cri::{Status, v1};
use isopod_engine::{
    CreateContainer, Engine, HealthStatus, Healthcheck, LogConfig, Mount, PodContainer, PodMember,
    RemoveContainer, Ulimit,
};
use isopod_pods::{Sandbox, SandboxConfig};
use isopod_template::{Mode, Template};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::service::Result;

const NAMESPACE: &str = "swarm";
const SETTINGS_ANNOTATION: &str = "isopod.io/swarm-task";
const ID_LABEL: &str = "swarm.isopod.io/task";
const SLOT_LABEL: &str = "swarm.isopod.io/slot";
/// The command of a task's probes, which the engine answers from Docker's health check.
const PROBE_COMMAND: &str = "isopod-task-health";

/// The annotation's content.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Settings {
    /// The service's `ID`, `Name` and `Labels`, for templates.
    service: Value,
    /// The name by which a plain container joins this one's network, if this is not a task.
    attachment: String,
    labels: BTreeMap<String, String>,
    /// A template.
    hostname: String,
    user: String,
    init: Option<bool>,
    stop_signal: String,
    sysctls: BTreeMap<String, String>,
    healthcheck: Option<Healthcheck>,
    mounts: Vec<Mount>,
    groups: Vec<String>,
    ulimits: Vec<Ulimit>,
    pids_limit: i64,
    oom_score_adj: i32,
    log: LogConfig,
}

/// A task on this node.
pub(crate) struct Task {
    settings: Settings,
    /// The data of Docker's templates: `Service`, `Node` and `Task`.
    context: Value,
}

impl Task {
    /// Returns the task that a sandbox runs, if any.
    pub(crate) fn of(engine: &Engine, pod: &SandboxConfig) -> Result<Option<Self>> {
        let annotation = pod.annotations.get(SETTINGS_ANNOTATION);
        let Some(annotation) = annotation.filter(|_| pod.namespace == NAMESPACE) else {
            return Ok(None);
        };
        let Ok(member) = std::fs::read(engine.config().data_root.join("swarm/member.json")) else {
            return Ok(None);
        };
        let invalid = |error| Status::invalid_argument(format!("{SETTINGS_ANNOTATION}: {error}"));
        let member: Value = serde_json::from_slice(&member).map_err(invalid)?;
        let settings: Settings = serde_json::from_str(annotation).map_err(invalid)?;
        let node = member["node_id"].as_str().unwrap_or_default();
        let id = pod.labels.get(ID_LABEL).unwrap_or(&pod.uid);
        let slot = pod.labels.get(SLOT_LABEL).map_or(node, String::as_str);
        let name = format!("{}.{slot}.{id}", settings.service["Name"].as_str().unwrap_or_default());
        let system = rustix::system::uname();
        let platform = json!({"Architecture": system.machine().to_string_lossy(), "OS": "linux"});
        let context = json!({
            "Service": settings.service,
            "Node": {"ID": node, "Hostname": system.nodename().to_string_lossy(), "Platform": platform},
            "Task": {"ID": id, "Name": name, "Slot": slot},
        });
        Ok(Some(Self { settings, context }))
    }

    /// Adds the task's settings to its sandbox.
    pub(crate) fn apply_to_sandbox(self, pod: &mut SandboxConfig) -> Result<()> {
        if !self.settings.hostname.is_empty() && !pod.host_network {
            pod.hostname = self.expand(&self.settings.hostname)?;
        }
        pod.sysctls.extend(self.settings.sysctls);
        // Kubernetes' three search domains would resolve services of other networks.
        if let Some(dns) = &mut pod.dns
            && dns.searches.len() >= 3
            && dns.searches[0].starts_with("swarm.svc.")
        {
            dns.searches.drain(..3);
        }
        Ok(())
    }

    /// Adds the task's settings to its container.
    pub(crate) async fn apply(
        mut self,
        engine: &Arc<Engine>,
        sandbox: &Sandbox,
        create: &mut CreateContainer,
        member: &mut PodMember,
    ) -> Result<()> {
        if !self.settings.hostname.is_empty() {
            add_host(create, sandbox);
        }
        create.host.init = self.settings.init;
        if !self.settings.attachment.is_empty() {
            // After a reboot the earlier container still has the name.
            let force = RemoveContainer { force: true, volumes: true };
            if engine.pod_container(&self.settings.attachment).is_ok() {
                engine.remove_container(&self.settings.attachment, force).await.ok();
            }
            create.name = Some(self.settings.attachment);
            create.config.stop_signal = "SIGTERM".to_owned();
            return Ok(());
        }
        for variable in &mut create.config.env {
            *variable = self.expand(variable)?;
        }
        for mut mount in std::mem::take(&mut self.settings.mounts) {
            let values = mount.volume_labels.values_mut().chain(mount.volume_options.values_mut());
            for text in values.chain([&mut mount.source, &mut mount.target]) {
                *text = self.expand(text)?;
            }
            create.host.mounts.retain(|earlier| earlier.target != mount.target);
            create.host.mounts.push(mount);
        }
        let labels = self.labels();
        let name = &labels["com.docker.swarm.task.name"];
        create.name = Some(match member.attempt {
            0 => name.clone(),
            attempt => format!("{name}.{attempt}"),
        });
        // `docker ps` shows the image by the name in the configuration.
        create.config.image.clone_from(&member.user_image);
        let settings = self.settings;
        create.config.labels = settings.labels;
        create.config.labels.extend(labels);
        create.config.user = settings.user;
        create.config.stop_signal = settings.stop_signal;
        create.config.healthcheck = settings.healthcheck;
        create.host.group_add.extend(settings.groups);
        create.host.resources.ulimits = settings.ulimits;
        create.host.oom_score_adj = settings.oom_score_adj;
        create.host.log = settings.log;
        if create.host.log.driver == "none" {
            member.log_path.clear();
        }
        if settings.pids_limit > 0 {
            member.resources.pids =
                serde_json::from_value(json!({"limit": settings.pids_limit})).ok();
        }
        member.is_task = true;
        Ok(())
    }

    fn labels(&self) -> BTreeMap<String, String> {
        let fields = [
            ("node.id", "/Node/ID"),
            ("service.id", "/Service/ID"),
            ("service.name", "/Service/Name"),
            ("task", "/none"),
            ("task.id", "/Task/ID"),
            ("task.name", "/Task/Name"),
        ];
        let text = |path| self.context.pointer(path).and_then(Value::as_str).unwrap_or_default();
        fields.map(|(key, path)| (format!("com.docker.swarm.{key}"), text(path).to_owned())).into()
    }

    fn expand(&self, text: &str) -> Result<String> {
        if !text.contains("{{") {
            return Ok(text.to_owned());
        }
        let invalid =
            |error: String| Status::invalid_argument(format!("expanding {text:?}: {error}"));
        let data =
            serde_json::from_value(self.context.clone()).map_err(|e| invalid(e.to_string()))?;
        Template::parse(text)
            .and_then(|template| template.render(&data, "Context", Mode::Data))
            .map_err(|error| invalid(error.to_string()))
    }
}

/// Adds the host name to the task's `/etc/hosts`. The agent wrote that file without knowing it.
fn add_host(create: &CreateContainer, sandbox: &Sandbox) {
    let is_managed =
        |mount: &&Mount| mount.target == "/etc/hosts" && mount.source.ends_with("/etc-hosts");
    if let (Some(hosts), Some(address)) =
        (create.host.mounts.iter().find(is_managed), sandbox.addresses.first())
        && let Ok(mut file) = std::fs::File::options().append(true).open(&hosts.source)
    {
        writeln!(file, "{}\t{}", address.address(), sandbox.config.hostname).ok();
    }
}

/// Answers a task's probe: `ready` passes once it is healthy, and `live` until it is unhealthy.
pub(crate) fn probe(container: &PodContainer, command: &[String]) -> Option<v1::ExecSyncResponse> {
    let [program, kind] = command else { return None };
    if !container.member.is_task || program != PROBE_COMMAND {
        return None;
    }
    let status = container.state.health.as_ref().map_or(HealthStatus::Healthy, |it| it.status);
    let passes =
        status == HealthStatus::Healthy || kind == "live" && status == HealthStatus::Starting;
    let stdout = status.as_str().into();
    Some(v1::ExecSyncResponse { stdout, stderr: Vec::new(), exit_code: i32::from(!passes) })
}
