//! The node's cases, with `isopod agent` under Kubernetes' own control plane.

use std::path::Path;

use anyhow::Result;
use isopod_cluster_suite::Suite;
use isopod_testkit::harness::Test;
use isopod_testkit::suite::script::Case;
use isopod_testkit::{is_root, peer, skip};

pub(crate) fn tests() -> Vec<Test> {
    let agent_on = |runtime: &'static str| {
        let name = format!("peers::the_agent_runs_pods_for_kubernetes_on_{runtime}");
        Test::new(name, move |test| run_agent(test, runtime))
    };
    vec![
        agent_on("containerd"),
        agent_on("engine"),
        Test::new("peers::the_kubelet_runs_pods_on_the_engine", run_kubelet),
    ]
}

fn cases_of(topics: &[&str]) -> Result<Vec<Case>> {
    let mut cases = isopod_cluster_suite::cases()?;
    cases.retain(|case| topics.contains(&case.topic()));
    // These cases share a cluster, and this one's CSIDriver has the name of another case's.
    cases.retain(|case| case.test_name() != "storage::csi-attachment-and-expansion");
    Ok(cases)
}

fn run_agent(test: &str, runtime: &str) -> Result<()> {
    let programs = ["kube-apiserver", "kubectl", "etcd", "containerd", "openssl", "curl"];
    if !is_root()
        || programs.iter().any(|name| peer(name).is_none())
        || !Path::new("/usr/lib/cni/bridge").exists()
    {
        skip(test, "needs root, Kubernetes, etcd, containerd and the CNI plugins");
        return Ok(());
    }
    Suite {
        test,
        start: include_str!("kubernetes.sh"),
        cases: &cases_of(&["node", "storage"])?,
        environment: &[("RUNTIME", runtime)],
        background: crate::mock::serve,
    }
    .run()
}

fn run_kubelet(test: &str) -> Result<()> {
    let is_missing = ["kubelet", "kubectl", "openssl"].iter().any(|name| peer(name).is_none());
    if !is_root() || is_missing || !Path::new("/usr/lib/cni/bridge").exists() {
        skip(test, "needs root, the kubelet and the CNI plugins");
        return Ok(());
    }
    let start = include_str!("kubelet.sh");
    Suite { test, start, cases: &cases_of(&["streams"])?, environment: &[], background: || {} }
        .run()
}
