//! The settings that a pod's spec has no field for, and that isopod's node reads from annotations.

use isopod_kube_workload::extension::{HOST_GATEWAY, PIDS_LIMIT, SINGLETON, ULIMITS};
use isopod_kube_workload::{Constraint, Workload, is_resolvable};
use serde_json::{Value, json};

use crate::spec::{NodeSettings, Ulimit};
use crate::{Converter, Result};

/// The address in `extra_hosts` that stands for the machine.
pub(crate) const GATEWAY: &str = "host-gateway";

impl Converter<'_> {
    pub(crate) fn add_node_settings(&mut self, workload: &mut Workload) -> Result<()> {
        let NodeSettings { pids_limit, platform, ulimits } = &self.spec.node_settings;
        let annotations = &mut workload.pod_annotations;

        let limits = self.ulimits(&ulimits.0)?;
        if !limits.is_empty() {
            annotations.insert(ULIMITS.into(), Value::from(limits).to_string());
        }
        // Zero and -1 mean no limit.
        let pids = self.spec.deployment.deploy.resources.limits.pids.or(*pids_limit);
        if let Some(count @ 1..) = pids {
            annotations.insert(PIDS_LIMIT.into(), count.to_string());
        }

        let hosts = self.spec.process.extra_hosts.iter().filter_map(|it| it.split_once(['=', ':']));
        let names = hosts.filter(|(name, address)| *address == GATEWAY && is_resolvable(name));
        let names = Vec::from_iter(names.map(|(name, _)| name));
        if !names.is_empty() {
            annotations.insert(HOST_GATEWAY.into(), names.join(" "));
        }

        workload.placement.constraints.extend(self.architecture(platform)?);
        self.check_singleton(workload)
    }

    fn ulimits(&mut self, given: &[(String, Ulimit)]) -> Result<Vec<Value>> {
        let mut limits = Vec::new();
        for (name, Ulimit { soft, hard }) in given {
            let field = &format!("ulimits.{name}");
            // A negative value means unlimited.
            let amount = |value: i64| u64::try_from(value).unwrap_or(u64::MAX);
            if !isopod_base::ulimit::NAMES.contains(&name.as_str()) {
                return Err(self.refusal(field, "there is no such limit"));
            }
            if amount(*soft) > amount(*hard) {
                return Err(self.refusal(field, "the soft limit exceeds the hard one"));
            }
            match name.as_str() {
                "nice" | "rtprio" => {
                    self.omit(field, "a pod needs cap_add: [SYS_NICE] for a priority")
                }
                _ => limits.push(json!({"name": name, "soft": soft, "hard": hard})),
            }
        }
        Ok(limits)
    }

    /// Returns the constraint for `OS[/ARCHITECTURE[/VARIANT]]`. A node pulls for its own platform.
    fn architecture(&self, platform: &str) -> Result<Option<Constraint>> {
        let platform = platform.to_ascii_lowercase();
        let architecture = match Vec::from_iter(platform.split('/'))[..] {
            ["" | "linux"] => return Ok(None),
            ["linux", architecture, ..] | [architecture] if architecture != "windows" => {
                architecture
            }
            _ => return Err(self.refusal("platform", "the nodes run Linux")),
        };
        let parsed = format!("node.platform.arch=={architecture}").parse::<Constraint>();
        parsed.map(Some).map_err(|error| self.refusal("platform", &error.to_string()))
    }

    /// The singleton label forbids two pods at once, so a setting that needs two is refused.
    fn check_singleton(&self, workload: &Workload) -> Result<()> {
        let reason = match workload.pod_annotations.get(SINGLETON).map(String::as_str) {
            Some("true") if self.has_replicas() => "allows only one replica",
            Some("true") if workload.update.start_first => "does not allow the order start-first",
            None | Some("true" | "false") => return Ok(()),
            Some(_) => "must be true or false",
        };
        Err(self.refusal("labels", &format!("{SINGLETON} {reason}")))
    }
}
