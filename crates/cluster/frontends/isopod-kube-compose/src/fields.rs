//! The fields of a service that do not carry over.
//!
//! A field is reported unless it is listed as converted, so a new one cannot be dropped silently.

use isopod_compose::{Kind, Node};

use crate::{Converter, Result};

/// Fields that are converted with all that is below them, or that have done their work at loading.
const CONVERTED: &str = "annotations attach build cap_add cap_drop command configs container_name \
    cpu_count cpu_percent cpus depends_on develop dns dns_opt dns_search entrypoint env_file \
    environment expose extends extra_hosts group_add healthcheck hostname image init ipc isolation \
    label_file labels links mem_limit mem_reservation network_mode networks pid ports post_start \
    pre_start pre_stop privileged profiles pull_policy read_only restart runtime scale secrets \
    security_opt shm_size stdin_open stop_grace_period stop_signal sysctls tmpfs tty user volumes \
    volumes_from working_dir deploy.endpoint_mode deploy.labels deploy.mode deploy.replicas \
    deploy.placement.constraints deploy.placement.preferences \
    deploy.placement.max_replicas_per_node deploy.resources.limits.cpus \
    deploy.resources.limits.memory deploy.resources.reservations.cpus \
    deploy.resources.reservations.memory deploy.restart_policy.condition \
    deploy.restart_policy.max_attempts deploy.update_config.parallelism \
    deploy.update_config.delay deploy.update_config.order";

fn reason(field: &str) -> &'static str {
    match field.rsplit('.').next().unwrap_or_default() {
        "logging" => "nodes keep the logs; read them with `kubectl logs`",
        "devices" | "device_cgroup_rules" => "a pod has host devices only if it is privileged",
        "pids" | "pids_limit" => "a pod has no limit of its own on processes",
        "ulimits" => "a pod has the limits of its node's engine",
        "platform" => "each node runs the image for its own platform",
        "delay" | "window" => "nodes restart containers with exponential back-off",
        "rollback_config" | "failure_action" | "monitor" | "max_failure_ratio" => {
            "a failed rollout pauses; `kubectl rollout undo` reverts it"
        }
        "cpu_period" | "cpu_quota" => "use cpus",
        "cpu_shares" => "use deploy.resources.reservations.cpus",
        _ => "a pod has no such setting",
    }
}

/// Collects the paths below `prefix` that are not converted.
fn unconverted(node: &Node, prefix: &str, found: &mut Vec<String>) {
    for (name, value) in node.entries() {
        let path = format!("{prefix}{name}");
        let below = format!("{path}.");
        let is_unset = matches!(value.kind, Kind::Null | Kind::Bool(false));
        if is_unset || name.starts_with("x-") || CONVERTED.split(' ').any(|it| it == path) {
            continue;
        }
        if CONVERTED.split(' ').any(|it| it.starts_with(&below)) {
            unconverted(value, &below, found);
        } else {
            found.push(path);
        }
    }
}

impl Converter<'_> {
    pub(crate) fn check_fields(&mut self) -> Result<()> {
        for field in ["network_mode", "pid", "ipc"] {
            if self.text(field).starts_with("service:")
                || self.text(field).starts_with("container:")
            {
                return Err(self.refusal(field, "each service is a pod with its own namespaces"));
            }
        }
        // Another runtime is usually a sandbox, which must not be dropped.
        if !matches!(self.text("runtime").as_str(), "" | "runc") {
            return Err(self.refusal("runtime", "pods run on the default runtime"));
        }
        let mut found = Vec::new();
        unconverted(&self.service.node, "", &mut found);
        for field in found {
            self.omit(&field, reason(&field));
        }
        Ok(())
    }
}
