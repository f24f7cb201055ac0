//! Limits that the host's kernel does not have: they are taken out, with a warning for the user.

use crate::Resources;
use crate::error::{Error, Result};
use crate::host::Host;

/// Takes out what this host cannot do; returns what the user should know.
pub(crate) fn discard_unsupported(r: &mut Resources, host: &Host) -> Result<Vec<String>> {
    if (r.cpu_realtime_period_us != 0 || r.cpu_realtime_runtime_us != 0) && !host.cpu_realtime {
        return Err(Error::invalid("kernel does not support CPU real-time scheduler"));
    }
    if r.nano_cpus > 0 && !host.cpu {
        return Err(Error::invalid(
            "NanoCPUs can not be set, as your kernel does not support CPU CFS scheduler or the cgroup is not mounted",
        ));
    }

    let mut warnings = Vec::new();
    if r.memory_bytes > 0 && !host.memory {
        discard(&mut warnings, "memory limit capabilities", "Limitation");
        (r.memory_bytes, r.memory_swap_bytes) = (0, 0);
    }
    if r.memory_reservation_bytes > 0 && !host.memory {
        discard(&mut warnings, "memory soft limit capabilities", "Limitation");
        r.memory_reservation_bytes = 0;
    }
    if r.memory_swappiness.is_some_and(|value| value != -1) && !host.swappiness {
        discard(&mut warnings, "memory swappiness capabilities", "Memory swappiness");
        r.memory_swappiness = None;
    }
    if r.oom_kill_disable.is_some() && !host.oom_kill_disable {
        if r.oom_kill_disable == Some(true) {
            warnings.push(
                "Your kernel does not support OomKillDisable. OomKillDisable discarded.".into(),
            );
        }
        r.oom_kill_disable = None;
    }

    if r.pids_limit.is_some() && !host.pids {
        if r.pids_limit > Some(0) {
            discard(&mut warnings, "PIDs limit capabilities", "PIDs limit");
        }
        r.pids_limit = None;
    }

    if r.cpu_shares > 0 && !host.cpu {
        discard(&mut warnings, "CPU shares", "Shares");
        r.cpu_shares = 0;
    }
    if (r.cpu_period_us != 0 || r.cpu_quota_us != 0) && !host.cpu {
        discard(&mut warnings, "CPU CFS scheduler", "CPU period/quota");
        (r.cpu_period_us, r.cpu_quota_us) = (0, 0);
    }
    let names_cpus = !r.cpuset_cpus.is_empty() || !r.cpuset_mems.is_empty();
    if names_cpus && !host.cpuset {
        discard(&mut warnings, "cpuset", "Cpuset");
        (r.cpuset_cpus, r.cpuset_mems) = (String::new(), String::new());
    }

    // One that is no weight stays, to be refused.
    if (10..=1000).contains(&r.blkio_weight) && !host.io.weight {
        discard(&mut warnings, "Block I/O weight", "Weight");
        r.blkio_weight = 0;
    }
    if !r.blkio_weight_device.is_empty() && !host.io.weight_device {
        discard(&mut warnings, "Block I/O weight_device", "Weight-device");
        r.blkio_weight_device.clear();
    }
    for (devices, has, what, limit) in [
        (&mut r.blkio_device_read_bps, host.io.read_bps, "BPS Block I/O read limit", "BPS read"),
        (
            &mut r.blkio_device_write_bps,
            host.io.write_bps,
            "BPS Block I/O write limit",
            "BPS write",
        ),
        (&mut r.blkio_device_read_iops, host.io.read_iops, "IOPS Block read limit", "IOPS read"),
        (
            &mut r.blkio_device_write_iops,
            host.io.write_iops,
            "IOPS Block write limit",
            "IOPS write",
        ),
    ] {
        if !devices.is_empty() && !has {
            discard(&mut warnings, what, &format!("Block I/O {limit} limit"));
            devices.clear();
        }
    }
    Ok(warnings)
}

/// Docker's sentence.
fn discard(warnings: &mut Vec<String>, what: &str, which: &str) {
    warnings.push(format!(
        "Your kernel does not support {what} or the cgroup is not mounted. {which} discarded."
    ));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_missing_is_taken_out_and_told() {
        let mut resources = Resources {
            memory_bytes: 64 << 20,
            memory_swap_bytes: -1,
            pids_limit: Some(0),
            blkio_device_read_bps: vec![("/dev/x".into(), 1)],
            ..Resources::default()
        };
        let warnings = discard_unsupported(&mut resources, &Host::default()).expect("no conflict");
        assert_eq!(warnings.len(), 2, "{warnings:?}");
        assert_eq!(resources, Resources::default());
        let mut resources = Resources { cpu_realtime_period_us: 1, ..Resources::default() };
        assert!(discard_unsupported(&mut resources, &Host::default()).is_err());
    }
}
