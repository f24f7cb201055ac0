//! Adds the results of `isopod cluster doctor`, if this machine belongs to a cluster.

use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::Value;

use super::Finding;

const CHECK: &str = "cluster";
/// The credentials that a server and an agent have, with the default data directory.
const KUBECONFIGS: [&str; 2] =
    ["/var/lib/isopod/cluster/kubeconfig", "/var/lib/isopod/cluster/agent/cred/addons.kubeconfig"];

pub(super) fn check() -> Vec<Finding> {
    let is_readable = |path: &&str| std::fs::File::open(Path::new(path)).is_ok();
    let Some(kubeconfig) = KUBECONFIGS.into_iter().find(is_readable) else { return Vec::new() };
    let mut command = Command::new("/proc/self/exe");
    std::os::unix::process::CommandExt::arg0(&mut command, "isopod");
    command.args(["cluster", "doctor", "--output=json", "--kubeconfig", kubeconfig]);
    let Ok(output) = command.stdin(Stdio::null()).output() else { return Vec::new() };
    let report: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
    let Some(checks) = report["checks"].as_array() else {
        let cause = String::from_utf8_lossy(&output.stderr);
        let message = format!("not tested: {}", cause.trim().trim_start_matches("isopod: "));
        let advice = "if the cluster should be running, check its servers and their API port, 6443";
        return vec![Finding::warning(CHECK, message, advice)];
    };
    let finding = |check: &Value| {
        let message = check["message"].as_str().unwrap_or_default();
        match check["advice"].as_str() {
            Some(advice) => Finding::error(CHECK, message, advice),
            None => Finding::ok(CHECK, message),
        }
    };
    checks.iter().map(finding).collect()
}
