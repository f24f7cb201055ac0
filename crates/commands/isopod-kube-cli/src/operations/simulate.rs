//! `isopod cluster simulate`: nodes that exist only in the API.

use std::io::Write;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use isopod_command::output::stdout;
use isopod_command::{Parsed, boolean, list, text, typed};
use isopod_kube_apiserver::KUBERNETES_VERSION;
use isopod_kube_operations::simulate::{Options, SIMULATED, Simulation};
use serde_json::json;

use crate::Action;

const NODES_MAX: i64 = 100_000;

pub(crate) static COMMAND: Action = Action {
    names: &["simulate"],
    usage: "--nodes N [OPTIONS]",
    summary: "Add simulated nodes until interrupted",
    details: "The nodes report their pods as running, but run nothing. They have the label and the NoSchedule taint isopod.io/simulated=true, so only pods that tolerate the taint are scheduled to them. The nodes and their pods are deleted on exit.",
    examples: &[
        ("simulate --nodes 100", "Add 100 nodes"),
        ("simulate --nodes 30 --zones 3 --cpu 4 --memory 16Gi", "Add small nodes in three zones"),
        ("simulate --remove", "Delete the nodes that a killed simulation left"),
    ],
    flags: &[
        super::CONNECTION_FLAGS,
        &[
            text("cpu", ' ', "CPUs of each node").default("32"),
            typed("heartbeat-interval", ' ', "duration", "Time between a node's heartbeats")
                .default("10s"),
            list("label", 'l', "Additional label of each node, as KEY=VALUE"),
            typed("max-pods", ' ', "uint", "Most pods on each node").default("110"),
            text("memory", ' ', "Memory of each node").default("256Gi"),
            typed("nodes", ' ', "uint", "Number of nodes"),
            text("prefix", ' ', "Start of the nodes' names").default("simulated"),
            boolean("remove", ' ', "Delete the simulated nodes with this prefix, and exit"),
            typed("zones", ' ', "uint", "Number of zones to spread the nodes over"),
        ],
    ],
    run: |(), flags| super::block_on(run(&flags)),
    ..Action::DEFAULT
};

async fn run(flags: &Parsed) -> Result<()> {
    let options = options(flags)?;
    let count = options.count;
    let simulation = Simulation::new(super::connect(flags)?, options);
    let mut outcome: Result<()> = Ok(());
    if !flags.on("remove") {
        let stop = isopod_daemon::signals::stop()?;
        let register = async {
            simulation.register().await.context("cannot add the nodes")?;
            writeln!(stdout(), "{count} simulated nodes are Ready. Press Ctrl-C to remove them.")?;
            writeln!(stdout(), "Pods need a toleration of the taint {SIMULATED} to run on them.")?;
            std::future::pending().await
        };
        tokio::select! {
            () = simulation.clone().run() => {}
            failure = register => outcome = failure,
            _ = stop => {}
        }
    }
    let removed = simulation.remove().await;
    outcome?;
    let removed = removed.context("cannot remove the nodes; try again with --remove")?;
    Ok(writeln!(stdout(), "Removed {removed} simulated nodes.")?)
}

fn options(flags: &Parsed) -> Result<Options> {
    let count = flags.int("nodes").unwrap_or(0);
    ensure!(
        flags.on("remove") || (1..=NODES_MAX).contains(&count),
        "--nodes must be between 1 and {NODES_MAX}"
    );
    let heartbeat_ns = match flags.given("heartbeat-interval") {
        true => flags.duration_ns("heartbeat-interval"),
        false => 10_000_000_000,
    };
    ensure!(heartbeat_ns >= 100_000_000, "--heartbeat-interval must be at least 100ms");
    let label = |label: &String| {
        let pair = label.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned()));
        pair.with_context(|| format!("--label: expected KEY=VALUE, not {label:?}"))
    };
    Ok(Options {
        count: count as usize,
        prefix: flags.get("prefix").unwrap_or("simulated").to_owned(),
        capacity: json!({
            "cpu": flags.get("cpu").unwrap_or("32"),
            "memory": flags.get("memory").unwrap_or("256Gi"),
            "pods": flags.get("max-pods").unwrap_or("110"),
            "ephemeral-storage": "1Ti",
        }),
        labels: flags.list("label").iter().map(label).collect::<Result<_>>()?,
        zones: flags.int("zones").unwrap_or(0) as usize,
        heartbeat: Duration::from_nanos(heartbeat_ns.unsigned_abs()),
        kubelet_version: KUBERNETES_VERSION.to_owned(),
    })
}
