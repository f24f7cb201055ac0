//! The kubelet's flags, as `--kubelet-arg` passes them.

use std::str::FromStr;

use isopod_kube_pods::Threshold;
use isopod_kube_types::core::{Taint, TaintEffect};
use isopod_kube_types::{Json, Quantity};

use crate::Options;

const KNOWN: &str = "address, allowed-unsafe-sysctls, cgroup-driver, cgroup-root, cloud-provider, \
    container-log-max-files, container-log-max-size, eviction-hard, image-gc-high-threshold, image-gc-low-threshold, \
    kube-reserved, max-pods, node-labels, pod-logs-dir, pod-manifest-path, pod-max-pids, protect-kernel-defaults, \
    provider-id, register-with-taints, resolv-conf, root-dir, seccomp-default, shutdown-grace-period, system-reserved";

/// A flag that cannot be applied. The caller names the flag.
#[derive(Debug, thiserror::Error)]
pub enum FlagError {
    /// The name is not known.
    #[error("this flag is not supported; those that are: {KNOWN}")]
    Unsupported,
    /// The value lacks this form.
    #[error("expected {0}")]
    Expected(&'static str),
    /// The parser of the value's type refused it.
    #[error(transparent)]
    Value(Box<dyn std::error::Error + Send + Sync>),
}

impl Options {
    /// Applies one of the kubelet's flags, given as `NAME=VALUE`. Unknown flags are refused.
    pub fn apply_kubelet_flag(&mut self, flag: &str) -> Result<(), FlagError> {
        let flag = flag.trim_start_matches('-');
        let (name, value) = match flag {
            "protect-kernel-defaults" | "seccomp-default" => (flag, "true"),
            _ => flag.split_once('=').ok_or(FlagError::Expected("NAME=VALUE"))?,
        };
        let items = || value.split(',').map(str::trim).filter(|item| !item.is_empty());

        match name {
            "address" => self.listen.set_ip(parse(value)?),
            "allowed-unsafe-sysctls" => self.unsafe_sysctls.extend(items().map(str::to_owned)),
            "cgroup-driver" if matches!(value, "systemd" | "cgroupfs") => {
                self.systemd_cgroups = value == "systemd"
            }
            "cgroup-driver" => return Err(FlagError::Expected("systemd or cgroupfs")),
            "cgroup-root" => value.clone_into(&mut self.cgroup_root),
            "cloud-provider" if matches!(value, "" | "external") => {
                self.has_cloud_controller = value == "external"
            }
            "cloud-provider" => return Err(FlagError::Expected("external, or no value")),
            "container-log-max-files" => self.log_max_files = parse::<usize>(value)?.max(2),
            "container-log-max-size" => {
                self.log_max_bytes = parse(&parse::<Quantity>(value)?.units().to_string())?
            }
            "eviction-hard" => {
                self.eviction_thresholds =
                    items().map(Threshold::parse).collect::<Result<_, _>>().map_err(invalid)?
            }
            "image-gc-high-threshold" => self.image_gc_percent.0 = percent(value)?,
            "image-gc-low-threshold" => self.image_gc_percent.1 = percent(value)?,
            "kube-reserved" | "system-reserved" => {
                items().try_for_each(|item| self.reserve(item))?
            }
            "max-pods" => self.max_pods = parse(value)?,
            "node-labels" => {
                let labels = items().map(|item| item.split_once('=').unwrap_or((item, "")));
                self.node_labels
                    .extend(labels.map(|(key, value)| (key.to_owned(), value.to_owned())));
            }
            "pod-logs-dir" => self.log_directory = value.into(),
            "pod-manifest-path" => self.static_pod_directory = Some(value.into()),
            // The kubelet takes -1 for no limit.
            "pod-max-pids" => {
                self.pod_pids_max = u64::try_from(parse::<i64>(value)?).ok().filter(|it| *it > 0)
            }
            "protect-kernel-defaults" => self.protect_kernel_defaults = parse(value)?,
            "provider-id" => self.provider_id = Some(value.to_owned()).filter(|id| !id.is_empty()),
            "resolv-conf" => self.resolv_conf = Some(value.into()),
            "seccomp-default" => self.seccomp_default = parse(value)?,
            "register-with-taints" => {
                let taints = items().map(taint).collect::<Result<Vec<_>, _>>()?;
                self.node_taints.extend(taints.iter().map(Taint::to_json));
            }
            "root-dir" => self.root_directory = value.into(),
            "shutdown-grace-period" => {
                self.shutdown_grace_period =
                    isopod_base::units::parse_duration(value).map_err(invalid)?;
            }
            _ => return Err(FlagError::Unsupported),
        }
        Ok(())
    }

    fn reserve(&mut self, item: &str) -> Result<(), FlagError> {
        let Some((name @ ("cpu" | "memory" | "ephemeral-storage"), amount)) = item.split_once('=')
        else {
            return Err(FlagError::Expected("cpu=, memory= or ephemeral-storage= and a quantity"));
        };

        let mut reserved = self.reservations();
        let earlier = reserved.get(name).copied().unwrap_or_default();
        reserved.insert(name, earlier + parse(amount)?);
        self.reserved = reserved.to_json();
        Ok(())
    }
}

fn parse<T>(text: &str) -> Result<T, FlagError>
where
    T: FromStr<Err: std::error::Error + Send + Sync + 'static>,
{
    text.parse().map_err(invalid)
}

fn invalid(error: impl std::error::Error + Send + Sync + 'static) -> FlagError {
    FlagError::Value(Box::new(error))
}

fn percent(text: &str) -> Result<u8, FlagError> {
    text.parse()
        .ok()
        .filter(|percent| *percent <= 100)
        .ok_or(FlagError::Expected("a number from 0 to 100"))
}

fn taint(text: &str) -> Result<Taint, FlagError> {
    let (pair, effect) = text.rsplit_once(':').unwrap_or_default();
    let effect = TaintEffect::from(effect);
    if matches!(effect, TaintEffect::Other(_)) {
        let form = "KEY[=VALUE]:EFFECT, with NoSchedule, PreferNoSchedule or NoExecute";
        return Err(FlagError::Expected(form));
    }

    let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
    Ok(Taint { key: key.into(), value: value.into(), effect: Some(effect), ..Taint::default() })
}
