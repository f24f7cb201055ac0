//! Pods that still run after their server or agent has stopped.

use std::collections::BTreeMap;
use std::path::PathBuf;

use isopod_command::output::short_id;
use isopod_cri::v1;
use serde_json::json;

use crate::block_on;
use crate::parts::TIMEOUT;
use crate::status::{Fault, Report, State, count};

/// Reports the pods in the local engine, if there are any.
pub(crate) fn unattended() -> Option<Report> {
    let mut pods = BTreeMap::<String, Vec<String>>::new();
    // Without an engine that answers there are no pods to find, and the part `engine` says why.
    for container in block_on(running_containers()).ok()? {
        let label = |key: &str| container.labels.get(key).cloned().unwrap_or_default();
        let namespace = label("io.kubernetes.pod.namespace");
        let name = format!("{namespace}/{}", label("io.kubernetes.pod.name"));
        pods.entry(name).or_default().push(short_id(&container.id).to_owned());
    }
    if pods.is_empty() {
        return None;
    }

    let summary = format!("no server or agent, but {} running", count(pods.len(), "pod"));
    let note = |(name, ids): (&String, &Vec<String>)| {
        let line =
            format!("{name}: start the server or agent, or run: isopod stop {}", ids.join(" "));
        Fault::new("unattended pods", line)
    };
    let notes = pods.iter().map(note).collect();
    let mut report = Report::running("cluster", summary, notes, json!({"unattendedPods": pods}));
    if has_kubelet() {
        report.state = State::Running;
        report.summary = format!("a kubelet, {}", count(pods.len(), "pod"));
        report.notes.clear();
        report.faults.clear();
    }
    Some(report)
}

async fn running_containers() -> anyhow::Result<Vec<v1::Container>> {
    let exec_root =
        std::env::var_os("ISOPOD_EXEC_ROOT").map_or("/run/isopod".into(), PathBuf::from);
    let mut runtime = isopod_cri::Client::new(exec_root.join("cri.sock")).runtime();

    let call = runtime.list_containers(v1::ListContainersRequest::default());
    let mut containers = tokio::time::timeout(TIMEOUT, call).await??.into_inner().containers;
    containers.retain(|container| container.state() == v1::ContainerState::ContainerRunning);
    Ok(containers)
}

/// Returns whether Kubernetes' own node agent runs in this network namespace.
fn has_kubelet() -> bool {
    let network = std::fs::read_link("/proc/self/ns/net").ok();
    std::fs::read_dir("/proc").into_iter().flatten().flatten().any(|entry| {
        std::fs::read(entry.path().join("comm")).is_ok_and(|name| name == b"kubelet\n")
            && std::fs::read_link(entry.path().join("ns/net")).ok() == network
    })
}
