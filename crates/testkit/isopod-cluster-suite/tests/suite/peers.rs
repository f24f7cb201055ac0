//! The node's cases, with `isopod agent` under Kubernetes' own control plane.

use std::path::Path;

use anyhow::Result;
use isopod_cluster_suite::Suite;
use isopod_testkit::{is_root, peer, skip};

#[test]
fn the_agent_runs_pods_for_kubernetes_on_containerd() -> Result<()> {
    run_on("containerd")
}

#[test]
fn the_agent_runs_pods_for_kubernetes_on_engine() -> Result<()> {
    run_on("engine")
}

fn run_on(runtime: &str) -> Result<()> {
    let test = &format!("peers::the_agent_runs_pods_for_kubernetes_on_{runtime}");
    let programs = ["kube-apiserver", "kubectl", "etcd", "containerd", "openssl", "curl"];
    if !is_root()
        || programs.iter().any(|name| peer(name).is_none())
        || !Path::new("/usr/lib/cni/bridge").exists()
    {
        skip(test, "needs root, Kubernetes, etcd, containerd and the CNI plugins");
        return Ok(());
    }
    let (start, environment) = (include_str!("kubernetes.sh"), &[("RUNTIME", runtime)]);
    Suite { test, start, topics: &["node", "storage"], environment, background: crate::mock::serve }
        .run()
}

#[test]
fn the_kubelet_runs_pods_on_the_engine() -> Result<()> {
    let test = "peers::the_kubelet_runs_pods_on_the_engine";
    let is_missing = ["kubelet", "kubectl", "openssl"].iter().any(|name| peer(name).is_none());
    if !is_root() || is_missing || !Path::new("/usr/lib/cni/bridge").exists() {
        skip(test, "needs root, the kubelet and the CNI plugins");
        return Ok(());
    }
    let start = include_str!("kubelet.sh");
    Suite { test, start, topics: &["streams"], environment: &[], background: || {} }.run()
}
