//! The kubelet's flags, as `--kubelet-arg` passes them.

use std::fmt::Display;
use std::str::FromStr;

use isopod_kube_schema::Quantity;
use serde_json::{Value, json};

use crate::Options;

const KNOWN: &str = "address, allowed-unsafe-sysctls, cgroup-driver, cgroup-root, container-log-max-files, \
    container-log-max-size, eviction-hard, image-gc-high-threshold, image-gc-low-threshold, kube-reserved, max-pods, \
    node-labels, pod-logs-dir, pod-manifest-path, pod-max-pids, protect-kernel-defaults, register-with-taints, \
    resolv-conf, root-dir, seccomp-default, shutdown-grace-period, system-reserved";

impl Options {
    /// Applies one of the kubelet's flags, given as `NAME=VALUE`. Unknown flags are refused.
    pub fn set_kubelet_flag(&mut self, flag: &str) -> Result<(), String> {
        let flag = flag.trim_start_matches('-');
        let (name, value) = match flag {
            "protect-kernel-defaults" | "seccomp-default" => (flag, "true"),
            _ => flag.split_once('=').ok_or("expected NAME=VALUE")?,
        };
        let items = || value.split(',').map(str::trim).filter(|item| !item.is_empty());
        match name {
            "address" => self.listen.set_ip(parse(value)?),
            "allowed-unsafe-sysctls" => self.unsafe_sysctls.extend(items().map(str::to_owned)),
            "cgroup-driver" if matches!(value, "systemd" | "cgroupfs") => {
                self.systemd_cgroups = value == "systemd"
            }
            "cgroup-driver" => return Err("expected systemd or cgroupfs".into()),
            "cgroup-root" => value.clone_into(&mut self.cgroup_root),
            "container-log-max-files" => self.log_max_files = parse::<usize>(value)?.max(2),
            "container-log-max-size" => {
                self.log_max_bytes = parse(&parse::<Quantity>(value)?.units().to_string())?
            }
            "eviction-hard" => {
                self.eviction_thresholds = items().map(parse).collect::<Result<_, _>>()?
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
            "resolv-conf" => self.resolv_conf = Some(value.into()),
            "seccomp-default" => self.seccomp_default = parse(value)?,
            "register-with-taints" => {
                self.node_taints.extend(items().map(taint).collect::<Result<Vec<_>, _>>()?)
            }
            "root-dir" => self.root_directory = value.into(),
            "shutdown-grace-period" => {
                self.shutdown_grace_period =
                    isopod_base::units::parse_duration(value).map_err(crate::describe)?;
            }
            _ => return Err(format!("this flag is not supported; those that are: {KNOWN}")),
        }
        Ok(())
    }

    fn reserve(&mut self, item: &str) -> Result<(), String> {
        let Some((name @ ("cpu" | "memory" | "ephemeral-storage"), amount)) = item.split_once('=')
        else {
            return Err("expected cpu=, memory= or ephemeral-storage= and a quantity".into());
        };
        let earlier = parse::<Quantity>(self.reserved[name].as_str().unwrap_or("0"))?;
        self.reserved[name] = (earlier + parse(amount)?).to_string().into();
        Ok(())
    }
}

fn parse<T: FromStr<Err: Display>>(text: &str) -> Result<T, String> {
    text.parse().map_err(|error: T::Err| error.to_string())
}

fn percent(text: &str) -> Result<u8, String> {
    text.parse()
        .ok()
        .filter(|percent| *percent <= 100)
        .ok_or("expected a number from 0 to 100".into())
}

fn taint(text: &str) -> Result<Value, String> {
    let Some((pair, effect @ ("NoSchedule" | "PreferNoSchedule" | "NoExecute"))) =
        text.rsplit_once(':')
    else {
        return Err(
            "expected KEY[=VALUE]:EFFECT, with NoSchedule, PreferNoSchedule or NoExecute".into()
        );
    };
    let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
    Ok(json!({"key": key, "value": value, "effect": effect}))
}
