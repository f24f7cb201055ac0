//! The node's cases, with `isopod agent` under Kubernetes' own control plane, and the kubelet on
//! isopod's engine. The scripts in `pods/` compare the two on generated pods.

use std::io::Write;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use isopod_cluster_suite::Suite;
use isopod_testkit::harness::Test;
use isopod_testkit::suite::script::{self, Case};
use isopod_testkit::{Limited, is_root, peer, skip, temp_dir};

const POD_SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/pods");
/// Chooses the node agent in `kubelet.sh`.
const NODE_AGENT: &str = "NODE_AGENT";
/// The pods of one cluster. Their run must fit the time limit of a case's command.
const PODS_PER_CLUSTER: u64 = 60;

pub(crate) fn tests() -> Vec<Test> {
    let agent_on = |runtime: &'static str| {
        let name = format!("peers::the_agent_runs_pods_for_kubernetes_on_{runtime}");
        Test::new(name, move |test| run_agent(test, runtime))
    };
    vec![
        agent_on("containerd"),
        agent_on("engine"),
        Test::new("peers::the_kubelet_runs_pods_on_the_engine", run_kubelet),
        Test::new("peers::generated_pods_agree_with_the_kubelet", compare_generated_pods),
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

/// `ISOPOD_TEST_SEED` is the first seed, and `ISOPOD_TEST_SEEDS` their number.
fn compare_generated_pods(test: &str) -> Result<()> {
    let programs = ["kubelet", "kubectl", "openssl", "python3", "cri-recorder"];
    let is_missing = programs.iter().any(|name| peer(name).is_none());
    if !is_root() || is_missing || !Path::new("/usr/lib/cni/bridge").exists() {
        skip(test, "needs root, the kubelet, the CNI plugins, python3 and cri-recorder");
        return Ok(());
    }
    // The suite runs this test again inside its namespaces.
    if std::env::var_os(NODE_AGENT).is_some() {
        return record_pods(test, &[]);
    }

    let number = |name, default| std::env::var(name).map_or(Ok(default), |text| text.parse());
    let first: u64 = number("ISOPOD_TEST_SEED", 1)?;
    let end = first + number("ISOPOD_TEST_SEEDS", 40)?;
    let directory = temp_dir("pods")?;
    let mut outputs = Vec::new();
    for seed in (first..end).step_by(usize::try_from(PODS_PER_CLUSTER)?) {
        let seeds = format!("{seed} {}", PODS_PER_CLUSTER.min(end - seed));
        for agent in ["kubelet", "isopod"] {
            let output =
                directory.path().join(format!("{agent}-{seed}.json")).display().to_string();
            record_pods(test, &[(NODE_AGENT, agent), ("SEEDS", &seeds), ("OUTPUT", &output)])?;
            outputs.push(output);
        }
    }

    let mut compare = Command::new("python3");
    compare.arg("-B").arg(format!("{POD_SCRIPTS}/compare.py")).args(outputs);
    let output = Limited::HANG.output(&mut compare)?;
    let report = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    ensure!(output.status.success(), "{report}");
    std::io::stdout().write_all(report.as_bytes())?;
    Ok(())
}

fn record_pods(test: &str, environment: &[(&str, &str)]) -> Result<()> {
    let text = format!("== record\n$ python3 -B '{POD_SCRIPTS}/record.py' $SEEDS \"$OUTPUT\"\n");
    let cases = &script::parse("pods", &text)?;
    Suite { test, start: include_str!("kubelet.sh"), cases, environment, background: || {} }.run()
}
