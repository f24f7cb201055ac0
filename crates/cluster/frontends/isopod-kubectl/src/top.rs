//! `top`.

use std::cmp::Reverse;

use anyhow::{Context, Result, bail, ensure};
use isopod_command::{Operands, boolean, text};
use isopod_kube_client::{Object, Resource};
use isopod_kube_schema::Quantity;
use serde_json::Value;

use crate::session::{CONNECTION, SELECTION, Session};
use crate::{Action, get, say};

pub(crate) static TOP: Action = Action {
    names: &["top"],
    usage: "pod|node [NAME]",
    summary: "Show the CPU and memory that pods or nodes use",
    flags: &[
        CONNECTION,
        SELECTION,
        &[
            boolean("containers", ' ', "Show each container of a pod"),
            boolean("no-headers", ' ', "Leave out the table's header"),
            text("sort-by", ' ', "Put the largest users first: cpu or memory"),
        ],
    ],
    operands: Operands::Between(1, 2),
    run: |(), flags| crate::run(flags, top),
    ..Action::DEFAULT
};

const METRICS: &str = "metrics.k8s.io/v1beta1";

async fn top(session: Session) -> Result<()> {
    let flags = &session.flags;
    let mut target = session.targets()?.remove(0);
    let is_node = target.resource == Resource::NODES;
    ensure!(is_node || target.resource == Resource::PODS, "top shows pods or nodes");
    ensure!(!is_node || !flags.on("containers"), "--containers applies only to pods");
    session.discovery.of_kind(METRICS, "PodMetrics").context("Metrics API not available")?;

    target.resource.api_version = METRICS.into();
    let mut samples = session.fetch(&target).await?;
    match flags.get("sort-by") {
        None => {}
        Some(name @ ("cpu" | "memory")) => samples.sort_by_key(|(_, it)| Reverse(usage(it, name))),
        Some(_) => bail!("--sort-by accepts only cpu or memory"),
    }
    if samples.is_empty() {
        get::report_none(&session, !is_node);
        return Ok(());
    }

    let prefix = |namespace: &str| {
        if flags.on("all-namespaces") && !is_node {
            format!("{namespace}\t")
        } else {
            String::new()
        }
    };
    let header = match (is_node, flags.on("containers")) {
        (true, _) => "NAME\tCPU(cores)\tCPU(%)\tMEMORY(bytes)\tMEMORY(%)",
        (false, true) => "POD\tNAME\tCPU(cores)\tMEMORY(bytes)",
        (false, false) => "NAME\tCPU(cores)\tMEMORY(bytes)",
    };
    let mut lines = vec![prefix("NAMESPACE") + header];
    for (own, sample) in samples {
        let name = prefix(sample.namespace()) + sample.name();
        if is_node {
            let node = session.client.get(&Resource::NODES, &own.key).await?;
            lines.push(name + &cells(&sample, Some(&node["status"]["allocatable"])));
        } else if flags.on("containers") {
            for container in sample["containers"].items() {
                lines.push(format!(
                    "{name}\t{}{}",
                    container["name"].text(),
                    cells(container, None)
                ));
            }
        } else {
            lines.push(name + &cells(&sample, None));
        }
    }
    say(get::table(&lines[usize::from(flags.on("no-headers"))..]))
}

fn millis(quantity: &Value) -> i128 {
    quantity.text().parse::<Quantity>().unwrap_or_default().millis()
}

/// Returns what a node, a pod or a container uses, in thousandths.
fn usage(sample: &Value, resource: &str) -> i128 {
    let parts = sample["containers"].items().iter().chain([sample]);
    parts.map(|part| millis(&part["usage"][resource])).sum()
}

fn cells(sample: &Value, allocatable: Option<&Value>) -> String {
    let mut cells = String::new();
    for (resource, divisor, unit) in [("cpu", 1, "m"), ("memory", 1000 << 20, "Mi")] {
        let used = usage(sample, resource);
        cells += &format!("\t{}{unit}", used / divisor);
        if let Some(allocatable) = allocatable {
            cells += &format!("\t{}%", 100 * used / millis(&allocatable[resource]).max(1));
        }
    }
    cells
}
