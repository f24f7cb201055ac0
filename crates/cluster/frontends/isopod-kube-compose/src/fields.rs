//! The fields of a service that do not carry over, and those without which it cannot run.

use isopod_compose::{ComposeError, Warning};

use crate::reader::{Fault, Location, Unused};
use crate::spec::Unconverted;
use crate::{Converter, Result};

pub(crate) const NO_SETTING: &str = "a pod has no such setting";
pub(crate) const NO_DEVICES: &str = "a pod has host devices only if it is privileged";
pub(crate) const NO_LABELS: &str = "only a service's labels reach the cluster";

impl Location {
    /// Returns the warning that the field has no effect.
    pub(crate) fn omission(&self, reason: &str) -> Warning {
        let message = format!("{} does not carry over: {reason}", self.path);
        Warning { place: Some(self.place.clone()), message }
    }
}

impl Fault {
    pub(crate) fn reason(self) -> String {
        match self {
            Self::Unknown => NO_SETTING.to_owned(),
            Self::Expected(expected) => format!("expected {expected}"),
        }
    }
}

impl Converter<'_> {
    /// Refuses shared namespaces and other runtimes. To ignore them would change the service's isolation.
    pub(crate) fn check_isolation(&self) -> Result<()> {
        let process = &self.spec.process;
        let network_mode = &self.spec.networking.network_mode;
        for (field, value) in
            [("network_mode", network_mode), ("pid", &process.pid), ("ipc", &process.ipc)]
        {
            if value.starts_with("service:") || value.starts_with("container:") {
                return Err(self.refusal(field, "each service is a pod with its own namespaces"));
            }
        }

        // Another runtime is usually a sandbox, which must not be dropped.
        if !matches!(process.runtime.as_str(), "" | "runc") {
            return Err(self.refusal("runtime", "pods run on the default runtime"));
        }
        Ok(())
    }

    /// Reports the fields that could not be read. A malformed placement constraint is refused,
    /// since the service could otherwise run on a node that it must avoid.
    pub(crate) fn check_faults(&mut self) -> Result<()> {
        let placement = format!("services.{}.deploy.placement", self.service.name);
        for (location, fault) in &self.spec.faults {
            let below = location.path.strip_prefix(&placement);
            let has_constraints =
                below.is_some_and(|rest| rest.is_empty() || rest.starts_with(".constraints"));
            if has_constraints && *fault != Fault::Unknown {
                let Location { place, path: field, .. } = location.clone();
                return Err(ComposeError::Field { place, field, reason: fault.reason() });
            }
            self.unused.push((location.ordinal, location.omission(&fault.reason())));
        }
        Ok(())
    }

    /// Warns that each of `fields` has no effect, if the file sets it.
    pub(crate) fn ignore(&mut self, fields: &[&Unused], reason: &str) {
        for location in fields.iter().filter_map(|field| field.0.as_ref()) {
            self.unused.push((location.ordinal, location.omission(reason)));
        }
    }

    pub(crate) fn ignore_unconverted(&mut self) {
        let Unconverted {
            // The loader or `up` has acted on these.
            attach: _,
            build: _,
            develop: _,
            env_file: _,
            extends: _,
            label_file: _,
            profiles: _,
            // The loader warns of these.
            cpu_count: _,
            cpu_percent: _,
            isolation: _,
            // `check_runnable` refuses these.
            credential_spec: _,
            models: _,
            provider: _,
            use_api_socket: _,

            blkio_config,
            cgroup,
            cgroup_parent,
            cpu_period,
            cpu_quota,
            cpu_rt_period,
            cpu_rt_runtime,
            cpu_shares,
            cpuset,
            device_cgroup_rules,
            devices,
            domainname,
            external_links,
            gpus,
            logging,
            mac_address,
            mem_swappiness,
            memswap_limit,
            oom_kill_disable,
            oom_score_adj,
            storage_opt,
            userns_mode,
            uts,
        } = &self.spec.unconverted;

        self.ignore(&[logging], "nodes keep the logs; read them with `kubectl logs`");
        self.ignore(&[devices, device_cgroup_rules], NO_DEVICES);
        self.ignore(&[cpu_period, cpu_quota], "use cpus");
        self.ignore(&[cpu_shares], "use deploy.resources.reservations.cpus");

        self.ignore(&[cgroup, cgroup_parent, cpu_rt_period, cpu_rt_runtime, cpuset], NO_SETTING);
        self.ignore(&[mem_swappiness, memswap_limit, oom_kill_disable, oom_score_adj], NO_SETTING);
        self.ignore(&[domainname, external_links, mac_address, userns_mode, uts], NO_SETTING);
        self.ignore(&[blkio_config, gpus, storage_opt], NO_SETTING);
    }
}
